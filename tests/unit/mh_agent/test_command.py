"""`mh-agent` with an ended membership, a missing audience or a misplaced credential."""

from __future__ import annotations

import threading
import tomllib
from pathlib import Path
from typing import Any

import pytest

from roamcast.mh_agent import Agent, KeyFileError
from roamcast.mh_agent.cli import main
from roamcast.middleware.model.host_frames import Data, Refused, Replaced


@pytest.mark.parametrize(
    ("answer", "code", "why"),
    [
        (Replaced(0), 3, "never to be sent: replaced: a newer incarnation of this host has joined"),
        (Refused("revoked", "this host was revoked"), 3, "never to be sent: revoked: this host was revoked"),
        (Refused("version", "upgrade the agent"), 4, "pending: version: upgrade the agent"),
    ],
)
def test_a_membership_that_has_ended_is_reported_at_once(
    credential: Path, station: Any, capsys: pytest.CaptureFixture[str], answer: Any, code: int, why: str
) -> None:
    codes: list[int] = []
    command = ["send", str(credential), "--all", "hello", "--timeout", "60"]
    sender = threading.Thread(target=lambda: codes.append(main(command)))
    sender.start()
    station.welcome()
    station.expect(Data)
    station.send(answer)
    sender.join(20)
    assert codes == [code], "it must not wait for its timeout"
    assert f"mh-agent: {why}" in capsys.readouterr().err


def test_a_message_without_an_audience_is_not_sent_to_everybody(credential, capsys):
    with pytest.raises(SystemExit) as exit_:
        main(["send", str(credential), "hello", "--timeout", "0"])
    assert exit_.value.code == 2 and "--to --topic --all is required" in capsys.readouterr().err
    assert not credential.with_suffix(".state").exists()


def test_a_misplaced_credential_is_not_shown(credential, capsys):
    text = credential.read_text()
    with pytest.raises(SystemExit):
        main([text])
    with pytest.raises(KeyFileError) as refused:
        Agent(credential, state=text)
    shown = capsys.readouterr().err + str(refused.value)
    assert "invalid choice" in shown and tomllib.loads(text)["secret"] not in shown
