"""A ported core's state on a simulated disk."""

from __future__ import annotations

from typing import Any

import cbor2

from roamcast.middleware.mobile_host.state import Station, Token
from roamcast.middleware.model.rows import MessageId


def id_of(text: str) -> MessageId:
    slot, n = text.split("/")
    return int(slot), int(n)


class Records(dict[str, str | None]):
    """CBOR in hex by name, with those attributes of `AgentImage` that the checkers read. In a change, None deletes."""

    def apply(self, facts: tuple[Any, ...]) -> None:
        for name, value in facts[0].items():
            if value is None:
                self.pop(name, None)
            else:
                self[name] = value

    def _value(self, name: str, default: Any = None) -> Any:
        return (name in self and cbor2.loads(bytes.fromhex(self[name]))) or default

    @property
    def incarnation(self) -> int:
        high, low = self._value("incarnation", (0, 0))
        return high << 32 | low

    @property
    def last_epoch(self) -> int:
        return self._value("cursor", {"epoch": 0})["epoch"]

    @property
    def stations(self) -> list[Station]:
        return self._value("stations", [])

    @property
    def token(self) -> Token:
        token = self._value("token", {"acked": (), "past": (), "ackedSub": 0})
        return Token(tuple(token["acked"]), tuple(token["past"]), token["ackedSub"])

    @property
    def ended(self) -> dict[MessageId, str | None]:
        rows = [self._value(name) for name in self if name.startswith("ended/")]
        return {id_of(sub): topic for _, sub, topic in rows}
