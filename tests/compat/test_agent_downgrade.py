"""An application's update can be rolled back: release 0.2.0 skips the facts that later agents add to their state."""

from __future__ import annotations

import zlib
from contextlib import closing

import cbor2
import pytest

from roamcast.mh_agent import Agent, Presence
from roamcast.mh_agent.state_file import StateFile
from roamcast.mh_agent.state_log import StateLog
from roamcast.middleware.mobile_host import optional_facts as facts
from roamcast.middleware.mobile_host.lifetimes import Instant, Lifetime
from roamcast.mss_station.testing import LocalGroup
from tests.compat.conftest import only
from tests.compat.interpreters import python
from tests.compat.releases import SINCE_0_4, V0_2, V0_3
from tests.support.waiting import TIMEOUT_S

EXAMPLES = (
    facts.Proof(b"proof"),
    facts.Lost(7, 1, 2),
    facts.LastChange(1),
    facts.Received((("ada", 7, 1, 99, 1, 5),)),
    facts.Stable((0, 4)),
    facts.Present((("ada", 7, 3, True),)),
    facts.Marking(),
    facts.Excluded("replaced", "a newer incarnation of this host has joined", "key"),
    facts.Expiring(1, 0, Lifetime(5, Instant("boot", 6, 7))),
    facts.Dated(1, 8, 9),
    facts.Keyed(bytes(32)),
    facts.KeysTrimmed(1),
)
RELEASED_APPLICATION = """
import sys
from roamcast.mh_agent import Agent, Message
with Agent(sys.argv[1], state=sys.argv[2]) as bob:
    bob.send("bob", "third")
    for event in bob:
        print(event.text if isinstance(event, Message) else type(event).__name__)
        if getattr(event, "text", "") == "third":
            break
"""


@only(V0_2)
def test_a_released_agent_continues_from_a_state_with_every_optional_fact(released_code, tmp_path):
    assert tuple(map(type, EXAMPLES)) == facts.OPTIONAL_FACTS
    state = tmp_path / "state"
    with LocalGroup(1, settings={"failover": "on", "presence": "on"}) as group:
        ada, bob = group.agent("ada"), group.agent("bob", state=state)
        bob.subscribe(Presence.topic("ada")).wait(TIMEOUT_S)
        ada.send("bob", "first")
        events = [bob.receive(TIMEOUT_S) for _ in range(3)]
        events[-1].ack()
        assert [type(event).__name__ for event in events] == ["Subscription", "Presence", "Message"]
        bob.close()
        with closing(StateLog(StateFile(state), cbor2.dumps, cbor2.loads, zlib.crc32)) as log:
            assert log.initial_image.presences
            log.save(EXAMPLES)
        assert ada.send("bob", "second").wait(TIMEOUT_S) == "stored"
        output = python(RELEASED_APPLICATION, str(group.credential("bob")), str(state), code=released_code)
    assert output.split() == ["second", "third"]


KILLED_APPLICATION = """
import os, sys
from roamcast.mh_agent import Agent
agent = Agent(sys.argv[1], acknowledge="manual")
print(agent.receive(120).body.decode(), flush=True)
os._exit(0)
"""


@pytest.mark.long("0.3.0", "0.4.0")
def test_an_event_that_a_released_agent_has_given_is_redelivered_after_the_upgrade(released_code):
    with LocalGroup(1) as group:
        ada = group.agent("ada")
        group.agent("bob").close()
        assert ada.send("bob", "first").wait(TIMEOUT_S) == "stored"
        assert python(KILLED_APPLICATION, str(group.credential("bob")), code=released_code).split() == ["first"]
        with group.agent("bob") as bob:
            assert [(event.text, event.redelivered) for event in bob.drain(TIMEOUT_S)] == [("first", True)]
        assert ada.send("bob", "second").wait(TIMEOUT_S) == "stored"
        assert not group.agent("bob").receive(TIMEOUT_S).redelivered


SENDING_APPLICATION = """
import sys
from roamcast.mh_agent import Agent
with Agent(sys.argv[1]) as agent:
    print(agent.send("ada", b"hello").wait(120))
"""


@pytest.mark.long("0.3.0", "0.4.0", "0.5.0")
def test_a_released_agent_opens_a_credential_with_relays(released_code):
    with LocalGroup(1, settings={"relays": ["wss://relay.invalid/roamcast"]}) as group:
        ada, credential = group.agent("ada", via="direct"), group.credential("bob")
        assert "wss://relay.invalid/roamcast" in credential.read_text()
        assert python(SENDING_APPLICATION, str(credential), code=released_code).split() == ["stored"]
        assert ada.receive(TIMEOUT_S).text == "hello"


@only(V0_3)
def test_a_released_agent_sends_keyed_messages_and_forgets_their_keys(released_code):
    with LocalGroup(1) as group:
        ada, credential = group.agent("ada"), group.credential("bob")
        with Agent(credential, suspended=True) as bob:
            bob.send("ada", "keyed", idempotency_key="k")
        assert python(SENDING_APPLICATION, str(credential), code=released_code).split() == ["stored"]
        with Agent(credential) as bob:
            assert [bob.send("ada", "upgraded", idempotency_key="k").repeated for _ in range(2)] == [False, True]
            assert [ada.receive(TIMEOUT_S).text for _ in range(3)] == ["keyed", "hello", "upgraded"]


@pytest.mark.long
@only(*SINCE_0_4)
def test_idempotency_keys_outlast_a_run_of_a_released_agent(released_code):
    with LocalGroup(1) as group:
        ada, credential = group.agent("ada"), group.credential("bob")
        with Agent(credential, suspended=True) as bob:
            bob.send("ada", "keyed", idempotency_key="k")
        assert python(SENDING_APPLICATION, str(credential), code=released_code).split() == ["stored"]
        with Agent(credential) as bob:
            assert bob.send("ada", "keyed", idempotency_key="k").repeated
            bob.send("ada", "end")
            assert [ada.receive(TIMEOUT_S).text for _ in range(3)] == ["keyed", "hello", "end"]
