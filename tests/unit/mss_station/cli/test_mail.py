"""`mss-station message` and `messages` against a scripted station."""

from __future__ import annotations

import base64
import io
import json
import os
import signal
import sys
import threading
from collections.abc import Callable
from typing import Any

import pytest

from roamcast.mss_station.cli import main
from roamcast.transport.limits import BODY_BYTES_MAX
from tests.unit.mss_station.cli.fake_station import FakeStation, mails


def test_message_exits_with_4_if_the_outcome_is_unknown(
    fake_station: FakeStation, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["mail", "send", str(fake_station.path), "s2", "x"]) == 4
    captured = capsys.readouterr()
    assert captured.out == "" and "closed the connection: the message may or may not have been accepted" in captured.err


@pytest.mark.parametrize(("wrong_use", "code"), [(True, 2), (False, 3)])
def test_message_reports_why_it_was_refused(
    fake_station: FakeStation, capsys: pytest.CaptureFixture[str], wrong_use: bool, code: int
) -> None:
    fake_station.script = lambda request: {"ok": False, "error": "the reason", "code": "x", "wrong_use": wrong_use}
    assert main(["mail", "send", str(fake_station.path), "s2", "x"]) == code
    assert capsys.readouterr().err == "mss-station: the reason\n"


def test_message_reads_any_bytes_from_standard_input(
    fake_station: FakeStation, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    fake_station.script = lambda request: {"ok": True, "number": 3}
    for size, code in ((BODY_BYTES_MAX, 0), (BODY_BYTES_MAX + 1, 2)):
        body = b"\xff\n" * (size // 2) + b"x" * (size % 2)
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(body)))
        assert main(["mail", "send", str(fake_station.path), "s2", "-", "--timeout", "2"]) == code
    (request,) = fake_station.requests
    assert base64.b64decode(request["body"]) == b"\xff\n" * (BODY_BYTES_MAX // 2) and request["wait"] == 2.0


@pytest.mark.parametrize(
    ("timeout", "wanted"),
    [
        ("-1", "from 0 to 3600"),
        ("inf", "from 0 to 3600"),
        ("2h", "from 0 to 3600"),
        ("nan", "or a duration"),
        ("soon", "or a duration"),
    ],
)
def test_an_invalid_timeout_is_a_usage_error(
    fake_station: FakeStation, timeout: str, wanted: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as caught:
        main(["mail", "send", str(fake_station.path), "s2", "x", "--timeout", timeout])
    assert caught.value.code == 2 and not fake_station.requests
    assert f"'{timeout}' is not a number of seconds {wanted}" in capsys.readouterr().err


def test_a_message_refused_by_a_crowded_socket_exits_with_3(
    fake_station: FakeStation, capsys: pytest.CaptureFixture[str]
) -> None:
    fake_station.script = lambda request: {"ok": False, "crowded": True, "error": "16 commands are connected"}
    assert main(["mail", "send", str(fake_station.path), "s2", "x"]) == 3
    assert capsys.readouterr().err == "mss-station: 16 commands are connected\n"


def test_messages_are_printed_and_then_acknowledged_batch_by_batch(
    fake_station: FakeStation, capsys: pytest.CaptureFixture[str]
) -> None:
    batches = [mails(b"a", b"b\\n\x1b[2J\xff"), mails(b"c", first=3), mails()]

    def script(request: dict[str, Any]) -> dict[str, Any]:
        return batches.pop(0) if request["command"] == "messages" else {"ok": True}

    fake_station.script = script
    assert main(["mail", "read", str(fake_station.path)]) == 0
    assert capsys.readouterr().out == "s2\ta\ns2\tb\\\\n\\x1b[2J\\xff\ns2\tc\n"
    assert [(one["command"], one.get("after", one.get("upto"))) for one in fake_station.requests] == [
        ("messages", 0),
        ("messages taken", 2),
        ("messages", 2),
        ("messages taken", 3),
        ("messages", 3),
    ]


def test_keep_prints_each_message_once(fake_station: FakeStation, capsys: pytest.CaptureFixture[str]) -> None:
    batches = [mails(b"\xff"), mails()]
    fake_station.script = lambda request: batches.pop(0)
    assert main(["mail", "read", str(fake_station.path), "--keep", "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == {"sender": "s2", "number": 8, "position": 1, "base64": "/w=="}
    assert [(one["command"], one["keep"], one["after"]) for one in fake_station.requests] == [
        ("messages", True, 0),
        ("messages", True, 1),
    ]


class Output(io.StringIO):
    """A standard output that calls `does` when a line containing `at` is written."""

    def __init__(self, at: str, does: Callable[[], None]) -> None:
        super().__init__()
        self._at, self._does = at, does

    def write(self, text: str) -> int:
        if self._at in text:
            self._does()
        return super().write(text)

    def fileno(self) -> int:
        return os.open(os.devnull, os.O_WRONLY)


def broken() -> None:
    raise BrokenPipeError


def test_a_message_that_could_not_be_printed_is_not_acknowledged(
    fake_station: FakeStation, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_station.script = lambda request: mails(b"a", b"b")
    monkeypatch.setattr(sys, "stdout", Output("b", broken))
    assert main(["mail", "read", str(fake_station.path)]) == 3
    assert [one["command"] for one in fake_station.requests] == ["messages"]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_stops_after_the_current_line_and_acknowledges_it(
    fake_station: FakeStation, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    fake_station.script = lambda request: mails(b"a", b"b", b"c") if request["command"] == "messages" else {"ok": True}
    output = Output("b", lambda: os.kill(os.getpid(), number))
    monkeypatch.setattr(sys, "stdout", output)
    before = signal.getsignal(number)
    assert main(["mail", "read", str(fake_station.path), "--follow"]) == 0
    assert output.getvalue() == "s2\ta\ns2\tb\n" and fake_station.requests[-1]["upto"] == 2
    assert signal.getsignal(number) is before


def test_a_signal_ends_the_waiting(fake_station: FakeStation) -> None:
    waits = threading.Event()

    def script(request: dict[str, Any]) -> None:
        os.kill(os.getpid(), signal.SIGTERM)
        waits.wait(20)

    fake_station.script = script
    assert main(["mail", "read", str(fake_station.path), "--follow"]) == 0
    waits.set()


def test_lost_mail_is_reported_on_stderr_and_acknowledged(
    fake_station: FakeStation, capsys: pytest.CaptureFixture[str]
) -> None:
    lost = {"ok": True, "mails": [], "lost": [{"to": "s3", "slot": 3, "numbers": list(range(1, 31))}]}
    answers = [lost, {"ok": True}, mails()]
    fake_station.script = lambda request: answers.pop(0)
    assert main(["mail", "read", str(fake_station.path)]) == 0
    captured = capsys.readouterr()
    assert captured.out == "" and "lost 30 messages to s3, which left the group: numbers 1, 2, 3" in captured.err
    assert fake_station.requests[1] == {"command": "messages taken", "upto": 0, "lost": [3]}


def test_a_station_that_stops_is_reported(fake_station: FakeStation, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["mail", "read", str(fake_station.path), "--follow"]) == 3
    assert "closed the connection" in capsys.readouterr().err
