"""The released bridge and worker keep running while the stations are upgraded, and then the bridge itself."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from examples.support.postgres import PASSWORD, Postgres
from roamcast.mh_agent import Agent
from tests.compat.bridge.backend import GRANTS, distinct
from tests.compat.bridge.dump import sql
from tests.compat.deployment import Deployment, request, wait
from tests.compat.interpreters import python
from tests.integration.bridge.conftest import texts
from tests.integration.bridge.recovery import NOTICES

ECHO_WORKER = """
import signal, sys
from roamcast.mss_station.backend.bridge import Worker, send

def handle(db, row):
    send(db, row.body, in_reply_to=row.key)
    if row.text == "end":
        worker.stop()

signal.alarm(180)
worker = Worker(sys.argv[1], handle)
worker.run()
"""
STATIONS = ("north", "south")


@pytest.mark.long("on")
@pytest.mark.parametrize("failover", ["on", "off"])
def test_a_backend_notices_only_a_pause(
    released_code: Path, postgres: Postgres, database: str, tmp_path: Path, failover: str
) -> None:
    name, stop, echoed = database.rpartition("/")[2], threading.Event(), []

    def talk() -> None:
        """Keep three requests in flight, and check that their answers come once and in order."""
        sent = 0
        try:
            while not stop.wait(0.05):
                for number in range(sent, sent := sent + 3):
                    phone.send("office", str(number))
                echoed.extend(texts(phone, 3))
                assert echoed == list(map(str, range(sent)))
        finally:
            phone.send("office", "end")
        assert texts(phone, 1) == ["end"]

    def wait_for_traffic() -> None:
        count = len(echoed) + 6
        wait(lambda: traffic.result() if traffic.done() else len(echoed) >= count, "messages are answered")

    def start_bridge_as(version: Deployment, role: str) -> None:
        port = version.serve("bridge", f"bridge office.toml --database {database}")
        wait(lambda: request(port, "GET", "/readyz")[1].strip() == role, f"the bridge is {role}")

    with ExitStack() as stack:
        released, current = (stack.enter_context(Deployment(tmp_path, code)) for code in (released_code, None))
        released.create_group("phone", "office", settings={"failover": failover})
        phone = stack.enter_context(Agent(tmp_path / "phone.toml"))
        start_bridge_as(released, "active")
        postgres.administer(f"CREATE ROLE {name}_worker LOGIN PASSWORD '{PASSWORD}'")
        sql(database, "; ".join(f"GRANT {rights} TO {name}_worker" for rights in GRANTS))
        pool = stack.enter_context(ThreadPoolExecutor())
        stack.callback(stop.set)
        worker = pool.submit(python, ECHO_WORKER, postgres.url(name, f"{name}_worker"), code=released_code)
        traffic = pool.submit(talk)
        wait_for_traffic()

        released.stop("north")
        released.kill("south")
        current.start(*STATIONS)
        wait_for_traffic()
        start_bridge_as(current, "standby")
        wait_for_traffic()
        released.stop("bridge")
        wait_for_traffic()
        stop.set()
        traffic.result()
        worker.result()

        received = sql(database, "SELECT roamcast.utf8(body) FROM roamcast.inbox WHERE sender = 'phone' ORDER BY id")
        assert received == [(text,) for text in (*echoed, "end")]
        assert sql(database, NOTICES) == []
        assert sql(database, "SELECT max(attempts) FROM roamcast.inbox") == [(0,)]
        wait(lambda: distinct(database, "outbox", "state") == {"stored"}, "every answer is stored")
        phone.close()
        current.stop("bridge", *STATIONS)
        current.audit(*STATIONS)
