"""The command's errors do not show an invitation that was passed in the wrong place."""

import contextlib

import pytest

from roamcast.mss_station.cli import main

PART = "AbCd-_0123456789" * 4


@pytest.mark.parametrize("token", [f"rci1.{PART}", f"rci1.{PART}\n{PART}"], ids=["one line", "wrapped"])
@pytest.mark.parametrize("before", [[], ["status"], ["status", "north"]], ids=["command", "directory", "surplus"])
def test_a_misplaced_invitation_is_hidden(before, token, capsys):
    with contextlib.suppress(SystemExit):
        main([*before, token])
    error = capsys.readouterr().err
    assert "rci1.***" in error and PART not in error
