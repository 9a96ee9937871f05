"""The mailbox between a program's threads and its station, in every order of their steps."""

from __future__ import annotations

import math
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

import pytest

from roamcast.middleware.causal_unicast.errors import MailRefused
from roamcast.mss_station.errors import MailReaderBusy, MailUnknown, StationStopped
from roamcast.mss_station.mail.api import AckRequest, Mailbox, MailLoss, Offer, SendRequest, StationMessage
from tests.unit.interrupts import interrupt_everywhere

PATIENCE_S = 20.0


class Program:
    """A call of the program in a thread of its own."""

    def __init__(self, call: Callable[[], Any]) -> None:
        self.result: Future[Any] = Future()
        self._call = call
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        try:
            self.result.set_result(self._call())
        except BaseException as error:
            self.result.set_exception(error)

    def get(self) -> Any:
        self._thread.join(PATIENCE_S)
        return self.result.result(0)


class Rig:
    """A mailbox for which the test plays the station."""

    def __init__(self) -> None:
        self.mailbox = Mailbox()
        self._woken = threading.Semaphore(0)

    def open(self) -> None:
        self.mailbox.open(self._woken.release)

    def next(self) -> Any:
        """Wait for a wakeup, and return the next request."""
        assert self._woken.acquire(timeout=PATIENCE_S)
        return self.mailbox.requests.popleft()


@pytest.fixture
def rig() -> Rig:
    rig = Rig()
    rig.open()
    rig.mailbox._thread = None  # the test is the program's thread too
    return rig


def mail(position: int) -> Offer:
    return Offer("s2", position, 10 + position, b"m%d" % position)


def test_calls_fail_before_the_start_and_after_the_stop() -> None:
    rig = Rig()
    for call in (lambda: rig.mailbox.send("s2", b"x", None), lambda: rig.mailbox.receive(None)):
        with pytest.raises(StationStopped, match="is not running yet"):
            call()
    rig.open()
    rig.mailbox.offer([mail(1)])
    rig.mailbox.close("it is over")
    for call in (lambda: rig.mailbox.send("s2", b"x", None), lambda: rig.mailbox.receive(None)):
        with pytest.raises(StationStopped, match="it is over"):
            call()
    assert rig.mailbox.reader is None


def test_send_returns_the_number_or_raises_the_stations_error(rig: Rig) -> None:
    program = Program(lambda: rig.mailbox.send("s2", bytearray(b"x"), None))
    request = rig.next()
    assert isinstance(request, SendRequest) and (request.to, request.body) == ("s2", b"x")
    request.result.set_running_or_notify_cancel()
    request.result.set_result(7)
    assert program.get() == 7
    program = Program(lambda: rig.mailbox.send("s2", b"x", None))
    rig.next().result.set_exception(MailRefused("retired", "no"))
    with pytest.raises(MailRefused):
        program.get()
    assert not rig.mailbox._unfinished


@pytest.mark.parametrize(
    ("station", "body", "timeout", "error", "reported"),
    [
        (["s2"], b"x", None, TypeError, "the id of one station, a str, not list"),
        (None, b"x", None, TypeError, "not NoneType"),
        ("s2", "text", None, TypeError, "bytes, not str"),
        ("s2", 5, None, TypeError, "bytes, not int"),
        ("s2", b"x", "5", TypeError, "number of seconds or None, not str"),
        ("s2", b"x", math.nan, ValueError, "not nan"),
    ],
)
def test_invalid_arguments_raise_without_reaching_the_station(
    rig: Rig, station: Any, body: Any, timeout: Any, error: type[Exception], reported: str
) -> None:
    with pytest.raises(error, match=reported):
        rig.mailbox.send(station, body, timeout)
    assert not rig.mailbox.requests
    if timeout is not None:
        rig.mailbox.offer([mail(1)])
        with pytest.raises(error, match=reported):
            rig.mailbox.receive(timeout)
        assert rig.mailbox.reader is None


@pytest.mark.parametrize("timeout", [math.inf, 1e300, 10**400], ids=["inf", "1e300", "10^400"])
def test_a_huge_timeout_means_no_limit(rig: Rig, timeout: float) -> None:
    sender = Program(lambda: rig.mailbox.send("s2", b"x", timeout))
    request = rig.next()
    request.result.set_running_or_notify_cancel()
    request.result.set_result(7)
    assert sender.get() == 7
    reader = Program(lambda: rig.mailbox.receive(timeout))
    rig.mailbox.offer([mail(1)])
    assert reader.get().body == b"m1"


def test_calls_from_a_forked_child_are_refused(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    rig.mailbox.offer([mail(1)])
    message = rig.mailbox.receive(0)
    assert message is not None
    monkeypatch.setattr(os, "getpid", lambda: -1)
    with rig.mailbox._changed:  # held by another thread as the process was forked
        for call in (lambda: rig.mailbox.send("s2", b"x", None), lambda: rig.mailbox.receive(None), message.ack):
            program = Program(call)
            with pytest.raises(StationStopped, match="forked: this station belongs to the process that runs it"):
                program.get()
    assert not rig.mailbox.requests


def test_a_send_that_times_out_is_cancelled(rig: Rig) -> None:
    rig.mailbox.delay_reason = "no peer has answered"
    with pytest.raises(MailRefused, match="no peer has answered") as caught:
        rig.mailbox.send("s2", b"x", 0.01)
    assert caught.value.code == "not-now"
    assert not rig.next().result.set_running_or_notify_cancel(), "the station must not accept it afterwards"


def test_a_send_that_is_being_committed_outlasts_its_timeout(rig: Rig) -> None:
    wake = rig.mailbox._wake

    def begin_commit() -> None:
        """Take the request in the program's thread, before its timeout starts."""
        assert rig.mailbox.requests[0].result.set_running_or_notify_cancel()
        wake()

    rig.mailbox._wake = begin_commit
    program = Program(lambda: rig.mailbox.send("s2", b"x", 0.05))
    request = rig.next()
    program._thread.join(0.1)
    assert not program.result.done()
    request.result.set_result(3)
    assert program.get() == 3


def test_a_stop_reports_whether_the_mail_may_have_been_accepted(rig: Rig) -> None:
    one, two = (Program(lambda: rig.mailbox.send("s2", b"x", None)) for _ in range(2))
    taken, left = rig.next(), rig.next()
    taken.result.set_running_or_notify_cancel()
    rig.mailbox.close("the disk is broken")
    reported = []
    for program in (one, two):
        with pytest.raises(StationStopped, match="the disk is broken") as caught:
            program.get()
        reported.append(type(caught.value))
    assert sorted(reported, key=str) == sorted([MailUnknown, StationStopped], key=str)
    assert left.result.done() and taken.result.done()


def test_receiving_acknowledges_nothing(rig: Rig) -> None:
    rig.mailbox.offer([mail(1), mail(2)])
    first = rig.mailbox.receive(0)
    assert isinstance(first, StationMessage) and (first.sender, first.body, first.number) == ("s2", b"m1", 11)
    second = rig.mailbox.receive(0)
    assert isinstance(second, StationMessage) and second.body == b"m2"
    assert rig.mailbox.receive(0.01) is None and not rig.mailbox.requests


def test_ack_returns_when_it_is_durable_and_the_next_receive_adds_nothing(rig: Rig) -> None:
    rig.mailbox.offer([mail(1), mail(2)])
    message = rig.mailbox.receive(0)
    assert message is not None
    program = Program(message.ack)
    taking = rig.next()
    assert not program.result.done()
    assert isinstance(taking, AckRequest) and (taking.upto, taking.lost, taking.alone) == (1, 0, True)
    taking.result.set_result(None)
    program.get()
    second = rig.mailbox.receive(0)
    assert isinstance(second, StationMessage) and second.body == b"m2" and not rig.mailbox.requests


def test_loss_reports_arrive_with_the_mail_and_are_acknowledged_separately(rig: Rig) -> None:
    rig.mailbox.offer([Offer("s3", 0, lost=3, numbers=(4, 5)), mail(1)])
    loss = rig.mailbox.receive(0)
    assert isinstance(loss, MailLoss) and (loss.station, loss.numbers) == ("s3", (4, 5))
    assert isinstance(rig.mailbox.receive(0), StationMessage)
    program = Program(loss.ack)
    taking = rig.next()
    assert (taking.upto, taking.lost) == (0, 3)
    taking.result.set_result(None)
    program.get()


def test_mail_consumed_by_another_reader_is_not_delivered(rig: Rig) -> None:
    rig.mailbox.offer([mail(1), Offer("s3", 0, lost=3), mail(2), mail(3)])
    rig.mailbox.withdraw(2, 0)
    assert [(one.position, one.lost) for one in rig.mailbox._offers] == [(0, 3), (3, 0)]
    rig.mailbox.withdraw(0, 3)
    assert [one.position for one in rig.mailbox._offers] == [3]


def test_a_reader_that_waits_is_woken_by_mail_and_by_the_end(rig: Rig) -> None:
    program = Program(lambda: rig.mailbox.receive(None))
    rig.mailbox.offer([mail(1)])
    assert program.get().body == b"m1"
    program = Program(lambda: rig.mailbox.receive(None))
    program._thread.join(0.05)
    rig.mailbox.close("over")
    with pytest.raises(StationStopped):
        program.get()


def test_a_program_does_not_read_beside_a_command(rig: Rig) -> None:
    command = object()
    rig.mailbox.become_reader(command, "a command")
    with pytest.raises(MailReaderBusy, match="read by a command"):
        rig.mailbox.receive(0)
    rig.mailbox.end_reading(object())
    with pytest.raises(MailReaderBusy):
        rig.mailbox.receive(0)
    rig.mailbox.end_reading(command)
    assert rig.mailbox.receive(0) is None and rig.mailbox.reader == "the program in which this station runs"


def test_a_call_from_the_stations_own_thread_is_refused() -> None:
    rig = Rig()
    rig.open()
    with pytest.raises(RuntimeError, match="own thread"):
        rig.mailbox.send("s2", b"x", None)


def test_interrupt_at_any_moment_of_receive_is_raised_alone_and_the_station_can_go_on() -> None:
    def call():
        (rig := Rig()).open()
        return lambda: rig.mailbox.receive(0.001), lambda: rig.mailbox.offer([])

    assert interrupt_everywhere(call) > 20
