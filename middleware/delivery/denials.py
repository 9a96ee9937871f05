"""The subscriptions that this station's configuration denies, until its peers have confirmed that nothing is missing.

An operator may add a host to a group at one station, and then restrict a topic to that group at another. If the second
change arrives first, it looks like a revocation. So a denial only pauses the host's stream. The driver then makes a
*check*: it fetches all that the peers have. Only a subscription that was denied before and after a check ends.

A host's expiry deletes messages too, and a higher limit may be on its way, so it shares these checks.
"""

from __future__ import annotations

from collections.abc import Collection

from roamcast.middleware.model.rows import MessageId

Subs = set[tuple[int, MessageId]]
"""(topic, id of the SUB) of some subscriptions."""


class Denials:
    """The unconfirmed denials and expiries, by host number."""

    def __init__(self) -> None:
        self._unchecked: dict[int, Subs] = {}
        """The denials that no check covers yet."""
        self._checking: dict[int, Subs] = {}
        """The denials that the current check covers."""
        self.needs_check = False
        """Whether the driver must begin a check."""
        self.local: dict[int, Subs] = {}
        """The denials that a change at this station has caused, while its configuration was settled."""
        self._unchecked_expiries: dict[int, None] = {}
        self._checking_expiries: dict[int, None] = {}
        self.checked_expiries: dict[int, None] = {}
        """The hosts that exceeded a limit before a check that has ended. `custody.expiry` empties this."""

    def __contains__(self, host: int) -> bool:
        return host in self._unchecked or host in self._checking

    def hosts(self) -> list[int]:
        """Return the hosts that have a denial."""
        return list(self._checking | self._unchecked)

    def add(self, host: int, subs: Subs) -> None:
        """Note denied subscriptions of a host."""
        if new := subs.difference(self._checking.get(host, ())):
            self._unchecked.setdefault(host, set()).update(new)
            self._update_need()

    def add_expiry(self, host: int) -> None:
        """Note that a host exceeds a limit."""
        if host not in self._checking_expiries and host not in self.checked_expiries:
            self._unchecked_expiries[host] = None
            self._update_need()

    def exclude(self, host: int, topics: Collection[int]) -> None:
        """Forget a host's denials on `topics`, which no check may decide at present."""
        for denials in (self._unchecked, self._checking, self.local):
            if remaining := {sub for sub in denials.pop(host, ()) if sub[0] not in topics}:
                denials[host] = remaining
        self._update_need()

    def withdraw(self, host: int) -> None:
        """Forget the denials of a host whose subscriptions are all permitted again."""
        self._unchecked.pop(host, None)
        self._checking.pop(host, None)
        self._update_need()

    def _update_need(self) -> None:
        is_checking = self._checking or self._checking_expiries
        self.needs_check = bool(self._unchecked or self._unchecked_expiries) and not is_checking

    def begin_check(self) -> None:
        """Let the check that begins now cover all denials so far. Call this only if `needs_check`."""
        self._checking, self._unchecked = self._unchecked, {}
        self._checking_expiries, self._unchecked_expiries = self._unchecked_expiries, {}
        self.needs_check = False

    def end_check(self) -> dict[int, Subs]:
        """Remove and return the denials that the last check covers."""
        checked, self._checking = self._checking, {}
        self.checked_expiries |= self._checking_expiries
        self._checking_expiries = {}
        self._update_need()
        self.local = {host: subs for host, subs in self.local.items() if host in self._unchecked}
        return checked
