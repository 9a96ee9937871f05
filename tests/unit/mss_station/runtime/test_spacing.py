"""The wait between two ticks follows the hosts that are written to."""

import pytest

from roamcast.mss_station.runtime.spacing import ACKS_EXPECTED_FOR, SPACING_MAX, TickSpacing


def waits(spacing, now):
    return spacing.closes_at(only_acks=False) - now, spacing.closes_at(only_acks=True) - now


@pytest.mark.parametrize(
    ("per_host", "hosts", "wait"),
    [(20, 1, 20), (20, 100, 2_000), (20, 5_000, SPACING_MAX), (5_000, 1, 5_000), (0, 100, 0)],
)
def test_a_busy_station_waits_by_the_receivers_of_the_last_tick_up_to_a_limit(per_host, hosts, wait):
    spacing = TickSpacing(per_host)
    spacing.tick_closed(0, hosts)
    for now in (wait, 2 * wait, 3 * wait):
        spacing.tick_closed(now, hosts)
        assert waits(spacing, now) == (wait, wait)


def test_after_a_broadcast_only_acknowledgements_keep_waiting():
    spacing = TickSpacing(20)
    spacing.tick_closed(0, 500)
    spacing.tick_closed(10_000, 1)
    assert waits(spacing, 10_000) == (20, 10_000)
    spacing.tick_closed(ACKS_EXPECTED_FOR, 1)
    assert waits(spacing, ACKS_EXPECTED_FOR) == (0, 20)


@pytest.mark.parametrize(("hosts", "interval"), [(1, 500), (100, 4_000), (5_000, 2 * SPACING_MAX)])
def test_no_message_waits_at_light_load(hosts, interval):
    spacing = TickSpacing(20)
    for now in range(0, 200 * interval, interval):
        spacing.tick_closed(now, hosts)
        assert waits(spacing, now)[0] == 0


def test_a_small_tick_between_two_broadcasts_does_not_hide_the_load():
    spacing = TickSpacing(20)
    for now, hosts in ((0, 500), (5_000, 0), (6_000, 500)):
        spacing.tick_closed(now, hosts)
    assert waits(spacing, 6_000)[0] == 10_000
