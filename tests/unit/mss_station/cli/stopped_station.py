"""An operator who runs commands on a stopped station with two hosts."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from roamcast.middleware.model.config_records import PutEntry, PutHistory
from roamcast.mss_station.cli import main
from roamcast.mss_station.config import topic_schema
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.runtime.bootstrap import open_store
from roamcast.mss_station.store import read_lan
from roamcast.mss_station.system.files import read_station

LATE = 1 << 60


class Operator:
    """Runs commands on one stopped station."""

    def __init__(self, path: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.path = path
        self._capsys = capsys
        ends = ["--hosts", "tcp://10.0.0.1:1", "--stations", "tcp://10.0.0.1:2"]
        assert main(["init", str(path), "--id", "s1", "--group", "g", *ends]) == 0
        for name in ("ann", "bob"):
            assert main(["hosts", "enrol", str(path), name, "--out", str(path.parent / f"{name}.toml")]) == 0
        capsys.readouterr()

    def run(self, line: str, *more: str) -> tuple[int, str, str]:
        """Run a command with DIR inserted after its first two words. Return exit code, output and errors."""
        words = line.split()
        code = main([*words[:2], str(self.path), *words[2:], *more])
        return code, *self._capsys.readouterr()

    def output(self, line: str, *more: str) -> str:
        code, out, err = self.run(line, *more)
        assert (code, err) == (0, ""), err
        return out

    def json(self, line: str, *more: str) -> Any:
        return json.loads(self.output(line, *more, "--json"))

    def refused(self, line: str, *more: str) -> str:
        before = read_lan(self.path)
        code, out, err = self.run(line, *more)
        assert code == 2 and out == "" and err.startswith("mss-station: ") and err.count("\n") == 1
        assert read_lan(self.path) == before, "nothing has changed"
        return err

    def held(self) -> dict[str, Any]:
        entries = read_lan(self.path).entries.items()
        prefixes = topic_schema.TOPICS, topic_schema.GROUPS
        return {key: entry.value for key, entry in entries if key.startswith(prefixes) and entry.value is not None}

    def permitted(self, topic: str, permission: str) -> Sequence[str] | None:
        return read_configuration(self.path)[2].topic_registry.permitted(topic, permission)

    def number(self, topic: str) -> int:
        return topic_schema.read_topic(f"topics/{topic}", self.held()[f"topics/{topic}"]).number

    def put(self, *writes: PutEntry | PutHistory) -> None:
        """Store writes as if they had come from another station."""
        with open_store(self.path, read_station(self.path)) as opened:
            opened.store.commit(writes)
