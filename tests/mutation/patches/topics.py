"""Mutants of retained messages, presence and subscriptions."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

PRESENCE = "middleware/delivery/presence.py"
RULES = "middleware/state/host_rules.py"

MUTANTS = (
    # Inheritance.
    Mutant(
        "nothing_inherited",
        "A new device starts without the subscriptions of its host.",
        Edit(RULES, "join_payload", "subs = _first_subs(state)", "subs = {}"),
    ),
    Mutant(
        "stateless_runs_inherit",
        "An agent without a state inherits the subscriptions of its previous run.",
        Edit(RULES, "join_payload", "binding.ephemeral", "False"),
    ),
    Mutant(
        "inherited_from_floor",
        "An inherited subscription also covers the messages before its SUB.",
        Edit(RULES, "_with_inherited", "known", "()"),
    ),
    Mutant(
        "inherited_from_last_sub",
        "A subscription that was repeated is inherited only from its last SUB on.",
        Edit(RULES, "_first_subs", "change.subscribes and change.topic in subs", "False"),
    ),
    Mutant(
        "first_join_lists",
        "Of two JOIN entries of one device, each station uses the subscriptions of the one that it delivers first.",
        Edit(RULES, "after_second_binding", "is_highest", "False"),
    ),
    # Retained messages.
    Mutant(
        "duplicate_not_retained",
        "A duplicate does not count as a retained message.",
        Edit("middleware/station/delivery.py", "Delivery._duplicate_placed", "self._retained(row)", "()"),
    ),
    Mutant(
        "duplicate_follows",
        "A retained message that is a duplicate is expected to follow the SUB in the stream.",
        Edit("middleware/delivery/retained.py", "accompanying", "row is None", "row is None and n < 0"),
        Edit("middleware/delivery/retained.py", "accompanying", "station.duplicates.covers(base, row)", "False"),
    ),
    Mutant(
        "first_entry_ignored",
        "A retained message that is a duplicate accompanies a SUB that its first entry follows.",
        Edit("middleware/delivery/retained.py", "_in_streams", "chain(logged, archived)", "()"),
    ),
    Mutant(
        "peer_clocks_ignored",
        "A timestamp that follows the fast clock of another station is discarded.",
        Edit("middleware/custody/uplink.py", "Uplink._timestamp", "self.live.skew.recent_clock()", "station.wall"),
    ),
    # Presence.
    Mutant(
        "silence_unconfirmed",
        "A station publishes the hosts of a peer as offline although other stations hear that peer.",
        Edit(PRESENCE, "Presence._silent_peers", "slot not in fifo.silent_at.get(peer, ())", "False"),
    ),
    Mutant(
        "nobody_stands_in",
        "The hosts of a silent station stay online.",
        Edit(PRESENCE, "Presence._silent_peers", "", "return set()"),
    ),
    Mutant(
        "minority_publishes",
        "A station that is cut off publishes all other hosts as offline.",
        Edit(PRESENCE, "Presence._may_wait", "", "return False"),
    ),
    Mutant(
        "uncopied_presence",
        "A station publishes hosts as offline while it cannot deliver the entries.",
        Edit(PRESENCE, "Presence._silent_peers", "fifo.copies > 1", "False"),
    ),
)
