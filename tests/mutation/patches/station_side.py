"""Mutants of the station core: custody, delivery, live messages, membership and shared state."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

MUTANTS = (
    Mutant(
        "save:tombstone",
        "The tombstone of an expired host is not written to disk.",
        Edit(
            "middleware/custody/expiry.py",
            "Expiry.terminate",
            "station.save(record, *writes)",
            "station.add(record)\nif writes:\n    station.persist(*writes)",
        ),
        Edit(
            "middleware/custody/expiry.py",
            "Expiry.expire_promised",
            "station.save(record, *station.spools.trim(record, station.table.last_position))",
            "trimmed = station.spools.trim(record, station.table.last_position)\n"
            "station.add(record)\n"
            "if trimmed:\n"
            "    station.persist(*trimmed)",
        ),
    ),
    Mutant(
        "tomb_no_u",
        "A tombstone does not cover the messages that were already sent to the host.",
        Edit(
            "middleware/custody/expiry.py",
            "Expiry._make_tombstone",
            "record.base = merged(record.base, self.station.vector())",
            "pass",
        ),
    ),
    Mutant(
        "late_data",
        "The former station accepts DATA of the old session after it has handed custody over.",
        Edit("middleware/custody/handoff.py", "Handoff._request", "self.sessions.end_session(record)", "pass"),
        Edit(
            "middleware/custody/uplink.py",
            "Uplink.receive",
            "frame.epoch != record.session_epoch or record.state != 'open'",
            "(frame.epoch != record.session_epoch or record.state != 'open') "
            "and not isinstance(frame, (Data, TopicData))",
        ),
    ),
    Mutant(
        "no_cancel_push",
        "A station does not send CANCEL to the station whose handoff was overtaken.",
        Edit("middleware/custody/handoff.py", "Handoff._request", "former is not None", "False"),
        Edit("middleware/custody/sessions.py", "Sessions._own_custody", "former is not None", "False"),
    ),
    Mutant(
        "no_epoch",
        "A HELLO or handoff request with an old epoch is accepted.",
        Edit("middleware/custody/handoff.py", "Handoff._request", "frame.epoch <= record.highest_epoch", "False"),
        Edit("middleware/custody/sessions.py", "Sessions.hello", "frame.epoch <= highest", "False"),
    ),
    Mutant(
        "save:moved",
        "A record is not written as moved before STATE is sent.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._request",
            "station.save(record, *writes)",
            "station.add(record)\nif writes:\n    station.persist(*writes)",
        ),
    ),
    Mutant(
        "no_lastseq",
        "STATE omits the host's last sequence number, so the new station accepts a message twice.",
        Edit("middleware/custody/handoff.py", "Handoff._send_state", "record.last_number", "0"),
    ),
    Mutant(
        "no_sent",
        "STATE omits the vector timestamp SENT, so the host's next messages lose their causal past.",
        Edit("middleware/custody/handoff.py", "Handoff._send_state", "tuple(station.causal.sent)", "()"),
    ),
    Mutant(
        "moving_by_h",
        "ACCEPT releases all moved records of the host instead of the record of its own handoff.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._accept",
            "record = station.find_promised(host_id, (peer, epoch))",
            "...\n"
            "for other in list(station.records.get(host_id, {}).values()):\n"
            "    if other.state == 'moved' and other is not record:\n"
            "        station.drop(other)",
        ),
    ),
    Mutant(
        "save:deletion",
        "The deletion or completion of a custody record is not written to disk.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._accept",
            "station.save(record, *freed)",
            "station.add(record)\nif freed:\n    station.persist(*freed)",
        ),
        Edit(
            "middleware/membership/recovery.py",
            "Recovery._release_older",
            "station.save(record, *station.spools.trim(record, station.table.last_position))",
            "trimmed = station.spools.trim(record, station.table.last_position)\n"
            "station.add(record)\n"
            "if trimmed:\n"
            "    station.persist(*trimmed)",
        ),
        Edit("middleware/state/station.py", "StationState.drop", "freed = self.spools.clear(record)", "...\nreturn"),
    ),
    Mutant(
        "save:fallback",
        "A record that is reopened after NOREC is not written to disk.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._no_record",
            "self.station.save(record)",
            "self.station.add(record)",
        ),
    ),
    Mutant(
        "save:successor_spooled",
        "The successor's SPOOLED is not written to disk.",
        Edit(
            "middleware/custody/handoff.py", "Handoff._spooled", "self.station.save(record)", "self.station.add(record)"
        ),
    ),
    Mutant(
        "accept_on_state",
        "ACCEPT is sent on receipt of STATE, before the host has confirmed the new session.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._take_over",
            "self.sessions.open(record, pending.channel, hello, [*writes, PutClock(station.hlc)])",
            "...\nstation.send_to_peer(pending.former, Accept(state.host_id, state.epoch))",
        ),
    ),
    Mutant(
        "no_shown",
        "The last published presence of a host is not transferred with custody.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._take_over",
            "station.merge_clock(state.hlc)",
            "record.set_published_presence(None)\n...",
        ),
    ),
    Mutant(
        "save:released",
        "The receipt of RELEASED is not written to disk.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._released",
            "self.station.save(record)",
            "self.station.add(record)",
        ),
        Edit(
            "middleware/membership/recovery.py",
            "Recovery._settle",
            "self.station.save(record)",
            "self.station.add(record)",
        ),
    ),
    Mutant(
        "save:expiry_acked",
        "The acknowledgement of an expiry is not written to disk.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._expiry_acknowledged",
            "self.station.save(record)",
            "self.station.add(record)",
        ),
    ),
    Mutant(
        "ckpt",
        "Log entries are dropped without a checkpoint of the custody records.",
        Edit("middleware/custody/retention.py", "Retention.collect", "self._checkpoint(firsts)", "pass"),
    ),
    Mutant(
        "lean_held",
        "The successor's GC watermark passes a body that a held record still lacks.",
        Edit("middleware/custody/retention.py", "Retention.collect", "station.held.values()", "()"),
    ),
    Mutant(
        "no_taken",
        "The hosts' sequence numbers are not preserved when their log entries are dropped.",
        Edit("middleware/custody/retention.py", "Retention.collect", "self._record_dropped_numbers(floors)", "[]"),
    ),
    Mutant(
        "ready_by_ack",
        "Only an acknowledgement makes a record ready, even if a revocation removed its last pending entry.",
        Edit("middleware/custody/retention.py", "Retention.collect", "record.is_active", "False"),
    ),
    Mutant(
        "skip_holds",
        "Entries that are not addressed to a host hold back the GC watermark until it acknowledges them.",
        Edit(
            "middleware/custody/retention.py",
            "Retention.collect",
            "first_pending(station, r)",
            "min(first_pending(station, r), max(r.acked_cursor, 0) + 1)",
        ),
    ),
    Mutant(
        "moved_spool",
        "A moved record releases the log before the successor has spooled its pending entries.",
        Edit("middleware/custody/retention.py", "Retention.is_absent", "record.successor_spooled", "True"),
    ),
    Mutant(
        "no_spool",
        "Absent hosts are never spooled, so they hold the log forever.",
        Edit("middleware/custody/retention.py", "Retention.is_absent", "", "return False"),
    ),
    Mutant(
        "front_kept",
        "A host that is moved to a spool still receives the shared frames of the up-to-date hosts.",
        Edit("middleware/custody/retention.py", "Retention.spool", "self.downlink.serve_from_spool(record)", "pass"),
    ),
    Mutant(
        "spool",
        "A spool and the record that refers to it are written in two steps.",
        Edit(
            "middleware/custody/retention.py",
            "Retention.spool",
            "station.persist(*writes, PutRecord(record.image()))",
            "station.persist(PutRecord(record.image()))\nstation.persist(*writes)",
        ),
    ),
    Mutant(
        "no_acked",
        "The GC watermark passes entries that hosts have not acknowledged.",
        Edit(
            "middleware/custody/retention.py", "Retention._announce", "", "first = self.station.table.last_position + 1"
        ),
    ),
    Mutant(
        "ckpt_acked_only",
        "A checkpoint omits the records whose hosts have acknowledged nothing new.",
        Edit(
            "middleware/custody/retention.py",
            "Retention._checkpoint",
            "not record.is_active",
            "not record.is_active or record.acked_cursor == record.base_cursor",
        ),
    ),
    Mutant(
        "no_probe",
        "A station never probes the station to which it has promised custody.",
        Edit(
            "middleware/custody/retries.py",
            "Retries.requests",
            "record.state == 'moved' and record.moved_to is not None",
            "False",
        ),
    ),
    Mutant(
        "no_query",
        "An unconfirmed record never queries its former station, so a lost CANCEL leaves it orphaned.",
        Edit(
            "middleware/custody/retries.py",
            "Retries.requests",
            "record.state == 'open' and (not record.confirmed)",
            "False",
        ),
    ),
    Mutant(
        "no_claimed",
        "A station that admits the host of a lost station does not announce it with CLAIMED.",
        Edit("middleware/custody/retries.py", "Retries._claim_requests", "record.ready", "False"),
    ),
    Mutant(
        "no_group_query",
        "An unconfirmed record from a lost station never asks the group whether the host has moved on.",
        Edit(
            "middleware/custody/retries.py",
            "Retries._claim_requests",
            "record.state == 'open' and (not record.confirmed)",
            "False",
        ),
    ),
    Mutant(
        "no_spooled",
        "The new station never sends SPOOLED, so the former station holds its log while the host is absent.",
        Edit("middleware/custody/retries.py", "Retries._may_send_spooled", "", "return False"),
    ),
    Mutant(
        "save:ready",
        "A record that has become ready is not written to disk.",
        Edit(
            "middleware/custody/retries.py",
            "Retries.try_ready",
            "self.station.save(record)",
            "self.station.add(record)",
        ),
    ),
    Mutant(
        "claim_c_old",
        "A position that the host reports for an older session is applied to the newer session.",
        Edit("middleware/custody/sessions.py", "Sessions.apply_cursor", "record.base_cursor", "cursor"),
    ),
    Mutant(
        "claim_exact",
        "The base vector advances only to the reported position, not up to the first pending entry.",
        Edit(
            "middleware/custody/sessions.py",
            "Sessions.apply_cursor",
            "first_pending(station, record) - 1",
            "min(anchor, station.table.last_position)",
        ),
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
            "middleware/custody/sessions.py",
            "Sessions.open",
            "writes += self.subscriptions.end_denied(record, frame.epoch) or []",
            "pass",
        ),
    ),
    Mutant(
        "accept_early",
        "ACCEPT is sent before the host has acknowledged everything up to its arrival.",
        Edit("middleware/custody/sessions.py", "Sessions.confirm", "is_past_arrival(station, record)", "True"),
    ),
    Mutant(
        "save:confirm",
        "The confirmation of a session is not written to disk before ACCEPT.",
        Edit("middleware/custody/sessions.py", "Sessions.confirm", "station.save(record)", "station.add(record)"),
    ),
    Mutant(
        "order_anew",
        "Unacknowledged entries are reordered by the new station instead of keeping the order in which they were sent.",
        Edit("middleware/delivery/bodies.py", "Bodies.spool_in_flight", "not sent", "True"),
    ),
    Mutant(
        "hole",
        "A header-only entry is skipped instead of blocking the host's stream until its body arrives.",
        Edit(
            "middleware/delivery/bodies.py",
            "Bodies.spoolable",
            "",
            "stream = pending_entries(self.station, record, after)\n"
            "return [item for item in stream if not item[1].lean], self.station.table.last_position",
        ),
        Edit(
            "middleware/delivery/downlink.py",
            "Downlink._next_entries",
            "self.bodies.first_missing(record, after)",
            "continue",
        ),
    ),
    Mutant(
        "lean_unguarded",
        "Custody is taken while bodies below the GC watermark are still missing.",
        Edit("middleware/delivery/bodies.py", "Bodies.lacks", "bool(unretained)", "False"),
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
        "sub_at_once",
        "A subscription is delivered before the entries that its host has received elsewhere have arrived.",
        Edit(
            "middleware/delivery/downlink.py",
            "Downlink._next_entries",
            "covers(self.station.table.vector('delivered'), record.base)",
            "True",
        ),
    ),
    Mutant(
        "ret_always",
        "A retained message is delivered with the subscription even if it still follows in the stream.",
        Edit("middleware/delivery/downlink.py", "Downlink._retained_with", "not spooled", "True"),
        Edit(
            "middleware/state/retained.py",
            "RetainedMessages.for_subscription",
            "self.holder(topic) if before or passed else None",
            "self.holder(topic)",
        ),
    ),
    Mutant(
        "p_older",
        "A leftover record of an older attempt prevents a host from being reported offline.",
        Edit(
            "middleware/delivery/presence.py",
            "Presence._publish_for_ended",
            "records = [r for r in records if r.channel is not None or (r.order, r.highest_epoch) >= value.order[:2]]",
            "pass",
        ),
    ),
    Mutant(
        "p_of_former",
        "A former incarnation of a host is not reported offline by the station of the current one.",
        Edit(
            "middleware/delivery/presence.py",
            "Presence._is_away",
            "attempt[0] < record.order and record.channel is None",
            "False",
        ),
    ),
    Mutant(
        "p_stale",
        "Presence of an old session is published even though a newer attempt has published its own.",
        Edit("middleware/delivery/presence.py", "Presence._publish", "late", "False"),
    ),
    Mutant(
        "no_dead",
        "A revoked subscription is not recorded as ended, so it can take effect again.",
        Edit(
            "middleware/delivery/subscriptions.py",
            "Subscriptions.end_denied",
            "self._mark_ended(record, {sub: station.topic_name(topic) for sub, topic in found.items()})",
            "pass",
        ),
    ),
    Mutant(
        "strip_subs_only",
        "A revocation leaves spooled entries of earlier subscriptions in place.",
        Edit("middleware/delivery/subscriptions.py", "Subscriptions.end_denied", "record.spool", "()"),
    ),
    Mutant(
        "no_notice",
        "A host is not notified that a subscription was revoked.",
        Edit("middleware/delivery/subscriptions.py", "Subscriptions.report_ended", "", "return"),
    ),
    Mutant(
        "notice_early",
        "A host is notified of a revoked subscription before its session is confirmed.",
        Edit(
            "middleware/delivery/subscriptions.py",
            "Subscriptions.report_ended",
            "record.last_epoch == record.session_epoch",
            "True",
        ),
    ),
    Mutant(
        "live_floor",
        "A live message does not wait for the durable messages that precede it.",
        Edit("middleware/live/pending.py", "FloorQueue.blocker", "", "return None"),
    ),
    Mutant(
        "live_told",
        "The refusal of a live message is sent to a later session of its host.",
        Edit("middleware/live/pending.py", "OwnQueue.report_drop", "same", "True"),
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
        "live_number",
        "A live message is accepted before the durable messages that its host sent earlier.",
        Edit("middleware/live/service.py", "Live.accept", "frame.number > record.last_number", "False"),
    ),
    Mutant(
        "live_front",
        "A host that is still catching up receives live messages.",
        Edit(
            "middleware/live/service.py",
            "Live._deliver",
            "end = self._downlink.end_of(channel)",
            "...\nif end is None:\n    end = self._downlink.sent_to(station.channels[channel])",
        ),
    ),
    Mutant(
        "live_pair",
        "A live message is delivered after a successor from a station with a fast clock.",
        Edit("middleware/live/service.py", "Live._deliver", "cast.stamp + cast.delta < self.core.newest", "False"),
    ),
    Mutant(
        "live_sdep",
        "A host receives live messages before the entries that it received elsewhere have arrived.",
        Edit("middleware/live/service.py", "Live.opened", "record.channel is not None", "False"),
    ),
    Mutant(
        "live_settle",
        "A durable message does not settle the live messages that precede it, so they can follow it.",
        Edit(
            "middleware/live/service.py",
            "Live._deliver_predecessors",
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
        "no_keep",
        "A draining station does not hand over the bodies that only it has.",
        Edit("middleware/membership/drain.py", "Drain._bodies_to_hand_over", "return left", "return {}"),
    ),
    Mutant(
        "no_shift",
        "The successor does not translate the stream positions of the drained station.",
        Edit("middleware/membership/drain.py", "Drain._arrived", "image.shift + shift", "0"),
    ),
    Mutant(
        "save:heir",
        "Records in which the successor replaces a drained station are not written to disk.",
        Edit("middleware/membership/drain.py", "Drain.apply_succession", "station.save(record)", "station.add(record)"),
    ),
    Mutant(
        "held_not_claimed",
        "The successor does not repeat the claim for a record that came from a lost station.",
        Edit(
            "middleware/membership/drain.py",
            "Drain._activate",
            "record.state == 'open' and record.prev == EVERYWHERE",
            "False",
        ),
    ),
    Mutant(
        "held_not_spooled",
        "The successor does not spool the entries that arrived while it held a record.",
        Edit(
            "middleware/membership/drain.py",
            "Drain._activate",
            "station.spools.add(record, waiting)",
            "station.spools.add(record, [])",
        ),
    ),
    Mutant(
        "late_member",
        "A station does not adopt new members from the views of its peers.",
        Edit(
            "middleware/membership/group.py",
            "Group.learn",
            "view = replace(view, members=tuple(sorted({*view.members, *reported.members})))",
            "pass",
        ),
    ),
    Mutant(
        "no_guard",
        "No retention hold protects the log for the hosts of a lost station.",
        Edit(
            "middleware/membership/group.py",
            "Group._try_finalise",
            "if successor:\n    view = replace(view, dropped=view.dropped | {slot})",
            "view = replace(view, dropped=view.dropped | {slot})",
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
        "release_alone",
        "A station releases a retention hold without waiting for the other stations.",
        Edit("middleware/membership/group.py", "Group.release_holds", "hold_needed", "False"),
        Edit(
            "middleware/membership/group.py",
            "Group.release_holds",
            "all((reported is not None and holds <= set(reported.off) for reported in views))",
            "True",
        ),
    ),
    Mutant(
        "save:orphan",
        "Records that change when a station is lost are not written to disk.",
        Edit("middleware/membership/recovery.py", "Recovery._lost", "station.save(record)", "station.add(record)"),
    ),
    Mutant(
        "f_not_awaited",
        "The host of a lost station is admitted before everything that it may have received has arrived.",
        Edit("middleware/membership/recovery.py", "Recovery._all_here", "", "return True"),
    ),
    Mutant(
        "f_not_followed",
        "New messages of an admitted host do not depend on those that it sent through the lost station.",
        Edit("middleware/membership/recovery.py", "Recovery._admit", "merged(self._floor(), seen)", "seen"),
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
            "value.n <= entry(base, value.slot)",
            "False",
        ),
    ),
    Mutant(
        "sdep",
        "A restarted station forgets the causal past that its hosts brought from other stations.",
        Edit(
            "middleware/state/station.py", "StationState.__init__", "[r.send_floor for r in self.all_records()]", "[]"
        ),
    ),
    Mutant(
        "by_hearsay",
        "An overtaken, unconfirmed record is mistaken for the record from which custody came.",
        Edit("middleware/state/station.py", "StationState.find", "r.confirmed", "True"),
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
        "A log entry and its host's sequence number are written in two steps.",
        Edit(
            "middleware/state/station.py",
            "StationState.write_row",
            "self.persist(PutRow(row), *more)",
            "for write in (*more, PutRow(row)):\n    self.persist(write)",
        ),
    ),
    Mutant(
        "no_subs",
        "Subscription changes in the log are not applied to a record.",
        Edit("middleware/state/stream.py", "subs_after", "", "return record.subs"),
    ),
    Mutant(
        "subs_now",
        "Subscription changes take effect before their position in the stream.",
        Edit("middleware/state/stream.py", "subs_after", "at > position", "False"),
    ),
    Mutant(
        "sub_local",
        "A subscription also covers the entries before its position in the stream.",
        Edit("middleware/state/stream.py", "pending_entries", "(row.id, position)", "(row.id, 0)"),
    ),
    Mutant(
        "ckpt_no_subs",
        "A checkpoint does not update the subscriptions of a record.",
        Edit("middleware/state/stream.py", "advance", "record.set_subs(subs_after(station, record, position))", "pass"),
    ),
    Mutant(
        "r_runs_on",
        "The GC watermark of a draining station keeps advancing during the handover.",
        Edit(
            "middleware/station/core.py",
            "StationCore.expire",
            "due is not None and due <= station.now and not station.view.handing_over",
            "due is not None and due <= station.now",
        ),
    ),
)
