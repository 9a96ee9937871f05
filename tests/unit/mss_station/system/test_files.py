"""The identity files of a station are written atomically, read strictly, and keep secrets private."""

from __future__ import annotations

import stat
import tomllib
from dataclasses import replace
from pathlib import Path

import pytest

from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity import curve
from roamcast.transport.identity.credential import Credential, StationAddress, read_credential

pytest.importorskip("cryptography", reason="stations need the extra [station]")

from roamcast.mss_station.admin.credentials import Issued
from roamcast.mss_station.system.files import (
    STATION_TOML_KEYS,
    LogUpload,
    StationConfig,
    WakeupWebhook,
    create_station,
    dump_toml,
    read_log_format,
    read_signing_key,
    read_station,
    write_new,
)

HOSTS, STATIONS = "tcp://10.0.0.3:7001", "tcp://10.0.0.3:7002"


def create(path: Path) -> StationConfig:
    return create_station(path, id="hill", slot=3, group="fleet", hosts=HOSTS, stations=STATIONS)


def edit(path: Path, old: str, new: str) -> None:
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))


def test_a_new_station_can_be_read(tmp_path: Path) -> None:
    config = create(tmp_path / "a" / "hill")
    assert read_station(tmp_path / "a" / "hill") == config
    info = config.info
    assert (info.id, info.slot, info.group, info.hosts, info.stations) == ("hill", 3, "fleet", HOSTS, STATIONS)
    assert info.key == config.keys.public
    assert read_signing_key(tmp_path / "a" / "hill").public_key().public_bytes_raw().hex() == info.signing_key
    assert (config.bind_hosts, config.bind_stations) == (HOSTS, STATIONS)
    assert (config.durability, config.spacing_us, config.routes) == (None, None, {})


def test_every_directory_has_its_own_generation(tmp_path: Path) -> None:
    one, other = create(tmp_path / "one").info, create(tmp_path / "other").info
    assert one.generation != other.generation and one.key != other.key and one.signing_key != other.signing_key


def test_secrets_are_only_in_private_key_files(tmp_path: Path) -> None:
    config = create(tmp_path)
    signing = read_signing_key(tmp_path).private_bytes_raw().hex()
    for path in sorted(tmp_path.rglob("*")):
        if path.is_file():
            secret = any(each in path.read_text() for each in (config.keys.secret, signing))
            assert secret == (path.suffix == ".key")
            assert stat.S_IMODE(path.stat().st_mode) == (0o600 if secret or path.name == "station.toml" else 0o644)
    assert config.keys.secret not in repr(config)


@pytest.mark.parametrize("file", ["curve.key", "signing.key"])
def test_a_secret_that_others_can_read_stops_the_station(tmp_path: Path, file: str) -> None:
    create(tmp_path)
    (tmp_path / file).chmod(0o640)
    with pytest.raises(KeyFileError, match=f"chmod 600 .*{file}"):
        read_station(tmp_path)


@pytest.mark.parametrize(
    ("endpoint", "message"),
    [
        *((f"tcp://{host}:7001", "bind-hosts and bind-stations") for host in ("*", "0.0.0.0", "0", "0x0.0", "[::]")),
        *((f"tcp://{host}:7001", "bind-hosts and bind-stations") for host in ("::0", "[0:0::0]", "[::ffff:0.0.0.0]")),
        ("tcp://10.0.0.3:0", "PORT from 1 to 65535"),
        ("tcp://10.0.0.3:*", "PORT from 1 to 65535"),
    ],
)
def test_an_unreachable_endpoint_is_refused(tmp_path: Path, endpoint: str, message: str) -> None:
    for hosts, stations in ((endpoint, STATIONS), (HOSTS, endpoint)):
        with pytest.raises(KeyFileError, match=message):
            create_station(tmp_path, id="hill", slot=3, group="fleet", hosts=hosts, stations=stations)
    assert list(tmp_path.iterdir()) == []
    create(tmp_path)
    edit(tmp_path / "station.toml", HOSTS, endpoint)
    with pytest.raises(KeyFileError, match=f"station.toml: hosts must be .*{message}"):
        read_station(tmp_path)


def test_an_address_that_resembles_a_wildcard_is_accepted(tmp_path: Path) -> None:
    for i, host in enumerate(("10.0.0.0", "0.0.0.1", "[::1]", "0.example", "zero")):
        ends = {"hosts": f"tcp://{host}:1", "stations": f"tcp://{host}:2"}
        assert create_station(tmp_path / str(i), id="hill", slot=3, group="fleet", **ends).info.hosts == ends["hosts"]


def test_a_station_is_not_created_twice(tmp_path: Path) -> None:
    config = create(tmp_path)
    with pytest.raises(KeyFileError, match="already contains a station"):
        create(tmp_path)
    assert read_station(tmp_path) == config


def test_an_interrupted_creation_can_be_repeated(tmp_path: Path) -> None:
    create(tmp_path)
    (tmp_path / "station.toml").unlink()  # it is written last
    assert create(tmp_path) == read_station(tmp_path)


@pytest.mark.parametrize(
    "wrong",
    [
        {"id": "a/b"},
        {"id": ""},
        {"id": ".."},
        {"id": "x" * 65},
        {"group": "a b"},
        {"slot": 0},
        {"slot": 1024},
        {"hosts": "10.0.0.3:7001"},
        {"hosts": "tcp://10.0.0.3"},
        {"stations": "tcp://a b:1"},
        {"stations": "tcp://a/b:1"},
        {"hosts": "tcp://10.0.0.3:0"},
        {"hosts": "tcp://10.0.0.3:65536"},
        {"stations": "tcp://10.0.0.3:70000"},
        {"hosts": STATIONS},
    ],
    ids=str,
)
def test_an_invalid_name_slot_or_endpoint_creates_nothing(tmp_path: Path, wrong: dict[str, str]) -> None:
    values = {"id": "hill", "slot": 3, "group": "fleet", "hosts": HOSTS, "stations": STATIONS} | wrong
    with pytest.raises(KeyFileError, match=r"a name of at most 64|tcp://ADDRESS:PORT|from 1 to|a port of its own"):
        create_station(tmp_path / "new", **values)  # type: ignore[arg-type]
    assert not (tmp_path / "new").exists()


def test_optional_keys_of_station_toml(tmp_path: Path) -> None:
    config = create(tmp_path)
    with (tmp_path / "station.toml").open("a") as file:
        file.write('bind-hosts = "tcp://0.0.0.0:1"\nbind-stations = "tcp://*:2"\npublish-port = 7003\n')
        file.write('http = "http://[::1]:9464/"\nlog-format = "JSON"\n')
        file.write('durability = "process"\nspacing-us = 0\n\n[routes]\ndale = "tcp://127.0.0.1:7999"\n')
        file.write('[log]\nupload = "s3://logs/all"\nupload-every = "30min"\n')
        file.write('[wakeup]\nurl = " https://backend.test/wake?t=1 "\ninterval = "2 min"\n')
    routes = {"dale": "tcp://127.0.0.1:7999"}
    upload = LogUpload("s3://logs/all", 1_800_000_000)
    assert read_station(tmp_path) == StationConfig(
        config.info,
        config.keys,
        "tcp://0.0.0.0:1",
        "tcp://*:2",
        "process",
        0,
        routes,
        upload,
        "tcp://[::1]:9464",
        WakeupWebhook("https://backend.test/wake?t=1", 120_000_000),
    )
    assert read_log_format(tmp_path) == "json"
    values = tomllib.loads((tmp_path / "station.toml").read_text())
    tables = {"log", "wakeup"}
    used = {*values, *(f"{table}.{key}" for table in tables for key in values[table])} - tables
    assert used == {key.name for key in STATION_TOML_KEYS}, "the documented keys are those that the parser reads"


@pytest.mark.parametrize(
    ("old", "new", "text"),
    [
        ("slot = 3", "slot = 3\nsolt = 4", "unknown key 'solt'; valid keys are format, id"),
        ("slot = 3", "slot = ", r"not valid TOML \(at line 3, column 8\)"),
        ("slot = 3", "", "slot must be an integer"),
        ("slot = 3", "slot = 3\nroutes = 1", "routes must be a table"),
        ("slot = 3", 'slot = 3\nroutes = { dale = "10.0.0.4" }', "routes: dale must be of the form tcp://"),
        ("slot = 3", 'slot = 3\nroutes = { "a/b" = "tcp://a:1" }', "routes: 'a/b' must be the id of a station"),
        ("slot = 3", 'slot = 3\ndurability = "none"', "durability must be 'power' or 'process'"),
        ("slot = 3", "slot = 3\nhttp = true", "http must be ADDRESS:PORT with a port from 1 to 65535, such as"),
        ("slot = 3", "slot = 3\nlog = 1", "log must be a table"),
        ("slot = 3", 'slot = 3\nlog = { upload = "here" }', "log: upload must be the absolute path of a folder, or a"),
        ("slot = 3", 'slot = 3\nlog = { upload-every = "1h" }', "log: upload must be"),
        ("slot = 3", 'slot = 3\nlog = { upload = "/x", upload-every = 15 }', "upload-every must be a duration"),
        ("slot = 3", 'slot = 3\nlog = { upload = "/x", upload-every = "2d" }', "must be a duration from 10s"),
        ("slot = 3", 'slot = 3\nlog = { uplaod = "/x" }', "log: unknown key 'uplaod'; valid keys are upload"),
        ("slot = 3", 'slot = 3\nwakeup = { interval = "1h" }', "wakeup: url must be an http or https URL"),
        ("slot = 3", 'slot = 3\nwakeup = { url = "backend.test/wake" }', "wakeup: url must be"),
        ("slot = 3", 'slot = 3\nwakeup = { url = "https://me:pw@backend.test/" }', "without a user name"),
        ("slot = 3", 'slot = 3\nwakeup = { url = "http://backend.test:port/" }', "wakeup: url must be"),
        ("slot = 3", 'slot = 3\nwakeup = { url = "http://backend.test/a b" }', "wakeup: url must be"),
        ("slot = 3", 'slot = 3\nwakeup = { url = "http://backend.test", interval = 60 }', "a duration from 1s to 1d"),
        ("slot = 3", 'slot = 3\nwakeup = { secret = "x" }', "wakeup: unknown key 'secret'; valid keys are url"),
        ("format = 1", "format = 9", "belongs to another release"),
    ],
)
def test_a_wrong_station_toml_is_refused(tmp_path: Path, old: str, new: str, text: str) -> None:
    create(tmp_path)
    edit(tmp_path / "station.toml", old, new)
    with pytest.raises(KeyFileError, match=text):
        read_station(tmp_path)


def test_a_credential_is_private_and_never_overwritten(tmp_path: Path) -> None:
    address = StationAddress("hill", 3, HOSTS, curve.generate().public)
    credential = Credential("fleet", "ann", curve.generate(), 3, (address, replace(address, id="dale", slot=4)))
    issued = Issued("fleet", "ann", credential.keys.public, credential.keys.secret, 3, credential.stations)
    issued.write(tmp_path / "ann")
    assert read_credential(tmp_path / "ann") == credential
    with pytest.raises(KeyFileError, match="already exists"):
        replace(issued, name="bob").write(tmp_path / "ann")
    assert read_credential(tmp_path / "ann") == credential
    assert [path.name for path in tmp_path.iterdir()] == ["ann"], "no temporary file is left"


def test_an_unwritable_path_is_reported(tmp_path: Path) -> None:
    with pytest.raises(KeyFileError, match="cannot be written: No such file"):
        write_new(tmp_path / "none" / "file", "")
    (tmp_path / "file").write_text("")
    with pytest.raises(KeyFileError, match="cannot be written: Not a directory"):
        write_new(tmp_path / "file" / "file", "")


def test_every_text_survives_the_toml_writer(tmp_path: Path) -> None:
    text = "".join(map(chr, range(1, 0x250))) + '"""\'\\\u2028\U0001f4e1'
    assert tomllib.loads(dump_toml({"a": text, "b": -1, "c": True})) == {"format": 1, "a": text, "b": -1, "c": True}
