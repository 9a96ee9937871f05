"""Decide which deliveries to a host count: each message counts once, when it is acknowledged."""

from __future__ import annotations

from examples.demo.history import Event


class Deliveries:
    """The deliveries to one host, over all boots of its process. A boot ends with `end`, or with the next `start`."""

    def __init__(self) -> None:
        self.counted: dict[str, int] = {}
        """uid -> time of delivery, for the deliveries that count."""
        self._unacked: dict[str, int] = {}
        """Deliveries of this boot that are not acknowledged, in order."""
        self._doubt: dict[str, int] = {}
        """Deliveries whose acknowledgement was in progress when the previous boot ended, in order."""
        self._acking = ""
        """The last uid covered by an acknowledgement that has begun and not returned."""

    def deliver(self, event: Event) -> bool:
        """Record a delivery. Return False if it is a duplicate."""
        if event.uid in self.counted or event.uid in self._unacked:
            return False
        self._unacked[event.uid] = event.t
        return True

    def received(self) -> set[str]:
        """Return the messages that count so far, or may come to count."""
        return {*self.counted, *self._doubt, *self._unacked}

    def acknowledge(self, event: Event) -> None:
        """Begin (`acking`) or finish (`acked`) the acknowledgement of everything up to a uid."""
        if event.uid not in self._unacked:
            return
        if event.kind == "acking":
            self._acking = event.uid
            return
        self._acking = ""
        self.counted.update(self._pop_through(event.uid))

    def _pop_through(self, last: str) -> dict[str, int]:
        popped = {}
        for uid in list(self._unacked):
            popped[uid] = self._unacked.pop(uid)
            if uid == last:
                break
        return popped

    def end_boot(self) -> list[str]:
        """End a boot: a running acknowledgement is in doubt. Return the messages that must be delivered again."""
        if self._acking in self._unacked:
            self._doubt = self._pop_through(self._acking)
        self._acking = ""
        gone, self._unacked = list(self._unacked), {}
        return gone

    def settle(self, uid: str) -> list[str]:
        """Resolve the doubt with the first delivery `uid` of the next boot. Return the messages that did not count."""
        doubt, self._doubt = self._doubt, {}
        void: list[str] = []
        for one in doubt:
            if void or one == uid:
                void.append(one)
            else:
                self.counted[one] = doubt[one]
        return void

    def describe_duplicate(self, event: Event) -> str:
        """Describe the time between the two deliveries of a duplicate."""
        first = self.counted.get(event.uid, self._unacked.get(event.uid, 0))
        return f"the second time {(event.t - first) / 1e6:.3f} s after the first"
