"""Key rotation: the key files and the station's record at each step, and after a crash at any step."""

from __future__ import annotations

import stat
from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest

from roamcast.mss_station.config.keys import endorsements
from roamcast.transport.segment.keys import endorses

pytest.importorskip("cryptography", reason="stations need the extra [station]")

from roamcast.mss_station.config import keys
from roamcast.mss_station.config.keys import announced, begin, pending, read_host_keys, recover, rotate_hosts, switch
from roamcast.mss_station.config.schema import KEYS_MAX, StationRecord
from roamcast.mss_station.system.files import StationConfig, create_station, read_signing_key, read_station
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.curve import CurveKeys


class Stopped(Exception):
    """A simulated crash."""


class Rotating:
    """A station's directory and its record in the group."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.first = create_station(
            directory, id="hill", slot=3, group="g", hosts="tcp://10.0.0.3:1", stations="tcp://10.0.0.3:2"
        )
        info = self.first.info
        self.record = StationRecord(
            "hill", 3, info.generation, info.hosts, info.stations, (info.key,), (info.signing_key,)
        )

    def config(self) -> StationConfig:
        """Read the configuration as a starting station does."""
        recover(self.directory)
        return read_station(self.directory)

    def put(self) -> StationRecord:
        """Bring the record up to date."""
        self.record = announced(self.record, self.config().info, pending(self.directory))
        return self.record


@pytest.fixture
def rotating(tmp_path: Path) -> Rotating:
    return Rotating(tmp_path / "hill")


def public(directory: Path) -> str:
    return read_signing_key(directory).public_key().public_bytes_raw().hex()


def test_without_a_rotation_the_record_has_the_keys_in_use(rotating: Rotating) -> None:
    before = rotating.record
    assert rotating.put() == before and pending(rotating.directory) is None
    assert read_host_keys(rotating.directory) == rotating.first.keys
    switch(rotating.directory)
    assert read_station(rotating.directory) == rotating.first


def test_new_keys_are_announced_beside_the_old_ones_which_stay_in_use(rotating: Rotating) -> None:
    upcoming = begin(rotating.directory, rotating.record)
    assert rotating.config() == rotating.first and pending(rotating.directory) is not None
    record = rotating.put()
    assert record.keys == (upcoming.curve.public, rotating.first.info.key)
    assert record.signing == (upcoming.signing_key, rotating.first.info.signing_key)
    assert rotating.put() == record, "after a restart the record needs no further change"


def test_after_the_switch_only_the_old_signing_key_stays_in_the_record(rotating: Rotating) -> None:
    upcoming = begin(rotating.directory, rotating.record)
    rotating.put()
    switch(rotating.directory)
    config = rotating.config()
    assert (config.keys, public(rotating.directory)) == (upcoming.curve, upcoming.signing_key)
    assert config.info == replace(rotating.first.info, key=upcoming.curve.public, signing_key=upcoming.signing_key)
    record = rotating.put()
    assert record.keys == (upcoming.curve.public,)
    assert record.signing == (upcoming.signing_key, rotating.first.info.signing_key)
    assert pending(rotating.directory) is None
    secrets = [rotating.first.keys.secret]
    found = [path.name for path in rotating.directory.iterdir() if any(s in path.read_text() for s in secrets)]
    assert found == ["hosts.key"], "for hosts the old pair is in use"


def test_each_signing_key_endorses_the_next(rotating: Rotating) -> None:
    signing = [rotating.first.info.signing_key]
    for _ in range(2):
        signing.append(begin(rotating.directory, rotating.record).signing_key)
        switch(rotating.directory)
    signed = endorsements(rotating.directory)
    assert all(endorses(earlier, key, signed[key]) for earlier, key in pairwise(signing))


def test_a_rotation_keeps_the_key_for_hosts(rotating: Rotating) -> None:
    for _ in range(2):
        begin(rotating.directory, rotating.record)
        rotating.put()
        switch(rotating.directory)
        assert read_host_keys(rotating.directory) == rotating.first.keys
    assert len(rotating.put().signing) == 3


def test_rotating_the_key_for_hosts_changes_no_other_key(rotating: Rotating) -> None:
    key = rotate_hosts(rotating.directory).public
    assert read_host_keys(rotating.directory).public == key != rotating.first.info.key
    assert rotating.config() == rotating.first
    upcoming = begin(rotating.directory, rotating.record)
    switch(rotating.directory)
    assert (read_host_keys(rotating.directory).public, rotating.config().keys) == (key, upcoming.curve)


def test_secrets_are_private_and_hidden_from_repr(rotating: Rotating) -> None:
    upcoming = begin(rotating.directory, rotating.record)
    rotate_hosts(rotating.directory)
    assert upcoming.curve.secret not in repr(upcoming) and upcoming.signing.private_bytes_raw().hex() not in repr(
        upcoming
    )
    for name in ("curve.key", "signing.key", "hosts.key", "next.key"):
        assert stat.S_IMODE((rotating.directory / name).stat().st_mode) == 0o600
    switch(rotating.directory)
    assert all(stat.S_IMODE((rotating.directory / n).stat().st_mode) == 0o600 for n in ("curve.key", "signing.key"))


def test_one_rotation_at_a_time(rotating: Rotating) -> None:
    begin(rotating.directory, rotating.record)
    with pytest.raises(KeyFileError, match="a rotation is in progress; mss-station status shows what it waits for"):
        begin(rotating.directory, rotating.record)


def test_a_rotation_is_refused_when_the_record_is_full(rotating: Rotating) -> None:
    full = replace(rotating.record, signing=tuple(f"{number:064x}" for number in range(KEYS_MAX)))
    with pytest.raises(KeyFileError, match="has had 16 signing keys"):
        begin(rotating.directory, full)
    assert pending(rotating.directory) is None


def crashing_at(nth: int) -> Callable[[Callable[..., object]], Callable[..., object]]:
    """Return a wrapper that crashes just before the nth call of any wrapped function."""
    steps = iter(range(1, 100))

    def wrap(step: Callable[..., object]) -> Callable[..., object]:
        def stepped(*arguments: object, **named: object) -> object:
            if next(steps) == nth:
                raise Stopped
            return step(*arguments, **named)

        return stepped

    return wrap


@pytest.mark.parametrize("nth", [1, 2])
def test_a_crash_in_begin_changes_nothing(rotating: Rotating, nth: int, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(keys, "write_new", crashing_at(nth)(keys.write_new))
        with pytest.raises(Stopped):
            begin(rotating.directory, rotating.record)
    before = rotating.record
    assert rotating.put() == before and rotating.config() == rotating.first
    assert read_host_keys(rotating.directory) == rotating.first.keys
    begin(rotating.directory, rotating.record)
    assert len(rotating.put().keys) == 2


@pytest.mark.parametrize("nth", [1, 2, 3])
def test_a_crash_in_switch_leaves_all_old_or_all_new_keys(
    rotating: Rotating, nth: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    upcoming = begin(rotating.directory, rotating.record)
    announced_before = rotating.put()
    wrap = crashing_at(nth)
    with monkeypatch.context() as patch:
        for name in ("replace_file", "sync_folder"):
            patch.setattr(keys, name, wrap(getattr(keys, name)))
        with pytest.raises(Stopped):
            switch(rotating.directory)
    config = rotating.config()
    old: tuple[CurveKeys, str] = (rotating.first.keys, rotating.first.info.signing_key)
    new = (upcoming.curve, upcoming.signing_key)
    assert (config.keys, public(rotating.directory)) == (old if nth == 1 else new)
    assert config.info.signing_key == public(rotating.directory)
    record = rotating.put()
    if nth == 1:
        assert record == announced_before
        switch(rotating.directory)
        record = rotating.put()
    assert record.keys == (upcoming.curve.public,) and pending(rotating.directory) is None
