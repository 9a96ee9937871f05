"""Mutants that undo the fix of a bug that the simulator once found.

Six more such mutants are listed with their area: order_anew, held_not_claimed, no_generation, p_of_former, ready_by_ack
and p_older.
"""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

MUTANTS = (
    Mutant(
        "unconfirmed_join_counts",
        "An unconfirmed join prevents the host of a lost station from being reported offline.",
        Edit("middleware/delivery/presence.py", "Presence._publish_for_ended", "not r.join", "True"),
        # The rule that p_of_former breaks covers this case too.
        Edit("middleware/delivery/presence.py", "Presence._is_away", "attempt[0] < record.order", "False"),
    ),
    Mutant(
        "custody_outlives_leave",
        "Custody that arrives after its host has left never ends, so two stations query each other forever.",
        Edit("middleware/custody/retention.py", "Retention.collect", "station.has_left(record.host_id[0])", "False"),
    ),
    Mutant(
        "cancel_is_final",
        "The cancellation of an unconfirmed session ends the membership of its host.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._drop_unconfirmed",
            "self.sessions.end_session(record)",
            "self.sessions.end_session(record, final=True)",
        ),
    ),
    Mutant(
        "earlier_sessions_forgotten",
        "Unacknowledged entries that were sent in an earlier session lose their order in a handoff.",
        Edit("middleware/delivery/bodies.py", "Bodies.spool_in_flight", "record.sent_before", "record.sent"),
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._request",
            "self.sessions.apply_cursor(record, frame.last_epoch, frame.cursor)",
            "in_force = frame.last_epoch == record.session_epoch and not record.closed\n...",
        ),
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._request",
            "has_subscription_in_flight(station, record)",
            "in_force and has_subscription_in_flight(station, record)",
        ),
    ),
    Mutant(
        "former_end_reported",
        "The end of a former subscription is reported to an application that has subscribed again.",
        Edit("middleware/mobile_host/inbox.py", "Inbox._is_former", "", "return False"),
        Edit("middleware/state/stream.py", "advance", "name in subscribed", "False"),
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
        "claim_superseded_early",
        "The retention hold for the host of a lost station ends before the host has caught up at its new station.",
        Edit("middleware/membership/recovery.py", "Recovery._correct_claims", "record.ready", "True"),
    ),
    Mutant(
        "abandoned_join_kept",
        "After a crash, the record of a join remains although its host has joined at another station.",
        Edit(
            "middleware/custody/retention.py",
            "Retention.collect",
            "station.bound_order(record.host_id) is not None",
            "False",
        ),
    ),
    Mutant(
        "unknown_presence_denied",
        "The permission checker treats the presence of a host that the station does not know yet as denied.",
        Edit(
            "middleware/simulator/checkers/topic_revocation.py",
            "check_permissions",
            "name.startswith(PRESENCE_PREFIX)",
            "False",
        ),
    ),
)
