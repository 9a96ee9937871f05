"""A signal ends a run once, and never while a process is being started."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator

import pytest

from examples.support import interrupts


@pytest.fixture(autouse=True)
def caught() -> Iterator[None]:
    former = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    interrupts.catch()
    yield
    interrupts.catch()
    for number, handler in former.items():
        signal.signal(number, handler)


def test_the_first_signal_raises_and_later_ones_do_not() -> None:
    with pytest.raises(SystemExit) as ending:
        os.kill(os.getpid(), signal.SIGINT)
    assert ending.value.code == 130
    os.kill(os.getpid(), signal.SIGINT)
    os.kill(os.getpid(), signal.SIGTERM)


def test_a_signal_is_deferred_in_a_shielded_block() -> None:
    held = False
    with pytest.raises(SystemExit) as ending, interrupts.shielded():
        os.kill(os.getpid(), signal.SIGTERM)
        held = True
    assert held and ending.value.code == 143


def test_check_raises_a_swallowed_signal_again() -> None:
    interrupts.check()
    with pytest.raises(SystemExit):
        os.kill(os.getpid(), signal.SIGINT)
    with pytest.raises(SystemExit):
        interrupts.check()
