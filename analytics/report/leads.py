"""The first sentence of a finding: who was affected by whose message, and when. Its witness then gives the ids."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from roamcast.analytics.model.tables import UNDECIDED
from roamcast.analytics.report.formatting import NAME_MAX, instant, shown
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.positions import Positions, SendInfo
from roamcast.middleware.model.rows import PRESENCE_KINDS, SUBSCRIPTION_KINDS, TOPIC_KINDS, Kind
from roamcast.transport.plurals import counted

_OVERTAKEN = "{who} received {message} only after {other}"
_MISSED = "{who} missed {message}"
_REPEATED = "{who} received {message} more than once"
_NOT_MEANT = "{who} received {message}, which was not meant for it"

_NOUNS: dict[int, str] = {
    Kind.BROADCAST: "broadcast",
    Kind.MAIL: "direct message",
    Kind.REFUSED: "refusal of a message",
    Kind.REPORT: "arrival report",
}

LEADS = {
    "missing": _MISSED,
    "not_sent": _MISSED,
    "sent_other": "{who} acknowledged wrong or misordered messages {when}",
    "sent_extra": "{who} acknowledged more messages {when} than were meant for it",
    "mail_lost": _MISSED,
    "claim_not_given": _MISSED + ", according to its journal",
    "unverified": "{who} may have missed {message}",
    "given_unclaimed": "only its journal shows that {who} received {message}",
    "skipped_early": "{who} skipped {message}, although it had not expired",
    "report_false": "a report told {who} {when} that its message was delivered, which the logs contradict",
    "report_missing": "{who} got no report on a message whose fate was decided {when}",
    "discarded": "{who} will never receive {waiting}, which the stations discarded {when}",
    "discontinuity": "{who} was told {when} that it may have missed messages",
    "gap_unexplained": "{who} was told {when} that it has missed messages, and nothing allowed that",
    "duplicate": _REPEATED,
    "mail_twice": _REPEATED,
    "live_twice": _REPEATED,
    "base_too_low": "{who} was set back {when} to before {message}, which it had already received",
    "base_unearned": "{who} could have missed {message}, because it was marked as delivered too early",
    "causal": _OVERTAKEN,
    "causal_stamp": _OVERTAKEN,
    "fifo_origin": _OVERTAKEN,
    "fifo_sender": _OVERTAKEN,
    "mail_causal": _OVERTAKEN,
    "live_causal": _OVERTAKEN,
    "claim_order_differs": "the journal of {who} and its stations disagree on the order of {message} and {other}",
    "order_unverified": "{who} may have received messages out of order, beginning with {message}",
    "not_meant": _NOT_MEANT,
    "live_not_meant": _NOT_MEANT,
    "not_owed": "{who} received {message}, which is older than its enrolment",
    "not_subscribed": "{who} received {message} without a subscription",
    "inheritance_differs": "the new device of {who} did not start with its subscriptions",
    "subscription_unknown": "{who} received {message}, and no log shows its subscription",
    "mail_waiting": "{who} has not yet received {message}",
    "live_late": "{who} received {message} after its deadline",
    "live_early": "{who} received {message} before a message that precedes it",
    "live_overtaken": "{who} received {message} after a message that follows it",
    "order_hole": "{who} skipped messages before {other}",
    "ordered_twice": "{who} ordered {message} twice",
}
"""The sentence of each kind of finding that affects a recipient. The others are about logs, and need none."""


def lead(finding: Mapping[str, Any], positions: Positions, names: Names) -> str:
    """Return the first sentence for a row of `tables.FINDINGS`, without a capital or a full stop. It may be empty."""
    if finding["kind"] not in LEADS:
        return ""
    host = shown(finding["host"], NAME_MAX)
    message, other = (_described(positions.send_info_of(finding, each), finding, names) for each in ("", "other_"))
    if finding["kind"] == "not_sent" and not finding["slot"]:
        message = f"{counted(finding['count'], 'message')} {_when(finding['wall'])}"
    if finding["kind"] == "fifo_sender" and (finding["slot"], finding["n"]) == (
        finding["other_slot"],
        finding["other_n"],
    ):
        other = "later ones of that pack"
    is_possible_loss = LEADS[finding["kind"]] == _MISSED and finding["severity"] == UNDECIDED
    return LEADS["unverified" if is_possible_loss else finding["kind"]].format(
        who=f"host {host}" if host else f"station {names.station(finding['station'])}",
        message=message,
        other=other,
        waiting=counted(finding["count"], "waiting message"),
        when=_when(finding["wall"]) if finding["wall"] else "at an unknown time",
    )


def _described(send: SendInfo | None, finding: Mapping[str, Any], names: Names) -> str:
    if send is None:
        return "a message that no log describes"
    sender = send.host or f"station {names.station(send.station)}"
    if finding["kind"].startswith(("mail_", "live_")):
        what = "mail" if finding["kind"].startswith("mail_") else "live message"
    elif send.kind in TOPIC_KINDS:
        what = f"message on {names.topic(send.addressee)}"
    elif send.kind in PRESENCE_KINDS:
        what = f"change of {names.topic(send.addressee)}"
    elif send.kind in SUBSCRIPTION_KINDS:
        what = "change of a subscription"
    else:
        what = _NOUNS.get(send.kind, "log entry")
    sent = f"that {sender} sent {_when(send.wall)}"
    if send.first_key:
        return f"messages of the pack {sent} (keys {send.first_key} to {send.key})"
    return f"the {what} {sent}" + (f" (key {send.key})" if send.key else "")


def _when(wall: int) -> str:
    day, _, time = instant(max(wall, 1)).partition(" ")
    return f"on {day} at {time[:8]} UTC"
