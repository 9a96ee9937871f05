"""Station mail over real sockets: the API, the commands, ending stations, and a rolled-back store."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from roamcast.mss_station import MailLoss, MailReaderBusy, MailRefused, StationMessage, StationStopped
from roamcast.mss_station.cli import main
from roamcast.mss_station.errors import RetirementDone

MakeGroup = Callable[[int], Any]
Until = Callable[..., Any]


def linked(group: Any, until: Until) -> None:
    running = group.running.values()
    until(lambda: all(link["linked"] for one in running for link in one.status()["links"]))


def bodies(station: Any, count: int) -> list[bytes]:
    """Receive the next mails, and acknowledge them."""
    taken = [station.receive(20) for _ in range(count)]
    for message in taken:
        message.ack()
    return [message.body for message in taken]


def test_programs_exchange_mail_in_causal_order_across_restarts(make_group: MakeGroup, until: Until) -> None:
    group = make_group(3)
    a, b, c = (group.start(name).station for name in group.names)
    threads = [threading.Thread(target=a.send, args=("s2", b"%d" % n)) for n in range(20)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert sorted(bodies(b, 20)) == sorted(b"%d" % n for n in range(20))
    a.send("s3", b"question")
    a.send("s2", b"see s3")
    assert bodies(b, 1) == [b"see s3"]
    b.send("s3", b"answer")
    assert bodies(c, 2) == [b"question", b"answer"]
    group.running["s3"].stop()
    with pytest.raises(StationStopped):
        c.send("s1", b"x")
    for n in range(30):
        (a if n % 2 else b).send("s3", b"%d" % n)
    group.running["s1"].stop()
    c = group.start("s3").station
    from_b = bodies(c, 15)
    group.start("s1")
    from_a = bodies(c, 15)
    assert from_b == [b"%d" % n for n in range(0, 30, 2)] and from_a == [b"%d" % n for n in range(1, 30, 2)]
    assert c.receive(0) is None
    waiting = until(lambda: not any(one.status()["mail"]["waiting"] for one in group.running.values()))
    assert waiting


def test_the_commands_send_print_and_acknowledge(
    make_group: MakeGroup, until: Until, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    group = make_group(2)
    first, second = str(group.path("s1")), str(group.path("s2"))

    def run(*fields: str) -> tuple[int, str, str]:
        capsys.readouterr()
        code = main([*fields])
        captured = capsys.readouterr()
        return code, captured.out, captured.err

    code, _, error = run("mail", "send", first, "s2", "x")
    assert code == 3 and "no station runs" in error and f"mss-station run {first}" in error
    assert run("mail", "read", second)[0] == 3
    assert run("mail", "send", str(group.path("nothing")), "s2", "x")[0] == 2
    group.start("s1")
    code, _, error = run("mail", "send", first, "s2", "x", "--timeout", "0.1")
    assert code == 3 and "no peer has answered" in error
    group.start("s2")
    linked(group, until)
    assert run("mail", "send", first, "s2", "one\ttwo\nthree") == (0, "message 1 accepted for delivery to s2\n", "")
    assert run("mail", "send", first, "s2", "h\u00e4", "--json") == (0, '{"number": 2}\n', "")
    assert run("mail", "send", first, "nobody", "x")[0] == 2
    until(lambda: group.running["s2"].status()["mail"]["inbox"]["mails"] == 2)
    assert run("mail", "read", second, "--keep") == (0, "s1\tone\\ttwo\\nthree\ns1\th\u00e4\n", "")
    code, out, _ = run("mail", "read", second, "--json")
    assert [json.loads(line) for line in out.splitlines()] == [
        {"sender": "s1", "number": 1, "position": 1, "text": "one\ttwo\nthree"},
        {"sender": "s1", "number": 2, "position": 2, "text": "h\u00e4"},
    ]
    assert run("mail", "read", second) == (0, "", "")
    station = group.running["s2"].station
    until(lambda: group.running["s2"].status()["mail"]["reader"] is None)
    assert station.receive(0) is None
    code, _, error = run("mail", "read", second)
    assert code == 3 and "is read by the program in which this station runs" in error
    assert "no reader" in run("status", first)[1] and "0 unread (0 Bytes of 64.0 MiB)" in run("status", second)[1]


def test_only_unacknowledged_mail_comes_again(make_group: MakeGroup, caplog: pytest.LogCaptureFixture) -> None:
    group = make_group(1)
    station = group.start("s1").station
    for number in range(5):
        station.send("s1", b"%d" % number)
    taken = [station.receive(20) for _ in range(5)]
    for number in (3, 0, 3):
        taken[number].ack()
    assert station.receive(0) is None
    for expected, done in ([b"1", b"2", b"4"], 1), ([b"1", b"4"], 0), ([b"4"], 0):
        group.running["s1"].stop()
        station = group.start("s1").station
        taken = [station.receive(20) for _ in expected]
        assert [message.body for message in taken] == expected and station.receive(0) is None
        taken[done].ack()
    assert group.running["s1"].status()["mail"]["inbox"]["bytes"] == 0
    assert "call ack() on each result of receive() (3 in all; the oldest is s1's mail 2)" in caplog.text


def test_a_program_that_fills_its_inbox_is_told(
    make_group: MakeGroup, until: Until, caplog: pytest.LogCaptureFixture
) -> None:
    group = make_group(1)
    group.configure("mail-inbox-bytes", "1MiB")
    station = group.start("s1").station
    for _ in range(4):
        station.send("s1", bytes(256 << 10))
        assert station.receive(20) is not None
    until(lambda: "mail_unacknowledged: the inbox is full; call ack()" in caplog.text)


def test_a_program_does_not_read_beside_a_command(make_group: MakeGroup, until: Until) -> None:
    from roamcast.mss_station.system.control import ControlConnection

    group = make_group(1)
    running = group.start("s1")
    command = ControlConnection(group.path("s1"))
    command.send({"command": "messages", "after": 0, "follow": True, "keep": False, "process": 4711})
    until(lambda: running.status()["mail"]["reader"])
    with pytest.raises(MailReaderBusy, match="process 4711"):
        running.station.receive(0)
    running.station.send("s1", b"x")
    answer = command.receive()
    assert answer is not None and [mail["number"] for mail in answer["mails"]] == [1]
    command.close()
    until(lambda: running.status()["mail"]["reader"] is None)
    message = running.station.receive(5)
    assert isinstance(message, StationMessage) and message.body == b"x", "it was not acknowledged"


def retire(group: Any, at: str, *fields: str) -> None:
    assert main(["stations", "retire", str(group.path(at)), *fields]) == 0


def test_a_station_retires_only_once_its_mail_is_delivered(make_group: MakeGroup, until: Until) -> None:
    group = make_group(2)
    a, b = (group.start(name).station for name in group.names)
    linked(group, until)
    a.send("s2", b"for the last time")
    retire(group, "s1", "s2")

    def obstacles() -> list[str]:
        return (group.running["s2"].status()["group"]["retiring"] or {"obstacles": []})["obstacles"]

    unread = "1 station mails are unread; read them with `mss-station mail read DIR"
    until(lambda: any(unread in text for text in obstacles()))
    for station, to in ((a, "s2"), (b, "s1")):
        with pytest.raises(MailRefused) as caught:
            station.send(to, b"too late")
        assert caught.value.code == "retired"
    assert bodies(b, 1) == [b"for the last time"]
    assert isinstance(group.running["s2"].join(), RetirementDone)


def test_mail_to_a_lost_station_is_reported_to_its_sender_as_lost(
    make_group: MakeGroup, until: Until, capsys: pytest.CaptureFixture[str]
) -> None:
    group = make_group(3)
    for name in group.names:
        group.start(name)
    linked(group, until)
    group.running["s3"].stop()
    a, b = (group.running[name].station for name in ("s1", "s2"))
    for n in range(3):
        a.send("s3", b"%d" % n)
    b.send("s3", b"x")
    until(lambda: not group.running["s2"].link("s3")["linked"])
    retire(group, "s2", "s3", "--lost")
    loss = a.receive(20)
    assert isinstance(loss, MailLoss) and (loss.station, loss.numbers) == ("s3", (1, 2, 3))
    loss.ack()
    with pytest.raises(MailRefused, match="s3 is no longer a member"):
        a.send("s3", b"x")
    a.send("s2", b"go on")
    until(
        lambda: group.running["s2"].status()["mail"]["lost"] and group.running["s2"].status()["mail"]["inbox"]["mails"]
    )
    capsys.readouterr()
    assert main(["mail", "read", str(group.path("s2"))]) == 0
    captured = capsys.readouterr()
    assert captured.out == "s1\tgo on\n" and "lost 1 message to s3" in captured.err
    group.running["s1"].stop()
    assert group.start("s1").station.receive(0.1) is None, "the acknowledged report is not repeated"


def test_a_new_station_receives_and_sends_mail(make_group: MakeGroup, until: Until) -> None:
    from tests.support.joining import JoiningStation, invite

    group = make_group(1)
    a = group.start("s1").station
    a.send("s1", b"before")
    joiner = JoiningStation(group, "s2")
    assert main(["join", str(joiner.path), invite(group), *joiner.options()]) == 0
    running = group.start("s2")
    until(lambda: running.status()["group"]["serving"])
    a.send("s2", b"welcome")
    assert bodies(running.station, 1) == [b"welcome"]
    running.station.send("s1", b"thanks")
    assert bodies(a, 2) == [b"before", b"thanks"]


def test_a_full_mailbox_refuses_mail_and_loses_nothing(make_group: MakeGroup, until: Until, tmp_path: Path) -> None:
    """Mail beyond the limit is refused, and all accepted mail arrives."""
    group = make_group(2)
    running = group.start("s1", alone=True)
    assert main(["config", "set", str(group.path("s1")), "settings/mail-bytes", "1MiB"]) == 0
    until(lambda: running.status()["mail"]["limits"]["mail_bytes"] == 1 << 20)
    taken = 0
    with pytest.raises(MailRefused, match="the mailbox for s2 is full") as caught:
        while taken < 100:
            running.station.send("s2", bytes(100_000))
            taken += 1
    assert caught.value.code == "mailbox-full" and 8 <= taken <= 10
    second = group.start("s2").station
    assert len(bodies(second, taken)) == taken
    assert running.station.send("s2", b"there is room again") == taken + 1
