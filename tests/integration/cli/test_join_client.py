"""Joining over real sockets, against a sponsor with CURVE, ZAP and invitations, with interruptions."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from roamcast.middleware.errors import Error
from roamcast.middleware.model.config_records import Entry
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config.schema import LOST
from roamcast.mss_station.setup import join as join_client
from roamcast.mss_station.setup import join_files
from roamcast.mss_station.setup.join import JoinError, NewStation, Rejoin, join
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.system.files import StationConfig, StationInfo, create_station, read_station
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity import curve
from roamcast.transport.sockets.context import new_context
from roamcast.transport.wire.invitation import Token, TokenError
from roamcast.transport.wire.join import decode_join_answer
from tests.integration.cli.sponsor import NOW, Sponsor

DALE = NewStation("dale", "tcp://10.0.0.4:7001", "tcp://10.0.0.4:7002")


class JoiningStation:
    """The `join` command in one directory, which a test may run several times."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.progress: list[str] = []
        self.filled: list[tuple[StationInfo, int, tuple[Entry, ...]]] = []
        self.on_progress: Callable[[str], None] = lambda text: None
        self.on_fill: Callable[[], None] = lambda: None

    def join(self, token: Token | str, station: NewStation | Rejoin = DALE, timeout_s: float = 20) -> StationConfig:
        text = token if isinstance(token, str) else token.secret_text()
        return join(
            self.directory, text, station, fill=self._fill, wall=NOW, progress=self._report, timeout_s=timeout_s
        )

    def _report(self, text: str) -> None:
        self.progress.append(text)
        self.on_progress(text)

    def _fill(self, info: StationInfo, sponsor_slot: int, entries: tuple[Entry, ...]) -> None:
        self.filled.append((info, sponsor_slot, entries))
        self.on_fill()


@pytest.fixture
def sponsor() -> Iterator[Sponsor]:
    context = new_context()
    with Sponsor(context) as sponsor:
        yield sponsor
    context.destroy(0)


@pytest.fixture
def joiner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> JoiningStation:
    monkeypatch.setattr(join_client, "REPEAT_S", 0.05)
    return JoiningStation(tmp_path / "new" / "dale")


class Clock:
    """The client's `time` module, in which a slow sponsor causes neither a repeated JOIN nor a timeout.

    Time passes while the client sleeps, and by one second when the sponsor has received one of the first `repeats`
    JOINs.
    """

    def __init__(self, sponsor: Sponsor) -> None:
        self.repeats = 0
        self._sponsor = sponsor
        self._slept = 0.0
        self._give_up_at = time.monotonic() + 20

    def monotonic(self) -> float:
        assert time.monotonic() < self._give_up_at, "the join does not end"
        return self._slept + min(len(self._sponsor.joins), self.repeats)

    def sleep(self, seconds: float) -> None:
        self._slept += seconds


@pytest.fixture
def clock(sponsor: Sponsor, monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock(sponsor)
    monkeypatch.setattr(join_client, "time", clock)
    return clock


def interrupt(*_: object) -> None:
    raise KeyboardInterrupt


# ---- admitted ----


def test_a_joining_station_gets_the_slot_that_the_sponsor_assigns(sponsor: Sponsor, joiner: JoiningStation) -> None:
    there: list[bool] = []
    joiner.on_fill = lambda: there.append((joiner.directory / "station.toml").exists())
    config = joiner.join(token := sponsor.invite())
    assert (token.slot, config.info.slot) == (2, 3)
    assert config == read_station(joiner.directory) and there == [False], "station.toml is written last"
    assert joiner.filled == [(config.info, 1, sponsor.group.entries())]
    frame = sponsor.joins[0]
    assert (frame.generation, frame.key) == (config.info.generation, config.info.key)
    assert not (joiner.directory / "joining.toml").exists()
    assert token.keys.secret not in "".join(joiner.progress)


def test_join_is_repeated_and_progress_is_reported_once(sponsor: Sponsor, joiner: JoiningStation, clock: Clock) -> None:
    sponsor.waits = clock.repeats = 3
    joiner.join(sponsor.invite())
    assert len(sponsor.joins) == 4
    assert joiner.progress == ["connected to hill, asking to join", "waiting for glen to confirm slot 3"]


def test_a_lost_answer_is_requested_again(sponsor: Sponsor, joiner: JoiningStation, clock: Clock) -> None:
    sponsor.answers_lost = clock.repeats = 2
    assert joiner.join(sponsor.invite()).info.slot == 3
    assert len(sponsor.joins) == 3 and len(set(sponsor.joins)) == 1


def test_a_deferred_handshake_is_retried(sponsor: Sponsor, joiner: JoiningStation) -> None:
    sponsor.busy = 2
    joiner.join(sponsor.invite())
    assert "not now" in joiner.progress[0] and joiner.progress[-1] == "connected to hill, asking to join"


# ---- interrupted ----


@pytest.mark.usefixtures("clock")
def test_an_interrupted_join_resumes_even_after_the_token_has_expired(sponsor: Sponsor, joiner: JoiningStation) -> None:
    token = sponsor.invite()
    sponsor.waits = 1_000
    joiner.on_progress = lambda text: interrupt() if "confirm" in text else None
    with pytest.raises(JoinError, match="interrupted; run the same command"):
        joiner.join(token)
    assert not (joiner.directory / "station.toml").exists()
    sponsor.waits = 0
    sponsor.wall = token.expires_s * SECOND + 1
    join_again = joiner.join(token)
    assert len(set(sponsor.joins)) == 1 and join_again.info.generation == sponsor.joins[0].generation


def test_a_crash_after_admission_gets_the_same_slot(sponsor: Sponsor, joiner: JoiningStation) -> None:
    token = sponsor.invite()

    def fail() -> None:
        joiner.on_fill = lambda: None
        raise Error("the disk is full")

    joiner.on_fill = fail
    with pytest.raises(Error, match="disk is full"):
        joiner.join(token)
    assert not (joiner.directory / "station.toml").exists()
    assert joiner.join(token).info == joiner.filled[0][0]


def test_another_token_can_resume_a_join(sponsor: Sponsor, joiner: JoiningStation) -> None:
    sponsor.answers_lost = 1
    joiner.on_progress = interrupt
    with pytest.raises(JoinError, match="interrupted"):
        joiner.join(sponsor.invite())
    joiner.on_progress = lambda text: None
    joiner.join(sponsor.invite())
    assert len(set(sponsor.joins)) == 1 and sorted(sponsor.group.records) == ["dale", "hill"]


def test_changed_endpoints_after_admission_are_refused(sponsor: Sponsor, joiner: JoiningStation) -> None:
    token = sponsor.invite()
    joiner.on_fill = interrupt
    with pytest.raises(JoinError, match="interrupted"):
        joiner.join(token)
    with pytest.raises(JoinError, match=f"--hosts {DALE.hosts} --stations {DALE.stations}: use these"):
        joiner.join(token, replace(DALE, hosts="tcp://10.0.0.4:9999"))


# ---- refused ----


def test_another_station_cannot_use_a_used_token(sponsor: Sponsor, joiner: JoiningStation, tmp_path: Path) -> None:
    token = sponsor.invite()
    joiner.join(token)
    other = JoiningStation(tmp_path / "other")
    with pytest.raises(JoinError, match="hill refuses: another station has used this token"):
        other.join(token, replace(DALE, id="glen"))
    sponsor.invitations.arrived([sponsor.joins[0].generation])
    with pytest.raises(JoinError, match="rejects this token"):
        other.join(token, replace(DALE, id="glen"))


def test_an_expired_token_is_reported_with_its_time(sponsor: Sponsor, joiner: JoiningStation) -> None:
    token = sponsor.invite()
    sponsor.wall = token.expires_s * SECOND
    with pytest.raises(JoinError, match=r"expired \(it was valid until 2025-11-28 04:20:00 UTC\)"):
        joiner.join(token)


@pytest.mark.usefixtures("clock")
def test_a_used_id_is_refused_with_the_sponsors_reason(sponsor: Sponsor, joiner: JoiningStation) -> None:
    token = sponsor.invite()
    with pytest.raises(
        JoinError, match=r"hill is active in this group, .* choose another id; the keys .* are kept: cor"
    ):
        joiner.join(token, replace(DALE, id="hill"))
    joiner.join(token)
    assert sponsor.joins[0].key == sponsor.joins[1].key


def test_a_different_station_at_the_endpoint_is_detected(sponsor: Sponsor, joiner: JoiningStation) -> None:
    token = replace(sponsor.invite(), key=curve.generate().public)
    with pytest.raises(JoinError, match=f"at {sponsor.endpoint} does not have the key in this token: it is not hill"):
        joiner.join(token)


@pytest.mark.usefixtures("clock")
def test_an_unreachable_sponsor_is_retried_until_the_timeout(
    sponsor: Sponsor, joiner: JoiningStation, closed_endpoint: str
) -> None:
    token = replace(sponsor.invite(), endpoint=closed_endpoint)
    with pytest.raises(
        JoinError, match=re.escape(f"not admitted within 0.5 s: hill at {closed_endpoint}: unreachable; run the s")
    ):
        joiner.join(token, timeout_s=0.5)
    assert joiner.progress == [f"hill at {closed_endpoint}: unreachable"]


@pytest.mark.parametrize("endpoint", ["tcp://*:1", "tcp://;:1"])
def test_an_invalid_endpoint_is_reported_without_a_traceback(
    sponsor: Sponsor, joiner: JoiningStation, endpoint: str
) -> None:
    with pytest.raises((JoinError, TokenError)) as caught:
        joiner.join(replace(sponsor.invite(), endpoint=endpoint))
    assert "hill" in str(caught.value) and endpoint in str(caught.value)


def test_a_bad_token_or_name_does_not_prevent_a_later_join(joiner: JoiningStation, sponsor: Sponsor) -> None:
    token = sponsor.invite()
    with pytest.raises(TokenError, match="cut off"):
        joiner.join(token.secret_text()[:-9])
    with pytest.raises(TokenError, match="expired at"):
        joiner.join(replace(token, expires_s=NOW // SECOND))
    assert not joiner.directory.exists()
    with pytest.raises(KeyFileError, match="a name of at most"):
        joiner.join(token, replace(DALE, id="a b"))
    joiner.join(token)


def test_a_directory_that_contains_a_station_is_unchanged(joiner: JoiningStation, sponsor: Sponsor) -> None:
    config = create_station(joiner.directory, id="x", slot=1, group="g", hosts="tcp://a:1", stations="tcp://a:2")
    with pytest.raises(KeyFileError, match="already contains a station"):
        joiner.join(sponsor.invite())
    assert read_station(joiner.directory) == config and sponsor.joins == []


# ---- rejoining ----


def test_a_lost_station_rejoins_with_a_new_identity_and_the_same_key_for_hosts(
    sponsor: Sponsor, joiner: JoiningStation
) -> None:
    before = joiner.join(sponsor.invite())
    directory = joiner.directory
    (directory / STORE_NAME).write_text("old")
    again = sponsor.invite()
    with pytest.raises(JoinError, match=r"dale is at one of the .* mss-station stations retire DIR dale --lost"):
        joiner.join(again, Rejoin())
    assert read_station(directory) == before and (directory / STORE_NAME).read_text() == "old", "nothing has changed"
    sponsor.group.records["dale"] = replace(sponsor.group.records["dale"], state=LOST)
    after = joiner.join(again, Rejoin())
    assert (after.info.id, after.info.slot, after.info.hosts) == ("dale.2", 5, before.info.hosts)
    new, old = (sponsor.group.records[id] for id in ("dale.2", "dale"))
    assert (old.state, new.host_key, after.info.key) == (LOST, before.info.key, new.keys[0])
    assert not {*old.keys, *old.signing, old.generation} & {*new.keys, *new.signing, new.generation}
    assert not (directory / STORE_NAME).exists()
    assert [path.read_text() for path in directory.glob(f"store.old-*/{STORE_NAME}")] == ["old"]


def test_a_rejoin_accepts_a_chosen_id(sponsor: Sponsor, joiner: JoiningStation) -> None:
    joiner.join(sponsor.invite())
    sponsor.group.records["dale"] = replace(sponsor.group.records["dale"], state=LOST)
    token = sponsor.invite()
    with pytest.raises(JoinError, match="dale is lost in this group, and no id is used twice"):
        joiner.join(token, Rejoin("dale"))
    assert joiner.join(token, Rejoin("glen")).info.id == "glen"


@pytest.mark.usefixtures("clock")
def test_a_join_interrupted_at_its_last_step_completes_without_the_sponsor(
    sponsor: Sponsor, joiner: JoiningStation, monkeypatch: pytest.MonkeyPatch
) -> None:
    token = sponsor.invite()
    with monkeypatch.context() as patch:
        patch.setattr(join_files, "_forget", interrupt)
        with pytest.raises(JoinError, match="interrupted"):
            joiner.join(token)
    asked = len(sponsor.joins)
    assert joiner.join(token) == read_station(joiner.directory)
    assert len(sponsor.joins) == asked and not (joiner.directory / "joining.toml").exists()


def test_a_rejoin_refuses_a_token_of_another_group(sponsor: Sponsor, joiner: JoiningStation) -> None:
    create_station(joiner.directory, id="x", slot=1, group="convoy", hosts="tcp://a:1", stations="tcp://a:2")
    with pytest.raises(KeyFileError, match=r"for group 'fleet', .* belongs to 'convoy'"):
        joiner.join(sponsor.invite(), Rejoin())


def test_an_undecodable_answer_is_reported(
    sponsor: Sponsor, joiner: JoiningStation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(join_client, "decode_join_answer", lambda _: decode_join_answer(b"nonsense"))
    with pytest.raises(JoinError, match="sent an answer that this release cannot read"):
        joiner.join(sponsor.invite())
