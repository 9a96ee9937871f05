"""The list of waiting hosts is whole or refused, whenever the station's core is replaced."""

from __future__ import annotations

from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station import NotNow
from roamcast.mss_station.requests.answers import check_answer
from roamcast.mss_station.services.waiting import SLICE_HOSTS, WaitingHosts
from roamcast.mss_station.testing import LocalGroup
from tests.unit.costs.stepped import SteppedAgent, SteppedStation, VirtualClock

pytestmark = pytest.mark.full

HOSTS = 10 * SLICE_HOSTS


def test_a_new_core_never_shortens_the_list(tmp_path):
    clock = VirtualClock()
    with closing(LocalGroup(directory=tmp_path, proxies=False)) as group, ExitStack() as stack:
        group.enrol("ada")
        group.admin.hosts.enrol_many([f"h{number}" for number in range(HOSTS)], tmp_path / "fleet")
        station = SteppedStation(stack, group.stations[0].directory, clock)
        ada = SteppedAgent(stack, group.credentials["ada"])
        ada.attach(station)
        ada.agent.broadcast(b"m")
        station.await_frame()
        station.step()
        waiting = WaitingHosts(station.engine, lambda slot, n: None)

        def listed(meanwhile):
            answers = []
            clock.elapsed += 3 * SECOND
            waiting.commands["hosts waiting"](SimpleNamespace(answer=answers.append), {})
            station.step()
            assert not answers
            meanwhile()
            while not answers:
                station.step()
            return {host["name"] for host in check_answer(answers[0])["hosts"]} - {"ada"}

        assert len(listed(lambda: None)) == HOSTS
        with pytest.raises(NotNow, match="ask again"):
            listed(station.engine.renew_core)
        assert len(listed(lambda: None)) == HOSTS
