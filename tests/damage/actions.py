"""The actions of applications and operators on a stage."""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager

from roamcast.mh_agent import Message, Receipt
from roamcast.mss_station.system.control import ControlConnection, ControlError, Json
from tests.damage.stages import Stage


def store(stage: Stage, *receipts: Receipt) -> None:
    """Wait until the stations have stored these messages."""
    stage.wait(lambda: all(each.state != "pending" for each in receipts), "a receipt")
    assert {each.state for each in receipts} == {"stored"}, receipts


def read_until(stage: Stage, body: bytes, *hosts: str) -> None:
    """Wait until the hosts have received the message with this body."""

    def has_arrived(host: str) -> bool:
        return any(type(event) is Message and event.body == body for event in reversed(stage.events[host]))

    stage.wait(lambda: all(map(has_arrived, hosts)), f"{body!r} at {', '.join(hosts)}")


def attach(stage: Stage, host: str, station: str) -> None:
    """Open a host's agent if necessary, and wait until it has a session at this station."""
    agent = stage.agents.get(host) or stage.open(host)

    def has_arrived() -> bool:
        is_open, is_there = agent.status["state"] == "open", agent.status["station"] == station
        if is_open and not is_there:
            agent.move(station)
        return is_open and is_there

    agent.move(station)
    stage.wait(has_arrived, f"{host} at {station}")


@contextmanager
def commands(stage: Stage, station: str) -> Iterator[Callable[..., Json]]:
    """Yield a function that makes control requests. Only a station that stops may fail one, which ends the block."""

    def ask(command: str, **fields: object) -> Json:
        nonlocal connection
        answer: Json = {}
        connection = connection or stack.enter_context(closing(ControlConnection(stage.home / station)))
        connection.send({"command": command, **fields})
        stage.wait(lambda: answer.update(connection.receive(0) or {}) or answer, f"the answer to {command!r}")
        if not answer["ok"]:
            raise ControlError(answer["error"])
        return answer

    connection = None
    try:
        with ExitStack() as stack:
            yield ask
    except ControlError as error:
        stage.wait(lambda: station not in stage.stations, f"the stop of {station} after: {error}")


def send_mail(stage: Stage, station: str, to: str, *bodies: bytes) -> None:
    with commands(stage, station) as ask:
        for body in bodies:
            ask("message", to=to, body=base64.b64encode(body).decode(), wait=60)


def read_mail(stage: Stage, station: str, last: bytes) -> None:
    """Receive and acknowledge a station's mail and loss reports, up to the body `last` or the victim's stop."""
    events = stage.events[f"mail of {station}"]

    def read() -> bool:
        answer = ask("messages", keep=False, process=0, after=0, follow=False)
        mails, lost = answer["mails"], answer["lost"]
        events.extend(("lost", each["to"], each["numbers"]) for each in lost)
        events.extend((each["sender"], each["number"], base64.b64decode(each["body"])) for each in mails)
        if mails or lost:
            ask("messages taken", upto=mails and mails[-1]["position"], lost=[each["slot"] for each in lost])
        return any(event[-1] == last for event in events) or stage.stop_reason is not None

    with commands(stage, station) as ask:
        stage.wait(read, f"the mail {last!r} at {station}")
