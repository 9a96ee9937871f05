"""The reports that stations send each other: their size, their text, and how long they count."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from roamcast.middleware.model.health_frames import HealthReport
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.monitoring.health import SYNC_DELAY_MAX, ProblemKind, assess
from roamcast.mss_station.monitoring.reports import OUTDATED_AFTER, PeerReports, report_of
from roamcast.mss_station.monitoring.snapshot import Faults, Intake
from roamcast.transport.errors import DecodeError
from roamcast.transport.limits import PROBLEMS_MAX
from roamcast.transport.wire.peer import decode_peer, encode_peer
from tests.unit.mss_station.monitoring.snapshots import READY, SOUTH_DOWN, snapshot


def received(report: HealthReport) -> tuple[PeerReports, SimpleNamespace]:
    links = SimpleNamespace(is_linked=lambda slot: True)
    port = SimpleNamespace(links=links, live=SimpleNamespace(reports={2: (0, report)}))
    return PeerReports(port), port


def test_the_worst_report_is_small_and_has_every_kind() -> None:
    long, slots = "\udcffé" * 5_000, tuple(range(2, 200))
    taken = snapshot(
        intake=Intake(store_failure=long, has_one_copy=True),
        faults=Faults(True, long, long, long, long, (("hill", "coast"),) * 50, 3, slots, long, 0.3),
        peers=tuple(replace(SOUTH_DOWN, slot=slot) for slot in slots),
    )
    data = encode_peer(report_of(taken, assess(taken, 0)))
    report = decode_peer(data)
    assert len(data) < 8_000 and report.unreached == slots
    assert {kind for kind, _ in report.problems} == set(ProblemKind) - {ProblemKind.PEER_DOWN}


def test_too_many_problems_are_rejected() -> None:
    with pytest.raises(DecodeError):
        decode_peer(encode_peer(replace(READY, problems=(("a", "b"),) * (PROBLEMS_MAX + 1))))


def test_the_text_of_a_peer_cannot_forge_a_line() -> None:
    reports, _ = received(replace(READY, reason="a\n", text="\x1b[2J", problems=(("\u202e", "b\r"),)))
    assert reports.current(2, 0) == replace(READY, reason="a\\n", text="\\x1b[2J", problems=(("\\u202e", "b\\r"),))


@pytest.mark.parametrize(("announced", "granted"), [(0, 0), (7 * SECOND, 7 * SECOND), (1 << 60, SYNC_DELAY_MAX)])
def test_a_report_becomes_outdated(announced: int, granted: int) -> None:
    reports, _ = received(replace(READY, delay=announced))
    assert reports.current(2, OUTDATED_AFTER + granted - 1) is not None
    assert reports.current(2, OUTDATED_AFTER + granted) is None and reports.current(3, 0) is None


def test_the_end_of_a_link_voids_earlier_reports_but_not_later_ones() -> None:
    reports, port = received(READY)
    port.links.is_linked = lambda slot: False
    assert reports.current(2, 5) is None
    port.live.reports[2] = (6, READY)
    assert reports.current(2, 7) == READY
