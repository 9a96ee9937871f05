"""The `mh-agent` command: send and receive messages from a shell, and generate a key."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import json
import logging
import signal
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from roamcast.mh_agent.agent import Agent
from roamcast.mh_agent.delivery.content import digest_of
from roamcast.mh_agent.driver import LAPSED
from roamcast.mh_agent.events import Event, Live, Message, Presence, StateLost, Subscription
from roamcast.mh_agent.key_files import complete_credential, ensure_keys
from roamcast.mh_agent.renewal import SAME_PASS
from roamcast.mh_agent.status import Status, Waiting
from roamcast.middleware.errors import Error
from roamcast.middleware.mobile_host.core import TAKEN
from roamcast.middleware.mobile_host.errors import AgentEnded
from roamcast.middleware.mobile_host.settings import DEADLINE_S_MAX, TTL_S_MAX, AgentSettings
from roamcast.transport.command_errors import RedactingParser, redact
from roamcast.transport.limits import PING_S_MAX
from roamcast.transport.plain_text import plain, printable
from roamcast.transport.signal_handlers import restoring_handlers
from roamcast.transport.values import seconds_argument

POLL_S = 0.25
REFUSAL_S = 0.5
"""The time that `send` waits for a refusal, which can arrive after the receipt `stored`."""
LIVE_REFUSAL_S_MAX = 6.0
STOP_S = 1.0
"""The time that `listen` waits for queued messages after a signal."""

EXIT_OK = 0
EXIT_FAILED = 3
EXIT_UNCONFIRMED = 4
NEVER_SENT = "never to be sent"
REPEATED = "repeated: this key was used before, so no new message was queued"
TAKEN_REMEDY = "; use that state, enrol another host, or pass --take-over to end the device that has it"

LAPSE_REMEDY = "enrol the host again with its public key and valid_until, and replace the credential file"

EXIT_CODES_HELP = (
    "Exit codes: 0 success; 2 usage error; 3 the command could not run, or the message was refused or dropped, "
    "or has expired; "
    "4 no station confirmed the message in time (it stays queued), or a live message found no station."
)

LISTEN_HELP = """Print one line per event until SIGINT or SIGTERM. Columns are separated by tabs:

  sender   text               a broadcast, or a direct message to this host
  #topic   sender   text      a message on a topic
  =topic   sender   text      the topic's retained message, delivered on subscribing
  ~        sender   text      a live broadcast, or a live direct message
  ~topic   sender   text      a live message on a topic
  !topic   subscribed         or unsubscribed: the topic's messages start or stop here
  @host    online             or offline

Refused and ended subscriptions, and lost messages, are reported on stderr.
With --json, every event is one JSON object on stdout instead, which includes its headers.
Subscriptions belong to the host: they stay in force after the command ends, and earlier ones bring messages too."""


class _Version(argparse.Action):
    """The option `--version`. It loads the package metadata only when it is used, because that is slow."""

    def __call__(self, parser: argparse.ArgumentParser, *_: object, **__: object) -> None:
        from roamcast.transport.version import package_version

        print(f"mh-agent {package_version()}")
        parser.exit()


def parser() -> argparse.ArgumentParser:
    """Return the parser of the command line."""
    top = RedactingParser(
        prog="mh-agent",
        description="Send and receive Roamcast messages as a mobile host.",
        epilog=EXIT_CODES_HELP,
    )
    top.add_argument("--verbose", action="store_true", help="log connection events to stderr")
    top.add_argument("--version", action=_Version, nargs=0, help="print the version")
    commands = top.add_subparsers(dest="command", required=True)
    listen = commands.add_parser(
        "listen",
        help="print incoming messages until interrupted",
        description=LISTEN_HELP,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    send = commands.add_parser(
        "send",
        help="send one message",
        description="Send TEXT to one host, on a topic, or to every host, and wait for a station to store it.",
    )
    for command in (listen, send):
        command.add_argument("file", metavar="FILE", help="credential that `mss-station hosts enrol` wrote")
        command.add_argument(
            "--take-over",
            action="store_true",
            help="replace a state that this host has elsewhere, and so end the agent that uses it",
        )
        command.add_argument(
            "--ping-idle",
            type=seconds_argument,
            metavar="S",
            help="seconds between pings on an idle connection; set it below the timeout of a NAT (default: 240)",
        )

    listen.add_argument("--topic", metavar="T", action="append", default=[], help="subscribe to T (repeatable)")
    listen.add_argument(
        "--presence", metavar="HOST", action="append", default=[], help="report when HOST is online (repeatable)"
    )
    listen.add_argument("--journal", metavar="FOLDER", help="record received messages in FOLDER, for the audit")
    listen.add_argument("--json", action="store_true", help="print each event as JSON, with all its fields")

    audience = send.add_mutually_exclusive_group(required=True)
    audience.add_argument("--to", metavar="HOST", help="send to this host")
    audience.add_argument("--topic", metavar="T", help="send to the subscribers of this topic")
    audience.add_argument("--all", action="store_true", help="send to every host")
    send.add_argument(
        "--header", type=_header, metavar="NAME=VALUE", action="append", default=[], help="add a header (repeatable)"
    )
    send.add_argument("--retain", action="store_true", help="keep it for later subscribers; an empty TEXT clears it")
    send.add_argument(
        "--deadline", type=seconds_argument, metavar="S", help="send live: deliver within S seconds or not at all"
    )
    send.add_argument("--ttl", type=seconds_argument, metavar="S", help="do not deliver the message after S seconds")
    send.add_argument(
        "--idempotency-key",
        type=_idempotency_key,
        metavar="KEY",
        help="if this host has already used KEY, queue nothing and report the first message's outcome",
    )
    send.add_argument(
        "--timeout",
        type=seconds_argument,
        default=30.0,
        metavar="S",
        help="seconds to wait for a station (default: 30)",
    )
    send.add_argument("text", metavar="TEXT", type=str.encode, help="the message, sent as UTF-8")
    _add_key_commands(commands.add_parser)
    return top


def _header(text: str) -> tuple[str, str]:
    name, separator, value = text.partition("=")
    if not separator:
        raise argparse.ArgumentTypeError("write a header as NAME=VALUE")
    return name, value


def _idempotency_key(text: str) -> str:
    try:
        digest_of(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error).replace("idempotency_key", "KEY")) from None
    return text


def _add_key_commands(add_parser: Callable[..., argparse.ArgumentParser]) -> None:
    keygen = add_parser(
        "keygen",
        help="generate a key pair on this device, and print its public key",
        description="Generate a key pair in KEYFILE, unless that exists, and print its public key. Pass that to "
        "`mss-station hosts enrol` or `hosts rekey` as --public-key; the secret key stays on this device.",
    )
    add_key = add_parser(
        "add-key",
        help="add this device's secret key to its credential",
        description="Add the secret key in KEYFILE to a credential that was issued for its public key, and make the "
        "credential readable by its owner only. KEYFILE is not needed afterwards.",
    )
    add_key.add_argument("file", metavar="FILE", type=Path, help="credential without a secret key")
    for command in (keygen, add_key):
        command.add_argument("key_file", metavar="KEYFILE", type=Path, help="file with the key pair")
        command.set_defaults(ping_idle=None)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command line and return the exit code."""
    top = parser()
    options = top.parse_args(arguments)
    if options.ping_idle is not None and not 1 <= options.ping_idle <= PING_S_MAX:
        top.error(f"--ping-idle must be from 1 to {PING_S_MAX} seconds")
    if options.command == "send" and options.retain and (not options.topic or options.deadline is not None):
        top.error("--retain requires --topic, and cannot be combined with --deadline")
    if options.command == "send" and options.deadline is not None and not 0 < options.deadline <= DEADLINE_S_MAX:
        top.error(f"--deadline must be greater than 0 and at most {DEADLINE_S_MAX} seconds")
    if options.command == "send" and options.ttl is not None:
        if options.deadline is not None:
            top.error("--ttl is for a durable message, and cannot be combined with --deadline")
        if not 0 < options.ttl <= TTL_S_MAX:
            top.error(f"--ttl must be greater than 0 and at most {TTL_S_MAX} seconds")
    if options.command == "send" and options.idempotency_key is not None and options.deadline is not None:
        top.error("--idempotency-key is for a durable message, and cannot be combined with --deadline")
    handler = logging.StreamHandler()
    if not options.verbose:  # `listen` reports a takeover as an event
        is_sender = options.command == "send"
        handler.addFilter(
            lambda one: one.levelno >= logging.ERROR or (is_sender and getattr(one, "is_for_sender", False))
        )
    level = logging.INFO if options.verbose else logging.WARNING
    logging.basicConfig(level=level, format="mh-agent: %(message)s", handlers=[handler])
    try:
        with restoring_handlers():
            return {"listen": _listen, "send": _send, "keygen": _keygen, "add-key": _add_key}[options.command](options)
    except (Error, OSError) as error:
        print(redact(f"mh-agent: {error}{TAKEN_REMEDY if TAKEN in str(error) else ''}"), file=sys.stderr)
        return EXIT_FAILED


def _keygen(options: argparse.Namespace) -> int:
    print(ensure_keys(options.key_file).public)
    return EXIT_OK


def _add_key(options: argparse.Namespace) -> int:
    complete_credential(options.file, options.key_file)
    return EXIT_OK


class _LapseNotice:
    """An `on_status` that reports each lapse once, when a whole round of attempts has failed."""

    def __init__(self) -> None:
        self._is_reported = False

    def __call__(self, status: Status) -> None:
        if status["state"] == "open":
            self._is_reported = False
        elif status["lapsed"] and status["state"] == "paused" and not self._is_reported:
            self._is_reported = True
            print(f"mh-agent: {_problem_text(status)}; the command waits for that", file=sys.stderr, flush=True)


def _open(options: argparse.Namespace, **arguments: Any) -> Agent:
    """Open the agent. With a copy of a credential, a takeover would end the real agent, so it must be asked for."""
    settings = AgentSettings(may_take_over=options.take_over)
    file = Path(options.file)
    agent = Agent(
        file, ping_idle=options.ping_idle, settings=settings, on_status=_LapseNotice(), renew=lambda: file, **arguments
    )
    if options.take_over:
        with contextlib.suppress(AgentEnded):  # the command's first call reports it
            agent.rejoin()
    elif options.command == "send":  # a refused command must leave no message for the next one to send
        started, patience = time.monotonic(), min(options.timeout, options.ttl or options.timeout)
        agent.wait_for(lambda: agent.status["state"] in ("open", "ended"), patience)
        options.timeout = max(0.0, options.timeout - (time.monotonic() - started))
    return agent


def _listen(options: argparse.Namespace) -> int:
    signals: list[int] = []
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda received, _: signals.append(received))
    topics = options.topic + [Presence.topic(host) for host in options.presence]
    with _open(options, journal=options.journal) as agent:
        must_subscribe = True
        while not signals:
            if must_subscribe:
                for topic in topics:
                    agent.subscribe(topic)
            event = agent.receive(POLL_S)
            # A new state has the subscriptions of the last one, which may differ. An empty topic ends them all.
            must_subscribe = isinstance(event, StateLost) or (isinstance(event, Subscription) and event.topic == "")
            if event is not None:
                line, is_error = (_as_json(event), False) if options.json else _format_event(event)
                print(line, file=sys.stderr if is_error else sys.stdout, flush=True)
                event.ack()
        agent.close(STOP_S)
    return EXIT_OK


def _as_json(event: Event) -> str:
    """Return the event's type and public fields. A body is `text` if it is UTF-8, and otherwise `hex`."""
    fields = {one.name: getattr(event, one.name) for one in dataclasses.fields(event) if not one.name.startswith("_")}
    if (body := fields.pop("body", None)) is not None:
        try:
            fields["text"] = body.decode()
        except UnicodeDecodeError:
            fields["hex"] = body.hex()
    return json.dumps({"event": type(event).__name__, **fields})


def _format_event(event: Event) -> tuple[str, bool]:
    """Return the event's output line, and whether it belongs on stderr."""
    if isinstance(event, Live):
        return f"~{event.topic or ''}\t{event.sender}\t{plain(event.body)}", False
    if isinstance(event, Message):
        topic = "" if event.topic is None else f"{'=' if event.retained else '#'}{event.topic}\t"
        return f"{topic}{event.sender}\t{plain(event.body)}", False
    if isinstance(event, Presence):
        return f"@{event.host}\t{'online' if event.online else 'offline'}", False
    if not isinstance(event, Subscription):
        meaning = "this host has a new state" if isinstance(event, StateLost) else "the stations report a gap"
        return f"mh-agent: {type(event).__name__}: {meaning}, and messages may be missing", True
    if event.state in ("subscribed", "unsubscribed"):
        return f"!{event.topic}\t{event.state}", False
    return f"mh-agent: {event.topic or 'all topics'}: {event.state}: {event.reason}".rstrip(": "), True


def _problem_text(status: Status) -> str | None:
    """Return the status's problem. The library's text about a login names a callback, which a user cannot change."""
    problem = status["problem"]
    if problem is not None and problem.startswith(LAPSED):
        return printable(f"{problem.partition('); ')[0]}); {LAPSE_REMEDY}")
    return None if problem == SAME_PASS else problem


def _needs_upgrade(status: Status) -> bool:
    """Return whether the agent has ended over its version, which keeps its queued messages for a later release."""
    return (status["problem"] or "").startswith("version:")


def _wait_text(waiting: Waiting | None) -> str | None:
    if waiting is None:
        return None
    station = "the stations" if waiting["station"] is None else f"station {waiting['station']}"
    return printable(f"waiting for {station} ({waiting['reason']})")


def _send(options: argparse.Namespace) -> int:
    with _open(options, acknowledge="manual") as agent:
        refusal_s = REFUSAL_S
        addressee = options.to or options.topic
        if options.deadline is not None:
            started = time.monotonic()
            agent.wait_for(lambda: agent.status["state"] in ("open", "ended"), options.timeout)
            # The refusal of a live message takes one round trip; attaching took about six.
            refusal_s = min(REFUSAL_S + (time.monotonic() - started) / 3, LIVE_REFUSAL_S_MAX)
        keywords = {"headers": dict(options.header), "ttl": options.ttl, "idempotency_key": options.idempotency_key}
        if options.to is None:
            receipt = agent.broadcast(options.text, options.topic, options.retain, options.deadline, **keywords)
        else:
            receipt = agent.send(options.to, options.text, options.deadline, **keywords)
        if receipt.repeated:
            print(f"mh-agent: {REPEATED}", file=sys.stderr)
        receipt.wait(options.timeout)
        agent.wait_for(lambda: receipt.state != "sent" and not (addressee and receipt.state == "stored"), refusal_s)
        status = agent.status
        agent.close(timeout=0)  # --timeout has been spent already
    outcome: str = receipt.state
    if receipt.reason == "not-attached":
        outcome = receipt.reason
    elif outcome in ("pending", "unknown") and status["state"] == "ended" and not _needs_upgrade(status):
        outcome = NEVER_SENT
    if outcome in ("stored", "sent"):
        return EXIT_OK
    cause = _problem_text(status) or receipt.reason or _wait_text(status["waiting"]) or addressee
    print(f"mh-agent: {outcome}: {cause}", file=sys.stderr)
    return EXIT_FAILED if outcome in ("refused", "expired", "dropped", NEVER_SENT) else EXIT_UNCONFIRMED
