"""Pinned simulator runs: one killing seed for each fault, and the faults that are expected to survive.

A fault is a mutant from `patches/` or a disk fault of the simulator. Mutants that need a rare interleaving are killed
by directed tests instead. To replace a seed, run `python -m tests.mutation NAME`.
"""

from __future__ import annotations

from tests.mutation.runs import SINGLE_ITEM, Kill, Survivor

# ---- options ----

NO_FAMILY = {"family": 0.0, "catch_up": 0, "packs": 0.0}
"""Only ordinary topics and single messages are used, and a station starts with its whole configuration."""
HEADER_ONLY = {"header_bytes": 1, "strips_for_all": True, "copies": 1}
"""Every body of a direct message must be pulled."""
TOKENLESS = {**NO_FAMILY, "tokenless": 1.0, "upgrades": False, "header_bytes": 0}
"""No host gets a resume token."""
HOST_CRASHES = {**NO_FAMILY, "kill_per_effect": 0.05}
STATION_CRASHES = {**NO_FAMILY, "crash_per_effect": 0.05, "one_by_one": True}
ABSENCES = {**NO_FAMILY, "naps_count": 8, "spool_grace": 10_000}
HANDOFFS = {**NO_FAMILY, "hops_count": 40}
HANDOFF_STORM = {**NO_FAMILY, "hops_count": 60, "storm": 0.7}
REPLAYS = {**TOKENLESS, "lazy": 1.0, "hops_count": 40, "crashes_count": 6}
"""Hosts without a resume token move with unacknowledged messages, which stations must spool."""
JOINS = {**NO_FAMILY, "added_count": 6, "crash_per_effect": 0.03, "stations": 3}
DRAINS = {**HANDOFF_STORM, "radio_loss": 0.1, "stations": 3, "retired_count": 4, "lost_count": 0, "added_count": 2}
FOUR_STATIONS = {**NO_FAMILY, "stations": 4, "retired_count": 0, "added_count": 0, "wired_loss": 0.3}
LOSSES = {**FOUR_STATIONS, **HANDOFF_STORM, "radio_loss": 0.1, "lost_count": 2}
LATE_RESENDS = {
    "radio_delay": 1000,
    "naps_count": 10,
    "away": 0.6,
    "expiring": 1.0,
    "cuts_count": 30,
    "radio_loss": 0.2,
}

SLOW_LIVE = {
    "hops_count": 60,
    "storm": 0.0,
    "live": 120,
    "live_slow": 0.5,
    "live_loss": 0.0,
    "live_delta": 400_000,
    "wired_loss": 0.0,
    "partitions_count": 0,
    "crashes_count": 0,
    "crash_per_effect": 0.0,
    "full_per_write": 0.0,
    "kills_count": 0,
    "naps_count": 0,
    "radio_loss": 0.0,
    "cuts_count": 0,
    "freezes_count": 0,
    "duration": 1_500_000,
    "expiry": 0,
    "live_steps": 0,
}
"""Many handoffs and slow live frames, without other faults."""

CLUSTER_LOSS = {"story": "loss", "shape": "two", "rows": 30, "duration": 50_000}
CLUSTER_TAKEOVER = {**CLUSTER_LOSS, "story": "takeover"}

MAIL_CRASHES = {"story": "crashes", "crashes": 12}
MAIL_TORN_WRITES = {**MAIL_CRASHES, "crash_per_effect": 0.03}
MAIL_LOSSES = {
    "story": "lost",
    "lost": 2,
    "stations": 6,
    "pattern": "fanout",
    "messages": 80,
    "duration": 500_000,
    "delay": 200_000,
    "slow": 0.3,
    "loss": 0.3,
    "hearsay": 5_000,
}
"""Two of six stations are lost in dense traffic over slow links, and the others learn of it soon."""

TINY_DELTA = {"story": "plain", "delta": 8}
"""A delta of so few ticks that timestamps collide and messages arrive exactly at their deadline."""

# ---- faults that the simulator detects ----

KILLS = (
    # Causal delivery, custody and the agent.
    Kill("no_sent", "mixed", 21, "state lost", NO_FAMILY),
    Kill("no_acked", "mixed", 19, "order", NO_FAMILY),
    Kill("no_spool", "mixed", 19, "logs do not drain", NO_FAMILY),
    Kill("save:open", "mixed", 3, "state lost", NO_FAMILY),
    Kill("prev_ignored", "mixed", 1, "order", NO_FAMILY),
    Kill("delivered_forgotten", "upgrade", 16, "twice", TOKENLESS),
    Kill("late_ack_lost", "upgrade", 3, "twice", TOKENLESS),
    Kill("base_newest", "mixed", 19, "rows differ", NO_FAMILY),
    Kill("number_late", "mixed", 8, "lost", HOST_CRASHES),
    Kill("cursor_late", "upgrade", 1, "twice", {**HOST_CRASHES, **TOKENLESS}),
    Kill("buffer_kept", "mixed", 1, "twice", {**HANDOFFS, "lazy": 1.0}),
    Kill("claim_c_old", "mixed", 1, "state lost", {**ABSENCES, "storm": 0.7, "radio_loss": 0.1}),
    Kill("token_given_ignored", "failover", 1, "order"),
    Kill("lifetime_ignored", "ttl", 14, "late"),
    Kill("expired_on_arrival", "ttl", 1, "stalled by an outage"),
    Kill("lifetime_restarts", "ttl", 3, "late", LATE_RESENDS),
    Kill("sent_message_expires", "ttl", 15, "expired wrongly"),
    Kill("hole", "upgrade", 9, "order", HEADER_ONLY),
    # A station writes a log entry before it acknowledges the entry, a position before it sends the entry to a host,
    # a host's state with the entry that changes it, a record before WELCOME or STATE, and a spool with its record.
    Kill("disk:PutRow", "mixed", 1, "false rollback", NO_FAMILY),
    Kill("late:PutRow", "mixed", 1, "false rollback", NO_FAMILY),
    Kill("unknown_run_accepted", "rollback", 19, "silent loss", {}),
    Kill("receipts_unproven", "rollback", 27, "silent loss", {}),
    Kill("disk:PlaceRow", "mixed", 20, "logs do not drain", NO_FAMILY),
    Kill("disk:PutRecord", "mixed", 24, "state lost", NO_FAMILY),
    Kill("disk:PutHostState", "mixed", 59, "gap without cause", NO_FAMILY),
    Kill("disk:DropRecord", "mixed", 1, "no quiescence", NO_FAMILY),
    Kill("disk:SpoolAdd", "upgrade", 1, "order", REPLAYS),
    Kill("disk:PutHost", "mixed", 1, "state lost", {**STATION_CRASHES, "late_hosts": 3}),
    Kill("late:PlaceRow", "mixed", 1, "false rollback", {**NO_FAMILY, "crashes_count": 10}),
    Kill("split:PutRecord", "upgrade", 18, "order", {**TOKENLESS, "crash_per_effect": 0.05, "wipes_count": 4}),
    # An agent saves its incarnation, outbox, session and acknowledgements before the frames that depend on them.
    Kill("agent-disk:Queued", "mixed", 5, "state lost", NO_FAMILY),
    Kill("agent-late:Queued", "mixed", 19, "order", NO_FAMILY),
    Kill("agent-disk:Packed", "failover", 11, "twice"),
    Kill("agent-disk:PackAcked", "mixed", 1, "twice", {"packs": 0.5, "lazy": 1.0, "kills_count": 12}),
    Kill("agent-disk:Sent", "mixed", 9, "state lost", NO_FAMILY),
    Kill("agent-disk:Acked", "mixed", 6, "state lost", NO_FAMILY),
    Kill("agent-late:Acked", "mixed", 14, "state lost", NO_FAMILY),
    Kill("agent-disk:NewIncarnation", "mixed", 5, "twice", NO_FAMILY),
    Kill("agent-disk:Welcomed", "few", 6, "lost", NO_FAMILY),
    Kill("agent-late:Sent", "mixed", 6, "state lost", {**HOST_CRASHES, "hops_count": 60}),
    Kill("agent-late:Welcomed", "few", 3, "state lost", {**HOST_CRASHES, "hops_count": 60}),
    Kill("agent-disk:LateAck", "upgrade", 1, "twice", {**HANDOFFS, **TOKENLESS, "lazy": 1.0, "kill_per_effect": 0.02}),
    # Subscriptions, retained messages and presence.
    Kill("no_subs", "topics", 1, "order", NO_FAMILY),
    Kill("sub_local", "topics", 6, "not subscribed", NO_FAMILY),
    Kill("ckpt_no_subs", "topics", 3, "no quiescence", NO_FAMILY),
    Kill("ret_always", "topics", 12, "order", NO_FAMILY),
    Kill("ret_last", "topics", 21, "no quiescence", NO_FAMILY),
    Kill("no_notice", "topics", 110, "no quiescence", {**NO_FAMILY, "rights_count": 15}),
    Kill("p_sum", "topics", 8, "logs do not drain", NO_FAMILY),
    # Retained messages are durable.
    Kill("disk:PutLast", "topics", 1, "no quiescence", NO_FAMILY),
    Kill("late:PutLast", "topics", 8, "logs do not drain", {**NO_FAMILY, "crashes_count": 10}),
    # These faults leave a stored reference to a missing payload, so the station cannot restart.
    Kill("disk:SpoolTrim", "upgrade", 1, "KeyError", REPLAYS, raised_in="spools.py"),
    Kill("disk:PutItems", "topics", 203, "KeyError", NO_FAMILY, raised_in="retained.py"),
    # An entry leaves the log in the commit that puts it into the backlog. A restart would otherwise put it there twice.
    Kill("split:DropRows", "few", 7, "KeyError", raised_in="backlog.py"),
    # Stations that join, are drained or are lost.
    Kill("late_member", "group", 4, "logs do not drain", NO_FAMILY),
    Kill("no_third_party", "group", 3, "no quiescence", LOSSES),
    Kill("no_taken", "group", 1, "false rollback", {**LOSSES, "wired_loss": 0.0}),
    Kill("no_copies", "group", 21, "acknowledged and lost", {**FOUR_STATIONS, "lost_count": 1, "copies": 2}),
    Kill("no_shift", "upgrade", 21, "state lost", {**DRAINS, **TOKENLESS}),
    # Views, snapshots and records in handover are durable.
    Kill("disk:PutView", "group", 2, "not quiet", NO_FAMILY),
    Kill("disk:PutStreams", "group", 29, "false rollback", NO_FAMILY),
    Kill("disk:DropHeld", "group", 3, "no quiescence", {**DRAINS, "crash_per_effect": 0.02}),
    # Stations in clusters.
    Kill("own_for_all", "composite", 1, "not stable"),
    Kill("stable_for_all", "composite", 3, "not known stable"),
    Kill("views_near", "composite", 2, "logs do not drain"),
    Kill("any_mark", "composite", 17, "not stable"),
    # Live messages among durable ones.
    Kill("live_floor", "mixed-live", 6, "live order", NO_FAMILY),
    Kill("live_front", "mixed-live", 6, "live order", NO_FAMILY),
    Kill("live_number", "mixed-live", 6, "live order", NO_FAMILY),
    Kill("live_settle", "mixed-live", 6, "live order", NO_FAMILY),
    Kill("live_last", "mixed-live", 6, "live order", NO_FAMILY),
    # Delta-causal delivery, under both rules for truncated tags.
    Kill("no_merge", "live", 3, "tag", {"story": "plain", "rule": "horizon"}),
    Kill("no_merge", "live", 3, "tag", {"story": "plain", "entries_max": 2, "rule": "paper"}),
    Kill("cut_ignored", "live", 1, "causal order", {"story": "plain", "entries_max": 1, "rule": "horizon"}),
    Kill("cut_ignored", "live", 1, "causal order", {"story": "plain", "entries_max": 1, "rule": "paper"}),
    Kill("no_quarantine", "live", 1, "tag", {"story": "restarts", "rule": "horizon"}),
    Kill("no_quarantine", "live", 1, "tag", {"story": "restarts", "entries_max": 2, "rule": "paper"}),
    Kill("deadline_inclusive", "live", 3, "causal order", {**TINY_DELTA, "rule": "horizon"}),
    Kill("deadline_inclusive", "live", 3, "causal order", {**TINY_DELTA, "entries_max": 2, "rule": "paper"}),
    Kill("stamp_only", "live", 3, "causal order", {**TINY_DELTA, "rule": "horizon"}),
    Kill("stamp_only", "live", 3, "causal order", {**TINY_DELTA, "entries_max": 2, "rule": "paper"}),
    Kill("equal_stamps", "live", 1, "timestamp", {**TINY_DELTA, "rule": "horizon"}),
    Kill("equal_stamps", "live", 1, "timestamp", {**TINY_DELTA, "entries_max": 2, "rule": "paper"}),
    Kill("raw_stamps", "live", 1, "timestamp", {"story": "skew", "rule": "horizon"}),
    Kill("raw_stamps", "live", 1, "timestamp", {"story": "skew", "entries_max": 2, "rule": "paper"}),
    Kill("late_at_poll", "live", 2, "held past deadline", {"story": "timers", "rule": "horizon"}),
    Kill("late_at_poll", "live", 1, "held past deadline", {"story": "timers", "entries_max": 2, "rule": "paper"}),
    Kill("duplicates_taken", "live", 1, "delivered twice", {"story": "loss", "rule": "horizon"}),
    Kill("duplicates_taken", "live", 1, "delivered twice", {"story": "loss", "entries_max": 2, "rule": "paper"}),
    Kill("ahead_taken", "live", 1, "ahead", {"story": "leaps", "mad": True, "rule": "horizon"}),
    Kill("ahead_taken", "live", 1, "ahead", {"story": "leaps", "mad": True, "entries_max": 2, "rule": "paper"}),
    Kill("clock_back", "live", 1, "dropped", {"story": "leaps", "rule": "horizon"}),
    Kill("clock_back", "live", 1, "dropped", {"story": "leaps", "entries_max": 2, "rule": "paper"}),
    Kill("any_delta", "live", 3, "dropped", {"story": "delta", "rule": "horizon"}),
    Kill("any_delta", "live", 3, "dropped", {"story": "delta", "entries_max": 2, "rule": "paper"}),
    # Causal unicast.
    Kill("ack_early", "cmd", 5, "false rollback report", {"story": "crashes", "crash_per_effect": 0.03}),
    Kill("deliverable_limited", "cmd", 1, "not delivered", {"story": "limits", "held_bytes_max": 0}),
    Kill("duplicates_silent", "cmd", 3, "not delivered", {"loss": 0.3}),
    Kill("supersede_early", "cmd", 1, "order", MAIL_LOSSES),
    Kill("held_unseen", "cmd", 1, "order", MAIL_LOSSES),
    Kill("retired_recorded", "cmd", 1, "record of retired station", MAIL_LOSSES),
    Kill("retired_awaited", "cmd", 1, "matrix", MAIL_LOSSES),
    # Counters, s-records, outbox, held mail and inbox are written in one atomic, durable step.
    Kill("disk:PutCount", "cmd", 1, "number", MAIL_CRASHES),
    Kill("late:PutCount", "cmd", 1, "number", MAIL_CRASHES),
    Kill("split:PutCount", "cmd", 3, "record of unknown mail", MAIL_TORN_WRITES),
    Kill("disk:PutSRecord", "cmd", 3, "record missing", MAIL_CRASHES),
    Kill("late:PutSRecord", "cmd", 3, "record missing", MAIL_CRASHES),
    Kill("split:PutSRecord", "cmd", 3, "record of unknown mail", MAIL_TORN_WRITES),
    Kill("split:DropSRecord", "cmd", 110, "counted before delivery", MAIL_TORN_WRITES),
    Kill("disk:PutOutgoing", "cmd", 1, "not delivered", MAIL_CRASHES),
    Kill("late:PutOutgoing", "cmd", 1, "not delivered", MAIL_CRASHES),
    Kill("split:PutOutgoing", "cmd", 3, "record of unknown mail", MAIL_TORN_WRITES),
    Kill("disk:PutHeldMail", "cmd", 4, "matrix", MAIL_CRASHES),
    Kill("late:PutHeldMail", "cmd", 4, "matrix", MAIL_CRASHES),
    Kill("disk:DropHeldMail", "cmd", 13, "matrix", MAIL_CRASHES),
    Kill("late:DropHeldMail", "cmd", 28, "matrix", MAIL_CRASHES),
    Kill("split:DropHeldMail", "cmd", 109, "record of unknown mail", MAIL_TORN_WRITES),
    Kill("disk:PutInbox", "cmd", 3, "position", MAIL_CRASHES),
    Kill("late:PutInbox", "cmd", 3, "position", MAIL_CRASHES),
    Kill("split:PutInbox", "cmd", 107, "counted before delivery", MAIL_TORN_WRITES),
    Kill("disk:DropInbox", "cmd", 3, "read again", MAIL_CRASHES),
    Kill("late:DropInbox", "cmd", 3, "read again", MAIL_CRASHES),
    # LAN update.
    Kill("no_start_exchange", "lan", 2, "not converged", {"story": "plain"}),
    Kill("raw_clock", "lan", 1, "version regressed", {"story": "clocks"}),
    Kill(
        "no_boot",
        "lan",
        16,
        "version conflict",
        {"story": "backup", "clock_back": True, "old_backups": 0, "young_backups": 2},
    ),
    Kill(
        "never_stale",
        "lan",
        6,
        "deleted key resurrected",
        {"story": "backup", "old_backups": 2, "young_backups": 0, "purges": True},
    ),
    Kill("former_speaks", "lan", 17, "not converged", {"story": "night"}),
    Kill("no_repeat", "lan", 1, "not converged", {"story": "partition"}),
    Kill("stale_relays", "lan", 1, "stale entry sent", {"story": "night"}),
    # An entry is durable before it is acknowledged, and so is the time at which the node was last up to date.
    Kill("late:PutEntry", "lan", 16, "holders shrank", {"story": "plain"}),
    Kill("disk:PutAlive", "lan", 20, "update late", {"story": "plain", "purges": True}),
    Kill("disk:PutEntry", "lan", 1, "not caught up", {"story": "plain"}),
    # Catching up.
    Kill("mark_before_entries", "lan", 21, "not caught up", {}),
    Kill("drops_unnumbered", "lan", 31, "not caught up", {}),
    Kill("mark_after_gap", "lan", 33, "not caught up", {}),
    Kill("offer_unsent", "lan", 181, "not caught up", {}),
    Kill("mixture_spreads", "lan", 5, "not caught up", {}),
    Kill("disk:PutIncomplete", "lan", 5, "not caught up", {}),
    Kill("denial_unchecked", "topics", 1, "ended without cause", {}),
    # The LOP reference protocol.
    Kill("gack_on_receipt", "clusters", 1, "level 2 early", CLUSTER_LOSS),
    Kill("own_ack_immediate", "clusters", 1, "level 2 early", CLUSTER_LOSS),
    Kill("own_ack_local", "clusters", 1, "level 2 early", {**CLUSTER_LOSS, "shape": "three-3"}),
    Kill("mincal_all", "clusters", 1, "unfinished", CLUSTER_LOSS),
    Kill("gw_window_global", "clusters", 1, "unfinished", {**CLUSTER_LOSS, "shape": "three-3", "relay_window": 1}),
    Kill("relay_all", "clusters", 1, "fifo order", {**CLUSTER_LOSS, "shape": "three-3"}),
    Kill("takeover_early", "clusters", 1, "fifo order", {**CLUSTER_TAKEOVER, "size": 3, "delay": 20_000}),
    Kill("no_lift", "clusters", 3, "level regressed", {**CLUSTER_TAKEOVER, "size": 3}),
    Kill("closed_uses_ack", "clusters", 6, "unfinished", CLUSTER_TAKEOVER),
    Kill(
        "standby_unheld",
        "clusters",
        1,
        "level 2 early",
        {**CLUSTER_TAKEOVER, "size": 3, "suspicion": False, "loss": 0.2},
    ),
    Kill(
        "untagged_claims",
        "clusters",
        1,
        "level 2 early",
        {
            "rows": 30,
            "duration": 50_000,
            "story": "addition",
            "shape": "flat",
            "size": 5,
            "additions": 2,
            "loss": 0.2,
            "tick": 2_000,
        },
    ),
    Kill(
        "stranded_lost",
        "clusters",
        39,
        "unfinished",
        {**CLUSTER_TAKEOVER, "size": 3, "rows": 40, "removals": 1, "takeovers": 1, "loss": 0.3, "suspicion": False},
    ),
    # The single-item reference protocol.
    Kill("no_recovery", SINGLE_ITEM, 1, "not passed on"),
    Kill("no_answer", SINGLE_ITEM, 1, "not passed on"),
    Kill("not_loaded", SINGLE_ITEM, 1, "store regressed"),
    Kill("single_item_raw_clock", SINGLE_ITEM, 1, "store regressed", {"skew": 1_000_000}),
    Kill("stamp_alone", SINGLE_ITEM, 4, "late", {"kind": "chain", "updates": 12, "skew": 1_000_000_000}),
)

DRIFTED_SEEDS = {
    7154: "order_anew",
    1204822: "no_generation",
    601869: "earlier_sessions_forgotten",
    800531: "former_end_reported",
    811499: "current_end_ignored",
    1703751: "unknown_presence_denied",
    2003300: "abandoned_join_kept",
}
"""Seeds of `topics` that once revealed a bug, each with the mutant that undoes the fix.

With the current simulator these seeds do not reach their bugs, so directed tests kill the mutants.
"""

# ---- faults that the simulator does not detect ----

FEW_SEEDS = range(1, 13)
GROUP_SEEDS = range(1, 9)
TOPIC_SEEDS = range(1, 13)
LAN_SEEDS = range(1, 13)
SMALL_SEEDS = range(1, 41)
PURGES = {"purges": True, "deletes": 0.5}

SURVIVORS = (
    # Rules that only save time, or that other rules imply.
    Survivor("own_stamps", "The entries of one origin are delivered in sequence anyway.", "few", FEW_SEEDS),
    Survivor("no_older_answer", "The comparison of digests finds the difference.", "lan", LAN_SEEDS, PURGES),
    # Writes that can be derived again after a restart.
    Survivor("disk:PutBody", "The body is pulled again.", "upgrade", FEW_SEEDS, HEADER_ONLY),
    Survivor("agent-disk:OutboxTrimmed", "The next WELCOME repeats the sequence number.", "few", FEW_SEEDS),
    Survivor("agent-disk:Told", "The notice is delivered again.", "few", FEW_SEEDS),
    Survivor(
        "disk:DropSnapshot",
        "The next snapshot replaces the remains of the previous one.",
        "group",
        GROUP_SEEDS,
        {**JOINS, "lost_count": 2},
    ),
    Survivor("disk:DropEntry", "All nodes hold the tombstone, so it is purged again.", "lan", LAN_SEEDS, PURGES),
    Survivor("disk:PutHistory", "The tombstone is accepted and purged again.", "lan", LAN_SEEDS, PURGES),
    Survivor("disk:DropSRecord", "A needless s-record only makes a header longer.", "cmd", SMALL_SEEDS, MAIL_CRASHES),
    Survivor("disk:DropOutgoing", "The mail is sent and acknowledged again.", "cmd", SMALL_SEEDS, MAIL_CRASHES),
    Survivor("disk:PutRetired", "The configuration repeats it at every start.", "cmd", SMALL_SEEDS, MAIL_CRASHES),
    Survivor(
        "disk:DropSRecord",
        "A needless s-record only makes a header longer.",
        "cmd",
        SMALL_SEEDS,
        {**MAIL_CRASHES, "story": "lost"},
    ),
    Survivor(
        "disk:DropOutgoing",
        "The mail is sent and acknowledged again.",
        "cmd",
        SMALL_SEEDS,
        {**MAIL_CRASHES, "story": "lost"},
    ),
    Survivor(
        "disk:PutRetired",
        "The configuration repeats it at every start.",
        "cmd",
        SMALL_SEEDS,
        {**MAIL_CRASHES, "story": "lost"},
    ),
    # Rules that random schedules do not need. Directed tests kill these faults.
    Survivor("disk:DropSpoolItems", "Every start deletes unreferenced payloads.", "upgrade", range(1, 3), REPLAYS),
    Survivor("no_relay", "Recovery and replies alone spread the update.", SINGLE_ITEM, SMALL_SEEDS),
    Survivor("sender_told", "It costs one needless send.", SINGLE_ITEM, SMALL_SEEDS),
    Survivor("source_left_out", "No store is rolled back in this scenario.", SINGLE_ITEM, SMALL_SEEDS),
    Survivor("range_late", "The next recovery makes up for lost replies.", SINGLE_ITEM, SMALL_SEEDS),
    Survivor("fixed_order", "Only one particular order of restarts makes an update late.", SINGLE_ITEM, SMALL_SEEDS),
)
