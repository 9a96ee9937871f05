"""The packs of which the application has been given only some messages.

Cursor, resume token and late acknowledgements pass a pack with its last message, so a station replays the whole pack
until then. The agent recognises it by its fingerprint, because a resent pack has another id, and continues behind the
messages that this process has delivered or that an earlier one has acknowledged.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import final

from roamcast.middleware.mobile_host.fingerprints import fingerprint_of, key_of, row_of
from roamcast.middleware.mobile_host.optional_facts import PackAcked, update_open_packs
from roamcast.middleware.model.packs import ID_STEP
from roamcast.middleware.model.rows import Item, MessageId


@dataclass(slots=True, eq=False)
class OpenPack:
    """The progress in one pack."""

    fingerprint: bytes
    given: int = 0
    """The number of its messages that need no delivery."""
    acked: int = 0
    """The number of those that are acknowledged."""

    def row(self, received: bytes) -> bytes:
        """Return the pack's row under the id in the row `received`, which may be that of a placeholder."""
        return received.removesuffix(fingerprint_of(received)) + self.fingerprint[:-1]


@final
@dataclass(slots=True)
class Part:
    """The delivery of consecutive messages that do not include the last of their pack. It is named by its last one."""

    first_token: int
    token: int
    pack: OpenPack
    count: int
    """The number of the pack's messages up to this one."""
    id: MessageId

    def split(self, token: int) -> Part:
        """Remove and return its messages up to `token`, which is that of one before its last."""
        rest, (slot, n) = self.token - token, self.id
        start = Part(self.first_token, token, self.pack, self.count - rest, (slot, n + rest * ID_STEP))
        self.first_token = token + 1
        return start


class OpenPacks:
    """The open packs of one host. They outlive an incarnation, because the next one's stream may repeat them."""

    def __init__(self, stored: dict[bytes, int]) -> None:
        self._packs = {fingerprint: OpenPack(fingerprint, count, count) for fingerprint, count in stored.items()}
        self._saved = dict(stored)
        self.last_acked: dict[int, int] = {}
        """Slot -> the `n` in the id of the last `Part` that this process has acknowledged."""

    def open(self, item: Item) -> OpenPack:
        """Return the progress in a pack whose turn has come."""
        fingerprint = fingerprint_of(row_of(item)) + item.count.to_bytes()
        if item.is_placeholder:  # without the body, the checksum differs
            fingerprint = next((known for known in self._packs if key_of(known) == key_of(fingerprint)), fingerprint)
        return self._packs.setdefault(fingerprint, OpenPack(fingerprint))

    def acknowledge(self, part: Part) -> PackAcked:
        """Return the fact that a pack is acknowledged up to `part`."""
        part.pack.acked = part.count
        slot, n = part.id
        self.last_acked[slot] = n
        fact = PackAcked(part.pack.fingerprint, part.count)
        for dropped in update_open_packs(self._saved, fact):
            self._packs.pop(dropped, None)
        return fact

    def close(self, pack: OpenPack) -> list[PackAcked]:
        """Forget a pack whose last message is acknowledged. Return the facts for that."""
        self._packs.pop(pack.fingerprint, None)
        return [] if self._saved.pop(pack.fingerprint, None) is None else [PackAcked(pack.fingerprint, 0)]
