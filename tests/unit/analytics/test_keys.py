"""The keys that the audit trusts: uploaded ones, which may be missing or contradictory, and pinned ones."""

from __future__ import annotations

import json
import pickle
import random
import shutil
from pathlib import Path
from typing import Any

import fsspec
import pytest

from roamcast.analytics.ingest import keys
from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.ingest.reading import decode, no_keys
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.transport.segment.format import SegmentHeader, key_id
from roamcast.transport.segment.keys import KeysFile, StationKeys, endorsed_bytes, keys_text
from tests.unit.analytics.audit_world import story
from tests.unit.analytics.auditing import engine, run_night
from tests.unit.analytics.midnight import MIDNIGHT
from tests.unit.analytics.reports import DAY
from tests.unit.analytics.segment_files import encode
from tests.unit.analytics.signed_logs import PUBLICS, SECRETS, audited, folder, load, upload, upload_keys

OTHER = "ab" * 32


@pytest.fixture
def logs(tmp_path: Path) -> Path:
    return upload(tmp_path)


def kinds(night: Night) -> dict[str, set[int]]:
    made: dict[str, set[int]] = {}
    for row in night.report.findings.to_pylist():
        made.setdefault(row["kind"], set()).add(row["station"])
    return made


@pytest.mark.parametrize("scheme", ["file", "memory"])
def test_hidden_folders_are_not_read(logs: Path, scheme: str) -> None:
    root = (logs / "g").rename(logs / ".hidden root")
    shutil.copytree(root, root.with_name("copy")).rename(root / ".snapshot")
    fsspec.filesystem("memory").put(f"{root}/", str(root), recursive=True)
    files = LogFolder(engine(), f"{scheme}://{root}")
    assert len(files) == 2 and keys.load(files)[1] == []
    fsspec.filesystem("memory").rm(str(root), recursive=True)


def test_correct_uploads_are_clean(logs: Path) -> None:
    assert audited(logs).report.verdict == "clean" and not kinds(audited(logs))
    known, found = load(logs)
    assert pickle.loads(pickle.dumps(known)) == known
    assert run_night(logs, DAY, CarriedState(), keys=known, key_findings=found).report.verdict == "clean"


@pytest.mark.parametrize("way", ["dot", "parent", "link to the group", "renamed group", "linked station", "cycle"])
def test_the_way_to_the_files_does_not_matter(
    logs: Path, way: str, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    elsewhere = tmp_path_factory.mktemp("elsewhere") / "other name"
    path = logs
    match way:
        case "dot":
            monkeypatch.chdir(logs / "g")
            path = Path()
        case "parent":
            monkeypatch.chdir(folder(logs, 1))
            path = Path("..")
        case "link to the group":
            elsewhere.symlink_to(logs / "g")
            path = elsewhere
        case "renamed group":
            path = (logs / "g").rename(elsewhere)
        case "linked station":
            folder(logs, 2).symlink_to(folder(logs, 2).rename(elsewhere))
        case "cycle":
            (logs / "g" / "all").symlink_to(logs)
    report = audited(path).report
    assert report.findings.to_pylist() == [] and report.segments.num_rows == 2


def test_a_segment_must_be_signed_by_the_station_that_it_names(logs: Path) -> None:
    path = folder(logs, 1) / "00000001.rclog"
    header = SegmentHeader(
        writer="station", group="g", id="s1", seq=1, prev=b"", opened=1, slot=1, generation=1,
        key=key_id(bytes.fromhex(PUBLICS[2])),
    )  # fmt: skip
    path.write_bytes(encode(story().logs[1], header, MIDNIGHT, SECRETS[2].sign))
    night = audited(logs)
    assert night.report.verdict == "undecided" and kinds(night)["segment_forged"] == {1}


def test_keys_that_are_not_there_are_named(logs: Path) -> None:
    (folder(logs, 2) / "keys.json").unlink()
    night = audited(logs)
    assert night.report.verdict == "undecided"
    assert kinds(night)["keys_missing"] == {2} and kinds(night)["evidence"] == {0}
    assert {row["severity"] for row in night.report.findings.to_pylist()} == {"undecided"}
    witness = [row["witness"] for row in night.report.findings.to_pylist() if row["kind"] == "keys_missing"]
    assert witness == ["the public keys of station 2 (s2) are missing, so its log is unverified"]


@pytest.mark.parametrize(
    ("said", "found"),
    [
        ((PUBLICS[2], OTHER), {"key_unvouched": {2}}),  # its own list has a key that nobody else knows
        ((), {"keys_differ": {2}, "segment_forged": {2}}),
    ],
)
def test_what_a_station_and_the_others_say_must_agree(
    logs: Path, said: tuple[str, ...], found: dict[str, set[int]]
) -> None:
    upload_keys(logs, 2, s1=(PUBLICS[1],), s2=said)
    night = audited(logs)
    assert night.report.verdict == "undecided"
    assert found.items() <= kinds(night).items()
    named = [row["witness"] for row in night.report.findings.to_pylist() if row["kind"].startswith("key")]
    assert len(named) == 1 and "station 2 (s2)" in named[0] and ({OTHER, PUBLICS[2]} & set(named[0].split()))


def test_a_station_in_another_slot_is_a_contradiction(logs: Path) -> None:
    stations = (StationKeys("s1", 1, (PUBLICS[1],)), StationKeys("s2", 5, (PUBLICS[2],)))
    (folder(logs, 1) / "keys.json").write_text(keys_text(KeysFile("g", "s1", 5, stations)))
    found = kinds(audited(logs))
    assert found["keys_differ"] == {5} and found["key_unvouched"] == {2}
    assert audited(logs).report.verdict == "undecided"


def test_the_key_of_a_single_station_needs_no_confirmation(logs: Path) -> None:
    only = {f"g/{folder(logs, 1).name}/keys.json": (folder(logs, 1) / "keys.json").read_bytes()}
    assert keys.from_uploads(only)[1] == []


@pytest.mark.parametrize(("key", "found"), [(PUBLICS[1], []), (OTHER, ["key_unvouched"])])
def test_a_restored_station_is_trusted_with_the_key_of_the_one_it_replaces(key: str, found: list[str]) -> None:
    old, new = StationKeys("s1", 1, (PUBLICS[1],)), StationKeys("s1.2", 2, (key,))
    files = (KeysFile("g", "s1", 5, (old,)), KeysFile("g", "s1.2", 6, (old, new)))
    trusted, findings = keys.from_uploads({f"g/{f.station}-{0:016}/keys.json": keys_text(f).encode() for f in files})
    assert [finding["kind"] for finding in findings] == found
    assert trusted.known["g", "s1.2", 2] == (() if found else (key,))


@pytest.mark.parametrize(
    ("signers", "trusted"), [({2: 1, 3: 2}, (1, 2, 3)), ({2: 1}, (1, 2)), ({3: 2}, (1,)), ({2: 3, 3: 2}, (1,))]
)
def test_a_station_whose_peers_have_ended_may_rotate_its_key(signers: dict[int, int], trusted: tuple[int, ...]) -> None:
    signed = {PUBLICS[key]: SECRETS[by].sign(endorsed_bytes(PUBLICS[key])).hex() for key, by in signers.items()}
    ended = StationKeys("s2", 2, (OTHER,))
    files = (
        KeysFile("g", "s1", 6, (StationKeys("s1", 1, tuple(PUBLICS.values())), ended), {}, signed | {OTHER: "no"}),
        KeysFile("g", "s2", 5, (StationKeys("s1", 1, (PUBLICS[1],)), ended)),
    )
    known, findings = keys.from_uploads({f"g/{f.station}-{0:016}/keys.json": keys_text(f).encode() for f in files})
    assert set(known.known["g", "s1", 1]) == {PUBLICS[key] for key in trusted}
    assert [finding["kind"] for finding in findings] == ["key_unvouched"] * (len(PUBLICS) - len(trusted))


def test_with_pinned_keys_nothing_else_counts(logs: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    pinned = tmp_path_factory.mktemp("pinned") / "keys.json"
    both = (StationKeys("s1", 1, (PUBLICS[1],)), StationKeys("s2", 2, (PUBLICS[2],)))
    for path in logs.rglob("*.json"):
        path.unlink()
    pinned.write_text(keys_text(KeysFile("g", "s1", 5, both)))
    assert audited(logs, pinned).report.verdict == "clean"
    upload_keys(logs, 1, s1=(PUBLICS[1],), s2=(PUBLICS[2],))
    pinned.write_text(keys_text(KeysFile("g", "s1", 5, both[:1])))
    assert kinds(audited(logs, pinned))["keys_missing"] == {2}
    pinned.write_text("{}")
    with pytest.raises(ValueError, match="not a key file from `mss-station logs keys`"):
        load(logs, pinned)


@pytest.mark.parametrize("place", ["g/s3-0000000000000003", "h/s1-0000000000000001", "g/s1", ""])
def test_a_file_speaks_only_for_the_station_in_whose_folder_it_lies(logs: Path, place: str) -> None:
    expected = load(logs)[0]
    (logs / place).mkdir(parents=True, exist_ok=True)
    for path in (logs / place / "keys.json",):
        path.write_text(keys_text(KeysFile("g", "s1", 5, (StationKeys("s1", 1, (OTHER,)),))))
    known, found = load(logs)
    assert [row["kind"] for row in found] == ["keys_damaged"]
    assert known == expected
    assert known.known["g", "s1", 1] == (PUBLICS[1],)


def test_damaged_files_are_findings(logs: Path, seed: int) -> None:
    rng = random.Random(seed)
    path = folder(logs, 2) / "keys.json"
    whole = path.read_bytes()
    plain = json.loads(whole)
    bad: list[bytes] = [b"", b"{}", b"[" * 100_000, b"\xff", b'{"schema":1}', whole[:-3], b"9" * 5_000]
    for name, value in (("schema", 2), ("group", "\ud800"), ("station", 3), ("written", 1e9), ("stations", [1])):
        bad.append(json.dumps({**plain, name: value}).encode())
    for name, value in (("id", "../x"), ("slot", -1), ("slot", True), ("keys", ["zz"]), ("keys", "ab")):
        bad.append(json.dumps({**plain, "stations": [{**plain["stations"][0], name: value}]}).encode())
    bad.append(json.dumps({**plain, "stations": plain["stations"] * 2}).encode())
    for data in bad:
        path.write_bytes(data)
        found = [row["kind"] for row in load(logs)[1]]
        assert "keys_damaged" in found, data[:50]
    night = audited(logs)
    assert night.report.verdict == "undecided" and {"keys_damaged", "keys_missing"} <= kinds(night).keys()
    for _ in range(300):
        at = rng.randrange(len(whole))
        path.write_bytes(whole[:at] + bytes([rng.randrange(256)]) + whole[at + 1 :])
        known, _ = load(logs)
        assert set(known.known.get(("g", "s2", 2), ())) <= {PUBLICS[2]} or load(logs)[1]


def test_what_a_header_gets(logs: Path) -> None:
    known, _ = load(logs)
    header: dict[str, Any] = {"writer": "station", "group": "g", "id": "s1", "slot": 1}
    assert known(header) not in (None, no_keys)
    assert known({**header, "id": "s7"}) is no_keys and known({**header, "slot": 2}) is no_keys
    assert known({**header, "writer": "journal"}) is None
    data = (folder(logs, 1) / "00000001.rclog").read_bytes()
    assert (decode(data, "", known).status, decode(data, "", keys.Keys()).status) == ("closed", "unsigned")
    assert decode(data, "").status == "closed"


def test_other_files_beside_the_segments_are_listed(logs: Path) -> None:
    (folder(logs, 1) / "keys.json.old").write_text("x")
    assert kinds(audited(logs)).keys() == {"file_ignored"}


def write_forged_file(logs: Path, **about: object) -> None:
    """A file that nobody has signed: station 2's log with another sender's number, and more."""
    world = story()
    world.change(1, "order", {"slot": 2, "n": 2}, number=77)
    header = {"writer": "station", "group": "g", "id": "evil", "seq": 1, "prev": b"", "opened": 1, "slot": 2}
    made = SegmentHeader(**{**header, "generation": 9, **about})  # type: ignore[arg-type]
    (logs / "evil.rclog").write_bytes(encode(world.logs[1], made, MIDNIGHT))


@pytest.mark.full("0-about0", "40-about1", "0-about2", "40-about3")
@pytest.mark.long
@pytest.mark.parametrize("about", [{}, {"id": "s2", "generation": 1}, {"id": "s2", "slot": 1}, {"group": "zz"}])
@pytest.mark.parametrize("cut", [0, 40])
def test_a_file_that_nobody_has_signed_causes_no_violation(logs: Path, about: dict[str, object], cut: int) -> None:
    write_forged_file(logs, **about)
    path = logs / "evil.rclog"
    path.write_bytes(path.read_bytes()[: -cut or None])
    night = audited(logs)
    assert night.report.verdict == "undecided" and night.report.loaded.group == "g"
    assert not [row for row in night.report.findings.to_pylist() if row["severity"] == "violation"]


@pytest.mark.parametrize("place", ["backup/s1-0000000000000001", "g/s1 copy", "g/g/s1-0000000000000001", "s1.bak"])
@pytest.mark.parametrize("is_moved", [False, True])
def test_a_copied_or_moved_station_folder_gives_the_same_keys(logs: Path, place: str, is_moved: bool) -> None:
    expected = load(logs)
    shutil.copytree(folder(logs, 1), logs / place)
    if is_moved:
        shutil.rmtree(folder(logs, 1))
    assert load(logs) == expected


def test_a_renamed_group_with_a_loop_and_an_outdated_copy_is_clean(logs: Path) -> None:
    shutil.copytree(folder(logs, 1), logs / "g" / "s1.bak")
    for slot in (1, 2):
        upload_keys(logs, slot, s1=(PUBLICS[1], OTHER), s2=(PUBLICS[2],))
    group = (logs / "g").rename(logs / "renamed")
    (group / "loop").symlink_to("..")
    assert not kinds(audited(logs)) and load(group) == load(logs)


@pytest.mark.parametrize("place", ["", "copy", "g/s2-0000000000000002"])
def test_a_station_cannot_speak_for_one_that_has_not_uploaded(logs: Path, place: str) -> None:
    shutil.rmtree(folder(logs, 2))
    upload_keys(logs, 1, s1=(PUBLICS[1],), s2=(OTHER,))
    forged = (folder(logs, 1) / "keys.json").read_text().replace('"station": "s1"', '"station": "s2"')
    assert json.loads(forged)["station"] == "s2"
    (folder(logs, 1) / place).mkdir(parents=True, exist_ok=True)
    (folder(logs, 1) / place / "keys.json").write_text(forged)
    assert ("g", "s2", 2) not in load(logs)[0].known
