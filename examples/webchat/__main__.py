"""``python3 dev.py webchat``: serve an installable chat, whose agent runs in the browser."""

from __future__ import annotations

import argparse
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final, NoReturn

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from examples.support import interrupts, npm
from examples.support.commands import CommandFailed
from examples.webchat.server import ChatServer
from examples.webchat.stations import Stations
from roamcast.mh_agent import Error
from roamcast.mss_station.testing import LocalGroup

STEP_S: Final = 0.2
ABOUT = """\
A chat for browsers on this machine, with three stations and a relay. The page loads and sends while offline, shows the
state of each message, and has a button that kills its station. The first run builds the TypeScript agent with npm.

Exit codes: 2 usage error; 3 could not run; 130, 143 ended by SIGINT, SIGTERM."""


def serve(port: int, cleanup: ExitStack) -> NoReturn:
    """Run until a signal arrives."""
    bundle = npm.build_agent()
    try:
        server = cleanup.enter_context(ChatServer(port, bundle))
    except (OSError, OverflowError) as error:
        raise CommandFailed(f"cannot listen on port {port} ({error}); choose another --port, or omit it") from None
    with interrupts.shielded():
        settings = {"may-broadcast": "*"}  # every visitor writes to all others
        group = cleanup.enter_context(LocalGroup(3, settings=settings, proxies=False, relay=True))
        server.stations = Stations(group)
        threading.Thread(target=server.run, daemon=True).start()
        cleanup.callback(server.shutdown)
    print(f"open http://{server.address}/ in a browser; press Ctrl-C to exit", flush=True)
    while True:
        time.sleep(STEP_S)
        with interrupts.shielded():
            server.stations.restart_killed()


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the example, and return the exit code that the help describes."""
    parser = argparse.ArgumentParser(
        prog="dev.py webchat", description=ABOUT, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--port", type=int, default=0, help="port of the page on 127.0.0.1 (default: a free one)")
    options = parser.parse_args(arguments)
    interrupts.catch()
    try:
        with ExitStack() as cleanup:
            serve(options.port, cleanup)
    except Error as error:
        print(f"webchat: {error}", file=sys.stderr)
    finally:
        interrupts.ignore()
    return 3


if __name__ == "__main__":
    sys.exit(main())
