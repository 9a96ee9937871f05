"""The constructor's arguments: credentials from memory, errors without secrets, invalid values."""

from __future__ import annotations

import base64
import io
import json
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from roamcast.mh_agent import Agent, AgentSettings, AsyncAgent, KeyFileError, OutboxFull, Status
from roamcast.mh_agent.cli import main
from roamcast.middleware.model.host_frames import Hello

pytestmark = pytest.mark.full


@pytest.mark.parametrize("form", [str, str.encode, lambda text: bytearray(text, "utf-8-sig")])
def test_a_credential_from_memory(credential, station, tmp_path, form):
    content = form(credential.read_text())
    credential.unlink()
    with pytest.raises(KeyFileError, match="pass state="):
        Agent(content)
    with Agent(content, state=tmp_path / "state"):
        assert station.expect(Hello).name == "ada"


WRONG_FORMS = {
    "no state": str,
    "path": Path,
    "one line": lambda text: text.replace("\n", " "),
    "escaped": repr,
    "truncated": lambda text: text[:-5],
    "null": lambda text: text.replace("\n", "\0"),
    "not UTF-8": lambda text: text.encode() + b"\xff",
    "surrogate": lambda text: text + "\udcff",
    "base64": lambda text: base64.b64encode(text.encode()).decode(),
    "json": lambda text: json.dumps(tomllib.loads(text)),
    "key": lambda text: tomllib.loads(text)["secret"],
    "dict": tomllib.loads,
    "stream": io.StringIO,
}


@pytest.mark.parametrize("form", WRONG_FORMS.values(), ids=WRONG_FORMS)
def test_no_error_shows_the_secret(credential, form):
    text = credential.read_text()
    with pytest.raises((KeyFileError, TypeError)) as caught:
        Agent(form(text))
    assert tomllib.loads(text)["secret"][:10] not in repr(caught.value)
    assert str(form(text))[:30] not in str(caught.value)
    assert caught.value.__context__ is None


def test_the_command_shows_no_secret(credential, capsys):
    text = credential.read_text()
    assert main(["listen", text]) == 3
    with pytest.raises(SystemExit):
        main(["listen", *text.split()])
    assert tomllib.loads(text)["secret"][:10] not in capsys.readouterr().err


@pytest.mark.parametrize("kind", [Agent, AsyncAgent])
def test_invalid_options_are_named(credential, kind):
    with pytest.raises(ValueError, match='acknowledge must be "auto" or "manual"'):
        kind(credential, acknowledge="Auto")
    for value in (0, 0.5, 86_401, float("nan")):
        with pytest.raises(ValueError, match="ping_idle must be from 1 to 86400 seconds"):
            kind(credential, ping_idle=value)
    for value in ("30", True):
        with pytest.raises(TypeError, match="ping_idle"):
            kind(credential, ping_idle=value)
    assert not credential.with_suffix(".state").exists()


def test_ping_idle_is_combined_with_the_settings(make_agent, station):
    agent = make_agent(ping_idle=30, settings=AgentSettings(outbox_entries=0))
    assert station.expect(Hello).ping_s == 30
    with pytest.raises(OutboxFull):
        agent.broadcast(b"x")


@pytest.mark.parametrize("command", [["listen"], ["send", "--all", "hello"]])
def test_ping_idle_on_the_command_line(credential, station, command):
    arguments = [command[0], str(credential), *command[1:], "--ping-idle"]
    with pytest.raises(SystemExit, match="2"):
        main([*arguments, "0"])
    program = "import sys; from roamcast.mh_agent.cli import main; sys.exit(main())"
    with subprocess.Popen([sys.executable, "-c", program, *arguments, "30"]) as process:
        try:
            assert station.expect(Hello).ping_s == 30
        finally:
            process.kill()


def test_the_type_of_the_status_has_its_keys(make_agent, tmp_path):
    status = make_agent(journal=tmp_path / "journal").status
    assert status.keys() == Status.__annotations__.keys()
    assert status["live"].keys() == Status.__annotations__["live"].__annotations__.keys()
