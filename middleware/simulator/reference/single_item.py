"""The information update algorithm of Saitoh et al. (section 4), which replicates a single item.

Guarantee (theorem 1): a stored update reaches every node along any path of nodes whose uptimes overlap for k Tw each,
regardless of when nodes stop and recover. Tw is the timeout of a send, Tc the time to process a queue entry, and Tf the
time to store the item. The paper's processes map to one core as follows; the paper's variable names are kept.

| Paper | Here |
|--|--|
| `kaifuku` (figure 4.3): recovery | the constructor; `resume` returns the first step |
| `receipt` (figure 4.4): fills the queue | `receive` |
| `local_request` (figure 4.5): fills the queue | `request` |
| `management` (figure 4.6): everything else | `resume`, called when the previous step is complete |

Differences from the paper:

| Place | Paper | Here |
|--|--|--|
| 4.6, send | sends `myinf`, which is never assigned | sends `myinfo` |
| 4.6, msgprocess | NOTUPDATED and IGNORED have different types | one type, `Result` |
| 4.5 | `src_node` is left unset | it is the node's own name |
| 4.3 | does not load `myinfo`, although 4.2.2 says so | the constructor receives it |
| 4.6, foreach | any order; a fixed one can violate theorem 1 | least recently contacted first |
| 4.6, generated | stored without comparison, so a slow clock regresses the store | stamped above the stored item |
| 4.6, NEWER | also omits `src_node`, which never recovers an update that it lost | omits only the sender |
| 4.6, OLDER | not answered once the queue has held an update | always answered |
| 3.1 (4) | equal timestamps of two nodes are unordered | ordered by timestamp, then node |
| 3.1 (5) | a stopped node stays down for Tu | for Tw, which lemma 3 needs |
| theorem 2 | steady after (N-1)Tw; in the proof, plus (N+3)(N-1)/Tc | 2(N-1)Tw + (N+3)(N-1)Tc |

Order of sending: lemma 5 assumes that a pass without updates is the longest. But nodes that each come up briefly can
give a recovering node ever newer items, none of them the newest, and it starts its pass again each time. In a fixed
order it reaches the last node after (N-2)(N-2) sends, which exceeds 3(N-1) for N >= 6.

Theorem 2: the pass in progress may be followed by a pass of answers to older items.

The result of a send is unused because, within the model, a node that was down distributes its item when it recovers.
A partition between running nodes is outside the model: no node recovers, so the stores stay different.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Generator, Sequence
from dataclasses import dataclass
from enum import IntEnum


@dataclass(slots=True, frozen=True)
class Message:
    """The item with its timestamp and author: the only message type, and what every node stores (figure 4.1)."""

    stamp: int
    src_node: int
    data: str = ""


INITIAL = Message(0, -1)
"""The stored item of a node that knows of no update."""


@dataclass(slots=True, frozen=True)
class QueueEntry:
    """A local update (`generated`) or a received message, waiting to be processed (figure 4.1)."""

    generated: bool
    sender: int
    mes: Message


@dataclass(slots=True, frozen=True)
class Dequeued:
    """Step: an entry has left the queue. Processing it takes up to Tc."""


@dataclass(slots=True, frozen=True)
class Store:
    """Step: store the item, and call `resume` when it is durable (within Tf)."""

    mes: Message


@dataclass(slots=True, frozen=True)
class Send:
    """Step: send the item, and call `resume` when the send has succeeded or failed (within Tw)."""

    mes: Message
    dst: int


Step = Dequeued | Store | Send
Process = Generator[Step | None]
"""A part of `management`. It yields None while it waits in `dequeue`."""


class Result(IntEnum):
    """The outcome of processing the queue."""

    IGNORED = 0
    OLDINFO = 1
    UPDATED = 2


class SingleItemNode:
    """One node, from its recovery until it stops. Each input returns the next step, or None if there is no new one."""

    def __init__(self, myname: int, net: Sequence[int], myinfo: Message) -> None:
        """`net` lists all nodes in the order of the first pass. `myinfo` is the stored item."""
        self.myname = myname
        self.myinfo = myinfo
        self.queue: deque[QueueEntry] = deque()
        self.busy = True
        """Whether `management` is waiting for a step to complete. If not, it is idle and the queue is empty."""
        self._others = [node for node in net if node != myname]
        """The other nodes, least recently contacted first."""
        self._range = list(self._others)
        """The destinations of the next pass."""
        self._management = self._run()

    def request(self, data: str, clock: int) -> Step | None:
        """Queue a local update, made when this node's clock reads `clock`."""
        return self._enqueue(QueueEntry(True, self.myname, Message(clock, self.myname, data)))

    def receive(self, sender: int, mes: Message) -> Step | None:
        """Queue a message from another node."""
        return self._enqueue(QueueEntry(False, sender, mes))

    def resume(self) -> Step | None:
        """Continue after recovery, or after the previous step is complete."""
        step = next(self._management)
        self.busy = step is not None
        return step

    def _enqueue(self, entry: QueueEntry) -> Step | None:
        self.queue.append(entry)
        return None if self.busy else self.resume()

    # ---- management ----

    def _run(self) -> Process:
        """Run the main program of figure 4.6."""
        while True:
            while self._range:
                yield from self._distribute()
            while (yield from self._process_queue()) is Result.IGNORED:
                pass

    def _distribute(self) -> Process:
        """Send to every node in the range. An update ends the pass and sets a new range, which covers the rest."""
        destinations = self._range
        self._range = []
        for dst in destinations:
            if self.queue and (yield from self._process_queue()) is Result.UPDATED:
                return
            yield Send(self.myinfo, dst)
            self._others.remove(dst)
            self._others.append(dst)

    def _process_queue(self) -> Generator[Step | None, None, Result]:
        """Wait for an entry, then process entries until the queue is empty (`msgprocess`)."""
        result = Result.IGNORED
        while True:
            while not self.queue:
                yield None
            entry = self.queue.popleft()
            yield Dequeued()
            if entry.generated:
                yield from self._store(self._stamped(entry.mes))
                self._range = list(self._others)
                result = Result.UPDATED
            elif self._age(entry.mes) > self._age(self.myinfo):
                yield from self._store(entry.mes)
                self._range = self._after_update(entry)
                result = Result.UPDATED
            elif self._age(entry.mes) < self._age(self.myinfo):
                self._range = [node for node in self._others if node in self._range or node == entry.sender]
                result = max(result, Result.OLDINFO)
            if not self.queue:
                return result

    def _store(self, mes: Message) -> Process:
        """Store the item first, then set `myinfo` (`store_info`)."""
        yield Store(mes)
        self.myinfo = mes

    def _stamped(self, mes: Message) -> Message:
        """Return a local update with a timestamp above that of the stored item (`store_newinfo`)."""
        stamp = max(mes.stamp, self.myinfo.stamp + 1)
        return Message(stamp, mes.src_node, mes.data)

    def _age(self, mes: Message) -> tuple[int, int]:
        """Return the key by which all nodes order updates (`compare`)."""
        return (mes.stamp, mes.src_node)

    def _after_update(self, entry: QueueEntry) -> list[int]:
        """Return all other nodes except the sender of the update."""
        return [node for node in self._others if node != entry.sender]
