"""The models of topic_world.py and restating_world.py, with stations that count their frames."""

from __future__ import annotations

from roamcast.middleware.model.delivery_log import DIGEST_MODULUS, entry_hash
from tests.unit.analytics.audit_world import A, B
from tests.unit.analytics.restating_world import RestatingWorld
from tests.unit.analytics.topic_world import TopicWorld, attached_world


class CountingTopicWorld(TopicWorld):
    def ack(self, host, sent=list) -> None:
        """`sent` turns the owed (position, slot, n) into those that the frames had."""
        before, known = self.acked[host], len(self.journal[host])
        super().ack(host)
        entries = sent([tuple(values[1:4]) for _, _, values in self.journal[host][known:]])
        digest = sum(entry_hash(*entry) for entry in entries) % DIGEST_MODULUS
        self.logs[self.at[host]][-1][2] += [self.acked[host] - before, len(entries), digest]


class CountingWorld(CountingTopicWorld, RestatingWorld):
    pass


def attached_counting_world() -> CountingTopicWorld:
    return attached_world(CountingTopicWorld)


def three_messages(world):
    """Ann is owed a broadcast, a topic message and a direct message."""
    sent = [*world.traffic(), world.send(B, to=A)]
    world.replicate()
    return sent
