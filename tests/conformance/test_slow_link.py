"""The slowest link that Roamcast supports: 10 kbit/s with a round trip of 3 s."""

import random

import pytest

from examples.support.link_profiles import WORST_CASE
from tests.conformance.scene import next_message


@pytest.mark.in_ci("node")
def test_messages_that_outlast_the_timeouts_cross_without_a_reconnect(scene, seed):
    """Each takes 16 s. The host also attaches over this link."""
    up, down = (random.Random(seed + turn).randbytes(10_000).hex() for turn in (0, 1))
    peer, host = scene.peer(), scene.enrolled()
    ends = ["relay"] if "relay" in host.features else ["s1", "s2"]
    links = [link for end in ends for link in scene.group.links.select(host.name, end)]
    for link in links:
        link.shape(WORST_CASE)
    host.call("open", credential=host.credential, acknowledge="auto")
    host.attached()
    connections = sum(link.accepted for link in links)
    peer.send(host.name, down)
    sent = host.send(peer, up)
    assert host.bodies_through(down) == [down]
    assert next_message(peer).text == up
    host.reaches(sent)
    assert sum(link.accepted for link in links) == connections
