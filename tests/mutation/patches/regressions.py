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
)
