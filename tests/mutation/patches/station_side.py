"""Mutants of the station core: custody, delivery, live messages, membership and shared state."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

MUTANTS = (
    Mutant(
        "save:tombstone",
        "The tombstone of an expired host is not written to disk.",
        Edit(
            "middleware/custody/expiry.py",
            "Expiry.bury",
            "ledger.save(record, *writes)",
            "ledger.add(record)\nif writes:\n    ledger.persist(*writes)",
        ),
        Edit(
            "middleware/custody/expiry.py",
            "Expiry.entomb_for",
            "ledger.save(record, *ledger.spools.trim(record, ledger.table.last_position))",
            "trimmed = ledger.spools.trim(record, ledger.table.last_position)\n"
            "ledger.add(record)\n"
            "if trimmed:\n"
            "    ledger.persist(*trimmed)",
        ),
    ),
    Mutant(
        "tomb_no_u",
        "A tombstone does not cover the messages that were already sent to the host.",
        Edit(
            "middleware/custody/expiry.py",
            "Expiry._entomb",
            "record.base = merged(record.base, self.ledger.vector())",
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
            "(frame.epoch != record.session_epoch or record.state != 'open') and (not isinstance(frame, (Data, TopicData)))",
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
            "ledger.save(record, *writes)",
            "ledger.add(record)\nif writes:\n    ledger.persist(*writes)",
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
        Edit("middleware/custody/handoff.py", "Handoff._send_state", "tuple(ledger.causal.sent)", "()"),
    ),
    Mutant(
        "moving_by_h",
        "ACCEPT releases all moved records of the host instead of the record of its own handoff.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._accept",
            "record = ledger.promised(host_id, (station, e))",
            "...\n"
            "for other in list(ledger.records.get(host_id, {}).values()):\n"
            "    if other.state == 'moved' and other is not record:\n"
            "        ledger.drop(other)",
        ),
    ),
    Mutant(
        "save:deletion",
        "The deletion or completion of a custody record is not written to disk.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._accept",
            "ledger.save(record, *freed)",
            "ledger.add(record)\nif freed:\n    ledger.persist(*freed)",
        ),
        Edit(
            "middleware/membership/recovery.py",
            "Admission._let_go",
            "ledger.save(record, *ledger.spools.trim(record, ledger.table.last_position))",
            "trimmed = ledger.spools.trim(record, ledger.table.last_position)\n"
            "ledger.add(record)\n"
            "if trimmed:\n"
            "    ledger.persist(*trimmed)",
        ),
        Edit("middleware/state/station.py", "StationState.drop", "freed = self.spools.clear(record)", "...\nreturn"),
    ),
    Mutant(
        "save:fallback",
        "A record that is reopened after NOREC is not written to disk.",
        Edit(
            "middleware/custody/handoff.py", "Handoff._no_record", "self.ledger.save(record)", "self.ledger.add(record)"
        ),
    ),
    Mutant(
        "save:successor_spooled",
        "The successor's SPOOLED is not written to disk.",
        Edit(
            "middleware/custody/handoff.py", "Handoff._spooled", "self.ledger.save(record)", "self.ledger.add(record)"
        ),
    ),
    Mutant(
        "accept_on_state",
        "ACCEPT is sent on receipt of STATE, before the host has confirmed the new session.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._take_over",
            "self.sessions.open(record, pending.channel, hello, [*writes, PutClock(ledger.hlc)])",
            "...\nledger.ask(pending.former, Accept(state.host_id, state.epoch))",
        ),
    ),
    Mutant(
        "no_shown",
        "The last published presence of a host is not transferred with custody.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._take_over",
            "ledger.merge_clock(state.hlc)",
            "record.set_shown(None)\n...",
        ),
    ),
    Mutant(
        "save:released",
        "The receipt of RELEASED is not written to disk.",
        Edit(
            "middleware/custody/handoff.py", "Handoff._released", "self.ledger.save(record)", "self.ledger.add(record)"
        ),
        Edit(
            "middleware/membership/recovery.py",
            "Admission._settle",
            "self.ledger.save(record)",
            "self.ledger.add(record)",
        ),
    ),
    Mutant(
        "save:expiry_acked",
        "The acknowledgement of an expiry is not written to disk.",
        Edit(
            "middleware/custody/handoff.py",
            "Handoff._expiry_acknowledged",
            "self.ledger.save(record)",
            "self.ledger.add(record)",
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
        Edit("middleware/custody/retention.py", "Retention.collect", "ledger.held.values()", "()"),
    ),
    Mutant(
        "no_taken",
        "The hosts' sequence numbers are not preserved when their log entries are dropped.",
        Edit("middleware/custody/retention.py", "Retention.collect", "self._taken(floors)", "[]"),
    ),
    Mutant(
        "ready_by_ack",
        "Only an acknowledgement makes a record ready, even if a revocation removed its last pending entry.",
        Edit("middleware/custody/retention.py", "Retention.collect", "record.live", "False"),
    ),
    Mutant(
        "skip_holds",
        "Entries that are not addressed to a host hold back the GC watermark until it acknowledges them.",
        Edit(
            "middleware/custody/retention.py",
            "Retention.collect",
            "first_owed(ledger, r)",
            "min(first_owed(ledger, r), max(r.acked_c, 0) + 1)",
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
        Edit("middleware/custody/retention.py", "Retention.spool", "self.downlink.stand_apart(record)", "pass"),
    ),
    Mutant(
        "spool",
        "A spool and the record that refers to it are written in two steps.",
        Edit(
            "middleware/custody/retention.py",
            "Retention.spool",
            "ledger.persist(*writes, PutRecord(record.image()))",
            "ledger.persist(PutRecord(record.image()))\nledger.persist(*writes)",
        ),
    ),
    Mutant(
        "no_acked",
        "The GC watermark passes entries that hosts have not acknowledged.",
        Edit(
            "middleware/custody/retention.py", "Retention._announce", "", "first = self.ledger.table.last_position + 1"
        ),
    ),
    Mutant(
        "ckpt_acked_only",
        "A checkpoint omits the records whose hosts have acknowledged nothing new.",
        Edit(
            "middleware/custody/retention.py",
            "Retention._checkpoint",
            "not record.live",
            "not record.live or record.acked_c == record.base_cursor",
        ),
    ),
    Mutant(
        "no_probe",
        "A station never probes the station to which it has promised custody.",
        Edit(
            "middleware/custody/retries.py",
            "Asking.questions",
            "record.state == 'moved' and record.moved_to is not None",
            "False",
        ),
    ),
    Mutant(
        "no_query",
        "An unconfirmed record never queries its former station, so a lost CANCEL leaves it orphaned.",
        Edit(
            "middleware/custody/retries.py",
            "Asking.questions",
            "record.state == 'open' and (not record.confirmed)",
            "False",
        ),
    ),
    Mutant(
        "no_claimed",
        "A station that admits the host of a lost station does not announce it with CLAIMED.",
        Edit("middleware/custody/retries.py", "Asking._of_lost", "record.ready", "False"),
    ),
    Mutant(
        "no_group_query",
        "An unconfirmed record from a lost station never asks the group whether the host has moved on.",
        Edit(
            "middleware/custody/retries.py",
            "Asking._of_lost",
            "record.state == 'open' and (not record.confirmed)",
            "False",
        ),
    ),
    Mutant(
        "no_spooled",
        "The new station never sends SPOOLED, so the former station holds its log while the host is absent.",
        Edit("middleware/custody/retries.py", "Asking._may_say_spooled", "", "return False"),
    ),
    Mutant(
        "save:ready",
        "A record that has become ready is not written to disk.",
        Edit(
            "middleware/custody/retries.py", "Asking.try_ready", "self.ledger.save(record)", "self.ledger.add(record)"
        ),
    ),
    Mutant(
        "claim_c_old",
        "A position that the host reports for an older session is applied to the newer session.",
        Edit("middleware/custody/sessions.py", "Sessions.claim", "record.base_cursor", "c"),
    ),
    Mutant(
        "claim_exact",
        "The base vector advances only to the reported position, not up to the first pending entry.",
        Edit(
            "middleware/custody/sessions.py",
            "Sessions.claim",
            "first_owed(ledger, record) - 1",
            "min(anchor, ledger.table.last_position)",
        ),
    ),
    Mutant(
        "save:open",
        "A custody record is not written to disk before WELCOME.",
        Edit(
            "middleware/custody/sessions.py",
            "Sessions.open",
            "ledger.save(record, *writes)",
            "ledger.add(record)\nif writes:\n    ledger.persist(*writes)",
        ),
    ),
    Mutant(
        "strip_open",
        "Subscription permissions are not checked when a session opens.",
        Edit(
            "middleware/custody/sessions.py",
            "Sessions.open",
            "writes += self.subscriptions.denied(record, frame.epoch) or []",
            "pass",
        ),
    ),
    Mutant(
        "accept_early",
        "ACCEPT is sent before the host has acknowledged everything up to its arrival.",
        Edit("middleware/custody/sessions.py", "Sessions.confirm", "settled(ledger, record)", "True"),
    ),
    Mutant(
        "save:confirm",
        "The confirmation of a session is not written to disk before ACCEPT.",
        Edit("middleware/custody/sessions.py", "Sessions.confirm", "ledger.save(record)", "ledger.add(record)"),
    ),
    Mutant(
        "order_anew",
        "Unacknowledged entries are reordered by the new station instead of keeping the order in which they were sent.",
        Edit("middleware/delivery/bodies.py", "Bodies.in_flight", "not taken", "True"),
    ),
    Mutant(
        "hole",
        "A header-only entry is skipped instead of blocking the host's stream until its body arrives.",
        Edit(
            "middleware/delivery/bodies.py",
            "Bodies.ready",
            "",
            "stream = owed(self.ledger, record, after)\n"
            "return [one for one in stream if not one[1].lean], self.ledger.table.last_position",
        ),
        Edit(
            "middleware/delivery/downlink.py", "Downlink._next_entries", "self.bodies.first(record, after)", "continue"
        ),
    ),
    Mutant(
        "lean_unguarded",
        "Custody is taken while bodies below the GC watermark are still missing.",
        Edit("middleware/delivery/bodies.py", "Bodies.lacks", "bool(unguarded)", "False"),
    ),
    Mutant(
        "origin_alone",
        "A missing body is requested only from its origin, never from another holder.",
        Edit("middleware/delivery/bodies.py", "Bodies._target", "wanted.tries >= 2", "False"),
    ),
    Mutant(
        "one_lacks",
        "A body is declared lost as soon as one station lacks it.",
        Edit("middleware/delivery/bodies.py", "Bodies._body", "{station}", "set(ledger.fifo.peers)"),
    ),
    Mutant(
        "mail_shared",
        "A host with a direct message receives only the shared broadcast frame.",
        Edit(
            "middleware/delivery/downlink.py",
            "Downlink._alike",
            "on = self._spoken",
            "if broadcast:\n    alike = {(prev, (), 0): channels for (prev, _, _), channels in alike.items()}\n...",
        ),
    ),
    Mutant(
        "sub_at_once",
        "A subscription is delivered before the entries that its host has received elsewhere have arrived.",
        Edit(
            "middleware/delivery/downlink.py",
            "Downlink._next_entries",
            "covers(self.ledger.table.vector('delivered'), record.base)",
            "True",
        ),
    ),
    Mutant(
        "ret_always",
        "A retained message is delivered with the subscription even if it still follows in the stream.",
        Edit("middleware/delivery/downlink.py", "Downlink._value_with", "not spooled", "True"),
        Edit(
            "middleware/state/retained.py",
            "LastValues.given_with",
            "self.holder(topic) if before or passed else None",
            "self.holder(topic)",
        ),
    ),
    Mutant(
        "p_older",
        "A leftover record of an older attempt prevents a host from being reported offline.",
        Edit(
            "middleware/delivery/presence.py",
            "Presence._say_of_ended",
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
        Edit("middleware/delivery/presence.py", "Presence._say", "late", "False"),
    ),
    Mutant(
        "no_dead",
        "A revoked subscription is not recorded as ended, so it can take effect again.",
        Edit(
            "middleware/delivery/subscriptions.py",
            "Subscriptions.denied",
            "self._bury(record, {sub: ledger.topic_name(topic) for sub, topic in found.items()})",
            "pass",
        ),
    ),
    Mutant(
        "strip_subs_only",
        "A revocation leaves spooled entries of earlier subscriptions in place.",
        Edit("middleware/delivery/subscriptions.py", "Subscriptions.denied", "record.spool", "()"),
    ),
    Mutant(
        "no_notice",
        "A host is not notified that a subscription was revoked.",
        Edit("middleware/delivery/subscriptions.py", "Subscriptions.tell", "", "return"),
    ),
    Mutant(
        "notice_early",
        "A host is notified of a revoked subscription before its session is confirmed.",
        Edit(
            "middleware/delivery/subscriptions.py",
            "Subscriptions.tell",
            "record.last_epoch == record.session_epoch",
            "True",
        ),
    ),
    Mutant(
        "live_floor",
        "A live message does not wait for the durable messages that precede it.",
        Edit("middleware/live/pending.py", "LiveFloors.blocker", "", "return None"),
    ),
    Mutant(
        "live_told",
        "The refusal of a live message is sent to a later session of its host.",
        Edit("middleware/live/pending.py", "LiveOwn.tell", "same", "True"),
    ),
    Mutant(
        "live_own",
        "A live message that waits at its origin is delivered again to a host that has received it elsewhere.",
        Edit("middleware/live/pending.py", "LiveOwn.overtake", "", "return 0"),
    ),
    Mutant(
        "live_frozen",
        "The live service does not restart after a step of the station's own clock.",
        Edit("middleware/live/service.py", "Live.follow", "step > ledger.settings.live_skew", "False"),
    ),
    Mutant(
        "live_number",
        "A live message is accepted before the durable messages that its host sent earlier.",
        Edit("middleware/live/service.py", "Live.take", "frame.number > record.last_number", "False"),
    ),
    Mutant(
        "live_front",
        "A host that is still catching up receives live messages.",
        Edit(
            "middleware/live/service.py",
            "Live._hand",
            "end = self._downlink.end_of(channel)",
            "...\nif end is None:\n    end = self._downlink.sent_to(ledger.channels[channel])",
        ),
    ),
    Mutant(
        "live_pair",
        "A live message is delivered after a successor from a station with a fast clock.",
        Edit("middleware/live/service.py", "Live._hand", "cast.stamp + cast.delta < self.core.newest", "False"),
    ),
    Mutant(
        "live_sdep",
        "A host receives live messages before the entries that it received elsewhere have arrived.",
        Edit("middleware/live/service.py", "Live.opened", "record.channel is not None", "False"),
    ),
    Mutant(
        "live_settle",
        "A durable message does not settle the live messages that precede it, so they can follow it.",
        Edit("middleware/live/service.py", "Live._before", "past != NOTHING and row.slot != self.ledger.own", "False"),
    ),
    Mutant(
        "live_state",
        "STATE omits the live messages that the host may have received.",
        Edit("middleware/live/service.py", "Live.extensions", "past == NOTHING", "True"),
    ),
    Mutant(
        "no_keep",
        "A draining station does not hand over the bodies that only it has.",
        Edit("middleware/membership/drain.py", "Heir._unkept", "return left", "return {}"),
    ),
    Mutant(
        "no_shift",
        "The successor does not translate the stream positions of the drained station.",
        Edit("middleware/membership/drain.py", "Heir._arrived", "image.shift + shift", "0"),
    ),
    Mutant(
        "save:heir",
        "Records in which the successor replaces a drained station are not written to disk.",
        Edit("middleware/membership/drain.py", "Heir.take_place", "ledger.save(record)", "ledger.add(record)"),
    ),
    Mutant(
        "held_not_claimed",
        "The successor does not repeat the claim for a record that came from a lost station.",
        Edit(
            "middleware/membership/drain.py",
            "Heir._activate",
            "record.state == 'open' and record.prev == EVERYWHERE",
            "False",
        ),
    ),
    Mutant(
        "held_not_spooled",
        "The successor does not spool the entries that arrived while it held a record.",
        Edit(
            "middleware/membership/drain.py",
            "Heir._activate",
            "ledger.spools.add(record, waiting)",
            "ledger.spools.add(record, [])",
        ),
    ),
    Mutant(
        "late_member",
        "A station does not adopt new members from the views of its peers.",
        Edit(
            "middleware/membership/group.py",
            "Group.learn",
            "view = replace(view, members=tuple(sorted({*view.members, *told.members})))",
            "pass",
        ),
    ),
    Mutant(
        "no_guard",
        "No retention hold protects the log for the hosts of a lost station.",
        Edit(
            "middleware/membership/group.py",
            "Group._settle",
            "if heir:\n    view = replace(view, dropped=view.dropped | {slot})",
            "view = replace(view, dropped=view.dropped | {slot})",
        ),
    ),
    Mutant(
        "serve_early",
        "A joining station serves hosts before all members count it.",
        Edit(
            "middleware/membership/group.py",
            "Group._serve",
            "all(told is not None and known <= set(told.members) for told in views)",
            "True",
        ),
    ),
    Mutant(
        "release_alone",
        "A station releases a retention hold without waiting for the other stations.",
        Edit("middleware/membership/group.py", "Group.give_up", "guarded_for", "False"),
        Edit(
            "middleware/membership/group.py",
            "Group.give_up",
            "all((told is not None and guarded <= set(told.off) for told in views))",
            "True",
        ),
    ),
    Mutant(
        "save:orphan",
        "Records that change when a station is lost are not written to disk.",
        Edit("middleware/membership/recovery.py", "Admission._lost", "ledger.save(record)", "ledger.add(record)"),
    ),
    Mutant(
        "f_not_awaited",
        "The host of a lost station is admitted before everything that it may have received has arrived.",
        Edit("middleware/membership/recovery.py", "Admission._all_here", "", "return True"),
    ),
    Mutant(
        "f_not_followed",
        "New messages of an admitted host do not depend on those that it sent through the lost station.",
        Edit("middleware/membership/recovery.py", "Admission._admit", "merged(self._floor(), seen)", "seen"),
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
            "middleware/state/retained.py", "LastValues.placed", "before is not None and order <= before.order", "False"
        ),
    ),
    Mutant(
        "ret_pos_only",
        "A retained message that the host skipped at its former station is not delivered with the subscription.",
        Edit("middleware/state/retained.py", "LastValues.given_with", "value.n <= entry(base, value.slot)", "False"),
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
        Edit("middleware/state/stream.py", "owed", "(row.id, position)", "(row.id, 0)"),
    ),
    Mutant(
        "ckpt_no_subs",
        "A checkpoint does not update the subscriptions of a record.",
        Edit("middleware/state/stream.py", "advance", "record.set_subs(subs_after(ledger, record, position))", "pass"),
    ),
    Mutant(
        "r_runs_on",
        "The GC watermark of a draining station keeps advancing during the handover.",
        Edit(
            "middleware/station/core.py",
            "StationCore.expire",
            "due is not None and due <= ledger.now and not ledger.view.handing",
            "due is not None and due <= ledger.now",
        ),
    ),
)
