"""Generated histories, in which the nights must agree with one run over all logs and with the applications.

`python -m tests.soak.histories` searches more seeds.
"""

from __future__ import annotations

import pytest

from tests.soak.histories.checker import check_locally

FOUND_FAULTS = {
    2: "a subscription that follows a gap",
    7: "a journal of a forgotten host whose name is used again",
    10: "a loss before an expiry",
    13: "an expiry while a new device joins",
    20: "a message that only a journal has at midnight",
    35: "a session that is lost with its station",
    36: "a host that leaves before a repair",
    79: "a refusal for a host with a journal",
    92: "a journal that is ahead at midnight",
    105: "an expired host in a repair",
    116: "a session that only a send has confirmed",
    1005: "a station that joins and omits all entries of an origin",
    1080: "a delivery to an earlier device, whose position is in a missing segment",
    1119: "a first device that only a missing segment has",
    1122: "a topic message that precedes an UNSUB only at another station",
    1173: "a station that has ordered no unsettled entry of an origin",
    1175: "a repeat of the last message before midnight",
    1238: "a session that runs while another station expires its host",
    244338002: "a loss at noon, and a failover just before midnight",
}
"""Seeds in which the audit was wrong once."""


@pytest.mark.full("2", "10")
@pytest.mark.long
@pytest.mark.parametrize("number", FOUND_FAULTS)
def test_a_history_that_has_found_a_fault(number: int) -> None:
    assert check_locally(number).failures == []


@pytest.mark.long
@pytest.mark.seeded
@pytest.mark.parametrize("offset", range(6))
def test_the_nights_agree_with_the_truth(seed: int, offset: int) -> None:
    assert check_locally(seed * 1_000 + offset).failures == []
