"""Each recipient of a list gets its own outcome, whose reason tells a host that is gone from one that is not."""

from __future__ import annotations

import pytest

from examples.support.commands import station_command
from roamcast.mss_station.backend.bridge import send
from roamcast.mss_station.testing import LocalGroup
from tests.integration.bridge.conftest import Backend, texts
from tests.integration.lifetimes import SHORT_ABSENCE
from tests.support.waiting import until

GONE = "SELECT recipient FROM roamcast.outbox WHERE reason LIKE 'host % is not enrolled, has left or was revoked'"
"""The test that docs/reference/bridge.md promises."""


def outcomes(backend, names, body="line"):
    with backend.connect() as db:
        ids = send(db, body, to=names)
        db.commit()
    backend.outcomes()
    query = "SELECT state, reason FROM roamcast.outbox WHERE id = %s"
    return [backend.sql(query, id)[0] for id in ids]


def test_hosts_that_are_gone_are_distinguished_from_those_that_are_absent_or_full(database, tmp_path):
    with LocalGroup(proxies=False) as group:
        directory = group.station("s1").directory
        station_command("config", "apply", directory, "open-signup")
        group.admin.settings.set("recipient-backlog-max", "1MiB")
        backend = Backend(group, database, tmp_path, "backend")
        with backend.cleanup:
            backend.bridge()
            group.enrol(["absent", "full", "revoked", "erased"])
            present = group.agent("present")
            group.agent("left").leave()
            group.admin.hosts.revoke("revoked")
            group.admin.hosts.erase("erased")
            until(lambda: outcomes(backend, ["full"], bytes(200_000))[0][0] == "refused", "the backlog is full")

            gone = ["left", "revoked", "erased", "never"]
            full = "over quota: the recipient has more than 1048576 bytes to read (settings/recipient-backlog-max)"
            assert outcomes(backend, [*gone, "full", "absent", "present"]) == [
                *(("refused", f"host '{name}' is not enrolled, has left or was revoked") for name in gone),
                ("refused", full),
                ("stored", None),
                ("stored", None),
            ]
            assert texts(present, 1) == ["line"]
            assert outcomes(backend, [""])[0][0] == "refused"
            assert sorted(name for (name,) in backend.sql(GONE)) == sorted(gone)


@pytest.mark.long
def test_a_host_that_has_expired_is_not_gone(database, tmp_path):
    with LocalGroup(proxies=False, settings=SHORT_ABSENCE) as group:
        backend = Backend(group, database, tmp_path)
        with backend.cleanup:
            backend.bridge()
            group.agent("ada").close()
            expired = [("refused", "host 'ada' has expired: no messages are kept for it until it attaches again")]
            until(lambda: outcomes(backend, ["ada"]) == expired, "the host has expired")
            assert backend.sql(GONE) == []
