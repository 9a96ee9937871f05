"""`courier --database`: start the API, a bridge and two dispatchers, as a deployment would."""

from __future__ import annotations

import asyncio
import os
import secrets
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Final

import httpx
import psycopg
from psycopg import sql

from examples.courier.dispatcher import Unavailable, prepare_group
from examples.courier.shared import COURIERS, SharedDispatcher, bridge_schema
from examples.support import interrupts
from examples.support.ports import free_port, is_listening
from roamcast.mh_agent import Presence
from roamcast.mss_station import Admin

ROOT: Final = Path(__file__).resolve().parents[2]
STATION_COMMAND: Final = "roamcast.mss_station.cli"
STOP_S: Final = 20


@asynccontextmanager
async def open_processes(
    admin: Admin, folder: Path, database: str, *, is_temporary: bool
) -> AsyncIterator[tuple[SharedDispatcher, dict[str, int]]]:
    """Run the processes while the block lasts. Yield a view of the dispatcher, and its process ids by address.

    A temporary station gets schemas of its own, which are dropped at the end.

    Raises:
        Unavailable: The database cannot be used, or a process has not started.
    """
    schema = f"courier_{secrets.token_hex(4)}" if is_temporary else "courier"
    try:
        psycopg.connect(database, connect_timeout=10).close()
    except psycopg.Error:  # its text may quote the password
        raise Unavailable("--database must be the URL of a running PostgreSQL; check it with psql") from None
    folder = folder.resolve()
    credential, token, tokens = prepare_group(admin, folder), secrets.token_hex(32), folder / "tokens"
    tokens.touch(0o600)
    tokens.write_text(f"{token} enrol groups={COURIERS} label=dispatcher\n")
    api_port, bridge_port = free_port(), free_port()
    api = f"http://127.0.0.1:{api_port}"
    environment = {**os.environ, "ROAMCAST_DATABASE": database, "COURIER_API_TOKEN": token}
    processes: dict[int, subprocess.Popen[bytes]] = {}

    with ExitStack() as cleanup:

        def start(port: int, module: str, *arguments: object) -> int:
            command = [sys.executable, "-m", module, *map(str, arguments)]
            processes[port] = subprocess.Popen(command, cwd=ROOT, env=environment, stdin=subprocess.DEVNULL)
            cleanup.callback(_stop, processes[port])
            return processes[port].pid

        if is_temporary:
            cleanup.callback(_drop, database, schema)
        start(api_port, STATION_COMMAND, "api", admin.path.resolve(), "--listen", api_port, "--token-file", tokens)
        bridge = ["bridge", credential, "--schema", bridge_schema(schema), "--http", bridge_port, "--take-over"]
        start(bridge_port, STATION_COMMAND, *bridge, "--subscribe", "pos.*", "--subscribe", Presence.topic("*"))
        service = ("examples.courier.service", "--api", api, "--schema", schema, "--port")
        ids = {f"http://127.0.0.1:{port}": start(port, *service, port) for port in (free_port(), free_port())}
        async with httpx.AsyncClient(base_url=api, trust_env=False) as client:
            dispatcher = SharedDispatcher(database, schema, client)
            while not interrupts.caught() and not (
                all(map(is_listening, processes)) and await _has_refreshed(dispatcher)
            ):
                if any(process.poll() is not None for process in processes.values()):
                    raise Unavailable("a process has not started; its message is above")
                await asyncio.sleep(0.2)
            yield dispatcher, ids


async def _has_refreshed(dispatcher: SharedDispatcher) -> bool:
    with suppress(Unavailable):
        await dispatcher.refresh()
        return True
    return False


def _stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    with suppress(subprocess.TimeoutExpired):
        process.wait(STOP_S)
    process.kill()
    process.wait()


def _drop(database: str, schema: str) -> None:
    with suppress(psycopg.OperationalError), psycopg.connect(database, connect_timeout=10) as db:
        for name in (schema, bridge_schema(schema)):
            db.execute(sql.SQL("DROP SCHEMA IF EXISTS {} CASCADE").format(sql.Identifier(name)))
