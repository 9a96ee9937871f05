"""`mss-station mail send` and `mail read` in a process whose standard output is full or closed."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.unit.mss_station.cli.conftest import fake_station
from tests.unit.mss_station.cli.fake_station import FakeStation, mails

__all__ = ["fake_station"]


OUTPUTS = [("> /dev/full", "No space left on device"), (">&-", "it is closed")]


def run_in_shell(fake_station: FakeStation, words: str) -> tuple[int, str]:
    """Run a command in a shell, and return its exit code and standard error."""
    script = f'exec "{sys.executable}" -m roamcast.mss_station.cli {words}'
    ran = subprocess.run(["sh", "-c", script], cwd=fake_station.path, capture_output=True, text=True)
    return ran.returncode, ran.stderr


@pytest.mark.parametrize(("to", "why"), OUTPUTS)
def test_unwritable_output_is_reported_and_nothing_is_acknowledged(
    fake_station: FakeStation, to: str, why: str
) -> None:
    fake_station.script = lambda request: mails(b"a")
    assert run_in_shell(fake_station, f"mail read . {to}") == (3, f"mss-station: the output cannot be written: {why}\n")
    assert [one["command"] for one in fake_station.requests] == ["messages"]


@pytest.mark.parametrize("to", [to for to, _ in OUTPUTS])
def test_an_accepted_message_exits_with_0_even_if_the_output_is_unwritable(fake_station: FakeStation, to: str) -> None:
    fake_station.script = lambda request: {"ok": True, "number": 3}
    expected = "mss-station: message 3 accepted for delivery to s2; the output cannot be written\n"
    assert run_in_shell(fake_station, f"mail send . s2 x {to}") == (0, expected)
