"""The Kotlin core answers every input as the TypeScript core does. If this fails, carry the change across."""

from collections import Counter

import pytest

from tests.simulation.ports.conversation import Conversation
from tests.simulation.ports.processes import FAULTS, CoresDiffer, in_lockstep, java_process, node_process
from tests.tiers import sample_size

STEPS = 500
FRAMES = {"Hello", "Ack", "Ping", "Data", "TopicData", "LiveData", "LiveFlow", "Seen", "Heard", "RetainedAck", "Detach"}
RECEIPTS = {"stored", "refused", "expired", "lost", "unknown", "dropped"}
EVENTS = {"item", "frame", "notice", "isRetained", "isRedelivered"}
RECORDS = {"packs"}


@pytest.fixture(scope="module")
def java():
    with java_process() as java:
        yield java


def converse(port, seeds):
    seen = Counter()
    for seed in seeds:
        conversation = Conversation(port, seed)
        for _ in range(STEPS):
            conversation.step()
        seen += conversation.seen
    return seen


def test_the_cores_agree(java, seed):
    with node_process() as node:
        seen = converse(in_lockstep(node, java), range(seed, seed + sample_size(full=20, long=200)))
    assert seen.keys() >= FRAMES | RECEIPTS | EVENTS | RECORDS


@pytest.mark.long
@pytest.mark.parametrize("fault", ["no-skipped", "no-past", "token-valid-early", "no-patience"])
def test_a_change_to_one_core_is_found(java, fault):
    with node_process([FAULTS["typescript"][fault]]) as node, pytest.raises(CoresDiffer):
        converse(in_lockstep(node, java), range(20))
