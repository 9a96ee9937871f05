"""Frames are encoded in the application's thread, where no library may swallow its Ctrl-C."""

from __future__ import annotations

import signal

import pytest

from roamcast.middleware.model.host_frames import Data
from roamcast.transport.wire.host import encode_up


@pytest.mark.skipif(not hasattr(signal, "ITIMER_VIRTUAL"), reason="needs a timer that sends a signal")
def test_an_interrupt_during_encoding_reaches_the_application():
    frame, signals = Data(1, 2, 3, "bob", b"hello"), []

    def interrupt(number, _frame):
        signals.append(number)
        raise KeyboardInterrupt

    def encode_until_interrupted():
        signals.clear()
        signal.setitimer(signal.ITIMER_VIRTUAL, 0.001)
        while not signals:
            encode_up(frame)

    before = signal.signal(signal.SIGVTALRM, interrupt)
    try:
        for _ in range(20):
            with pytest.raises(KeyboardInterrupt):
                encode_until_interrupted()
    finally:
        signal.signal(signal.SIGVTALRM, before)
