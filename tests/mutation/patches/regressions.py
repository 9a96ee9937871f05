"""Mutants that undo the fix of a bug that the simulator once found.

Three more such mutants are listed with their area: order_anew, no_generation and live_unheld.
"""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

MUTANTS = (
    Mutant(
        "earlier_sessions_forgotten",
        "Unacknowledged entries that were sent in an earlier session lose their order in a handoff.",
        Edit(
            "middleware/custody/replay.py", "spool_in_flight", "record.stream.highest_sent", "record.stream.last_sent"
        ),
    ),
    Mutant(
        "abandoned_join_kept",
        "The record of a join remains although its host has joined at another station.",
        Edit(
            "middleware/station/control_entries.py",
            "ControlEntries._bind",
            "is_bound_elsewhere or is_overtaken or record.is_enrolment",
            "record.is_enrolment",
        ),
    ),
    Mutant(
        "former_end_reported",
        "The end of a former subscription is reported to an application that has subscribed again.",
        Edit("middleware/mobile_host/inbox.py", "Inbox._is_former", "", "return False"),
        Edit("middleware/delivery/subscriptions.py", "Subscriptions.unreported", "topic not in renewed", "True"),
    ),
    Mutant(
        "current_end_ignored",
        "The end of the current subscription is mistaken for the end of a former one.",
        Edit(
            "middleware/mobile_host/inbox.py",
            "Inbox._is_former",
            "slot == notice.sub[0] and n > notice.sub[1]",
            "(slot, n) != notice.sub",
        ),
    ),
    Mutant(
        "unknown_presence_denied",
        "The permission checker treats the presence of a host that the station does not know yet as denied.",
        Edit(
            "middleware/simulator/checkers/topic_revocation.py",
            "check_permissions",
            "covering(name)[-1]",
            "name",
        ),
    ),
    Mutant(
        "lost_numbers_replaced",
        "The numbers that were found lost for an abandoned attempt are never reported to their sender.",
        Edit("middleware/state/host_rules.py", "after_loss", "incarnation == update.incarnation", "False"),
    ),
    Mutant(
        "end_told_to_abandoned_attempt",
        "The end of a lost station's subscriptions is reported only to an attempt that the host has given up.",
        Edit(
            "middleware/custody/arrival.py",
            "Arrival._preparation",
            "state.epoch < state.all_ended_in <= hello.last_epoch",
            "False",
        ),
    ),
    Mutant(
        "erased_stays_online",
        "A late entry about an old session leaves an erased host online at one station.",
        Edit("middleware/delivery/presence.py", "Presence.erased", "", "return"),
    ),
    Mutant(
        "own_live_outlasts_successor",
        "A live message that waits at its own station follows a message that its sender has sent after a failover.",
        Edit("middleware/live/service.py", "Live.deliver_predecessors", "self._overtake(past.horizon)", "pass"),
    ),
    Mutant(
        "refused_timestamp_ignored",
        "A retained message that one station refuses and another accepts replaces a later one.",
        Edit("middleware/custody/uplink.py", "Uplink._write_entry", "station.merge_clock(timestamp)", "pass"),
    ),
    Mutant(
        "old_offline_ends_stand_in",
        "An outdated offline entry keeps the other stations from publishing the host as offline after a failure.",
        Edit("middleware/delivery/presence.py", "Presence.placed", "value is None or value.is_offline", "True"),
    ),
    Mutant(
        "join_dropped_uninformed",
        "The session of a device whose binding is still on its way is deleted without a trace.",
        Edit(
            "middleware/custody/expiry.py",
            "Expiry._cause",
            "is_informed and self._away_too_long(record)",
            "self._away_too_long(record)",
        ),
    ),
    Mutant(
        "hidden_refusals_unlisted",
        "A refused message keeps the receipt `stored` if its sender expires before the refusal arrives.",
        Edit("middleware/state/refusals.py", "skipped_refusals", "", "return set()"),
    ),
    Mutant(
        "joiner_keeps_forgotten_host",
        "A station that joins while the others forget a host keeps that host's state and presence.",
        Edit("middleware/membership/snapshot.py", "_Part.add_hosts", "version[1] in station.topics.closed", "False"),
    ),
    Mutant(
        "corrected_clock_forgotten",
        "A message with the timestamp of a clock that has since been corrected replaces the sender's next one.",
        Edit("middleware/live/skew.py", "SkewCheck.recent_clock", "", "return self.fastest_clock()"),
    ),
)
