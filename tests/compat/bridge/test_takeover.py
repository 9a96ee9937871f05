"""No bridge of 0.6.0 is active on the migrated schema, while that release's workers run beside new ones."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from examples.support.postgres import PASSWORD, Postgres
from roamcast.mh_agent import Agent
from tests.compat.bridge.backend import GRANTS, distinct, start_bridge
from tests.compat.bridge.dump import sql
from tests.compat.deployment import Deployment, request, wait
from tests.compat.interpreters import python
from tests.integration.bridge.conftest import texts

RELEASED_WORKER = """
import signal, sys
from roamcast.mss_station.backend.bridge import Worker, send

def handle(db, row):
    print(row.kind)
    send(db, row.body, in_reply_to=row.key)
    if row.text == "end":
        worker.stop()

signal.alarm(120)
worker = Worker(sys.argv[1], handle)
worker.run()
"""


@pytest.mark.long
def test_a_released_standby_refuses_the_schema_that_was_migrated_while_it_waited(
    released_code: Path, postgres: Postgres, database: str, tmp_path: Path
) -> None:
    name, bridge = database.rpartition("/")[2], f"mss-station bridge office.toml --database {database}"
    with ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor())
        released, current = (stack.enter_context(Deployment(tmp_path, code)) for code in (released_code, None))
        current.create_group("phone", "office", stations=["north"])
        phone = stack.enter_context(Agent(tmp_path / "phone.toml"))
        start_bridge(released, database)
        postgres.administer(f"CREATE ROLE {name}_worker LOGIN PASSWORD '{PASSWORD}'")
        sql(database, "; ".join(f"GRANT {rights} TO {name}_worker" for rights in GRANTS))
        worker_url = postgres.url(name, f"{name}_worker")
        worker = pool.submit(python, RELEASED_WORKER, worker_url, code=released_code)

        code, _, errors = current.run(f"{bridge} --migrate")
        assert code == 3 and "a bridge of an earlier release is active" in errors
        port = current.serve("bridge", f"bridge office.toml --database {database} --keep 1s")
        wait(lambda: request(port, "GET", "/readyz")[1].strip() == "standby", "the new bridge stands by")
        old_port = released.serve("standby", f"bridge office.toml --database {database} --keep 1s")
        wait(lambda: request(old_port, "GET", "/readyz")[1].strip() == "standby", "the old bridge stands by")
        assert sql(database, "SELECT roamcast.revision(), version FROM roamcast.bridge") == [(4, 1)]

        with released.frozen("standby"):  # so that it cannot win, and then has no reason to connect again
            released.stop("bridge")
            wait(lambda: sql(database, "SELECT roamcast.revision()") == [(5,)], "the new bridge has migrated")
        sql(worker_url, "SELECT roamcast.send('phone', 'asks', confirm => true)")
        wait(lambda: distinct(database, "outbox", "state") == {"stored"}, "the row is open")
        current.stop("bridge")
        assert released.exit_code("standby") == 3
        code, _, errors = released.run(bridge)
        assert code == 3 and "has version 2" in errors and "upgrade this bridge" in errors

        sql(database, "UPDATE roamcast.bridge SET version = 1")  # as by a restore of the rows alone
        start_bridge(current, database)
        assert sql(database, "SELECT version FROM roamcast.bridge") == [(2,)]
        assert texts(phone, 1) == ["asks"]
        wait(lambda: distinct(database, "outbox", "outcome") == {"delivered"}, "the row has its mark")
        phone.send("office", "end")
        assert (texts(phone, 1), worker.result()) == (["end"], "message\n")
        assert sql(worker_url, "SELECT body, outcome FROM roamcast.claim_outcomes(9)") == [(b"asks", "delivered")]
