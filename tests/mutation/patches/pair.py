"""Mutants of the rules by which a pair keeps two copies, or goes on with one."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

PAIR = "middleware/custody/pair.py"

MUTANTS = (
    Mutant(
        "pair_always_waives",
        "A pair keeps one copy although the peer works.",
        Edit(PAIR, "Pair._obstacle", "", "return 'silent'"),
    ),
    Mutant(
        "pair_ignores_closing",
        "A peer whose connection has closed is awaited as long as a silent one.",
        Edit(PAIR, "Pair._obstacle", "now - self._connected_at >= settings.failover_timeout", "False"),
    ),
    Mutant(
        "pair_ignores_silence",
        "A frozen peer is awaited for ever.",
        Edit(PAIR, "Pair._obstacle", "now - self._heard_at >= silence_max", "False"),
    ),
    Mutant(
        "pair_impatient",
        "A peer is given up during one slow sync.",
        Edit(PAIR, "Pair._obstacle", "SILENCES * timeout", "2 * timeout"),
    ),
    Mutant(
        "pair_ignores_deafness",
        "A peer that does not hear this station is awaited for ever.",
        Edit(PAIR, "Pair._obstacle", "self._unheard_for >= silence_max - timeout", "False"),
    ),
    Mutant(
        "pair_ignores_full_disk",
        "A peer that cannot store is awaited for ever.",
        Edit(PAIR, "Pair._obstacle", "peer in fifo.unable_to_store", "False"),
    ),
    Mutant(
        "pair_waits_for_newcomer",
        "A lone station confirms nothing while its first peer joins.",
        Edit(PAIR, "Pair._obstacle", "not fifo.holders", "False"),
    ),
    Mutant(
        "pair_counts_stalls",
        "A station's own freeze counts as the peer's silence.",
        Edit(
            PAIR,
            "Pair._watch",
            "min(station.now - before, station.settings.failover_timeout // 2)",
            "station.now - before",
        ),
    ),
    Mutant(
        "failed_commit_forgotten",
        "A station whose commits keep failing reports that it can store whenever it comes back.",
        Edit("middleware/fifo_broadcast/core.py", "FifoEntity.doubt_storing", "", "return"),
    ),
    Mutant(
        "pair_ends_unknown",
        "A peer counts as keeping two copies before it knows that the pair has grown.",
        Edit("middleware/membership/group.py", "Group._note_copies", "claims.is_uncopied", "False"),
    ),
    Mutant(
        "pair_counts_members",
        "A station that joins or retires counts as a third, so one crash stops the other two.",
        Edit("middleware/fifo_broadcast/peer_state.py", "PeerState.is_pair", "self.holders", "self.peers"),
    ),
    Mutant(
        "pair_in_own_view",
        "One of four stations takes itself for a station of a pair, which no other does.",
        Edit("middleware/fifo_broadcast/peer_state.py", "PeerState.is_pair", "len(self.peers) <= 2", "True"),
    ),
    Mutant(
        "gateway_holds_copy",
        "No copy is confirmed for an entry that a retiring gateway has forwarded.",
        Edit("middleware/fifo_broadcast/core.py", "FifoEntity.receive_data", "sender not in self.holders", "False"),
    ),
    Mutant(
        "far_peer_stays_uncopied",
        "Under load, a station never learns that a far one keeps two copies again.",
        Edit("middleware/fifo_broadcast/announcing.py", "ClaimsSender._far_and_uncopied", "", "return ()"),
    ),
    Mutant(
        "retiring_serves_again",
        "A station that is handing over counts as a second copy.",
        Edit("middleware/membership/group.py", "Group._try_begin_serving", "view.handing_over", "False"),
    ),
    Mutant(
        "one_copy_ends_with_pair",
        "The report of one copy ends when a third station serves, although copies are missing.",
        Edit(
            PAIR, "Pair._report", "fifo.waives_copy or is_lacking", "fifo.is_pair and (fifo.waives_copy or is_lacking)"
        ),
    ),
    Mutant(
        "far_peer_silent",
        "A peer in another cluster counts as silent, although its gateway hears it.",
        Edit(PAIR, "Pair._watch", "peer in fifo.place.far", "False"),
    ),
    Mutant(
        "pair_blames_peer_for_syncs",
        "A station with slow syncs concludes that the peer does not hear it.",
        Edit(PAIR, "Pair._watch", "fifo.audible_at.get(peer) == station.now", "False"),
    ),
    Mutant(
        "pair_trusts_old_report",
        "A report of silence keeps counting while its correction is queued behind a large frame.",
        Edit(PAIR, "Pair._watch", "fifo.inaudible_at.get(peer) == station.now", "True"),
    ),
    Mutant(
        "lone_sessions_kept",
        "A session whose agent does not sync its token goes on although a second station joins.",
        Edit("middleware/custody/sessions.py", "Sessions.expect_member", "", "return"),
    ),
    Mutant(
        "pair_waives_unlinked",
        "A station that has restarted alone delivers the entries that no peer has.",
        Edit(PAIR, "Pair.update", "station.linked", "True"),
    ),
    Mutant(
        "pair_awaits_idleness",
        "Two copies return only when the peer has the very last entry.",
        Edit(PAIR, "Pair._decide", "station.now - self._goal[1] > lag_max", "True"),
    ),
    Mutant(
        "pair_loss_unreported",
        "The loss of a pair's station counts as harmless, like that of one of three.",
        Edit("middleware/fifo_broadcast/peer_state.py", "PeerState.guarantees_copy", "not self.is_pair", "True"),
        Edit("middleware/fifo_broadcast/peer_state.py", "PeerState.may_keep_one_copy", "self.is_pair", "False"),
    ),
)
