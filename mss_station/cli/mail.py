"""`mss-station mail`: send and read station mail through a running station's control socket."""

from __future__ import annotations

import argparse
import base64
import json
import os
import signal
import sys
from contextlib import closing
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.cli import output
from roamcast.mss_station.cli.arguments import (
    RUNNING_STATION,
    Commands,
    add_command,
    add_group,
    check_station_directory,
)
from roamcast.mss_station.cli.output import ExitCode
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.requests.answers import check_answer
from roamcast.mss_station.system.control import ANSWER_TIMEOUT_S, ControlConnection, ControlError, Json, NotRunning
from roamcast.mss_station.system.launch import await_launch
from roamcast.mss_station.system.markers import how_to_start
from roamcast.transport.limits import BODY_BYTES_MAX
from roamcast.transport.plain_text import plain
from roamcast.transport.plurals import counted
from roamcast.transport.values import seconds_argument

SIGNAL_POLL_S: Final = 0.25
TIMEOUT_S: Final = 10.0
TIMEOUT_S_MAX: Final = 3_600.0
LOST_NUMBERS_SHOWN: Final = 20
STDIN: Final = "-"


def add_parsers(commands: Commands) -> None:
    """Add `mail send` and `mail read`."""
    mail = add_group(commands, "mail", SUMMARIES["mail"])
    _add_send(mail)
    _add_read(mail)


def _add_send(commands: Commands) -> None:
    parser = add_command(
        commands,
        "send",
        message,
        "Send station mail to a station of the group.",
        "The message is delivered once, in causal order with all other station mail, and waits here while the "
        "addressee is down. It is read there by `mail read`, or by a program that embeds the station.\n\n"
        "Exit codes: 0 accepted and durable here; 2 unknown station or message too large; 3 not accepted, for example "
        "because the queue is full, no peer has answered yet or the station is stopped; 4 unknown whether accepted.",
        example="/var/lib/s1 s2 'backup done'",
        directory=RUNNING_STATION,
    )
    parser.add_argument("to", metavar="TO", help="Id of the receiving station, which may be this one.")
    parser.add_argument("text", metavar="TEXT", help="Body of the message, or - to send standard input unchanged.")
    parser.add_argument(
        "--timeout",
        type=_seconds,
        default=TIMEOUT_S,
        metavar="S",
        help="Seconds to wait for the first peer to answer after the station has started (default %(default)g).",
    )


def _add_read(commands: Commands) -> None:
    parser = add_command(
        commands,
        "read",
        messages,
        "Print and acknowledge the station mail that is waiting at a station.",
        "Each message is one line: sender, tab, text. Backslashes and control characters are escaped; --json gives the "
        "exact body. A printed message is not delivered again. A station has one reader at a time: this command, or "
        "the program that embeds it. Outgoing mail that was lost because its addressee left the group is reported on "
        "standard error.\n\n"
        "Exit codes: 0 success, also if nothing is waiting; 2 usage error; 3 the station is stopped, another reader is "
        "active, or the output cannot be written.",
        example="/var/lib/s1 --follow --json",
        directory=RUNNING_STATION,
        json="Print one JSON object per line, with the message's number and inbox position.",
    )
    parser.add_argument("--follow", action="store_true", help="Keep printing new messages until SIGINT or SIGTERM.")
    parser.add_argument(
        "--keep", action="store_true", help="Do not acknowledge the messages. Works alongside another reader."
    )


def _seconds(text: str) -> float:
    value = seconds_argument(text)
    if not 0 <= value <= TIMEOUT_S_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number of seconds from 0 to {TIMEOUT_S_MAX:g}")
    return value


def _connect(path: Path, consequence: str) -> ControlConnection:
    """Connect to the station in `path`. If it is stopped, raise an Error that mentions `consequence`."""
    check_station_directory(path)
    await_launch(path)
    try:
        return ControlConnection(path)
    except NotRunning as error:
        raise Error(f"{error}; {consequence}; {how_to_start(path)}") from None


def message(options: argparse.Namespace) -> int:
    """Send one message."""
    body = sys.stdin.buffer.read(BODY_BYTES_MAX + 1) if options.text == STDIN else options.text.encode()
    if len(body) > BODY_BYTES_MAX:
        raise UsageError(f"the message is larger than the limit of {BODY_BYTES_MAX} bytes")
    request = {"command": "message", "to": options.to, "body": _base64(body), "wait": options.timeout}
    answer = None
    failure = "the station does not answer"
    with closing(_connect(options.dir, "nothing was sent")) as station:
        try:
            station.send(request)
            answer = station.receive(options.timeout + ANSWER_TIMEOUT_S)
        except ControlError as error:
            failure = str(error)
        except KeyboardInterrupt:
            failure = "interrupted"
    if answer is None:
        _warn(f"{failure}: the message may or may not have been accepted")
        return ExitCode.OUTCOME_UNKNOWN
    check_answer(answer)
    report = f"message {answer['number']} accepted for delivery to {options.to}"
    try:
        output.write(json.dumps({"number": answer["number"]}) if options.json else report)
        output.flush()
    except output.OutputLost, BrokenPipeError:
        _warn(f"{report}; the output cannot be written")
    return ExitCode.OK


def messages(options: argparse.Namespace) -> int:
    """Print the waiting messages, acknowledging each batch once it has been written."""
    signals: list[int] = []
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda received, _: signals.append(received))
    with closing(_connect(options.dir, "its mail is kept")) as station:
        after = 0
        while not signals:
            request = {
                "command": "messages",
                "after": after,
                "follow": options.follow,
                "keep": options.keep,
                "process": os.getpid(),
            }
            answer = _request(station, request, signals)
            if answer is None or not (answer["mails"] or answer["lost"]):
                return ExitCode.OK
            lost = [_print_loss(loss, options.json) for loss in answer["lost"]]
            after = _print_messages(answer["mails"], options.json, signals) or after
            if not options.keep:
                _request(station, {"command": "messages taken", "upto": after, "lost": lost}, signals=None)
    return ExitCode.OK


def _request(station: ControlConnection, request: Json, signals: list[int] | None) -> Json | None:
    """Return the answer to `request`, or None as soon as `signals` is not empty. Raises Error."""
    station.send(request)
    while not signals:
        answer = station.receive(SIGNAL_POLL_S)
        if answer is not None:
            return check_answer(answer)
    return None


def _print_messages(mails: list[Json], as_json: bool, signals: list[int]) -> int:
    """Print messages until a signal arrives, flush, and return the inbox position of the last one printed."""
    last = 0
    for mail in mails:
        body = base64.b64decode(mail["body"])
        header = {"sender": mail["sender"], "number": mail["number"], "position": mail["position"]}
        output.write(json.dumps(header | _body_json(body)) if as_json else f"{mail['sender']}\t{plain(body)}")
        last = mail["position"]
        if signals:
            break
    output.flush()
    return last


def _body_json(body: bytes) -> Json:
    try:
        return {"text": body.decode()}
    except UnicodeDecodeError:
        return {"base64": _base64(body)}


def _print_loss(loss: Json, as_json: bool) -> int:
    """Report outgoing mail that was lost, and return the slot of its addressee."""
    numbers = loss["numbers"]
    if as_json:
        output.write(json.dumps({"lost": numbers, "to": loss["to"]}))
        output.flush()
    else:
        listed = ", ".join(map(str, numbers[:LOST_NUMBERS_SHOWN]))
        more = ", ..." if len(numbers) > LOST_NUMBERS_SHOWN else ""
        _warn(f"lost {counted(len(numbers), 'message')} to {loss['to']}, which left the group: numbers {listed}{more}")
    return int(loss["slot"])


def _warn(text: str) -> None:
    sys.stderr.write(f"mss-station: {text}\n")
    sys.stderr.flush()


def _base64(body: bytes) -> str:
    return base64.b64encode(body).decode()
