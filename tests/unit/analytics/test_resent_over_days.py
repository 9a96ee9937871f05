"""Resent messages that matter on later nights, because a reader sleeps or a day's logs are missing."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import A, B, C, resume
from tests.unit.analytics.restating_world import RestatingWorld, violations


def resend_broadcast(world: RestatingWorld, station: int) -> tuple[int, int]:
    """Bob fails over and resends his last broadcast. Both stations mark the new entry, which is returned."""
    resume(world, B, station, world.received_vector(B), world.received_vector(B), alone=True)
    world.number[B] -= 1
    entry = world.send(B)
    world.replicate()
    for each in (1, 2):
        world.log_duplicate(entry, station=each)
    return entry


@pytest.mark.long("True")
@pytest.mark.parametrize("is_resent_again", [False, True])
def test_each_delivery_of_a_contested_message_counts_on_one_night(is_resent_again: bool) -> None:
    world = RestatingWorld()
    message = world.send(B)
    world.replicate()
    world.ack(A)
    slot, n = resend_broadcast(world, 1)
    for station in (1, 2):
        world.change(station, "order", {"slot": slot, "n": n}, kind=Kind.REFUSED, addressee=B)
    world.ack(B)
    world.next_day()
    if is_resent_again:  # the message is then known by the new entry's lower id
        resend_broadcast(world, 1)
    world.next_day()
    world.traffic(A, B, C)
    for _ in range(2):
        world.next_day()
    rows = [night.report.table("deliveries").to_pylist() for night in world.nights()]
    readers = [sorted(row["host"] for row in night if (row["slot"], row["n"]) == message) for night in rows]
    assert readers == [["ann", "bob"], [], ["cid"], [], []]


@pytest.mark.long("twice")
@pytest.mark.parametrize("stations", [[1], [1, 2]], ids=["once", "twice"])
def test_the_resend_of_a_message_that_is_in_no_log_is_not_reported_as_missing(stations: list[int]) -> None:
    world = RestatingWorld()
    world.next_day()
    world.send(B)
    world.replicate()
    for host in (A, B, C):
        world.ack(host)
    world.next_day()
    for station in stations:
        resend_broadcast(world, station)
    world.next_day()
    world.traffic(A, B, C)
    assert not any(map(violations, world.nights(without=[(1, 1), (2, 1)])))
