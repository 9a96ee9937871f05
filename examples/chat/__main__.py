"""``python3 dev.py chat``: a terminal chat with rooms, presence and roaming, on three local stations."""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from examples.chat.companions import NAMES, Bob, Eve
from examples.chat.group import create_group, credential
from examples.chat.session import HELP, Session
from examples.chat.terminal import Terminal
from examples.support import interrupts
from roamcast.mh_agent import Error
from roamcast.mss_station.testing import GroupError
from roamcast.mss_station.testing.waiting import TIMEOUT_S

WELCOME = """\
You are {name}. The bots bob and eve are here too. Rooms: lobby, garden, vault (private).
Try:  eve, where are you?    good night    /move s3    /join garden    /topic TEXT    /who    /join vault    /help
To add a person, run in another terminal:  python3 dev.py chat --as cleo --join {home}"""

ABOUT = """\
A chat with rooms, presence, retained subjects and roaming. It starts three stations on this machine and stops them on
exit. Input may also come from a pipe; each line is then read after the previous one has taken effect.

Exit codes: 0 normal exit; 2 usage error; 3 could not run; 130, 143 ended by SIGINT, SIGTERM."""


def parse_options(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Parse the command line. Exits with code 2 on a usage error."""
    parser = argparse.ArgumentParser(
        prog="dev.py chat",
        description=ABOUT,
        epilog=HELP,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--as", dest="name", metavar="NAME", default="ada", help="your name (default %(default)s)")
    where = parser.add_mutually_exclusive_group()
    where.add_argument(
        "--join", type=Path, metavar="DIR", help="join the stations of a chat that runs in another terminal"
    )
    where.add_argument("--dir", type=Path, metavar="DIR", help="run in DIR, which must not exist, and keep it")
    options = parser.parse_args(arguments)
    if options.join is not None and not (options.join / "hosts").is_dir():
        parser.error(f"--join: no chat is running in {options.join}")
    if options.dir is not None and options.dir.exists():
        parser.error(f"--dir: {options.dir} already exists")
    if options.name in NAMES and options.join is None:
        parser.error(f"--as: {options.name} is the name of a bot; choose another")
    return options


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the chat, and return the exit code that the help describes."""
    options = parse_options(arguments)
    interrupts.catch()
    terminal = Terminal()
    try:
        if options.join is not None:
            home = options.join.resolve()
            Session(home, options.name, credential(home, options.name), terminal).run()
        else:
            _run_with_new_group(options, terminal)
        return 0
    except (Error, OSError) as error:
        print(f"chat: {error}", file=sys.stderr)
        return 3
    finally:
        interrupts.ignore()
        terminal.close()


def _run_with_new_group(options: argparse.Namespace, terminal: Terminal) -> None:
    """Start the stations and the bots, run the session, and then stop them."""
    with interrupts.shielded(), ExitStack() as cleanup:
        if options.dir is None:
            home = Path(tempfile.mkdtemp(prefix="roamcast-chat-"))
            cleanup.callback(shutil.rmtree, home, ignore_errors=True)
        else:
            options.dir.mkdir(parents=True)
            home = options.dir.resolve()
        terminal.show("starting three stations ...")
        cleanup.enter_context(create_group(home, [options.name, *NAMES]))
        interrupts.check()
        for bot_class, name in zip((Bob, Eve), NAMES, strict=True):
            companion = bot_class(credential(home, name))
            companion.start()
            cleanup.callback(companion.close)
            if not companion.ready.wait(TIMEOUT_S):
                raise GroupError(f"{name} did not enter its rooms in time")
        terminal.show(WELCOME.format(name=options.name, home=home))
        Session(home, options.name, credential(home, options.name), terminal).run()


if __name__ == "__main__":
    sys.exit(main())
