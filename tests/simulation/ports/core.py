"""A core in another process, behind the methods of `AgentCore` that a simulated host calls.

Frames pass through both real codecs.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any

from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.mobile_host import effects
from roamcast.middleware.mobile_host.lifetimes import Instant, Lifetime
from roamcast.middleware.mobile_host.state import NewIncarnation, Station
from roamcast.middleware.model import payloads
from roamcast.middleware.model.host_frames import Data, DownFrame, Hello, Move, Welcome
from roamcast.middleware.model.reports import ASKING_HEADER
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.engine.items import with_request
from roamcast.transport.wire.host import UP, encode_down
from roamcast.transport.wire.properties import decode_properties
from tests.simulation.ports.processes import Port
from tests.simulation.ports.records import Records, id_of

PING_S = 1


@dataclass
class Addressed:
    """A frame with the number of its connection. This core has several connections while it attaches."""

    connection: int
    frame: Any


class PortedCore:
    """Calls without a result wait for the next call that has one, which saves round trips."""

    def __init__(
        self, port: Port, name: str, stations: Iterable[Station], home: int, state: Records, opened: Instant, seed: int
    ) -> None:
        self._port, self._name = port, name
        self._deadline: int | None = None
        listed = [(*station, key.decode()) for *station, key in map(_encodable, stations)]
        start = {
            "records": state,
            "enrolment": {"stations": listed, "last": home, "publicKey": name},
            "clocks": {"now": opened.now, "wall": opened.wall},
            "seed": seed,
            "settings": {"pingIdle": PING_S * SECOND},
        }
        self._calls: list[tuple[Any, ...]] = [("start", start)]

    def tell(self, *call: Any) -> None:
        self._calls.append(call)

    def _ask(self, *call: Any) -> Any:
        calls, self._calls = [*self._calls, call], []
        answer = self._port(self._name, calls)
        if "refusal" in answer:
            raise LocalProtocolError(answer["refusal"])
        return answer["result"]

    def begin(self, now: int) -> None:
        self.tell("setClocks", now, False)

    def expire(self) -> None:
        self.tell("runTimers")

    def resume(self) -> None:
        self.tell("resume")

    def suspend(self) -> None:
        self.tell("suspend")

    start, detach = resume, suspend

    def network_changed(self) -> None:
        self.tell("networkChanged")

    def leave(self) -> None:
        self.tell("leave")

    def move(self, slot: int) -> None:
        self._ask("move", f"s{slot}")

    def receive(self, frame: DownFrame) -> None:
        if isinstance(frame, Welcome | Move):
            frame = replace(frame, stations=tuple(map(_encodable, frame.stations)))
        self.tell("receive", encode_down(frame).hex())

    def submit_many(self, bodies: list[bytes], to: str | None, kind: Kind, lifetime: Lifetime | None) -> list[int]:
        messages = [_message(body, to, kind) for body in bodies]
        return [one[1] for one in self._ask("submit", messages, lifetime.ttl if lifetime else 0, None)["queued"]]

    def send_live(self, body: bytes, deadline: int, to: str | None, kind: Kind) -> effects.Receipt:
        return _receipt(self._ask("sendLive", _message(body, to, kind), deadline))

    def take(self, limit: int = 1) -> effects.Delivery | None:
        delivery = self._ask("take")
        return delivery and _delivery(delivery)

    def ack(self, token: int) -> None:
        self.tell("acknowledge", token)

    def flush(self) -> list[effects.AgentEffect]:
        flushed = self._ask("flush")
        self._deadline = flushed["deadline"]
        changes = Records(flushed["changes"])
        renewal = [NewIncarnation(changes.incarnation, 0, lost=True)] if changes.incarnation else []
        saves = [effects.Save((changes, *renewal))] if changes else []
        return [*saves, *map(_effect, flushed["effects"])]

    def next_deadline(self) -> int | None:
        return self._deadline


def _encodable(station: Station) -> Station:
    """Give a simulated station an endpoint and a key of the lengths that the codecs require."""
    name, slot, _, key = station
    return name, slot, name, key.zfill(40)


def _message(payload: bytes, to: str | None, kind: Kind) -> tuple[str, str | None, Kind, dict[str, Any] | None]:
    request, body = payloads.split(payload)  # the simulator's own form, of `with_request`
    properties = (
        {"headers": {ASKING_HEADER: request[len(ASKING_HEADER) :].decode()}, "inReplyTo": None} if request else None
    )
    return body.hex(), to, Kind.MAIL if kind is Kind.BROADCAST and to is not None else kind, properties


def _receipt(outcome: dict[str, Any]) -> effects.Receipt:
    id = tuple(outcome["id"]) if outcome["id"] else None
    return effects.Receipt(outcome["message"][1], outcome["state"], id, reason=outcome["reason"])


def _effect(effect: dict[str, Any]) -> effects.AgentEffect:
    match effect["type"]:
        case "connect":
            return effects.Connect(effect["station"][1], "", b"", effect["connection"])
        case "keep":
            return effects.Disconnect(effect["isPolite"], tuple(effect["connections"]))
        case "send":
            frame = UP.decode(bytes.fromhex(effect["frame"]))
            if isinstance(frame, Hello):
                frame = replace(frame, ping_s=PING_S)  # the core has counted its own shortened seconds
            elif isinstance(frame, Data) and payloads.has_properties(frame.body):
                properties, body = payloads.split(frame.body)
                frame = replace(frame, body=with_request(body, decode_properties(properties)[0][ASKING_HEADER]))
            return effects.SendUp(Addressed(effect["connection"], frame))
        case "receipt":
            return _receipt(effect["outcome"])
        case "renumbered":
            return effects.Receipt(effect["message"][1], "renumbered", became=effect["became"][1])
    raise ValueError(f"an unknown effect: {effect}")


def _delivery(delivery: dict[str, Any]) -> effects.Delivery:
    token = delivery["number"]
    match delivery:
        case {"item": item, "isRetained": retained, "isOwn": own}:
            id = item["slot"], item["n"]
            return effects.Delivered(
                token, id, number=item["number"], own=own, hlc=item["hlc"], retained=retained, **_content(item)
            )
        case {"frame": frame}:
            return effects.LiveDelivered(token, tuple(frame["id"]), **_content(frame))
        case {"notice": {"type": "ended", "sub": sub, "topic": topic}}:
            return effects.SubscriptionEnded(token, id_of(sub), topic)
        case {"notice": {"type": "discontinuity"}}:
            return effects.Discontinuity(token)
        case {"notice": {"type": "state-lost"}}:
            return effects.StateLost(token)
    raise ValueError(f"an unknown delivery: {delivery}")


def _content(message: dict[str, Any]) -> dict[str, Any]:
    same = {name: message[name] for name in ("sender", "incarnation32", "topic")}
    return {**same, "kind": Kind(message["kind"]), "body": bytes.fromhex(message["body"])}
