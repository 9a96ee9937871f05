"""Mutants of the rules for a station that is catching up."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

CATCH_UP = "middleware/lan_update/catch_up.py"
END_MARKS = "middleware/lan_update/end_marks.py"
SUBSCRIPTIONS = "middleware/delivery/subscriptions.py"
UPLINK = "middleware/custody/uplink.py"

MUTANTS = (
    # The replication.
    Mutant(
        "mark_before_entries",
        "The end mark does not wait for the queued entries.",
        Edit(END_MARKS, "MarkSender.asked", "list(self._session.dirty)", "[]"),
    ),
    Mutant(
        "drops_unnumbered",
        "An update that is left out of a full queue leaves no gap.",
        Edit(END_MARKS, "MarkSender.sequence", "self._session.drops", "0"),
    ),
    Mutant(
        "mark_after_gap",
        "An end mark counts although a packet before it is missing.",
        Edit(END_MARKS, "Rounds._reach_mark", "not is_gapless", "False"),
    ),
    Mutant(
        "offer_unsent",
        "A mutual round ends before the peer has been sent what it lacks.",
        Edit(END_MARKS, "Rounds._reach_mark", "list(session.dirty)", "[]"),
    ),
    Mutant(
        "mixture_spreads",
        "The provisional entries of a peer count as complete.",
        Edit(CATCH_UP, "_provisional_sources", "progress.has_provisional", "False"),
    ),
    # The station's core.
    Mutant(
        "refuses_while_behind",
        "A message is refused although its recipient or permission may be on its way.",
        Edit(UPLINK, "Uplink._data", "catch_up.is_behind and self._awaits_configuration(session, frame)", "False"),
    ),
    Mutant(
        "refuses_unchecked",
        "A station that may lag refuses a message without asking its peers.",
        Edit(UPLINK, "Uplink._data", "catch_up.may_lag and not is_checked", "False"),
    ),
    Mutant(
        "leave_overtakes_held",
        "A LEAVE overtakes a message that waits for the configuration.",
        Edit(UPLINK, "Uplink._leave", "session.wait_sent_at", "False"),
    ),
    Mutant(
        "denial_unchecked",
        "A subscription ends as soon as the local configuration denies it.",
        Edit(SUBSCRIPTIONS, "Subscriptions.revoke_denied", "self.station.catch_up.has_peers", "False"),
    ),
    Mutant(
        "spool_unchecked",
        "Spooled messages are deleted as soon as the local configuration denies their topic.",
        Edit(SUBSCRIPTIONS, "Subscriptions.drop_revoked", "not station.catch_up.has_peers", "True"),
    ),
    Mutant(
        "expires_while_behind",
        "A host expires by a limit whose new value may be on its way.",
        Edit("middleware/custody/expiry.py", "Expiry._limit_exceeded", "not station.catch_up.is_settled", "False"),
    ),
)
