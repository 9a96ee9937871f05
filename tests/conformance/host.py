"""The suite's end of the adapter protocol, which docs/internals/writing-an-agent.md specifies."""

from __future__ import annotations

import base64
import itertools
import json
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, Protocol, cast

import pytest

from tests.conformance.processes import Process
from tests.support.waiting import TIMEOUT_S, until

Json = dict[str, Any]


class Adapter(Protocol):
    """A running adapter: a process, or a browser's tab."""

    @property
    def running(self) -> bool: ...

    def write(self, line: str) -> None: ...

    def kill(self) -> None:
        """End the adapter without warning, and wait until it has gone."""


class Launcher(Protocol):
    def start(self, state: Path, on_line: Callable[[str], None]) -> Adapter: ...

    def erase(self, state: Path) -> None:
        """Remove all that adapters have stored under `state`."""


class Refusal(AssertionError):
    """The adapter has answered a command with an error."""

    def __init__(self, answer: Json) -> None:
        super().__init__(f"the agent reports an error: {answer}")
        self.code: str = answer.get("code", "")


class Host:
    """One run of the agent under test, and everything that its adapter has printed."""

    def __init__(self, launcher: Launcher, state: Path, name: str = "", credential: str = "") -> None:
        self.name, self.state, self.credential = name, state, credential
        self.timeout_s = TIMEOUT_S
        self.lines: list[Json] = []
        self.answers: dict[int, Json] = {}
        self._fetches_answered = 0
        self._ids = itertools.count(1)
        self._arrived = threading.Condition()
        state.mkdir(exist_ok=True)
        self._adapter = launcher.start(state, self._on_line)

    def _on_line(self, text: str) -> None:
        try:
            line = json.loads(text)
            if line["type"] in ("done", "error"):
                self.answers[line["id"]] = line
            if "body" in line:
                line["body"] = base64.b64decode(line["body"]).decode(errors="surrogateescape")
        except ValueError, KeyError, TypeError:
            line = {"type": "malformed", "text": text}
        with self._arrived:
            self.lines.append(line)
            self._arrived.notify_all()

    def printed(self, type: str) -> list[Json]:
        return [line for line in list(self.lines) if line["type"] == type]

    def wait(self, condition: Callable[[], Any], what: str) -> Any:
        def check() -> Any:
            was_running = self._adapter.running
            assert not self.printed("malformed"), f"not the adapter protocol: {self.printed('malformed')[0]}"
            value = condition()
            assert value or was_running, f"the adapter has exited before {what}"
            return value

        try:
            return until(check, what, self.timeout_s)
        except AssertionError as error:
            error.add_note(f"the last lines of {self.name}: {[str(line)[:200] for line in self.lines[-8:]]}")
            raise

    # ---- commands ----

    def ask(self, do: str, **fields: Any) -> int:
        """Give a command without waiting for its answer, and return its id."""
        if isinstance(body := fields.get("body"), str):
            body = body.encode()
        if body is not None:
            fields["body"] = base64.b64encode(body).decode()
        self._adapter.write(json.dumps({"id": (id := next(self._ids)), "do": do, **fields}))
        return id

    def answer(self, id: int) -> Json:
        with self._arrived:  # the usual case, without the delay of polling
            self._arrived.wait_for(lambda: id in self.answers, 1)
        answer: Json = self.wait(lambda: self.answers.get(id), f"the answer to command {id}")
        if answer["type"] == "error":
            raise Refusal(answer)
        return answer

    def call(self, do: str, **fields: Any) -> Json:
        return self.answer(self.ask(do, **fields))

    def error(self, do: str, **fields: Any) -> str:
        """Give a command that must fail, and return the error's code."""
        try:
            answer = self.call(do, **fields)
        except Refusal as refusal:
            return refusal.code
        raise AssertionError(f"{do} must fail, but the answer is {answer}")

    def send(self, to: Any, *bodies: str | bytes, **options: Any) -> Json:
        """Send direct messages to a host or a Python agent, and return the answer to the last, once all are saved."""
        ids = [self.ask("send", to=getattr(to, "name", to), body=body, **options) for body in bodies]
        return [self.answer(id) for id in ids][-1]

    def ack(self, through: Json | None = None) -> None:
        """Acknowledge each event so far, or each up to `through`."""
        for id in self.ask_ack(through):
            self.answer(id)

    def finish(self, *bodies: str) -> None:
        """Wait for each of these messages in turn, and acknowledge only that one."""
        for body in bodies:
            self.call("ack", event=self.expect("message", body=body)["event"])

    def ask_ack(self, through: Json | None = None) -> list[int]:
        """As `ack`, without waiting for the answers."""
        events = self.printed("event")
        wanted = events if through is None else events[: events.index(through) + 1]
        return [self.ask("ack", event=event["event"]) for event in wanted]

    def fetched(self, **answer: str) -> None:
        """Wait for the next call of the `renew` callback, and end it with a `credential` or a `failure`."""
        self.wait(lambda: self.is_fetching, "a call of the renew callback")
        self._fetches_answered += 1
        self.call("fetched", **answer)

    @property
    def is_fetching(self) -> bool:
        """Whether a call of the `renew` callback waits for its answer."""
        waiting = len(self.printed("fetch")) - self._fetches_answered
        assert waiting <= 1, "the agent must make one call of the renew callback at a time"
        return waiting == 1

    def close(self) -> None:
        self.call("close")
        self.kill()

    def kill(self) -> None:
        self._adapter.kill()

    @property
    def pid(self) -> int:
        """The id of an adapter that is a process."""
        assert isinstance(self._adapter, Process)
        return self._adapter.pid

    def freeze(self, seconds: float) -> None:
        """Stop the adapter for this long. Skip the test if the adapter is not a process."""
        if not isinstance(self._adapter, Process):
            pytest.skip("only a process can be frozen")
        self._adapter.freeze(seconds)

    # ---- outcomes ----

    @property
    def features(self) -> set[str]:
        return set(self.wait(lambda: self.printed("features"), "the list of features")[0]["features"])

    @property
    def station(self) -> str | None:
        return cast(str | None, self.call("status")["station"])

    def shows(self, **wanted: Any) -> Json:
        """Wait for a status with these values, and return it."""
        what = f"the status {wanted}"
        return cast(Json, self.wait(lambda: wanted.items() <= (now := self.call("status")).items() and now, what))

    def receipt(self, sent: Json) -> Json:
        return self.call("receipt", of=sent["id"])

    def reaches(self, sent: Json, state: str = "stored") -> None:
        self.wait(lambda: self.receipt(sent)["state"] == state, f"the receipt {state} for command {sent['id']}")

    def attached(self, *, but: str | None = None) -> str:
        """Wait for a session at any station except `but`, and return the station."""
        what = "a session" if but is None else f"a session at another station than {but}"
        return cast(str, self.wait(lambda: (station := self.station) != but and station, what))

    def detached(self) -> None:
        self.wait(lambda: self.station is None, "the end of the session")

    def settle_at(self, station: str) -> None:
        """Wait for a session at `station`, and move again if the agent has fallen back from a slow one."""

        def has_arrived() -> bool:
            if (now := self.station) not in (None, station):
                self.call("move", station=station)
            return now == station

        self.wait(has_arrived, f"a session at {station}")

    def events(self, kind: str, **fields: Any) -> list[Json]:
        return [event for event in self.printed("event") if {"kind": kind, **fields}.items() <= event.items()]

    def expect(self, kind: str, **fields: Any) -> Json:
        what = f"an event {kind} with {str(fields)[:200]}"
        return cast(Json, self.wait(lambda: self.events(kind, **fields), what)[0])

    def bodies_through(self, last: str) -> list[str]:
        """Wait for the message `last`, and return the bodies of all durable messages of this run."""
        self.expect("message", body=last)
        return [event["body"] for event in self.events("message")]

    def end(self) -> str:
        """Wait until the agent has ended by itself, and return the code."""
        return cast(str, self.wait(lambda: self.printed("ended"), "the agent's end")[0]["code"])
