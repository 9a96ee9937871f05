"""Mutants of the protocols between stations: broadcast, causal unicast, delta-causal delivery and LAN update."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

MUTANTS = (
    Mutant(
        "own_stamps",
        "A restarted station omits the timestamps of its own undelivered entries from SENT.",
        Edit("middleware/causal_broadcast.py", "CausalDelivery.__init__", "table.origins[own].rows", "()"),
    ),
    Mutant(
        "mail_apart",
        "A direct message is delivered without waiting for its causal predecessors.",
        Edit(
            "middleware/causal_broadcast.py",
            "CausalDelivery._blocker",
            "row.stamp",
            "() if row.kind is type(row.kind).MAIL else row.stamp",
        ),
    ),
    Mutant(
        "no_void",
        "An entry waits forever for a predecessor that was lost with its station.",
        Edit(
            "middleware/causal_broadcast.py",
            "CausalDelivery._blocker",
            "self.view.cut_of(slot, n)",
            "n",
        ),
    ),
    Mutant(
        "held_unseen",
        "Held mail of a retired station does not block later mail once its s-record is gone.",
        Edit("middleware/causal_unicast/holding.py", "HeldMailIndex.__init__", "rules.waits_for_held", "False"),
    ),
    Mutant(
        "ack_early",
        "Station mail is acknowledged before it is durable.",
        Edit("middleware/causal_unicast/station.py", "MailStation.flush", "[*self._out, *acks]", "[*acks, *self._out]"),
        Edit(
            "middleware/simulator/nodes/unicast.py",
            "MailNode._perform",
            "self.disk.sync()\nself._environment.transmit(self.slot, peer, frame)",
            "self._environment.transmit(self.slot, peer, frame)",
        ),
    ),
    Mutant(
        "supersede_early",
        "An s-record is superseded before the mail that replaces it is durable at the receiver.",
        Edit(
            "middleware/causal_unicast/station.py",
            "MailStation.send",
            "self._write(PutSRecord(own, to, number))",
            "self._supersede(mail)\n...",
        ),
    ),
    Mutant(
        "duplicates_silent",
        "A duplicate of station mail is not acknowledged again.",
        Edit(
            "middleware/causal_unicast/station.py",
            "MailStation._receive_mail",
            "self._acks.setdefault(sender, {})[number] = None\nreturn",
            "return",
        ),
    ),
    Mutant(
        "deliverable_limited",
        "The limit on held bytes also refuses deliverable mail, which can deadlock the receiver.",
        Edit("middleware/causal_unicast/station.py", "MailStation._exceeds_held_limit", "not is_blocked", "False"),
    ),
    Mutant(
        "retired_awaited",
        "Mail keeps waiting for predecessors from a retired station.",
        Edit(
            "middleware/causal_unicast/station.py", "MailStation._awaits", "sender not in self._image.retired", "True"
        ),
    ),
    Mutant(
        "retired_recorded",
        "An incoming header restores the s-records of a retired station.",
        Edit(
            "middleware/causal_unicast/station.py",
            "MailStation._deliver",
            "not {sender, receiver} & image.retired",
            "True",
        ),
    ),
    Mutant(
        "no_quarantine",
        "A restarted station handles live messages without the quiet period.",
        Edit("middleware/delta_causal/station.py", "LiveStation.__init__", "settings.quiet", "0"),
    ),
    Mutant(
        "equal_stamps",
        "Two live messages of one sender can have the same timestamp.",
        Edit("middleware/delta_causal/station.py", "LiveStation.send", "self._last + 1", "self._last"),
    ),
    Mutant(
        "clock_back",
        "The protocol clock follows the wall clock backwards.",
        Edit("middleware/delta_causal/station.py", "LiveStation._advance", "max(self._clock, now)", "now"),
    ),
    Mutant(
        "ahead_taken",
        "A live message from further in the future than the skew bound is accepted.",
        Edit(
            "middleware/delta_causal/station.py",
            "LiveStation._dropped_for",
            "message.stamp > clock + settings.skew",
            "False",
        ),
    ),
    Mutant(
        "any_delta",
        "A live message with a different delta is accepted.",
        Edit(
            "middleware/delta_causal/station.py", "LiveStation._dropped_for", "message.delta != settings.delta", "False"
        ),
    ),
    Mutant(
        "duplicates_taken",
        "A duplicate of a live message is accepted.",
        Edit("middleware/delta_causal/station.py", "LiveStation._dropped_for", "message.id in self._window", "False"),
    ),
    Mutant(
        "cut_ignored",
        "Predecessors that were cut from a truncated tag are not awaited.",
        Edit(
            "middleware/delta_causal/station.py",
            "LiveStation._awaited",
            "self._rule.awaited(past)",
            "Past(past.entries)",
        ),
    ),
    Mutant(
        "late_at_poll",
        "A message that arrived in time is dropped if the timer fires after its deadline.",
        Edit(
            "middleware/delta_causal/station.py",
            "LiveStation._poll",
            "self._merge(message)",
            "if self._clock > message.stamp + self._settings.delta:\n    continue\n...",
        ),
    ),
    Mutant(
        "no_merge",
        "The causal past of a delivered message is not merged into the station's lists.",
        Edit(
            "middleware/delta_causal/station.py",
            "LiveStation._merge",
            "self._last = max(self._last, message.stamp)",
            "...\nreturn",
        ),
    ),
    Mutant(
        "raw_stamps",
        "A new timestamp can be lower than that of a delivered message.",
        Edit(
            "middleware/delta_causal/station.py",
            "LiveStation._merge",
            "self._last = max(self._last, message.stamp)",
            "pass",
        ),
    ),
    Mutant(
        "deadline_inclusive",
        "A predecessor counts as expired on the tick of its deadline, when it can still arrive.",
        Edit("middleware/delta_causal/window.py", "Window._block", "clock - self._delta", "clock - self._delta + 1"),
    ),
    Mutant(
        "stamp_only",
        "Messages of different senders with the same timestamp are treated as one.",
        Edit(
            "middleware/delta_causal/window.py",
            "Window._is_delivered",
            "",
            "return any((name[0] == entry[0] and message is None for name, message in self._messages.items()))",
        ),
    ),
    Mutant(
        "views_near",
        "Changes of the view are announced only within the station's own clusters.",
        Edit(
            "middleware/fifo_broadcast/announcing.py",
            "ClaimsSender._receivers",
            "",
            "return self._state.place.near if self._state.place.far else None",
        ),
    ),
    Mutant(
        "no_poll",
        "Lagging peers are not polled, so the loss of the last entry is never noticed.",
        Edit(
            "middleware/fifo_broadcast/announcing.py",
            "ClaimsSender._poll",
            "now < self._overdue_at",
            "True",
        ),
        Edit("middleware/fifo_broadcast/announcing.py", "ClaimsSender.next_deadline", "self._lagging(now)", "[]"),
    ),
    Mutant(
        "own_for_all",
        "A gateway reports what it has stored itself instead of the minimum over its cluster.",
        Edit(
            "middleware/fifo_broadcast/announcing.py",
            "ClaimsSender._cluster_minima",
            "state.accepted.seen",
            "self._own_vectors()[0]",
        ),
    ),
    Mutant(
        "reduce_for_all",
        "A gateway reports its own GC watermark instead of the minimum over its cluster.",
        Edit(
            "middleware/fifo_broadcast/announcing.py",
            "ClaimsSender._cluster_minima",
            "state.reduce.seen",
            "self._own_vectors()[2]",
        ),
    ),
    Mutant(
        "stable_for_all",
        "A gateway reports its own stability vector instead of the minimum over its cluster.",
        Edit(
            "middleware/fifo_broadcast/announcing.py",
            "ClaimsSender._cluster_minima",
            "state.stable_claims.seen",
            "self._own_vectors()[1]",
        ),
    ),
    Mutant(
        "base_newest",
        "A delta-encoded timestamp is decoded on arrival instead of in sequence order.",
        Edit(
            "middleware/fifo_broadcast/core.py",
            "FifoEntity.receive_data",
            "if row.steps is None or row.n not in early:\n    early[row.n] = row, batch.runs",
            "...\nself.stamps.resolve(row)",
        ),
    ),
    Mutant(
        "any_mark",
        "A gateway's report counts even if it refers to a different layout or group.",
        Edit(
            "middleware/fifo_broadcast/core.py", "FifoEntity._merge_beyond", "beyond.mark != self.place.mark", "False"
        ),
    ),
    Mutant(
        "window_down",
        "The send window also waits for stations that are down.",
        Edit(
            "middleware/fifo_broadcast/forwarding.py",
            "DataSender._pump_own",
            "[i for i in state.place.near if state.is_on_duty(i, now)]",
            "state.place.near",
        ),
    ),
    Mutant(
        "window_beyond",
        "The send window waits for the stations of other clusters.",
        Edit(
            "middleware/fifo_broadcast/forwarding.py",
            "DataSender._window",
            "(state.accepted.claims[i][origin] + window for i in live)",
            "(minima[origin] + window for minima in state.accepted.beyond.values())",
        ),
    ),
    Mutant(
        "no_takeover",
        "A standby gateway does not take over from a silent gateway.",
        Edit("middleware/fifo_broadcast/peer_state.py", "PeerState.leader", "", "return group[0] if group else 0"),
    ),
    Mutant(
        "own_ears",
        "A station relies on a gateway even if the gateway and the receiver cannot reach each other.",
        Edit(
            "middleware/fifo_broadcast/peer_state.py",
            "PeerState._is_forwarded_to",
            "",
            "return self.leader(group, now) != 0",
        ),
    ),
    Mutant(
        "no_copies",
        "With two copies configured, an entry is acknowledged and delivered before a second station has it.",
        Edit("middleware/fifo_broadcast/peer_state.py", "PeerState.copied", "self.copies < 2", "True"),
    ),
    Mutant(
        "no_third_party",
        "Missing entries are requested only from their origin, and a lost station's stream is cut without them.",
        Edit("middleware/fifo_broadcast/repair.py", "Repair._target", "closed or request.tries >= 2", "False"),
        Edit("middleware/membership/group.py", "Group._try_finalise", "stored < cut", "False"),
    ),
    Mutant(
        "kept_forgotten",
        "The keys of a failed packet are not sent again first.",
        Edit("middleware/lan_update/anti_entropy.py", "Sessions.failed", "flight.keys", "()"),
    ),
    Mutant(
        "former_speaks",
        "A node that was stale claims authority before it has caught up.",
        Edit("middleware/lan_update/freshness.py", "Freshness.reports_stale", "self.is_recovering", "False"),
    ),
    Mutant(
        "never_stale",
        "A node that starts from an old backup does not consider itself stale.",
        Edit("middleware/lan_update/freshness.py", "Freshness.start", "away > self._settings.stale_after", "False"),
    ),
    Mutant(
        "no_older_answer",
        "A peer that sends an older version does not get the newer one in reply.",
        Edit(
            "middleware/lan_update/merging.py",
            "PacketMerger._merge_entry",
            "self._sessions.enqueue(session, entry.key)",
            "pass",
        ),
    ),
    Mutant(
        "purged_retaken",
        "A purged tombstone is accepted again, so nodes pass it back and forth forever.",
        Edit(
            "middleware/lan_update/merging.py",
            "PacketMerger._was_purged",
            "line is not None and self._replica.is_settled(line.entry)",
            "False",
        ),
        Edit(
            "middleware/lan_update/merging.py",
            "PacketMerger._handle_missing_at_peer",
            "replica.is_settled(entry)",
            "False",
        ),
    ),
    Mutant(
        "stale_relays",
        "A stale node relays the entries that it receives.",
        Edit("middleware/lan_update/merging.py", "PacketMerger._relay", "self._freshness.stale", "False"),
    ),
    Mutant(
        "no_boot",
        "Versions omit the boot id, so a restored node can issue a version twice.",
        Edit("middleware/lan_update/node.py", "LanNode.__init__", "self._boot = boot", "self._boot = 0"),
    ),
    Mutant(
        "no_start_exchange",
        "A starting node does not exchange entries with its peers.",
        Edit(
            "middleware/lan_update/catch_up.py",
            "CatchUp._queue",
            "session.lapsed",
            "session.lapsed or rounds.last is None",
        ),
    ),
    Mutant(
        "raw_clock",
        "A new version takes its time from the clock alone, even if the stored version is later.",
        Edit("middleware/lan_update/node.py", "LanNode._version", "held is None", "True"),
    ),
    Mutant(
        "fresh_on_list",
        "A stale node becomes fresh after the first version list, before the exchange is complete.",
        Edit(
            "middleware/lan_update/node.py",
            "LanNode._merge",
            "merger.answer_requests(session, packet.want)",
            "...\nif packet.described and not packet.stale and freshness.stale:\n"
            "    freshness._end(is_recovering=False)",
        ),
    ),
    Mutant(
        "no_repeat",
        "Failed exchanges are not repeated.",
        Edit(
            "middleware/lan_update/node.py",
            "LanNode._repeat",
            "self._sessions.repeat(everybody=freshness.reports_stale())",
            "pass",
        ),
    ),
    Mutant(
        "purge_by_age",
        "A tombstone is purged by age, even if some node has not received it.",
        Edit("middleware/lan_update/purging.py", "purge", "not replica.is_settled(entry)", "False"),
        Edit(
            "middleware/lan_update/purging.py",
            "purge",
            "replica.settled_since(entry)",
            "replica.settled_since(entry) if replica.is_settled(entry) else entry.version.time",
        ),
    ),
)
