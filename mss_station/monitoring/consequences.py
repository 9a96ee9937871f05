"""The words in which the live page explains an ailment: its name, its effect on hosts and messages, and the remedy.

`ADVICE` has an entry for each `Reason` and `ProblemKind`. A kind without one is still shown, with its sender's text.
In all texts, `{stations}` stands for the affected stations, `{station}` for the first of them, `{others}` for the ready
stations that are not affected, and `{here}` for the station that serves the page.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from roamcast.mss_station.monitoring.health import ProblemKind, Reason


class Step(NamedTuple):
    """One thing to do, and the command that does it."""

    text: str
    command: str = ""


@dataclass(frozen=True, slots=True)
class Advice:
    """The explanation of one ailment."""

    name: str
    """A few words that fit before "at north", and stand alone in the list of stations."""
    effect: str
    """The effect on hosts and messages."""
    steps: tuple[Step, ...]
    effect_with_others: str = ""
    """The effect while an unaffected station is ready, if that differs."""
    heading: str = "{name} at {stations}"


STANDS_ASIDE: Final = (
    "Hosts move to {others}, and so do wake-ups, presence and copies. Nothing is lost. "
    "A station that recovers takes its duties back by itself."
)
SENDERS_WAIT: Final = "Hosts keep their new messages and send them later. Nothing is lost."
USE_OTHERS: Final = "Hosts can use {others} meanwhile. Nothing is lost."

ASK_HEALTH: Final = Step("On {stations}, check the state:", "mss-station health DIR")
ASK_STATUS: Final = Step("On {stations}, see the details:", "mss-station status DIR")
CHECK_SPACE: Final = Step("On {stations}, free space or enlarge the volume. Never delete station.db-wal.", "df -h DIR")
CHECK_LOGS: Final = Step("Check who may write the log:", "ls -ld DIR/logs")
START_PEERS: Final = Step(
    "Bring back the other stations, or repair the network. On {stations}, this shows the links:",
    "mss-station stations list DIR",
)

AWAIT_RECOVERY: Final = Step("The station needs no restart. To see it recover:", "mss-station health DIR --wait 60")
FAILING_STORE: Final = Advice(
    "Failing store",
    f"{SENDERS_WAIT} Deliveries may pause too.",
    (
        Step("On {stations}, look for errors of the disk, and check who may write in DIR:", "dmesg | tail"),
        AWAIT_RECOVERY,
    ),
    STANDS_ASIDE,
)
FULL_DISK: Final = replace(FAILING_STORE, name="Full disk", steps=(CHECK_SPACE, AWAIT_RECOVERY))
LOCKED_STORE: Final = replace(
    FAILING_STORE,
    name="Locked store",
    steps=(Step("On {stations}, find the other process, and end it:", "fuser -v DIR/station.db"), AWAIT_RECOVERY),
)
STORE_FAILURES: Final = {"no space left": FULL_DISK, "is almost full": FULL_DISK, "write lock": LOCKED_STORE}
"""More exact advice for `Reason.STORE_FAILED`, by a phrase of its text."""

ADVICE: Final[dict[str, Advice]] = {
    Reason.STOPPED: Advice("Stopped", SENDERS_WAIT, (Step("On {stations}:", "mss-station run DIR"),), USE_OTHERS),
    Reason.STARTING: Advice(
        "Start in progress",
        SENDERS_WAIT,
        (Step("On {stations}, wait until the station is ready:", "mss-station health DIR --wait 10min"),),
        USE_OTHERS,
    ),
    Reason.AWAITING_UPGRADE: Advice(
        "Unfinished upgrade", SENDERS_WAIT, (Step("Stop the older stations, upgrade them, and start them."), ASK_HEALTH)
    ),
    Reason.STUCK: Advice(
        "Stuck process",
        "The station serves no hosts. They move to another station, if one is ready. Nothing is lost.",
        (Step("On {stations}, check the disk and the CPU, and restart the station if it stays stuck.", "vmstat 1 5"),),
    ),
    Reason.STOPPING: Advice(
        "Stop in progress", SENDERS_WAIT, (ASK_HEALTH,), "Hosts move to {others}. Nothing is lost."
    ),
    Reason.STORE_FAILED: FAILING_STORE,
    Reason.JOINING: Advice("Join in progress", "The station admits no hosts until it has joined.", (ASK_STATUS,)),
    Reason.RETIRING: Advice(
        "Retirement in progress", "The station hands its hosts over, and then exits. Nothing is lost.", (ASK_STATUS,)
    ),
    Reason.AWAITING_PEER: Advice("Waiting for a peer", SENDERS_WAIT, (START_PEERS,), USE_OTHERS),
    Reason.CATCHING_UP: Advice(
        "Catching up", "Some hosts wait until the station has fetched the changes that it missed.", (ASK_STATUS,)
    ),
    Reason.LOG_STALLED: Advice("Stalled delivery log", SENDERS_WAIT, (CHECK_SPACE, CHECK_LOGS), STANDS_ASIDE),
    Reason.DISK_LOW: Advice(
        "Disk nearly full",
        f"{SENDERS_WAIT} They can still read the messages that wait for them.",
        (CHECK_SPACE, Step("If waiting messages fill it, see whose they are:", "mss-station status DIR")),
        STANDS_ASIDE,
    ),
    Reason.BACKPRESSURE: Advice("Senders held back", SENDERS_WAIT, (ASK_STATUS,), USE_OTHERS),
    Reason.UNCONFIRMED: Advice(
        "Unconfirmed membership", "The station admits no hosts until every station knows it.", (START_PEERS,)
    ),
    Reason.NO_SECOND_COPY: Advice(
        "No second copy",
        "A message needs two stations, so none is confirmed or delivered there. Hosts move to a station that works, "
        "or keep their messages and send them later.",
        (START_PEERS,),
        STANDS_ASIDE,
    ),
    Reason.CLOCK_WRONG: Advice(
        "Wrong clock",
        "Live messages are refused, and hosts may be sent away. Nothing is lost.",
        (Step("On {stations}, synchronise the clock. The station needs no restart.", "timedatectl set-ntp true"),),
        STANDS_ASIDE,
    ),
    Reason.STANDS_ASIDE: Advice(
        "Duties given up",
        "The station sends its hosts to a fitter one. Nothing is lost.",
        (AWAIT_RECOVERY,),
        STANDS_ASIDE,
    ),
    ProblemKind.PEER_DOWN: Advice(
        "Broken link",
        "Messages between the two ends are late or wait, and live messages are dropped. No confirmed message is lost.",
        (Step("Check the network and the firewall. On {stations}, see the links:", "mss-station stations list DIR"),),
    ),
    ProblemKind.ONE_COPY: Advice(
        "Only one copy",
        "Messages flow, but the new ones would be lost with the disk of {stations}.",
        (START_PEERS,),
    ),
    ProblemKind.CONFIG_STALE: Advice(
        "Stale configuration", "Messages flow, but enrolments and other changes are refused there.", (START_PEERS,)
    ),
    ProblemKind.CONFIG_INCOMPLETE: Advice(
        "Incomplete configuration", "Hosts whose keys or permissions are missing there must wait.", (ASK_STATUS,)
    ),
    ProblemKind.LOG_FAILED: Advice(
        "Failing delivery log",
        "Messages flow for now. If the fault lasts, the station stops accepting them.",
        (CHECK_SPACE, CHECK_LOGS),
    ),
    ProblemKind.UPLOAD_FAILED: Advice(
        "Failing log upload",
        "Messages are not affected, but the audit lacks these logs. The station keeps them, and tries again.",
        (Step("On {stations}, check the destination and its credentials:", "mss-station logs upload DIR DEST"),),
    ),
    ProblemKind.WAKEUP_FAILED: Advice(
        "Failing wake-ups",
        "Sleeping phones are not woken. Their messages wait, and the station tries again.",
        (Step("Check the server of the webhook. On {stations}, see the queue:", "mss-station status DIR"),),
    ),
    ProblemKind.LIVE_REFUSED: Advice(
        "Live messages refused",
        "Only live messages are dropped.",
        (Step("A pause ends by itself. Otherwise compare the clocks of the stations:", "timedatectl"),),
    ),
    ProblemKind.CLUSTERS_PARTED: Advice(
        "Clusters without a gateway",
        "Messages flow, but all stations send to each other directly, which needs more bandwidth.",
        (Step("Set settings/clusters again. To see the layout:", "mss-station status DIR"),),
    ),
    ProblemKind.SENDERS_LIMITED: Advice(
        "Limited senders",
        "The messages of these senders are slowed or refused. Other hosts are not affected.",
        (Step("On {stations}, see their names and limits:", "mss-station status DIR"),),
    ),
    ProblemKind.STREAM_STALLED: Advice(
        "Missing messages", "Hosts there get these messages, and those that follow them, late.", (ASK_STATUS,)
    ),
    ProblemKind.DISK_SLOW: Advice(
        "Slow disk",
        "Messages flow at the pace of the disk. Nothing is lost.",
        (Step("On {stations}, see how busy the disk is:", "vmstat 1 5"),),
        "Messages are late there. While the disk is much slower than a peer's, hosts and duties move to {others}. "
        "Nothing is lost.",
    ),
}

# ---- what no station can report about itself ----

START_STEPS: Final = (
    Step("On {stations}, see whether the station runs:", "mss-station health DIR"),
    Step("If it is stopped, start its service, or run:", "mss-station run DIR"),
)
SILENT: Final = Advice(
    "No answer",
    "Hosts move to a station that is ready, if they reach one. Until then they keep their new messages.",
    (
        *START_STEPS,
        Step("If it is stuck, restart it. If it runs, repair the network."),
        Step(
            "Only if {station} will never return, declare it lost on {here}. This cannot be undone.",
            "mss-station stations retire DIR {station} --lost",
        ),
    ),
    "Hosts move to {others}; an idle one can take minutes to notice. Messages are kept for a station that is away, "
    "and it catches up by itself.",
    "{name} from {stations}",
)
"""A peer that no station within reach hears."""
SILENT_CAUSE: Final = "Down, frozen, or cut off."
ALL_SILENT: Final = replace(SILENT, steps=SILENT.steps[:-1])
"""The peers of a station that hears none. They may be the healthy ones, so its page never proposes to give them up."""
ALL_SILENT_CAUSE: Final = "Either every other station is down, or {here} is cut off. Their own pages tell which."

HEARD_ELSEWHERE: Final = replace(ADVICE[ProblemKind.PEER_DOWN], name=SILENT.name, heading=SILENT.heading)
HEARD_ELSEWHERE_CAUSE: Final = "{witness} still hears it, so the fault is probably on the way to {here}."

UNREPORTED: Final = Advice(
    "No report",
    "The link works, but it is unknown whether the station accepts messages.",
    (ASK_HEALTH,),
    heading="{name} from {stations}",
)

PAGE_SILENT: Final = Advice(
    "No answer",
    "The station is down, or this browser cannot reach it. If it is down, its hosts move to another station, or wait "
    "for it. The page of another station shows the state of the group.",
    START_STEPS,
    heading="{name} from {stations}",
)
"""What the page shows by itself once its own station stops answering."""

DISCARDED: Final = Advice(
    "Messages discarded",
    "A host has expired, has left or was revoked, and will not get the messages that waited for it.",
    (
        Step(
            "On {stations}, the log event backlog-discarded names it. To list expired hosts:", "mss-station status DIR"
        ),
    ),
)

# ---- the verdict on the group ----

OUTDATED: Final = "The figures below are old, so the state of the group is unknown. Open the page of another station."
FLOWING: Final = "Hosts send and receive through {others}."
LAST_MARGIN: Final = "If one more station fails, messages may stop."
HALTED: Final = "Hosts keep their new messages until a station is ready. Confirmed messages stay on disk."
HALTED_IN_REACH: Final = f"Messages have stopped, unless stations beyond a broken network carry on. {HALTED}"


def advice_for(kind: str, text: str, *, is_reason: bool) -> Advice:
    """Return the explanation of a reason or a problem, or a general one if `ADVICE` lacks it."""
    if kind == Reason.STORE_FAILED:
        return next((advice for phrase, advice in STORE_FAILURES.items() if phrase in text), FAILING_STORE)
    if kind in ADVICE:
        return ADVICE[kind]
    name = kind.replace("_", " ").capitalize()
    if is_reason:
        return Advice(name, SENDERS_WAIT, (ASK_HEALTH,), USE_OTHERS)
    return Advice(name, "The station still accepts messages.", (ASK_HEALTH,))
