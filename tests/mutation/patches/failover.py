"""Mutants of failover: the resume token, admission without the former station, duplicates and collection."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

MUTANTS = (
    Mutant(
        "reused_number_unnoticed",
        "Another message under a known sequence number passes for a duplicate.",
        Edit("middleware/custody/reuse.py", "ReusedNumbers._differ", "", "return False"),
    ),
    Mutant(
        "search_ignores_timestamp",
        "The search for a duplicate's first entry reads all unsettled entries.",
        Edit("middleware/custody/reuse.py", "ReusedNumbers._excluded", "self.station.causal.past[origin]", "{}"),
    ),
    Mutant(
        "refusal_hides_twin",
        "A refusal counts as the first entry of any message with its number.",
        Edit("middleware/custody/uplink.py", "Uplink._checksum", "", "return 0"),
    ),
    Mutant(
        "twin_sender_continues",
        "A sender that has used a number twice keeps its incarnation.",
        Edit(
            "middleware/custody/arrival.py", "Arrival._refuse", "state.reused_by(attempt.host_id.incarnation)", "False"
        ),
    ),
    Mutant(
        "forgotten_entry_confirms_in_session",
        "A UACK covers an entry that the agent has not sent to its station.",
        Edit("middleware/custody/uplink.py", "Uplink.delivered", "row.slot != station.own", "False"),
    ),
    Mutant(
        "forgotten_entry_confirms_in_welcome",
        "A WELCOME covers an entry that the agent has not sent to its station.",
        Edit("middleware/custody/arrival.py", "Arrival._has_entry_of_other_copy", "", "return False"),
    ),
    Mutant(
        "undelivered_entry_unchecked",
        "A session opens although an entry from another copy of the state awaits its second copy.",
        Edit(
            "middleware/custody/arrival.py", "Arrival._has_entry_of_other_copy", "sender in registry.entered", "False"
        ),
    ),
    Mutant(
        "lost_number_hides_message",
        "A message counts as a duplicate of one that no station has.",
        Edit("middleware/custody/reuse.py", "ReusedNumbers.twins_of", "is_lost or has_new_numbers", "has_new_numbers"),
    ),
    Mutant(
        "lost_number_confirms_in_session",
        "A UACK covers a number that another copy of the state has lost.",
        Edit("middleware/station/control_entries.py", "ControlEntries._end_sessions_before_loss", "", "return"),
    ),
    Mutant(
        "lost_number_confirms_in_welcome",
        "A WELCOME covers a lost number without listing it.",
        Edit("middleware/custody/arrival.py", "Arrival._has_loss_of_other_copy", "", "return False"),
    ),
    Mutant(
        "twins_without_gap",
        "A host gets two messages with one key, and no notice.",
        Edit("middleware/custody/reuse.py", "ReusedNumbers._prepare_gaps", "", "return []"),
    ),
    Mutant(
        "alias_covers_twin",
        "A duplicate stands for both messages that have its key.",
        Edit("middleware/state/duplicates.py", "Duplicates._aliases_of", "key[2] in state.reused_by(key[1])", "False"),
    ),
    Mutant(
        "restart_rules_out_rival",
        "An enrolling station binds a first device without a join order, although it has been down.",
        Edit("middleware/custody/handoff.py", "Handoff._may_have_rival", "enrolment.is_resumed", "False"),
    ),
    # The resume token.
    Mutant(
        "resume_at_acked",
        "A session resumes after the last acknowledged message, so the process gets later ones again.",
        Edit(
            "middleware/mobile_host/resume_token.py",
            "TokenTracker.token",
            "raised(self._given, self._acked)",
            "self._acked",
        ),
    ),
    Mutant(
        "taken_is_acked",
        "The token reports a message as acknowledged once the application has received it.",
        Edit("middleware/mobile_host/resume_token.py", "TokenTracker.advance", "first.settled", "first.passed"),
    ),
    Mutant(
        "past_not_saved",
        "The causal past of unacknowledged messages is not saved with the token.",
        Edit(
            "middleware/mobile_host/resume_token.py",
            "TokenTracker.take_unsaved",
            "(self._acked, self._past, self.acked_sub)",
            "(self._acked, self._acked, self.acked_sub)",
        ),
    ),
    Mutant(
        "token_omits_skipped",
        "The token omits the entries that the host's stream has skipped.",
        Edit("middleware/delivery/downlink.py", "Downlink._skipped", "", "return ()"),
    ),
    Mutant(
        "live_past_ignored",
        "The token omits the causal past of live messages.",
        Edit("middleware/mobile_host/resume_token.py", "TokenTracker.extend_past", "", "return"),
    ),
    # Admission.
    Mutant(
        "token_given_ignored",
        "A session with a resume token starts at the end of the log, and skips what its host has not received.",
        Edit(
            "middleware/custody/arrival.py",
            "Arrival._open",
            "start.base",
            "station.vector() if hello.token is not None else start.base",
        ),
    ),
    Mutant(
        "token_past_ignored",
        "A host is admitted before the causal past in its token is delivered.",
        Edit("middleware/custody/admission.py", "Admission._past", "_token_past(attempt.hello)", "()"),
    ),
    Mutant(
        "own_not_awaited",
        "A host is admitted before its own acknowledged messages are delivered.",
        Edit("middleware/custody/arrival.py", "Arrival.admit", "delivered < attempt.hello.first_unacked - 1", "False"),
    ),
    Mutant(
        "never_alone",
        "A host with a token always waits for its former station.",
        Edit(
            "middleware/custody/admission.py",
            "Admission.hello",
            "attempt.failover_at = now if is_down else now + timeout",
            "pass",
        ),
    ),
    Mutant(
        "handoff_skipped",
        "A host with a token is admitted without waiting for a former station that is up.",
        Edit("middleware/custody/admission.py", "Admission.hello", "now if is_down else now + timeout", "now"),
    ),
    Mutant(
        "closed_not_down",
        "A station whose connection has closed counts as up until it has been silent for long.",
        Edit("middleware/station/core.py", "StationCore.peer_lost", "", "return"),
    ),
    Mutant(
        "late_answer_kept",
        "After the deadline, a host still waits for the entries that its former station has named.",
        Edit("middleware/custody/admission.py", "Admission._run_timer", "attempt.state = None", "pass"),
    ),
    Mutant(
        "wait_omits_deadline",
        "WAIT does not state how long the former station is still awaited.",
        Edit(
            "middleware/custody/admission.py",
            "Admission._send_wait",
            "max(0, (attempt.failover_at or 0) - station.now) + station.settings.failover_timeout",
            "1",
        ),
    ),
    Mutant(
        "wait_pins_agent",
        "WAIT keeps a host with a token from trying another station.",
        Edit(
            "middleware/custody/admission.py",
            "Admission._send_wait",
            "may_fail_over(attempt.hello)",
            "False",
        ),
    ),
    Mutant(
        "live_not_paused",
        "Live messages continue at once after an admission without the former station's answer.",
        Edit("middleware/custody/arrival.py", "Arrival._order_after_former", "self.sessions.live.pause()", "pass"),
    ),
    # Two copies.
    Mutant(
        "ack_uncopied",
        "A message is acknowledged before a second station has stored it.",
        Edit(
            "middleware/custody/uplink.py",
            "Uplink._write_entry",
            "station.registry.entered[session.host_id] = frame.number",
            "...\nself._schedule_uack(session)",
        ),
        Edit(
            "middleware/custody/uplink.py",
            "Uplink._send_uacks",
            "station.registry.delivered.get(session.host_id, 0)",
            "station.registry.accepted(session.host_id)",
        ),
    ),
    Mutant(
        "proof_uncommitted",
        "A confirmation that precedes the commit proves a position that the commit has yet to store.",
        Edit(
            "middleware/custody/uplink.py",
            "Uplink._send_uacks",
            "self.sessions.evidence.proof(session, precedes_commit=is_first)",
            "self.sessions.evidence.proof(session)",
        ),
    ),
    Mutant(
        "peer_entry_confirmed_early",
        "A host's message is confirmed before the commit that makes the second copy of a peer's entry.",
        Edit(
            "middleware/custody/uplink.py",
            "Uplink._is_safe",
            "",
            "return self.station.fifo.copies > 1",
        ),
    ),
    Mutant(
        "subscription_confirmed_early",
        "A subscription is confirmed before its position is committed.",
        Edit("middleware/custody/uplink.py", "Uplink._is_safe", "row.kind not in SUBSCRIPTION_KINDS", "True"),
    ),
    Mutant(
        "confirmation_overtakes",
        "A confirmation goes ahead of the frames that its tick has for the same host.",
        Edit("middleware/custody/uplink.py", "Uplink._send_uacks", "early.pop(effect.channel, None)", "pass"),
    ),
    Mutant(
        "copy_claim_delayed",
        "A second copy is confirmed only with the next regular CLAIMS.",
        Edit("middleware/fifo_broadcast/announcing.py", "ClaimsSender.confirm_copy", "", "return"),
    ),
    Mutant(
        "near_copies_only",
        "Only a station of the same cluster can hold the second copy.",
        Edit(
            "middleware/fifo_broadcast/peer_state.py",
            "PeerState.second_copy",
            "peer in views",
            "peer in views and peer in self.place.near",
        ),
    ),
    # Duplicates and streams.
    Mutant(
        "no_dedup",
        "A message that two stations have accepted is delivered twice.",
        Edit("middleware/station/delivery.py", "Delivery._is_known", "", "return False"),
    ),
    Mutant(
        "no_alias",
        "A vector that covers only a duplicate does not cover the message.",
        Edit("middleware/state/duplicates.py", "Duplicates.covers_alias", "", "return False"),
    ),
    Mutant(
        "refusal_suppressed",
        "A refusal is suppressed like any other duplicate.",
        Edit("middleware/station/delivery.py", "Delivery._is_hidden", "row.kind is not Kind.REFUSED", "True"),
        Edit("middleware/station/delivery.py", "Delivery._duplicate_placed", "self._downlink.placed(row)", "pass"),
    ),
    Mutant(
        "subs_at_floor",
        "A stream starts with the subscriptions at the host's floor, without the changes that it has received.",
        Edit(
            "middleware/state/stream.py",
            "subscriptions",
            "applied(dict(state.subs), (change for change in state.changes if change not in uncovered))",
            "state.subs",
        ),
    ),
    Mutant(
        "subs_at_end",
        "A stream starts with the subscriptions at the end of the log.",
        Edit(
            "middleware/state/stream.py",
            "subscriptions",
            "(state.subs, later)",
            "(applied(dict(state.subs), later), later)",
        ),
    ),
    # Timestamps.
    Mutant(
        "station_sets_timestamp",
        "Each station gives its copy of a message its own timestamp.",
        Edit("middleware/custody/uplink.py", "Uplink._timestamp", "", "return 0"),
    ),
    Mutant(
        "stamp_from_station",
        "Receivers are given the station's clock instead of the timestamp that orders retained messages.",
        Edit("middleware/state/station.py", "StationState.write_row", "timestamp or self.hlc", "self.hlc"),
    ),
    Mutant(
        "timestamp_ignores_clock",
        "An agent's timestamps can be lower than those of the messages that it has received.",
        Edit("middleware/mobile_host/timestamps.py", "Timestamps.follow", "", "return"),
    ),
    # Progress, collection and expiry.
    Mutant(
        "progress_unpublished",
        "A station does not publish what its hosts have acknowledged.",
        Edit("middleware/custody/progress.py", "ProgressPublisher._update", "", "return None"),
    ),
    Mutant(
        "floor_overwritten",
        "A late PROGRESS entry lowers the host's floor.",
        Edit(
            "middleware/state/host_rules.py",
            "after_progress",
            "floor = _floor(earlier, state.joined_at, own)",
            "floor = own = _inherited(update.floor, () if is_current else state.joined_at) or state.floor",
        ),
    ),
    Mutant(
        "drop_unsettled",
        "An entry is deleted although a station has not delivered it.",
        Edit(
            "middleware/custody/watermark.py",
            "Watermark.settle",
            "minimum(station.fifo.reduce.minima, station.vector())",
            "station.vector()",
        ),
    ),
    Mutant(
        "settle_early",
        "An entry is settled while a concurrent SUB may still be unknown.",
        Edit(
            "middleware/custody/watermark.py",
            "Watermark.announce",
            "station.fifo.stable[station.own] < last_own",
            "False",
        ),
        Edit(
            "middleware/custody/watermark.py",
            "Watermark._adopt_candidate",
            "self.station.has_delivered(self._candidate[1])",
            "True",
        ),
    ),
    Mutant(
        "pending_sub_ignored",
        "Nothing is kept for a subscription that the host has not acknowledged.",
        Edit("middleware/state/registry.py", "_topics", "", "return set(state.subs)"),
        Edit("middleware/state/registry.py", "_has_one_more_change", "", "return False"),
    ),
    Mutant(
        "backlog_at_home_only",
        "Only the station of a host's last session keeps its backlog.",
        Edit(
            "middleware/custody/retention_limits.py",
            "RetentionLimits._active_state",
            "state.has_expired",
            "state.has_expired or state.home != self._station.own",
        ),
    ),
    Mutant(
        "expired_still_kept",
        "Messages are still kept for a host that has expired.",
        Edit("middleware/custody/retention_limits.py", "RetentionLimits._active_state", "state.has_expired", "False"),
    ),
    Mutant(
        "aliases_not_checked",
        "A resent broadcast is kept until all floors cover it under the same id.",
        Edit(
            "middleware/custody/retention_limits.py",
            "RetentionLimits.check_aliases",
            "self._released.add(row.id)",
            "pass",
        ),
    ),
    Mutant(
        "outbox_subs_ended_silently",
        "A return from expiry ends the subscriptions in the host's outbox together with all others.",
        Edit("middleware/custody/arrival.py", "Arrival._preparation", "hello.token is None", "True"),
    ),
    Mutant(
        "topic_counted_in_full",
        "A topic's backlog is read and counted from before the host's SUB.",
        Edit(
            "middleware/state/stream.py",
            "_spans",
            "since.setdefault(change.topic, change.position)",
            "since.setdefault(change.topic, 0)",
        ),
    ),
    Mutant(
        "given_counts_as_acknowledged",
        "The age of a backlog ignores what earlier sessions have delivered.",
        Edit("middleware/state/stream.py", "from_acknowledged", "", "return record"),
    ),
    Mutant(
        "expiry_after_freeze",
        "A station that was frozen expires hosts before it has caught up.",
        Edit("middleware/custody/expiry.py", "Expiry.sweep", "station.was_frozen_since(previous_at)", "False"),
    ),
    # Stations that are cut off or stopping.
    Mutant(
        "isolated_keeps_hosts",
        "A station that is cut off from its peers keeps its hosts.",
        Edit("middleware/custody/isolation.py", "Isolation._lacks_peers", "", "return False"),
    ),
    Mutant(
        "uncopied_keeps_hosts",
        "A station that hears its peers keeps its hosts although no peer stores its entries.",
        Edit(
            "middleware/custody/isolation.py", "Isolation._lacks_peers", "now - self._copied_at >= 2 * timeout", "False"
        ),
    ),
    Mutant(
        "isolation_ignores_pace",
        "Stations that all have slow disks take each other for cut off.",
        Edit("middleware/custody/isolation.py", "Isolation._lacks_peers", "SYNCS_PER_ANSWER", "0"),
    ),
    Mutant(
        "slow_without_comparison",
        "A station with a slow disk stands aside for a peer that has not called its own disk slow yet.",
        Edit("middleware/custody/duties.py", "Duties._is_fitter", "QUICKER * peer.sync < own.sync", "True"),
    ),
    Mutant(
        "relapse_returns_at_once",
        "A station takes its duties back at once, however often it has relapsed.",
        Edit("middleware/custody/duties.py", "Duties._consider_return", "self._has_lasted(standing.patience)", "True"),
    ),
    Mutant(
        "returns_before_catching_up",
        "A station takes its duties back while it still lacks the entries of its peers.",
        Edit("middleware/custody/duties.py", "Duties._has_caught_up", "", "return True"),
    ),
    Mutant(
        "window_waits_for_aside",
        "The send window waits for a station that stands aside.",
        Edit("middleware/fifo_broadcast/forwarding.py", "DataSender._pump_own", "state.is_on_duty", "state.is_live"),
    ),
    Mutant(
        "aside_gateway_leads",
        "Stations rely on a gateway that stands aside.",
        Edit("middleware/fifo_broadcast/peer_state.py", "PeerState.is_aside", "", "return False"),
    ),
    Mutant(
        "aside_keeps_presence",
        "Nobody publishes the hosts of a station that stands aside as offline.",
        Edit("middleware/delivery/presence.py", "Presence._check", "value.slot in self._aside", "False"),
    ),
    Mutant(
        "drain_ends_without_entries",
        "A station names the end of a backlog although it lacks entries of its peers.",
        Edit("middleware/custody/uplink.py", "Uplink._has_all", "", "return True"),
    ),
    Mutant(
        "stall_blames_host",
        "A station that has stood still publishes a host as offline whose answer waits unread.",
        Edit("middleware/station/absence_watch.py", "AbsenceWatch._begin_round", "now - first > STALL", "False"),
    ),
    Mutant(
        "stop_keeps_hosts",
        "A stopping station does not send its hosts away.",
        Edit("middleware/custody/failover.py", "Failover._send_away", "", "if self.is_stopping:\n    return"),
    ),
    Mutant(
        "stop_without_flush",
        "A stopping station exits before its peers have its entries.",
        Edit(
            "middleware/custody/failover.py",
            "Failover.has_flushed",
            "all(fifo.copies_at.get(peer, 0) >= stored for peer in live)",
            "True",
        ),
    ),
    Mutant(
        "stop_without_answers",
        "A stopping station exits before it has answered the handoff requests for its hosts.",
        Edit("middleware/custody/failover.py", "Failover.has_flushed", "station.now < self._answer_until", "False"),
    ),
    # Agents without a token.
    Mutant(
        "replay_list_unbounded",
        "After a restart, the replay list holds all pending messages instead of a window.",
        Edit("middleware/custody/replay.py", "spool_in_flight", "room < 0", "False"),
    ),
    # Durable writes.
    Mutant(
        "save:duplicate",
        "An alias is not written to disk.",
        Edit("middleware/station/delivery.py", "Delivery._duplicate_placed", "PutDuplicate(duplicate)", "place"),
    ),
    Mutant(
        "save:timestamp",
        "An agent does not save the timestamps of its outgoing messages.",
        Edit(
            "middleware/mobile_host/session.py",
            "Session._send_data",
            "self._effects.save(Stamped(tuple(stamped)))",
            "pass",
        ),
    ),
    Mutant(
        "save:renumbering",
        "The new positions of a replay list are not written to disk.",
        Edit(
            "middleware/custody/sessions.py",
            "Sessions.open",
            "station.spools.renumber(record)",
            "station.spools.renumber(record)[:0]",
        ),
    ),
    Mutant(
        "save:revocation",
        "The removal of revoked messages from a replay list is not written to disk.",
        Edit(
            "middleware/delivery/subscriptions.py",
            "Subscriptions.drop_revoked",
            "station.spools.drop(record, is_revoked)",
            "station.spools.drop(record, is_revoked)[:0]",
        ),
    ),
    Mutant(
        "save:view",
        "A new membership view is not written to disk.",
        Edit("middleware/state/station.py", "StationState.set_view", "self.persist(PutView(view))", "pass"),
    ),
    Mutant(
        "save:reservation",
        "A slot reservation is granted without being written to disk.",
        Edit(
            "middleware/membership/reservation.py",
            "Reservation._note",
            "self.station.persist(PutReservation(slot, generation))",
            "pass",
        ),
    ),
    Mutant(
        "save:held",
        "A successor confirms a record without writing it to disk.",
        Edit(
            "middleware/membership/drain.py",
            "Drain._arrived",
            "station.persist(PutHeld(peer, record.image()), *writes)",
            "pass",
        ),
    ),
)
