"""Phones flood three stations while the bridge is down and a user sleeps. The profile open-signup loses nothing."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from roamcast.mh_agent import AgentSettings
from roamcast.mss_station.config.profiles import OPEN_SIGNUP
from roamcast.mss_station.config.settings import SETTINGS
from roamcast.mss_station.testing import LocalGroup
from tests.integration.bridge.conftest import Backend
from tests.support.forking import run_forked
from tests.support.waiting import TIMEOUT_S, until


@dataclass(frozen=True)
class Scale:
    phones: int
    body_bytes: int
    quota: int
    """The undelivered bytes of one phone."""
    patience_s: float


SMALL = Scale(4, 8 << 10, 64 << 10, 2 * TIMEOUT_S)
REAL = Scale(6, 128 << 10, SETTINGS["sender-backlog-max"].read(OPEN_SIGNUP.settings["sender-backlog-max"]), 900)


@contextmanager
def outage(scale, database, home):
    """Yield a backend whose bridge was killed after it had stored a message for the sleeping user ada."""
    with LocalGroup(3, settings={"spool-grace": "100ms"} if scale is SMALL else {}, proxies=False) as group:
        applied = run_forked("mss-station", "config", "apply", group.station("s1").directory, "open-signup")
        assert applied.returncode == 0, applied.stderr
        group.admin.settings.set("sender-backlog-max", scale.quota)
        backend = Backend(group, database, home, "backend")
        with backend.cleanup:
            bridge = backend.bridge()
            ada = group.agent("ada")
            ada.close()
            backend.send(ada, "your ride is booked")
            backend.rows(1, "SELECT 1 FROM roamcast.outbox WHERE state = 'stored'")
            bridge.kill()
            yield backend


def flood(group, scale):
    """Let each phone write to ada and to all, and send more than its quota to the backend. Return the receipts."""
    names = [f"flooder{number}" for number in range(scale.phones)]
    group.enrol(names)
    bodies = [str(number).ljust(scale.body_bytes) for number in range(scale.quota // scale.body_bytes + 2)]
    to_others, to_backend = [], {}
    for phone in [group.agent(name, settings=AgentSettings(outbox_bytes=2 * REAL.quota)) for name in names]:
        for body in bodies[:3]:
            to_others += [phone.send("ada", body), phone.broadcast(body)]
        to_backend[phone.name] = [phone.send("backend", body) for body in bodies]
    return to_others, to_backend


@pytest.mark.long("real")
@pytest.mark.parametrize("scale", [SMALL, REAL], ids=["small", "real"])
def test_under_the_profile_every_stored_message_arrives(scale, database, tmp_path):
    with outage(scale, database, tmp_path) as backend:
        honest, sent = backend.group.agent("honest"), []
        to_others, receipts = flood(backend.group, scale)

        def send_honestly():
            sent.append(honest.send("backend", str(len(sent))))
            assert sent[-1].wait(TIMEOUT_S) == "stored"

        def has_ended():
            send_honestly()
            assert honest.receive(0.5) is None
            return all(each[-1].state == "refused" for each in receipts.values())

        until(has_ended, "every flooder is over its quota", scale.patience_s)
        send_honestly()
        assert {each.state for each in to_others} == {"refused"}
        stored = {
            name: [number for number, receipt in enumerate(each) if receipt.state == "stored"]
            for name, each in receipts.items()
        }
        sizes = [len(numbers) * scale.body_bytes for numbers in stored.values()]
        assert max(sizes) <= scale.quota < 2 * min(sizes)
        stored["honest"] = list(range(len(sent)))

        backend.bridge()
        total, messages = sum(map(len, stored.values())), "FROM roamcast.inbox WHERE kind = 'message'"
        until(lambda: backend.sql(f"SELECT count(*) {messages}")[0][0] >= total, "the backlog", scale.patience_s)
        numbers = "array_agg(roamcast.utf8(substr(body, 1, 8))::int ORDER BY id)"
        assert dict(backend.sql(f"SELECT sender, {numbers} {messages} GROUP BY sender")) == stored
        assert backend.group.agent("ada").receive(TIMEOUT_S).text == "your ride is booked"
        assert not any("backlog-discarded" in station.output() for station in backend.group.stations)
