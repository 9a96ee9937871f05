"""A joining station's checks of the answer: it comes from the real sponsor, and is meant for this station."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from roamcast.middleware.model.config_records import Entry
from roamcast.middleware.model.join_frames import Join, Joined
from roamcast.mss_station.config.schema import LOST
from roamcast.mss_station.setup.join import JoinError, check_answer
from roamcast.mss_station.setup.join_files import PendingStation
from roamcast.transport.identity import curve
from roamcast.transport.wire.invitation import Token

HOSTS, STATIONS = "tcp://10.0.0.4:7001", "tcp://10.0.0.4:7002"


class Answer:
    """A valid answer, for tests to corrupt."""

    def __init__(self, group: Any) -> None:
        self.group = group
        card = self.group.info
        keys = curve.generate()
        self.joiner = PendingStation("dale", HOSTS, STATIONS, 77, keys.public, keys.public, "bb" * 32)
        asked = Join((1, 0), "dale", 77, HOSTS, STATIONS, keys.public, keys.public, "bb" * 32)
        self.own = self.group.add(asked, 4)
        self.token = Token("fleet", "hill", 4, card.stations, card.key, card.signing_key, curve.generate(), 1)

    def check(self, *entries: Entry, slot: int = 4, group: str = "fleet") -> None:
        check_answer(self.token, self.joiner, Joined(slot, group, entries or self.group.entries()))

    def with_own(self, **changes: object) -> tuple[Entry, ...]:
        self.group.records["dale"] = replace(self.own, **changes)  # type: ignore[arg-type]
        return self.group.entries()


@pytest.fixture
def answer(group: Any) -> Answer:
    return Answer(group)


def test_a_valid_answer_is_accepted_with_current_and_former_stations(answer: Answer) -> None:
    answer.check()
    glen = replace(answer.own, id="glen", slot=2, generation=3, state=LOST)
    answer.check(*answer.group.entries(), answer.group.entry(glen))


def test_an_answer_for_another_group_slot_or_station_is_refused(answer: Answer) -> None:
    with pytest.raises(JoinError, match="for group 'convoy'"):
        answer.check(group="convoy")
    with pytest.raises(JoinError, match="has not admitted dale"):
        answer.check(slot=5)
    for changes in ({"generation": 78}, {"state": LOST}, {"slot": 5}):
        with pytest.raises(JoinError, match="has not admitted dale"):
            answer.check(*answer.with_own(**changes))
    with pytest.raises(JoinError, match="with other keys"):
        answer.check(*answer.with_own(signing=("cc" * 32,)))
    with pytest.raises(JoinError, match="has not admitted dale"):
        answer.check(answer.group.entries()[0])


def test_records_that_contradict_the_token_or_each_other_are_refused(answer: Answer) -> None:
    hill, dale = answer.group.entries()
    with pytest.raises(JoinError, match="a record twice"):
        answer.check(hill, dale, dale)
    with pytest.raises(JoinError, match="does not contain the keys of the token"):
        answer.check(dale, *[answer.group.entry(replace(answer.group.records["hill"], keys=answer.own.keys))])
    with pytest.raises(JoinError, match="two stations with the same slot"):
        answer.check(hill, dale, answer.group.entry(replace(answer.own, id="glen")))


def test_entries_that_are_not_signed_station_records_are_refused(answer: Answer) -> None:
    hill, dale = answer.group.entries()
    with pytest.raises(JoinError, match="is not signed by hill"):
        answer.check(hill, replace(dale, signature=bytes(64)))
    with pytest.raises(JoinError, match="is not signed by glen"):
        answer.check(hill, replace(dale, version=dale.version._replace(node="glen")))
    for entry in (replace(dale, value=None), replace(dale, key="hosts/ann")):
        with pytest.raises(JoinError, match="not a station record"):
            answer.check(hill, entry)
    with pytest.raises(JoinError, match="cannot read"):
        answer.check(hill, replace(dale, value=b"\xff"))
