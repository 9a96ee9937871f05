"""Mutants of the station core: custody, delivery, live messages, membership and shared state."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

MUTANTS = (
    Mutant(
        "late_data",
        "The former station accepts DATA of the old session after it has reported the host's position.",
        Edit("middleware/custody/handoff.py", "Handoff.answer", "self.sessions.end(other)", "pass"),
    ),
    Mutant(
        "no_epoch",
        "A HELLO or handoff request with an old epoch is accepted.",
        Edit("middleware/custody/handoff.py", "Handoff.answer", "request.epoch <= highest", "False"),
        Edit("middleware/custody/admission.py", "Admission._refuse", "frame.epoch <= highest", "False"),
    ),
    Mutant(
        "save:moved",
        "The host's final cursor is not written to disk before STATE is sent.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._close",
            "station.save(record, *writes)",
            "station.add(record)\nif writes:\n    station.persist(*writes)",
        ),
    ),
    Mutant(
        "no_sent",
        "STATE omits the host's causal past, so the new station admits the host before it has delivered that.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._state",
            "merged(past, record.stream.past)",
            "past if is_local else ()",
        ),
    ),
    Mutant(
        "no_taken",
        "The hosts' sequence numbers are not preserved when their log entries are dropped.",
        Edit("middleware/custody/retention.py", "Retention._evict", "self._save_numbers(senders)", "[]"),
    ),
    Mutant(
        "no_spool",
        "Entries never move to the backlog, so absent hosts hold them in memory forever.",
        Edit("middleware/custody/retention.py", "Retention._evict", "position > old", "True"),
    ),
    Mutant(
        "no_acked",
        "Entries are deleted although hosts have not acknowledged them.",
        Edit("middleware/custody/retention_limits.py", "RetentionLimits._active_state", "", "return None"),
    ),
    Mutant(
        "claim_c_old",
        "A cursor from an older session is applied to the positions of the newest one.",
        Edit("middleware/custody/handoff.py", "Handoff._close", "request.last_epoch == record.session_epoch", "True"),
    ),
    Mutant(
        "save:open",
        "A custody record is not written to disk before WELCOME.",
        Edit(
            "middleware/custody/sessions.py",
            "Sessions.open",
            "station.save(record, *writes)",
            "station.add(record)\nif writes:\n    station.persist(*writes)",
        ),
    ),
    Mutant(
        "strip_open",
        "Subscription permissions are not checked when a session opens.",
        Edit(
            "middleware/custody/arrival.py",
            "Arrival._preparation",
            "ends.values()",
            "()",
        ),
    ),
    Mutant(
        "save:confirm",
        "The confirmation of a session is not written to disk.",
        Edit("middleware/custody/sessions.py", "Sessions.confirm", "station.save(record)", "station.add(record)"),
    ),
    Mutant(
        "order_anew",
        "Unacknowledged entries are reordered by the new station instead of keeping the order in which they were sent.",
        Edit("middleware/custody/replay.py", "spool_in_flight", "", "return []"),
    ),
    Mutant(
        "hole",
        "A header-only entry is skipped instead of blocking the host's stream until its body arrives.",
        Edit(
            "middleware/delivery/downlink.py",
            "Downlink._next_entries",
            "self.bodies.fetch(record, position - 1)",
            "continue",
        ),
    ),
    Mutant(
        "origin_alone",
        "A missing body is requested only from its origin, never from another holder.",
        Edit("middleware/delivery/bodies.py", "Bodies._target", "wanted.tries >= 2", "False"),
    ),
    Mutant(
        "one_lacks",
        "A body is declared lost as soon as one station lacks it.",
        Edit("middleware/delivery/bodies.py", "Bodies._body", "{peer}", "set(station.fifo.peers)"),
    ),
    Mutant(
        "mail_shared",
        "A host with a direct message receives only the shared broadcast frame.",
        Edit(
            "middleware/delivery/downlink.py",
            "Downlink._groups",
            "on_topic = self._topic_positions",
            "if broadcast:\n    groups = {(prev, (), 0): channels for (prev, _, _), channels in groups.items()}\n...",
        ),
    ),
    Mutant(
        "ret_always",
        "A retained message is delivered with the subscription even if it still follows in the stream.",
        Edit(
            "middleware/state/retained.py",
            "RetainedMessages.for_subscription",
            "before or has_passed(value.slot, value.n)",
            "True",
        ),
    ),
    Mutant(
        "overlap_in_table",
        "A message in memory is delivered once for its own topic and once for the wildcard.",
        Edit("middleware/state/stream.py", "_once", "", "yield from entries"),
    ),
    Mutant(
        "overlap_in_backlog",
        "A message in the backlog is delivered once for its own topic and once for the wildcard.",
        Edit("middleware/state/stream.py", "_from_backlog", "position == previous", "False"),
    ),
    Mutant(
        "wildcard_not_kept",
        "Messages on the members of a family are not kept for the subscribers of its wildcard.",
        Edit(
            "middleware/custody/retention_limits.py", "RetentionLimits._inherited_limit", "", "return self._any_topic"
        ),
    ),
    Mutant(
        "pages_from_start",
        "A wildcard's retained messages start again from the first in every session.",
        Edit("middleware/state/session.py", "Pages.resuming", "Transfer(number, after)", "Transfer(number)"),
    ),
    Mutant(
        "pages_unbounded",
        "A station sends a wildcard's retained messages without regard to the host's window.",
        Edit("middleware/state/session.py", "Pages.has_credit", "", "return True"),
    ),
    Mutant(
        "no_notice",
        "A host is not notified that a subscription was revoked.",
        Edit("middleware/delivery/subscriptions.py", "Subscriptions.report_ended", "", "return"),
    ),
    Mutant(
        "live_floor",
        "A live message does not wait for the durable messages that precede it.",
        Edit("middleware/live/pending.py", "FloorQueue.blocker", "", "return None"),
    ),
    Mutant(
        "live_told",
        "The refusal of a live message is sent to a later session of its host.",
        Edit("middleware/live/pending.py", "OwnQueue.report_drop", "self._station.is_open(own.session)", "True"),
    ),
    Mutant(
        "live_own",
        "A live message that waits at its origin is delivered again to a host that has received it elsewhere.",
        Edit("middleware/live/pending.py", "OwnQueue.overtake", "", "return 0"),
    ),
    Mutant(
        "live_frozen",
        "The live service does not restart after a step of the station's own clock.",
        Edit("middleware/live/service.py", "Live.follow", "step > station.settings.live_skew", "False"),
    ),
    Mutant(
        "live_unheld",
        "A station holds no horizon, neither after a step of its clock nor while its clock is wrong.",
        Edit("middleware/live/tags.py", "HeldHorizon.hold", "", "return"),
    ),
    Mutant(
        "live_step",
        "Tags sent after a step of the station's clock do not cover the live messages from before the step.",
        Edit("middleware/live/service.py", "Live.follow", "self.core.bound(station.now + before)", "0"),
    ),
    Mutant(
        "live_wrong_clock",
        "A station judges the expiry of other stations' tags by a clock that it knows to be wrong.",
        Edit("middleware/live/service.py", "Live._hold_if_clock_is_wrong", "", "return"),
    ),
    Mutant(
        "live_front",
        "A host that is still catching up receives live messages.",
        Edit(
            "middleware/live/service.py",
            "Live._deliver",
            "end = self._downlink.places.end_of(channel)",
            "...\nif end is None:\n    end = self._downlink.places.sent_to(station.channels[channel])",
        ),
    ),
    Mutant(
        "live_pair",
        "A live message is delivered after a successor from a station with a fast clock.",
        Edit("middleware/live/service.py", "Live._deliver", "cast.stamp + cast.delta < self.core.newest", "False"),
    ),
    Mutant(
        "live_settle",
        "A durable message does not settle the live messages that precede it, so they can follow it.",
        Edit(
            "middleware/live/service.py",
            "Live.deliver_predecessors",
            "past != NOTHING and row.slot != self.station.own",
            "False",
        ),
    ),
    Mutant(
        "live_state",
        "STATE omits the live messages that the host may have received.",
        Edit("middleware/live/service.py", "Live.extensions", "past == NOTHING", "True"),
    ),
    Mutant(
        "no_shift",
        "The successor does not translate the stream positions of the drained station.",
        Edit("middleware/membership/drain.py", "Drain._arrived", "image.shift + shift", "0"),
    ),
    Mutant(
        "late_member",
        "A station does not adopt new members from the views of its peers.",
        Edit(
            "middleware/membership/group.py",
            "Group.learn",
            "view = _with_members(view, reported.members)",
            "pass",
        ),
    ),
    Mutant(
        "serve_early",
        "A joining station serves hosts before all members count it.",
        Edit(
            "middleware/membership/group.py",
            "Group._try_begin_serving",
            "all(reported is not None and known <= set(reported.members) for reported in views)",
            "True",
        ),
    ),
    Mutant(
        "f_not_awaited",
        "The host of a lost station is admitted before everything that it may have received has arrived.",
        Edit("middleware/custody/recovery.py", "past_of_lost_stations", "", "return ()"),
    ),
    Mutant(
        "p_sum",
        "Presence values are ordered by clock instead of by attempt.",
        Edit("middleware/state/retained.py", "order_of", "row.kind in PRESENCE_KINDS", "False"),
    ),
    Mutant(
        "ret_last",
        "The retained message is the last one that arrived instead of the newest.",
        Edit(
            "middleware/state/retained.py",
            "RetainedMessages.placed",
            "before is not None and order <= before.order",
            "False",
        ),
    ),
    Mutant(
        "ret_pos_only",
        "A retained message that the host skipped at its former station is not delivered with the subscription.",
        Edit(
            "middleware/state/retained.py",
            "RetainedMessages.for_subscription",
            "has_passed(value.slot, value.n)",
            "False",
        ),
    ),
    Mutant(
        "join_by_clock",
        "Incarnations are ordered by station clocks instead of by join order.",
        Edit("middleware/state/station.py", "StationState.bind_row", "row.number", "row.hlc"),
    ),
    Mutant(
        "no_generation",
        "Join orders can be lower than those that a lost station has assigned.",
        Edit("middleware/state/station.py", "StationState.next_join_order", "len(self.view.final)", "0"),
    ),
    Mutant(
        "own_split",
        "A log entry and the change of a record that belongs to it are written in two steps.",
        Edit(
            "middleware/state/station.py",
            "StationState.write_row",
            "self.persist(PutRow(row), *more)",
            "for write in (*more, PutRow(row)):\n    self.persist(write)",
        ),
    ),
    Mutant(
        "no_subs",
        "Subscription changes in the log are not applied to a host's subscriptions.",
        Edit("middleware/state/host_rules.py", "applied", "", "return subs"),
    ),
    Mutant(
        "sub_local",
        "A subscription also covers the entries before its position in the stream.",
        Edit("middleware/state/stream.py", "_from_table", "(sub, change.position)", "(sub, 0)"),
    ),
    Mutant(
        "ckpt_no_subs",
        "A subscription change that the host's floor has passed is not applied to its state.",
        Edit(
            "middleware/state/host_rules.py",
            "_apply_covered_changes",
            "applied(dict(state.subs), covered)",
            "state.subs",
        ),
    ),
    Mutant(
        "no_keep",
        "A draining station does not hand over the bodies that only it has.",
        Edit("middleware/membership/kept_bodies.py", "KeptBodies.is_complete", "", "return True"),
        Edit("middleware/membership/kept_bodies.py", "KeptBodies.offer", "", "return False"),
    ),
    Mutant(
        "strip_subs_only",
        "A revocation leaves spooled entries of the subscription in place.",
        Edit("middleware/delivery/subscriptions.py", "Subscriptions.drop_revoked", "", "return []"),
    ),
    Mutant(
        "no_dead",
        "A subscription does not end when its permission is revoked.",
        Edit("middleware/delivery/subscriptions.py", "Subscriptions.revoke_denied", "", "return"),
    ),
    Mutant(
        "live_number",
        "A live message is accepted before the durable messages that its host sent earlier.",
        Edit(
            "middleware/live/service.py",
            "Live.accept",
            "frame.number > station.registry.accepted(session.host_id)",
            "False",
        ),
    ),
    Mutant(
        "no_guard",
        "Nothing is kept for the hosts of a lost station.",
        Edit(
            "middleware/custody/retention_limits.py",
            "RetentionLimits._active_state",
            "state.has_expired",
            "state.has_expired or state.home in self._station.view.lost",
        ),
    ),
    Mutant(
        "past_not_awaited",
        "A host is admitted before the entries that it may have received or sent are delivered.",
        Edit(
            "middleware/custody/admission.py",
            "Admission._proceed",
            "self.station.has_delivered(self._past(attempt))",
            "attempt.former != self.station.own or self.station.has_delivered(self._past(attempt))",
        ),
    ),
    Mutant(
        "evict_split",
        "Entries leave the log before they are written to the backlog.",
        Edit(
            "middleware/custody/retention.py",
            "Retention._evict",
            "station.persist(*writes, *(DropRows(slot, n) for slot, n in floors))",
            "station.persist(*(DropRows(slot, n) for slot, n in floors))\nstation.persist(*writes)",
        ),
    ),
    Mutant(
        "gap_unreported",
        "A host that returns after an expiry is not notified of the gap.",
        Edit("middleware/custody/arrival.py", "Arrival._has_expired", "", "return False"),
    ),
    Mutant(
        "gap_forgotten",
        "A gap is reported only in the first WELCOME after an expiry, which the host may miss.",
        Edit("middleware/custody/arrival.py", "Arrival._has_expired", "", "return state.has_expired"),
        Edit("middleware/custody/handoff.py", "Handoff._state", "record.gap", "False"),
    ),
    Mutant(
        "no_trim",
        "The backlog keeps entries that nobody needs.",
        Edit("middleware/custody/retention.py", "Retention._trim", "", "return"),
    ),
    Mutant(
        "no_tick_budget",
        "One tick publishes the progress of all hosts.",
        Edit("middleware/custody/progress.py", "ProgressPublisher.publish_touched", "HOSTS_PER_ENTRY", "None"),
    ),
    Mutant(
        "no_read_budget",
        "One tick serves all hosts that read the backlog.",
        Edit("middleware/delivery/downlink.py", "Downlink._serve_due", "entries_left > 0 and bytes_left > 0", "True"),
    ),
    Mutant(
        "slow_unbounded",
        "An attached host that acknowledges nothing holds its queues for ever.",
        Edit(
            "middleware/custody/expiry.py",
            "Expiry._limit_exceeded",
            "",
            "if record.channel is not None:\n    return None",
        ),
    ),
)
