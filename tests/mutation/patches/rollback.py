"""Mutants of the rules by which a rollback is noticed and reported (docs/internals/restore.md)."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

EVIDENCE = "middleware/custody/rollback.py"
FIFO = "middleware/fifo_broadcast/core.py"
GROUP = "middleware/membership/group.py"

MUTANTS = (
    Mutant(
        "run_has_no_end",
        "A proof is compared with the present end of the log, which other traffic may have reached again.",
        Edit(EVIDENCE, "RollbackEvidence._end_of", "end = run.position", "pass"),
    ),
    Mutant(
        "unknown_run_accepted",
        "The proof of a run that the store has never had is no evidence.",
        Edit(EVIDENCE, "RollbackEvidence._contradiction", "return 'proof of a run'", "return None"),
    ),
    Mutant(
        "receipts_unproven",
        "A proof's sequence number is not compared, so a rollback within one run is hidden by other traffic.",
        Edit(EVIDENCE, "RollbackEvidence._contradiction", "number > accepted", "False"),
    ),
    Mutant(
        "binding_unproven",
        "A proof's sequence number is compared with that of another incarnation.",
        Edit(EVIDENCE, "RollbackEvidence._contradiction", "binding in ((slot, n), UNBOUND)", "True"),
    ),
    Mutant(
        "proof_stays_at_new_station",
        "The former station does not see the proof of a host that returns elsewhere.",
        Edit("middleware/custody/admission.py", "Admission._request", "hello.proof", "b''"),
    ),
    Mutant(
        "own_fork_unseen",
        "A station ignores that a peer holds one of its numbers from another run.",
        Edit(FIFO, "FifoEntity._compare_runs", "return n", "pass"),
    ),
    Mutant(
        "fork_accepted",
        "Entries are appended to a branch of their stream that does not precede them.",
        Edit(FIFO, "FifoEntity.receive_data", "origin not in self.view_exchange.view.closed", "False"),
    ),
    Mutant(
        "fork_untold",
        "A fork does not count as a loss.",
        Edit(GROUP, "Group.note_forks", "self._set_view(_with_lossy(station.view, [run]))", "pass"),
    ),
    Mutant(
        "doubt_untold",
        "A store that may have lost commits, and for which no peer can vouch, causes no gap.",
        Edit(GROUP, "Group.end_doubt", "", "self.is_store_in_doubt = False"),
    ),
    Mutant(
        "recipient_without_proof",
        "A host that only receives gets no proof of it.",
        Edit("middleware/custody/uplink.py", "Uplink._lacks_proof", "", "return False"),
    ),
    Mutant(
        "unproven_position_trusted",
        "A host goes on from a position that it was never sent, once the log has reached it.",
        Edit("middleware/custody/handoff.py", "Handoff._fault", "record.channel is not None", "True"),
    ),
)
