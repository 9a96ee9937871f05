"""A bridge that reaches no station makes way, but only for a standby that reaches one."""

from __future__ import annotations

import time

import pytest

from roamcast.mss_station.backend.bridge import step_down
from roamcast.mss_station.testing import LocalGroup
from tests.integration.bridge.conftest import Backend
from tests.integration.bridge.recovery import NOTICES, exchange
from tests.support.waiting import until


def test_the_schema_goes_to_the_one_standby_that_reaches_a_station(backend):
    first, cut_off, phone = backend.bridge(), backend.bridge(role="standby"), backend.phone()
    exchange(backend, phone, "before")
    backend.group.cut(backend.name)
    backend.cleanup.callback(backend.group.restore)
    backend.rows(1, "SELECT 1 FROM pg_locks WHERE classid = %s::oid", step_down.OWNER_CUT_OFF)
    time.sleep(step_down.PROBE_S)  # a chance for a false offer
    (direct := backend.home / "direct.toml").touch(0o600)
    direct.write_text(backend.credential.read_text().partition("[routes]")[0])
    third = backend.bridge(credential=direct)
    exchange(backend, phone, "after")
    first.wait_role("standby")
    counts = [
        (each["takeovers_total"], each["yields_total"]) for each in map(type(first).metrics, (first, cut_off, third))
    ]
    assert counts == [(1, 1), (0, 0), (1, 0)]
    assert (backend.texts(2), backend.sql(NOTICES)) == (["before", "after"], [])


@pytest.mark.long
def test_a_bridge_stays_while_a_station_answers_but_cannot_admit_it(database, tmp_path):
    with LocalGroup(2, settings={"copies": 2}) as group:
        group.enrol("office", "s1")
        backend = Backend(group, database, tmp_path, "office")
        with backend.cleanup:
            first, second = backend.bridge(), backend.bridge(role="standby")
            group.station("s1").kill()
            until(lambda: not first.metrics()["attached"], "the session ends")
            time.sleep(step_down.DETACHED_S + 3 * step_down.PROBE_S)
            assert (first.metrics()["attached"], second.metrics()["takeovers_total"]) == (0, 0)
