"""The link handshake: reconnects, probes, refusals, and the detection of rolled-back stores."""

from __future__ import annotations

import itertools
from dataclasses import replace

import pytest

from roamcast.middleware.model.effects import Notice, Reject
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Claims, Link, LinkFrame, NoLink, Refusal, WentBack
from roamcast.middleware.peer_link.core import (
    NOLINK_INTERVAL,
    OLDER_FOR,
    PROBE,
    PROBES_MAX,
    PROBES_MAX_ACTIVE,
    RETRY_MAX,
    RETRY_MIN,
    SETTLE,
    UNSENT_RETRY,
    Links,
    is_from_older_release,
)
from roamcast.middleware.peer_link.effects import (
    Answer,
    Identity,
    Linked,
    LinkEffect,
    Member,
    Seen,
    SendLink,
    Stop,
    StorePeerBoot,
)

WALL = 1_700_000_000 * SECOND
CLAIMS = Claims(full=False, stored=(), stable=(), reduce=(), sent=0, hlc=0)


class Station:
    """A `Links` object and its counters. `known[slot]` is the highest number known in that stream."""

    def __init__(
        self, slot: int, slots: tuple[int, ...] = (1, 2), starts: int = 1, boot: int = 7, alone: bool = False
    ) -> None:
        self.slot = slot
        self.known: dict[int, int] = {}
        self.acknowledged: dict[int, dict[int, int]] = {}
        self.remembered: dict[int, Seen] = {}
        self.slots = slots
        self.alone = alone
        self.restart(starts, boot)

    def restart(self, starts: int, boot: int) -> None:
        me = Identity("g", f"s{self.slot}", self.slot, 100 + self.slot, boot, starts)
        members = [Member(slot, f"s{slot}", 100 + slot) for slot in self.slots if slot != self.slot]
        self.links = Links(
            me,
            members,
            self.remembered,
            lambda slot: self.known.get(slot, 0),
            self.alone,
            streams=lambda: self,
        )

    def stored_of_open_streams(self):
        return tuple(sorted(self.known.items()))

    def acknowledged_by(self, peer):
        return self.acknowledged.get(peer, {})

    def keep(self, effects: list[LinkEffect]) -> list[LinkEffect]:
        self.remembered.update({effect.slot: effect.seen for effect in effects if isinstance(effect, StorePeerBoot)})
        return effects


def next_link(station: Station, now: int = 0) -> Link:
    """Return the `Link` that `station` sends to its first peer at `now`."""
    return next(effect.frame for effect in station.links.run_timers(now, WALL) if isinstance(effect, SendLink))


def answer(effects: list[LinkEffect]) -> LinkFrame:
    return next(effect.frame for effect in effects if isinstance(effect, Answer))


def kinds(effects: list[LinkEffect]) -> list[str]:
    return [effect.event if isinstance(effect, Notice) else type(effect).__name__ for effect in effects]


def link_pair(a: Station, b: Station, now: int = 0, channel: str = "ab") -> list[LinkEffect]:
    """Run the handshake from `a` to `b`, and return the effects of the answer at `a`."""
    responses = b.keep(b.links.introduced(channel, a.slot, next_link(a, now), now, WALL))
    return a.keep(a.links.answered(b.slot, answer(responses), now, WALL))


def test_a_link_binds_the_channel_and_its_answer_links_the_dealer() -> None:
    a, b = Station(1), Station(2)
    assert Linked(2) in link_pair(a, b)
    assert Linked(2) not in a.links.answered(2, next_link(b), 0, WALL), "reported once per handshake"
    assert b.links.slot_of("ab") == 1
    assert a.links.is_linked(2) and not b.links.is_linked(1)
    assert a.links.slot_of("ab") is None
    assert a.links.next_deadline() == PROBE


def test_a_linked_peer_is_probed_and_answers_on_the_same_channel() -> None:
    a, b = Station(1), Station(2)
    link_pair(a, b)
    for i in range(1, 2 * PROBES_MAX_ACTIVE):
        assert a.links.run_timers(i * PROBE - 1, WALL) == []
        responses = b.links.introduced("ab", 1, next_link(a, i * PROBE), i * PROBE, WALL)
        assert kinds(responses) == ["Answer"]
        assert a.links.answered(2, answer(responses), i * PROBE, WALL) == []
        assert not a.links.is_unresponsive(2)


@pytest.mark.parametrize(("is_active", "most"), [(False, PROBES_MAX), (True, PROBES_MAX_ACTIVE)])
def test_a_peer_that_ignores_probes_becomes_unresponsive(is_active: bool, most: int) -> None:
    """A peer that is active on its own connection gets longer, since the outgoing one may only be slow."""
    a, b = Station(1), Station(2)
    link_pair(a, b)
    a.links.introduced(channel := "from b", 2, next_link(b), 0, WALL)
    for i in range(1, most + 1):
        if is_active:
            a.links.received(channel, i * PROBE - 1, WALL)
        assert kinds(a.links.run_timers(i * PROBE, WALL)) == ["SendLink"]
        a.links.unsent(2, i * PROBE)
        assert not a.links.is_unresponsive(2) and a.links.is_linked(2)
    if is_active:
        a.links.received(channel, (most + 1) * PROBE - 1, WALL)
    assert a.links.run_timers((most + 1) * PROBE, WALL) == []
    assert a.links.is_unresponsive(2) and a.links.next_deadline() == (most + 2) * PROBE
    a.links.disconnected(2)
    a.links.connected(2, (most + 1) * PROBE)
    assert not a.links.is_unresponsive(2) and not a.links.is_linked(2)
    link_pair(a, b, (most + 1) * PROBE, "new")
    assert a.links.is_linked(2)


def test_a_local_pause_does_not_end_a_link() -> None:
    a, b = Station(1), Station(2)
    link_pair(a, b)
    assert kinds(a.links.run_timers(1_000 * PROBE, WALL)) == ["SendLink"]
    assert not a.links.is_unresponsive(2)


def test_a_link_is_repeated_with_doubling_until_answered() -> None:
    a = Station(1)
    times, now = [], 0
    for _ in range(8):
        assert kinds(a.links.run_timers(now, WALL)) == ["SendLink"]
        times.append(now)
        now = a.links.next_deadline() or 0
        assert a.links.run_timers(now - 1, WALL) == []
    gaps = [later - earlier for earlier, later in itertools.pairwise(times)]
    assert gaps == [RETRY_MIN * factor for factor in (1, 2, 4, 8, 16)] + [RETRY_MAX, RETRY_MAX]


def test_an_unsent_link_is_retried_soon_without_backoff() -> None:
    a = Station(1)
    for attempt in range(5):
        now = attempt * UNSENT_RETRY
        assert kinds(a.links.run_timers(now, WALL)) == ["SendLink"]
        a.links.unsent(2, now)
        assert a.links.next_deadline() == now + UNSENT_RETRY


def test_a_new_connection_is_linked_at_once() -> None:
    a, b = Station(1), Station(2)
    link_pair(a, b)
    a.links.disconnected(2)
    assert not a.links.is_linked(2)
    a.links.connected(2, SECOND)
    assert a.links.next_deadline() == SECOND
    link_pair(a, b, SECOND, "renewed")
    assert a.links.is_linked(2) and b.links.slot_of("renewed") == 1


def test_frames_on_an_unbound_channel_get_rate_limited_nolink_and_cause_a_handshake() -> None:
    a, b = Station(1), Station(2)
    link_pair(a, b)
    assert b.links.slot_of("renewed") is None
    strays = [kinds(b.links.stray("renewed", now)) for now in (0, 1, NOLINK_INTERVAL - 1, NOLINK_INTERVAL)]
    assert strays == [["Answer"], [], [], ["Answer"]]
    a.links.answered(2, NoLink(), SECOND, WALL)
    assert not a.links.is_linked(2)
    link_pair(a, b, SECOND, "renewed")
    assert a.links.is_linked(2) and b.links.slot_of("renewed") == 1


def test_a_burst_of_nolinks_makes_one_link() -> None:
    a, b = Station(1), Station(2)
    link_pair(a, b)
    a.links.answered(2, NoLink(), SECOND, WALL)
    assert kinds(a.links.run_timers(SECOND, WALL)) == ["SendLink"]
    a.links.answered(2, NoLink(), SECOND + 1, WALL)
    assert a.links.run_timers(SECOND + 1, WALL) == []
    a.links.answered(2, NoLink(), SECOND + NOLINK_INTERVAL, WALL)
    assert kinds(a.links.run_timers(SECOND + NOLINK_INTERVAL, WALL)) == ["SendLink"]


def test_the_newest_two_channels_of_a_peer_stay_bound() -> None:
    a, b = Station(1), Station(2)
    for i in range(4):
        b.links.introduced(f"c{i}", 1, next_link(Station(1)), 0, WALL)
    assert [b.links.slot_of(f"c{i}") for i in range(4)] == [None, None, 1, 1]
    assert a.links.slot_of("c3") is None


def test_nolink_memory_is_bounded_under_a_flood_of_channels() -> None:
    a = Station(1)
    for i in range(10_000):
        a.links.stray(f"flood{i}", 0)
    assert len(a.links._nolink_at) < 100


def test_a_peer_restart_causes_a_new_handshake() -> None:
    a, b = Station(1), Station(2)
    link_pair(a, b)
    b.restart(starts=2, boot=8)
    effects = a.keep(a.links.introduced("ba", 2, next_link(b), SECOND, WALL))
    assert StorePeerBoot(2, Seen(2, 8)) in effects
    assert not a.links.is_linked(2)
    assert kinds(a.links.run_timers(SECOND, WALL)) == ["SendLink"]


@pytest.mark.parametrize("user", [None, 3])
def test_a_link_whose_slot_does_not_match_the_key_is_refused(user: int | None) -> None:
    b = Station(2, (1, 2, 3))
    effects = b.links.introduced("x", user, next_link(Station(1)), 0, WALL)
    assert isinstance(answer(effects), Refusal) and answer(effects).code == "slot"  # type: ignore[union-attr]
    assert any(isinstance(effect, Reject) for effect in effects)
    assert b.links.slot_of("x") is None


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"version": (1, 2)}, "version"),
        ({"group": "other"}, "group"),
        ({"id": "s9"}, "slot"),
        ({"generation": 5}, "generation"),
    ],
)
def test_a_mismatched_link_is_refused_on_both_sides_with_the_reason(change: dict[str, object], code: str) -> None:
    a, b = Station(1), Station(2)
    mismatched = replace(next_link(a), **change)  # type: ignore[arg-type]
    effects = b.links.introduced("x", 1, mismatched, 0, WALL)
    refusal = answer(effects)
    assert isinstance(refusal, Refusal) and refusal.code == code
    assert "link_refused" in kinds(effects) and "Reject" in kinds(effects)
    assert b.links.slot_of("x") is None
    responses = a.links.answered(2, refusal, 0, WALL)
    assert kinds(responses) == ["link_refused", "Reject"]
    assert kinds(a.links.answered(2, refusal, 1, WALL)) == ["Reject"], "logged once, counted each time"
    assert a.links.next_deadline() == RETRY_MAX + 1
    assert str(a.links.status(0)[0]["refusal"]).startswith(code)
    as_answer = a.links.answered(2, replace(next_link(b), **change), 0, WALL)  # type: ignore[arg-type]
    assert "Reject" in kinds(as_answer) and not a.links.is_linked(2)


def test_another_minor_version_links() -> None:
    a, b = Station(1), Station(2)
    b.links.introduced("x", 1, replace(next_link(a), version=(3, 9)), 0, WALL)
    assert b.links.slot_of("x") == 1


def test_the_version_refusal_names_both_versions() -> None:
    b = Station(2)
    refusal = answer(b.links.introduced("x", 1, replace(next_link(Station(1)), version=(4, 1)), 0, WALL))
    assert isinstance(refusal, Refusal) and "4.1" in refusal.text and "3.0" in refusal.text


OLD_REFUSAL = Refusal("version", "'s2' uses station link 2.4 and 's1' uses 3.0; stations link only if ...")


@pytest.mark.parametrize("steps", list(itertools.permutations(["connected", "refusal", "link"])), ids="-".join)
def test_an_upgraded_peer_is_linked_promptly(steps: tuple[str, ...]) -> None:
    """The old process's last refusal may be read after the new process has connected."""
    a, b = Station(1), Station(2)
    next_link(a)
    a.links.answered(2, OLD_REFUSAL, 0, WALL)
    upgraded, now = next_link(b), SECOND
    for step in steps:
        if step == "connected":
            a.links.connected(2, now)
        elif step == "refusal":
            a.links.answered(2, OLD_REFUSAL, now, WALL)
        else:
            a.links.introduced("ba", 2, upgraded, now, WALL)
    if steps[-1] == "refusal":
        now += PROBE
        a.links.introduced("ba", 2, upgraded, now, WALL)
    assert Linked(2) in link_pair(a, b, now + NOLINK_INTERVAL)
    assert a.links.status(now)[0]["refusal"] == ""


def report_rollback(a: Station, b: Station) -> list[LinkEffect]:
    """Run a handshake from `a` that `b` must answer with `WentBack`, and return the effects at `a`."""
    responses = b.links.introduced("again", 1, next_link(a, 50 * SECOND), 50 * SECOND, WALL)
    assert isinstance(answer(responses), WentBack)
    assert "peer_store_went_back" in kinds(responses)
    assert b.links.slot_of("again") is None
    return a.links.answered(2, answer(responses), 50 * SECOND, WALL)


def test_a_store_with_fewer_starts_stops() -> None:
    a, b = Station(1, starts=5, boot=1), Station(2)
    link_pair(a, b)
    a.restart(starts=4, boot=2)
    assert any(isinstance(effect, Stop) and "newer directory" in effect.text for effect in report_rollback(a, b))


def test_a_copied_directory_with_equal_starts_stops() -> None:
    a, b = Station(1, starts=5, boot=1), Station(2)
    link_pair(a, b)
    a.restart(starts=5, boot=2)
    assert any(isinstance(effect, Stop) for effect in report_rollback(a, b))


def test_a_store_with_fewer_numbers_stops() -> None:
    a, b = Station(1, starts=5, boot=1), Station(2)
    link_pair(a, b)
    b.known[1] = 10
    a.restart(starts=6, boot=2)
    a.known[1] = 9
    assert any(isinstance(effect, Stop) for effect in report_rollback(a, b))


def test_the_rollback_check_survives_a_restart_of_the_peer() -> None:
    a, b = Station(1, starts=5, boot=1), Station(2)
    link_pair(a, b)
    b.restart(starts=2, boot=9)
    a.restart(starts=4, boot=2)
    assert any(isinstance(effect, Stop) for effect in report_rollback(a, b))


def test_a_station_stops_if_any_link_reports_higher_counters_for_it() -> None:
    for change in ({"highest_yours": 1}, {"your_starts": 2}):
        a, b = Station(1), Station(2)
        ahead_link = replace(next_link(b), **change)
        assert any(isinstance(effect, Stop) for effect in a.links.answered(2, ahead_link, 0, WALL))
        assert not a.links.is_linked(2)
        a = Station(1)
        assert any(isinstance(effect, Stop) for effect in a.links.introduced("x", 2, ahead_link, 0, WALL))


def test_an_answer_from_a_rolled_back_store_does_not_link() -> None:
    a, b = Station(1), Station(2)
    a.known[2] = 4
    effects = a.links.answered(2, next_link(b), 0, WALL)
    assert kinds(effects) == ["peer_store_went_back"] and not a.links.is_linked(2)


def test_entries_that_overtake_a_link_do_not_stop_the_station() -> None:
    a, b = Station(1, starts=6, boot=2), Station(2)
    b.remembered[1] = Seen(5, 1)
    b.restart(1, 7)
    overtaken = next_link(a)
    a.known[1] = b.known[1] = 1  # entry 1 reached b through a third station
    objection = answer(b.links.introduced("ab", 1, overtaken, 0, WALL))
    assert isinstance(objection, WentBack)
    now = NOLINK_INTERVAL
    assert kinds(a.links.answered(2, objection, now, WALL)) == []
    link_pair(a, b, now)
    assert a.links.is_linked(2) and b.links.slot_of("ab") == 1


def test_a_late_link_from_the_current_boot_is_not_checked() -> None:
    a, b = Station(1), Station(2)
    late = next_link(a)
    b.links.introduced("ab", 1, late, 0, WALL)
    a.known[1] = b.known[1] = 50
    assert isinstance(answer(b.links.introduced("ab", 1, late, 1, WALL)), Link)


def test_new_numbers_wait_for_all_answers_or_for_one_and_a_pause() -> None:
    a, b = Station(1, (1, 2, 3)), Station(2, (1, 2, 3))
    assert not a.links.may_number(0)
    a.links.run_timers(0, WALL)
    assert not a.links.may_number(100 * SECOND), "never without an answer"
    a.links.answered(2, next_link(b), 10, WALL)
    assert not a.links.may_number(SETTLE - 1)
    assert a.links.may_number(SETTLE)
    a.links.answered(3, next_link(Station(3, (1, 2, 3))), 10, WALL)
    assert a.links.may_number(10)
    a.links.answered(2, NoLink(), 10, WALL)
    assert a.links.may_number(10), "an earlier answer still counts"


def test_numbering_starts_at_once_when_alone_or_without_peers() -> None:
    assert Station(1, (1,)).links.may_number(0)
    assert Station(1, alone=True).links.may_number(0)
    assert not Station(1).links.may_number(0)


def test_an_unexpected_frame_on_a_dealer_is_rejected() -> None:
    a = Station(1)
    assert a.links.answered(2, CLAIMS, 0, WALL) == [Reject(2, "unexpected", "Claims on a DEALER")]


def test_a_large_clock_skew_is_reported_once() -> None:
    a, b = Station(1), Station(2)
    link = next_link(a)
    for ahead, is_reported in ((400, True), (500, False), (0, False), (-400, True)):
        effects = b.links.introduced("ab", 1, replace(link, wall=WALL + ahead * SECOND), 0, WALL)
        assert ("clock_skew" in kinds(effects)) == is_reported
        assert b.links.status(0)[0]["skew_s"] == ahead


def test_a_peer_that_leaves_the_configuration_loses_its_channels() -> None:
    b = Station(2, (1, 2, 3))
    b.links.introduced("ab", 1, next_link(Station(1, (1, 2, 3))), 0, WALL)
    b.links.set_members([Member(3, "s3", 103)], {})
    assert b.links.slot_of("ab") is None
    assert [entry["slot"] for entry in b.links.status(0)] == [3]


def test_a_copy_that_lacks_acknowledged_entries_stops_and_leaves_its_start_count_to_the_newer_directory() -> None:
    a, b = Station(1), Station(2)
    link_pair(a, b)
    b.acknowledged[1] = {3: 152}
    a.known[3] = 71
    a.restart(starts=2, boot=8)
    (stop,) = link_pair(a, b)
    assert isinstance(stop, Stop) and "entry 3:152 was acknowledged, but this store has 71" in stop.text
    a.known[3] = 152
    a.restart(starts=2, boot=9)
    assert Linked(2) in link_pair(a, b)


def test_a_link_that_an_acknowledgement_has_overtaken_is_repeated() -> None:
    a, b = Station(1), Station(2)
    a.known[3] = 2
    late = next_link(a)
    a.known[3] = 3
    b.acknowledged[1] = {3: 3}
    assert a.links.answered(2, answer(b.links.introduced("ab", 1, late, 0, WALL)), PROBE, WALL) == []
    assert Linked(2) in link_pair(a, b, PROBE)


def meet_older_peer(station: Station, way: str, now: int = 0) -> None:
    if way == "link":
        station.links.introduced("x", 2, replace(next_link(Station(2)), version=(2, 4)), now, WALL)
    else:
        station.links.answered(2, OLD_REFUSAL, now, WALL)


def test_an_older_peer_is_refused_with_the_upgrade_step() -> None:
    refusal = answer(Station(1).links.introduced("x", 2, replace(next_link(Station(2)), version=(2, 4)), 0, WALL))
    assert isinstance(refusal, Refusal) and refusal.text.startswith("'s2' uses station link 2.4 and 's1' uses 3.0;")
    assert "Stop all stations of the group, upgrade them" in refusal.text
    assert is_from_older_release(refusal, "s1") and not is_from_older_release(refusal, "s2")


@pytest.mark.parametrize("way", ["link", "refusal"])
@pytest.mark.parametrize("end", ["closed", "upgraded", "silent", "removed"])
def test_an_older_peer_is_listed_while_it_runs(way: str, end: str) -> None:
    new = Station(1)
    meet_older_peer(new, way)
    meet_older_peer(new, way, RETRY_MAX)
    new.links.disconnected(2)  # the driver replaces the connection
    new.links.run_timers(2 * RETRY_MAX, WALL)
    assert list(new.links.older) == ["s2"]
    if end == "closed":
        new.links.closed_by_peer(2)
    elif end == "upgraded":
        new.links.introduced("y", 2, next_link(Station(2)), 2 * RETRY_MAX, WALL)
    elif end == "silent":
        new.links.run_timers(RETRY_MAX + OLDER_FOR, WALL)
    else:
        new.links.set_members([], {})
    assert not new.links.older


@pytest.mark.parametrize(("user", "version"), [(None, (2, 4)), (3, (2, 4)), (2, (4, 0))])
def test_neither_another_key_nor_a_newer_release_counts_as_an_older_peer(user, version) -> None:
    station = Station(1)
    station.links.introduced("x", user, replace(next_link(Station(2)), version=version), 0, WALL)
    station.links.answered(2, Refusal("version", "'s1' uses station link 3.0 and 's2' uses 4.0; ..."), 0, WALL)
    assert not station.links.older


def test_a_question_for_the_version_is_answered_and_changes_nothing() -> None:
    a, b = Station(1), Station(2)
    link_pair(a, b)
    question = replace(next_link(Station(2)), boot=0, starts=0)
    assert a.links.introduced("asking", 2, question, 0, WALL) == [Answer("asking", NoLink())]
    assert a.links.is_linked(2) and a.links.slot_of("asking") is None
