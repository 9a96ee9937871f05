"""Title, explanation and suggested action for each kind of finding. remedies.py fills in the actions' fields."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

HOST, SENT, SESSION, ORDER, MAIL, LIVE, NOWHERE = "host", "sent", "session", "order", "mail", "live", ""
"""The meanings of a finding's `place`: where its host received a message; where it sent one; a session's number; a
position in the order of `station`; a position in its inbox; HOST or ORDER for a live message; none."""
STRETCH = "stretch"
"""The places from `other_place` to `place` were in a stretch that its host acknowledged."""
REPORTED = "reported"
"""The finding has no place. Its `other` is an arrival report."""

_REPORT = "Keep the logs, and report the fault to Roamcast's developers with the log rows that the report cites."
_RESEND = "Ask the sender to send the message again, under a new idempotency key if it had one. " + _REPORT
_LIVE = "Check the stations' clocks. " + _REPORT
_HOST = "Check whether two devices use that host's identity, or whether its state was restored from a copy."
_LOGS = "Run `mss-station logs verify DIR` at every station, and note what it finds. " + _REPORT
UPLOAD = "Run `mss-station logs upload DIR {destination}` at {stations}, and audit the day again."
_UPLOAD_ALL = UPLOAD.replace("{stations}", "every station")
START = "If a station is down, start it first: it closes its last segment within 15 minutes, or when it is stopped. "
FETCH = START + UPLOAD
REPAIR = (
    "Run `mss-station logs upload --repair DIR {destination}` at {stations}, and audit the day again. If the station's "
    "own file is damaged too, the day stays undecided."
)
_PINNED = "export a new file with `mss-station logs keys DIR --out FILE`, and pass it as --keys."
_FOREIGN = f"{REPAIR} If you use --keys, {_PINNED} If no station wrote the file, move it out of the logs."
_KEYS = f"{_UPLOAD_ALL} If you use --keys, or if a station is gone, {_PINNED}"
_KEY_FILE = "Move that keys.json out of the logs. " + UPLOAD
_VERSIONS = (
    "Move all copies of the segments that the finding names out of the logs, and keep them as evidence. "
    f"{UPLOAD} If the finding remains, the station has written two versions of its log, and the day stays undecided."
)
_JOURNAL = "Copy the journal's folder from the host again, or remove it from the logs. Then audit the day again."
_INBOX = "If it is undecided, it has waited for a day: `mss-station status DIR` shows the addressee's inbox and links."
_PATH = "Check --logs, and that the stations upload there. A first segment arrives 15 minutes after its first event."
_AWAY = "If the logs of earlier days were removed, restore them and audit this day again. Otherwise nothing to do."
_LATE = "Keep the logs if they turn up. These days stay undecided."
_NOTE = "Nothing."


@dataclass(frozen=True)
class Kind:
    """The texts of one kind of finding, and the meaning of its `place`."""

    title: str
    meaning: str
    remedy: str
    place: str = NOWHERE


KINDS: dict[str, Kind] = {
    "missing": Kind("Lost", "A host went past one of its messages without receiving it.", _RESEND, SESSION),
    "not_sent": Kind(
        "Never sent", "A station left a message out of its frames, and the host went past it.", _RESEND, STRETCH
    ),
    "sent_other": Kind(
        "Sent wrongly", "A station sent a host other messages than it owed, or in another order.", _REPORT, STRETCH
    ),
    "sent_extra": Kind(
        "More sent than owed",
        "A station sent a host more messages than the logs account for. Some may be repeats, or meant for others.",
        "Deal with this host's other findings first, which may explain it. If it has none, keep the logs and report it "
        "to Roamcast's developers.",
        STRETCH,
    ),
    "duplicate": Kind("Doubled", "A host received the same message more than once.", _REPORT, HOST),
    "causal": Kind(
        "Out of causal order",
        "A message was delivered before one that its sender had already received or sent.",
        _REPORT,
        HOST,
    ),
    "fifo_sender": Kind(
        "Out of the sender's order", "Two messages of one sender were delivered in reverse order.", _REPORT, HOST
    ),
    "fifo_origin": Kind(
        "Out of the station's order", "Two messages of one station were delivered in reverse order.", _REPORT, HOST
    ),
    "invented": Kind(
        "Invented", "A message was delivered or ordered that its own station never logged.", _REPORT, HOST
    ),
    "not_meant": Kind(
        "Delivered to the wrong host",
        "A host received another host's direct message or subscription change.",
        _REPORT,
        HOST,
    ),
    "not_subscribed": Kind(
        "Delivered without a subscription",
        "A host received a message on a topic to which it was not subscribed.",
        _REPORT,
        HOST,
    ),
    "inheritance_differs": Kind(
        "Subscriptions changed by a new device",
        "A new device did not start with the subscriptions of its host, so it lacks or gets that topic's messages.",
        "Let the app subscribe or unsubscribe again. " + _REPORT,
    ),
    "state_repaired": Kind(
        "Not checked on earlier days",
        "The audit's state lacked a host or a subscription that the stations have, so earlier days did not check it.",
        "Audit the days that the finding names again, with the same logs and output. Later nights need nothing.",
    ),
    "subscription_unknown": Kind(
        "Subscriptions not known",
        "A host received a topic message, and its subscriptions from before these logs are unknown.",
        _NOTE,
        HOST,
    ),
    "not_owed": Kind("From before it joined", "A host received broadcasts from before its enrolment.", _REPORT, HOST),
    "base_unearned": Kind(
        "Marked too early", "A session marks a message as delivered that the host received only later.", _REPORT, HOST
    ),
    "base_too_low": Kind(
        "Doubled on a later day", "A session repeats messages that the host had acknowledged.", _REPORT, SESSION
    ),
    "gap_unexplained": Kind(
        "Unexplained gap",
        "A host was notified that messages were discarded, and nothing allowed that.",
        _REPORT,
        SESSION,
    ),
    "sent_twice": Kind(
        "One number, two messages",
        "One sequence number of a host stands for two messages, or a station did not suppress a duplicate.",
        _HOST,
    ),
    "send_lost": Kind("A send is in no log", "A host's sequence numbers have a gap.", _REPORT),
    "facts_differ": Kind("Stations disagree", "Two stations logged different facts about one message.", _LOGS),
    "restatement_differs": Kind(
        "Restated differently", "A station's daily account of a host contradicts what the logs show.", _REPORT
    ),
    "order_conflict": Kind(
        "Two messages at one position", "A station's log has two messages at one position.", _LOGS, ORDER
    ),
    "order_hole": Kind("Skipped by a station", "A station skipped messages of another one.", _REPORT, ORDER),
    "ordered_twice": Kind("Ordered twice", "A station has one message at two positions of its order.", _REPORT, ORDER),
    "beyond_cut": Kind(
        "Beyond the end of a station",
        "A station ordered a message from beyond the end of a removed station's stream.",
        _REPORT,
    ),
    "history_cycle": Kind(
        "Logs contradict each other", "According to the logs, a message was sent after one of its own effects.", _LOGS
    ),
    "clock_not_extension": Kind(
        "Wrong clock", "A message's clock does not exceed that of a message which its sender had received.", _LOGS, SENT
    ),
    "stamp_understated": Kind(
        "Incomplete vector timestamp",
        "A vector timestamp leaves out a message that the sender had received, so others may receive the two out of"
        " order.",
        _REPORT,
        SENT,
    ),
    "mail_lost": Kind(
        "Station mail lost",
        "A station received mail that follows other mail to it, which never arrived.",
        _REPORT,
        MAIL,
    ),
    "mail_twice": Kind("Station mail doubled", "Station mail was delivered more than once.", _REPORT, MAIL),
    "mail_causal": Kind(
        "Station mail out of causal order", "Station mail was delivered after mail that follows it.", _REPORT, MAIL
    ),
    "mail_invented": Kind(
        "Station mail that nobody posted",
        "Station mail arrived that its sender's log lacks, or addresses to another station.",
        _LOGS,
        MAIL,
    ),
    "mail_numbers": Kind(
        "Station mail is numbered wrongly",
        "The numbers or inbox positions of station mail skip, repeat or go back.",
        _LOGS,
        MAIL,
    ),
    "mail_header": Kind(
        "Wrong header of station mail", "A header does not match the mail that its sender had received.", _REPORT, MAIL
    ),
    "mail_waiting": Kind(
        "Station mail under way", "Station mail had not arrived by the end of these logs.", _INBOX, MAIL
    ),
    "live_causal": Kind(
        "Live messages out of causal order", "A live message was delivered after one that follows it.", _LIVE, LIVE
    ),
    "live_twice": Kind("Live message doubled", "A live message was delivered twice.", _LIVE, LIVE),
    "live_late": Kind(
        "Live message after its deadline", "A live message was delivered after its deadline.", _LIVE, LIVE
    ),
    "live_early": Kind(
        "Live message too early", "A live message was delivered before a durable one that precedes it.", _LIVE, LIVE
    ),
    "live_overtaken": Kind(
        "Live message too late in the order",
        "A live message was delivered after a durable one that follows it.",
        _LIVE,
        LIVE,
    ),
    "live_not_meant": Kind(
        "Live message to the wrong host",
        "A live message was delivered to its own sender, or to a host other than its addressee.",
        _LIVE,
        LIVE,
    ),
    "live_untold": Kind(
        "Not every live message is in the log",
        "A station only counted some live messages, so those were not checked.",
        _NOTE,
    ),
    "claim_not_given": Kind(
        "Claimed, not received", "A station marks a message as delivered that the host's journal lacks.", _REPORT, HOST
    ),
    "skipped_early": Kind(
        "Skipped without having expired",
        "An agent skipped a message that had no lifetime, or whose lifetime had not ended.",
        _LIVE,
        HOST,
    ),
    "report_false": Kind(
        "False arrival report",
        "A sender was told that a message was delivered, but its recipient had not acknowledged it in time.",
        "Treat the message as not delivered, whatever the sender's outbox says. " + _RESEND,
        REPORTED,
    ),
    "report_missing": Kind(
        "Arrival report missing",
        "A message asked for an arrival report and its fate is decided, but no station has reported it.",
        "The sender still waits, so give it the outcome that the finding states. " + _REPORT,
    ),
    "claim_order_differs": Kind(
        "Journal and station differ in order",
        "A host's journal has another order than its stations' logs.",
        _LOGS,
        HOST,
    ),
    "journal_facts_differ": Kind(
        "Journal and stations disagree",
        "A host's journal has another sequence number for a message than the stations' logs.",
        _LOGS,
    ),
    "taken_differs": Kind(
        "Had more than its station says", "A host had received more when it sent than its station logged.", _LOGS, SENT
    ),
    "order_unverified": Kind(
        "Order not examined", "So many messages may be out of order that only some were examined.", _REPORT
    ),
    "file_ignored": Kind("Ignored files", "A file has neither the name nor the first bytes of a log segment.", _NOTE),
    "unverified": Kind(
        "Deliveries that cannot be verified",
        "A host is past messages whose delivery may be in a missing part of the logs.",
        FETCH,
        SESSION,
    ),
    "below_window": Kind(
        "Too old to check",
        "A host received messages that are older than what the audit has, so they cannot be checked.",
        _AWAY,
        HOST,
    ),
    "evidence": Kind(
        "Hosts that cannot be checked", "A station that may know more about the host has an incomplete log.", FETCH
    ),
    "forgotten_host": Kind(
        "A forgotten host is active",
        "A host has returned after all stations had forgotten it. The audit no longer has its history.",
        "If you have restored the group from a backup, run `mss-station hosts erase DIR NAME` again. Otherwise audit "
        "the logs with `--date all`, which forgets no host.",
    ),
    "journal_ahead": Kind(
        "Journal is ahead of the logs",
        "A host's journal has deliveries that the stations' logs do not reach.",
        START + _UPLOAD_ALL,
    ),
    "log_lost": Kind("A log was lost", "A station was lost, and the end of its log may be missing.", FETCH),
    "no_logs": Kind("No logs", "There is no log of any station.", _PATH),
    "station_log_missing": Kind(
        "No log of a station", "Other logs mention a station whose own log is not here.", FETCH
    ),
    "segment_missing": Kind("Segments are missing", "The segment numbers of a log have a gap.", FETCH),
    "head_missing": Kind(
        "Newest segments are missing", "Other stations have seen a closed segment that is not here.", FETCH
    ),
    "log_ends_early": Kind("A log ends early", "A log does not reach the end of the day.", FETCH),
    "positions_missing": Kind(
        "Rows are missing", "Some positions of a station's order are not in its log.", FETCH, ORDER
    ),
    "messages_unknown": Kind("Messages in no log", "Hosts or stations refer to messages that no log has.", FETCH),
    "origin_log_missing": Kind(
        "Messages missing from their origin's log", "Only other stations have logged a message.", FETCH
    ),
    "segment_open": Kind(
        "A segment has no end", "A file was copied while it was being written, or was cut off.", REPAIR
    ),
    "segment_torn": Kind("A segment is torn", "A file ends in the middle of a block.", REPAIR),
    "segment_damaged": Kind("A file is damaged", "A segment file was changed, or cannot be read.", REPAIR),
    "segment_malformed": Kind(
        "Not the format of its release",
        "A segment lacks a column or has an event that does not exist, so it was not used.",
        "If that station runs a later release, upgrade the audit and audit the day again. Otherwise keep the file, and "
        "report the fault to Roamcast's developers.",
    ),
    "unknown_skipped": Kind(
        "Skipped events and columns",
        "The logs have events or columns that this release does not know, so the verdict does not cover them.",
        "If the stations or agents run a later release, upgrade the audit and audit the day again.",
    ),
    "segment_forged": Kind(
        "Signature not verified", "A segment is not signed by the station that it names, so it was not used.", _FOREIGN
    ),
    "segment_fork": Kind("Two versions of a segment", "Two different segments have the same number.", _VERSIONS),
    "chain_broken": Kind("A chain is broken", "A segment does not continue the one before it.", _VERSIONS),
    "head_differs": Kind(
        "Not the segment that others saw", "Other stations have seen this segment with another end.", _VERSIONS
    ),
    "keys_missing": Kind("No public keys", "The signatures of a station could not be checked.", _KEYS),
    "key_unvouched": Kind("A key nobody vouches for", "A station signs with a key that no other station lists.", _KEYS),
    "keys_differ": Kind(
        "Stations disagree on keys", "A station does not list a key that another one lists for it.", _KEYS
    ),
    "keys_damaged": Kind("A list of keys is damaged", "A keys.json cannot be used.", _KEY_FILE),
    "logs_given_up": Kind(
        "Not waited for any longer", "Logs have been missing for a week, so the audit continues without them.", _LATE
    ),
    "discarded": Kind(
        "Discarded",
        "Messages waited for a host when it expired, left or was revoked or erased, or changed its device.",
        "Only senders that asked for an arrival report are told. If hosts expire too soon, allow more time, as with "
        "`mss-station config set DIR settings/away-max 60d`. {discards}",
    ),
    "discontinuity": Kind(
        "Notified of a gap", "A host was notified, for a valid reason, that messages were discarded.", _NOTE, SESSION
    ),
    "causal_stamp": Kind(
        "Ordered by stamps only",
        "Two messages were delivered against their vector timestamps, but no host had one before it sent the other.",
        _NOTE,
        HOST,
    ),
    "given_not_claimed": Kind(
        "Not acknowledged yet", "A journal has messages that no station counts as acknowledged.", _NOTE
    ),
    "given_unclaimed": Kind(
        "Only in a journal",
        "The stations skipped a message that the host's journal has. Journals are not signed.",
        _LOGS,
        SESSION,
    ),
    "segment_of_other_group": Kind(
        "Of another group", "A file names another group, and no station of that group has signed it.", _FOREIGN
    ),
    "order_short": Kind(
        "An order that ends too early", "Hosts have acknowledged more than their station's log has.", _LOGS, ORDER
    ),
    "journal_broken": Kind(
        "Journal not used", "A host's journal is incomplete, so the stations' logs were used.", _JOURNAL
    ),
    "journal_damaged": Kind("Damaged journal", "A file of a journal was changed or damaged.", _JOURNAL),
    "journal_hole": Kind(
        "Hole in a journal",
        "An agent was killed before it had written everything; the stations' logs were used there.",
        _NOTE,
    ),
}

CAUSES = (
    "no_logs",
    "keys_damaged",
    "keys_missing",
    "keys_differ",
    "key_unvouched",
    "segment_damaged",
    "segment_malformed",
    "segment_torn",
    "segment_open",
    "segment_forged",
    "segment_fork",
    "segment_of_other_group",
    "log_lost",
    "station_log_missing",
    "segment_missing",
    "log_ends_early",
    "head_missing",
    "chain_broken",
    "head_differs",
    "journal_damaged",
    "journal_broken",
    "journal_ahead",
    "logs_given_up",
)
"""The kinds that name a file or log which is missing or cannot be trusted. An earlier one can explain a later one."""

CONSEQUENCES = ("positions_missing", "order_short", "origin_log_missing", "messages_unknown")
"""The kinds that name events which are missing, usually because of one of the `CAUSES`."""

EVIDENCE = (*CAUSES, *CONSEQUENCES)


def kind_of(name: str) -> Kind:
    """Return the texts of a kind of finding. An unknown kind gets only a title, which is made from its name."""
    return KINDS.get(name) or Kind(name.replace("_", " ").capitalize(), "", "")


def heading_count(group: Mapping[str, Any]) -> int:
    """Return the number in the heading of a group of findings. The `count` of a gap notice is one of messages."""
    return int(group["rows" if group["kind"] == "discontinuity" else "count"])
