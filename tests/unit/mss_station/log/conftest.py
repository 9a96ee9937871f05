"""A delivery log on its own, and a stopped station with a log."""

from __future__ import annotations

from pathlib import Path

import pytest

from roamcast.middleware.model.delivery_log import CLOSED, Logged
from roamcast.mss_station.cli import main
from roamcast.mss_station.config.schema import LogHead, log_key, log_value
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.log.heads import read_heads
from roamcast.mss_station.requests.offline import stopped_station
from roamcast.mss_station.runtime.bootstrap import make_log, open_store
from roamcast.mss_station.store import read_lan
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import read_signing_key, read_station
from roamcast.mss_station.system.metrics import Metrics
from tests.unit.mss_station.log.log_rig import LogRig


@pytest.fixture
def home(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Path:
    """A station with three closed segments, whose head is in the configuration."""
    path = tmp_path / "s1"
    ends = ["--hosts", "tcp://10.0.0.1:1", "--stations", "tcp://10.0.0.1:2"]
    assert main(["init", str(path), "--id", "s1", "--group", "g", *ends]) == 0
    config = read_station(path)
    signer = Signer(read_signing_key(path), config.info.group)
    for number in range(3):
        with open_store(path, config) as opened:
            log = make_log(path, config.info, signer, opened, Clock(), Metrics())
            opened.store.commit(log.stage([Logged(CLOSED, (number, 0, 0))], True))
            log.end_tick(True, True)
            log.close()
    with stopped_station(path) as station:
        assert log.head is not None
        card = config.info
        station._node.put(log_key("s1"), log_value(LogHead(card.slot, card.generation, *log.head)))
    assert read_heads(read_lan(path).entries)[card.slot].seq == 3
    capsys.readouterr()
    return path


@pytest.fixture
def rig(tmp_path: Path) -> LogRig:
    return LogRig(tmp_path)
