"""``python3 dev.py courier``: run a station, the dispatcher, and the phone app in a browser."""

from __future__ import annotations

import argparse
import asyncio
import socket
import sys
from collections.abc import Sequence
from contextlib import AsyncExitStack, ExitStack
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
sys.path.insert(0, str(Path(__file__).resolve().parent / "src"))

from courier_app.app import App

from examples.courier.dispatcher import Dispatching, Unavailable, open_dispatcher
from examples.courier.server import web_app, web_server
from examples.support import interrupts
from roamcast.mss_station import Admin, Error
from roamcast.mss_station.testing import LocalGroup

ABOUT = """\
A courier's phone app and its dispatcher, on 127.0.0.1. Each browser profile is one phone. Its positions are simulated
until you choose "Use GPS".

Exit codes: 2 usage error; 3 could not run; 130, 143 ended by SIGINT, SIGTERM."""


def parse_options(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Parse the command line. Exits with code 2 on a usage error."""
    parser = argparse.ArgumentParser(
        prog="dev.py courier", description=ABOUT, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--port", type=int, default=0, help="port of the pages, or with --database of the phone (default: any)"
    )
    parser.add_argument(
        "--station",
        type=Path,
        metavar="DIR",
        help="use this running station, and keep the example's files in DIR/courier (default: a temporary one)",
    )
    parser.add_argument(
        "--database",
        metavar="URL",
        help="run two dispatchers without local state, on this PostgreSQL, a bridge and the admin API",
    )
    options = parser.parse_args(arguments)
    if not 0 <= options.port <= 65_535:
        parser.error("--port must be from 0 to 65535")
    return options


async def serve(admin: Admin, folder: Path, listener: socket.socket, options: argparse.Namespace) -> None:
    """Run the dispatcher and the web server until a signal arrives."""
    address = f"http://127.0.0.1:{listener.getsockname()[1]}"
    async with AsyncExitStack() as stack:
        dispatcher: Dispatching
        if options.database is None:
            dispatcher = await stack.enter_async_context(open_dispatcher(admin, folder))
            app = web_app(dispatcher, App(folder / "phones", address))
            print(f"Dispatcher: {address}/")
        else:
            from examples.courier.processes import open_processes  # needs the backend extra

            processes = open_processes(admin, folder, options.database, is_temporary=options.station is None)
            dispatcher, ids = await stack.enter_async_context(processes)
            app = web_app(None, App(folder / "phones", next(iter(ids))))
            for url, id in ids.items():
                print(f"Dispatcher: {url}/ (process {id})")
        if not interrupts.caught():
            print(f"Phone:      {address}/phone/")
            if "ada" not in dispatcher.couriers:
                print(f"Enrolment code for ada: {await dispatcher.invite('ada')}")
            print("Open them in two windows: a hidden tab suspends the phone. Ctrl-C stops everything.", flush=True)
        if not interrupts.caught():
            await web_server(app).serve([listener])


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the example, and return the exit code that the help describes."""
    options = parse_options(arguments)
    interrupts.catch()
    try:
        with interrupts.shielded(), ExitStack() as cleanup:
            listener = cleanup.enter_context(socket.create_server(("127.0.0.1", options.port)))
            if options.station is None:
                group = cleanup.enter_context(LocalGroup(settings={"presence-grace": "1s"}, proxies=False))
                admin, home = group.admin, group.directory
            else:
                admin, home = Admin(options.station), options.station
                admin.hosts.waiting()  # fails unless the station runs
            interrupts.check()
            asyncio.run(serve(admin, home / "courier", listener, options))
        return 0
    except (Error, OSError, Unavailable) as error:
        print(f"courier: {error}", file=sys.stderr)
        return 3
    finally:
        interrupts.ignore()


if __name__ == "__main__":
    sys.exit(main())
