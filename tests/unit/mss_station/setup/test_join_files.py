"""The files of a joining station: keys and generation first, station.toml last, and an old store that is kept."""

from __future__ import annotations

import tomllib
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config import keys
from roamcast.mss_station.config.replacements import next_id
from roamcast.mss_station.config.schema import StationRecord
from roamcast.mss_station.setup import join_files
from roamcast.mss_station.setup.join_files import (
    STORE_FILES,
    PendingStation,
    complete,
    finish,
    has_begun,
    prepare,
    prepare_rejoin,
)
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.system.files import StationConfig, StationInfo, read_signing_key, read_station
from roamcast.transport.errors import KeyFileError

WALL = 1_764_300_000 * SECOND
ASIDE = "store.old-20251128T032000Z"
HOSTS, STATIONS = "tcp://10.0.0.4:7001", "tcp://10.0.0.4:7002"


class Stopped(Exception):
    """A simulated crash."""


def begin(directory: Path) -> PendingStation:
    return prepare(directory, id="dale", hosts=HOSTS, stations=STATIONS)


def content(directory: Path) -> dict[str, str]:
    return {str(path.relative_to(directory)): path.read_text() for path in directory.rglob("*") if path.is_file()}


def store_of(directory: Path) -> Callable[[StationInfo], None]:
    """Return a `fill` function that writes stand-ins for the store's files."""
    return lambda info: [(directory / name).write_text(f"new {info.generation}") for name in STORE_FILES] and None


def test_keys_and_generation_are_stable_until_the_join_completes(tmp_path: Path) -> None:
    joiner = begin(tmp_path)
    assert has_begun(tmp_path) and begin(tmp_path) == joiner
    assert joiner.key == joiner.host_key and not (tmp_path / "station.toml").exists()
    other = prepare(tmp_path, id="glen", hosts=HOSTS, stations=STATIONS)
    assert replace(other, id="dale") == joiner, "the sponsor identifies it by generation and key"
    config = complete(tmp_path, joiner, 4, "fleet", store_of(tmp_path))
    assert config == read_station(tmp_path) and not has_begun(tmp_path)
    assert (config.info.slot, config.info.group, config.info.generation) == (4, "fleet", joiner.generation)
    assert (config.info.key, config.info.signing_key) == (joiner.key, joiner.signing_key)
    with pytest.raises(KeyFileError, match=r"already contains a station; .* use --rejoin"):
        begin(tmp_path)


def test_secrets_are_only_in_the_key_files(tmp_path: Path) -> None:
    begin(tmp_path)
    secrets = [line for name in ("curve.key", "signing.key") for line in (tmp_path / name).read_text().splitlines()]
    texts = content(tmp_path)
    for line in secrets:
        if line.startswith("secret"):
            value = line.split(" = ", 1)[1]
            assert [name for name, text in texts.items() if value in text and not name.endswith(".key")] == []


def test_a_crash_before_station_toml_loses_nothing(tmp_path: Path) -> None:
    joiner = begin(tmp_path)

    def crash(info: StationInfo) -> None:
        store_of(tmp_path)(info)
        raise Stopped

    with pytest.raises(Stopped):
        complete(tmp_path, joiner, 4, "fleet", crash)
    assert begin(tmp_path) == joiner
    assert complete(tmp_path, joiner, 4, "fleet", store_of(tmp_path)).info.slot == 4


# ---- rejoining ----


@pytest.fixture
def station(tmp_path: Path) -> StationConfig:
    """A station with a store, and with a route, a bind address and a comment in its station.toml."""
    complete(tmp_path, begin(tmp_path), 4, "fleet", lambda info: None)
    for name in STORE_FILES:
        (tmp_path / name).write_text("old")
    path = tmp_path / "station.toml"
    text = path.read_text().replace("slot = 4", 'slot=4  # given by hill\nbind-hosts = "tcp://0.0.0.0:1"')
    path.write_text(text + '\n[routes]\nhill = "tcp://127.0.0.1:5"  # not slot = 9\n')
    return read_station(tmp_path)


def begin_rejoin(directory: Path, wall: int = WALL) -> PendingStation:
    return prepare_rejoin(directory, None, wall)


def test_a_rejoin_replaces_only_store_identity_and_link_keys(tmp_path: Path, station: StationConfig) -> None:
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "00000001.rclog").write_text("old")
    joiner = begin_rejoin(tmp_path)
    assert begin_rejoin(tmp_path, WALL + 99 * SECOND) == joiner, "the same identity, and the same folder"
    assert (joiner.id, joiner.group, joiner.aside, joiner.host_key) == ("dale.2", "fleet", ASIDE, station.info.key)
    assert read_station(tmp_path) == station, "nothing has changed yet"
    config = complete(tmp_path, joiner, 7, "fleet", store_of(tmp_path))
    assert config.info == replace(
        station.info,
        id="dale.2",
        slot=7,
        generation=joiner.generation,
        key=joiner.key,
        signing_key=joiner.signing_key,
    )
    assert not {joiner.generation, joiner.key, joiner.signing_key} & {
        station.info.generation,
        station.info.key,
        station.info.signing_key,
    }
    assert keys.read_host_keys(tmp_path) == station.keys
    assert (config.bind_hosts, config.routes) == ("tcp://0.0.0.0:1", {"hill": "tcp://127.0.0.1:5"})
    assert "slot = 7\nbind-hosts" in (tmp_path / "station.toml").read_text()
    texts = content(tmp_path)
    for name in STORE_FILES:
        assert (texts[f"{ASIDE}/{name}"], texts[name]) == ("old", f"new {joiner.generation}")
    assert (tmp_path / ASIDE / "logs" / "00000001.rclog").exists() and not (tmp_path / "logs").exists()
    assert not has_begun(tmp_path) and not (tmp_path / "joining").exists()


def test_the_new_id_is_derived_or_chosen(tmp_path: Path, station: StationConfig) -> None:
    assert [next_id(id) for id in ("s2", "s2.2", "s2.9", "a.b", "7")] == ["s2.2", "s2.3", "s2.10", "a.b.2", "7.2"]
    assert prepare_rejoin(tmp_path, "glen", WALL).id == "glen"
    with pytest.raises(KeyFileError, match="a name of at most"):
        prepare_rejoin(tmp_path, "g len", WALL)


def test_a_store_that_was_destroyed_leaves_nothing_to_move(tmp_path: Path, station: StationConfig) -> None:
    for name in STORE_FILES:
        (tmp_path / name).unlink()
    complete(tmp_path, begin_rejoin(tmp_path), 7, "fleet", store_of(tmp_path))
    assert read_station(tmp_path).info.slot == 7 and (tmp_path / STORE_NAME).exists()


def test_a_half_written_key_does_not_stop_a_rejoin(tmp_path: Path, station: StationConfig) -> None:
    (tmp_path / "joining").mkdir()
    (tmp_path / "joining" / ".curve.key.0badf00d").touch()
    complete(tmp_path, begin_rejoin(tmp_path), 7, "fleet", store_of(tmp_path))
    assert not (tmp_path / "joining").exists()


def test_a_rejoin_cancels_a_key_rotation(tmp_path: Path, station: StationConfig) -> None:
    record = StationRecord("dale", 4, 1, HOSTS, STATIONS, (station.info.key,), (station.info.signing_key,))
    keys.begin(tmp_path, record)
    joiner = begin_rejoin(tmp_path)
    complete(tmp_path, joiner, 7, "fleet", store_of(tmp_path))
    assert keys.pending(tmp_path) is None and read_station(tmp_path).info.key == joiner.key


STEPS = 18


@pytest.mark.parametrize("nth", range(1, STEPS + 1))
def test_a_crash_at_any_step_keeps_the_old_store_and_can_be_resumed(
    tmp_path: Path, station: StationConfig, nth: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The process crashes at each step that changes the directory in turn."""
    steps = iter(range(1, 100))

    def crashing(step: Callable[..., object]) -> Callable[..., object]:
        def first(*arguments: object, **named: object) -> object:
            if next(steps) == nth:
                raise Stopped
            return step(*arguments, **named)

        return first

    joiner = begin_rejoin(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr("os.replace", crashing(join_files.os.replace))
        for name in ("keep_host_keys", "sync_folder", "_forget"):
            patch.setattr(join_files, name, crashing(getattr(join_files, name)))
        patch.setattr("pathlib.Path.rmdir", crashing(Path.rmdir))
        with pytest.raises(Stopped):
            complete(tmp_path, joiner, 7, "fleet", store_of(tmp_path))
    slot = tomllib.loads((tmp_path / "station.toml").read_text())["slot"]
    assert (slot == 7) == (nth == STEPS), "the new identity comes last but one"
    if slot == 7:
        assert finish(tmp_path) == read_station(tmp_path)
    else:
        assert finish(tmp_path) is None
        assert begin_rejoin(tmp_path, WALL + 60 * SECOND) == joiner
        assert complete(tmp_path, joiner, 7, "fleet", store_of(tmp_path)).info.slot == 7
    assert not has_begun(tmp_path)
    info = read_station(tmp_path).info
    assert (info.key, info.signing_key) == (joiner.key, joiner.signing_key)
    assert read_signing_key(tmp_path).public_key().public_bytes_raw().hex() == joiner.signing_key
    assert keys.read_host_keys(tmp_path) == station.keys
    texts = content(tmp_path)
    for name in STORE_FILES:
        assert (texts[f"{ASIDE}/{name}"], texts[name]) == ("old", f"new {joiner.generation}")


def test_a_leftover_joining_toml_is_ignored(tmp_path: Path, station: StationConfig) -> None:
    (tmp_path / "joining.toml").write_text("format = 1\ngeneration = 77\n")
    assert finish(tmp_path) is None
    joiner = begin_rejoin(tmp_path)
    assert joiner.generation != 77 and joiner.aside == ASIDE


def test_a_station_toml_that_cannot_be_changed_line_by_line_is_left_as_it_is(
    tmp_path: Path, station: StationConfig
) -> None:
    path = tmp_path / "station.toml"
    text = path.read_text().replace("slot=4", '"slot" = 4')
    path.write_text(text)
    with pytest.raises(KeyFileError, match=r"slot = \.\.\. and generation = \.\.\. on lines of their own"):
        complete(tmp_path, begin_rejoin(tmp_path), 7, "fleet", store_of(tmp_path))
    assert path.read_text() == text
    path.write_text(text.replace('"slot" = 4', "slot = 4"))
    assert complete(tmp_path, begin_rejoin(tmp_path), 7, "fleet", store_of(tmp_path)).info.slot == 7


def test_a_directory_without_a_station_cannot_rejoin(tmp_path: Path) -> None:
    with pytest.raises(KeyFileError, match=r"station\.toml cannot be read"):
        begin_rejoin(tmp_path)
