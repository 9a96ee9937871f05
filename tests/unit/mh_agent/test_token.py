"""The resume token in the agent's store, and the key of a message."""

from __future__ import annotations

import zlib
from concurrent.futures import ThreadPoolExecutor

import cbor2
import pytest

from roamcast.mh_agent import AgentClosed, AgentSettings, StateWriteError
from roamcast.mh_agent.state.log import StateLog
from roamcast.middleware.mobile_host.state import Acked, NewIncarnation, Queued, Token, Welcomed
from roamcast.middleware.model.host_frames import PROTOCOL_VERSION, Data, Hello, Msg, NoSession, Reset, TopicData
from roamcast.middleware.model.rows import Item, Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.mh_agent.stores import GatedStore, RepairableStore, Store
from tests.unit.mh_agent.token_sessions import NOON, START, deliver, grant

pytestmark = pytest.mark.usefixtures("quick_repair")


def test_the_agent_offers_the_token_and_returns_it_after_a_restart(make_agent, station):
    agent = make_agent()
    hello = grant(station)
    assert (hello.version, hello.token) == (PROTOCOL_VERSION, None)
    deliver(station, b"read", b"unread")
    agent.receive(10).ack()
    agent.close()
    make_agent()
    token = station.expect(Hello).token
    assert (token.acked, token.given, token.past) == ((0, 4, 1), (0, 4, 1), (0, 4, 2))


@pytest.mark.parametrize("make_store", [Store, RepairableStore])
def test_the_token_is_synced_before_a_message_is_delivered(make_agent, station, make_store):
    store = make_store()
    agent = make_agent(state=store, acknowledge="manual")
    grant(station)
    deliver(station, b"x")
    assert agent.receive(10).body == b"x"
    assert store.image().token == Token(START, (0, 4, 1))


def test_a_station_that_is_alone_costs_no_sync_for_a_delivery_until_its_session_ends(make_agent, station):
    store = GatedStore()
    agent = make_agent(state=store, acknowledge="manual", settings=AgentSettings(ping_active=600 * SECOND))

    def syncs_for_delivery(n):
        before = store.gate.crossings
        station.deliver(n - 1, b"x")
        assert agent.receive(10).id == (2, n)
        return store.gate.crossings - before

    station.welcome(is_alone=True)
    syncs_for_delivery(1)  # the session's first marks for `redelivered` are synced
    assert [syncs_for_delivery(n) for n in (2, 3)] == [0, 0]
    assert store.image().token.past == (0, 0, 1)

    station.send(NoSession())  # another station joins
    hello = station.expect(Hello)
    assert store.image().token.past == hello.token.past == (0, 0, 3)
    station.accept(hello, at=-1)
    station.send(Msg(-1, 3, ()))
    syncs_for_delivery(4)
    assert [syncs_for_delivery(n) for n in (5, 6)] == [1, 1]


def test_a_message_is_withheld_until_its_token_can_be_saved(make_agent, station):
    store = RepairableStore()
    agent = make_agent(state=store)
    grant(station)
    store.fails = True
    deliver(station, b"first", b"second")
    assert agent.wait_for(lambda: "cannot be written" in (agent.status["problem"] or ""), 10)
    assert agent.receive(0) is None
    store.fails = False
    token = station.expect(Hello).token
    assert token.given == START and store.image().token.past == token.past == (0, 4, 2)


def test_a_store_that_cannot_be_repaired_stops_the_agent_before_a_delivery(make_agent, station):
    store = Store()
    agent = make_agent(state=store)
    grant(station)
    store.fails = True
    deliver(station, b"first", b"second")
    with pytest.raises(AgentClosed):
        agent.receive(10)
    store.fails = False


def test_a_withdrawn_message_leaves_no_timestamp_for_the_next(make_agent, station):
    store = RepairableStore()
    agent = make_agent(state=store)
    grant(station)
    store.fails = True
    with pytest.raises(StateWriteError):
        agent.broadcast(b"withdrawn", "t")
    store.fails = False
    assert agent.broadcast(b"kept", "t").number == 1
    assert not store.image().timestamps
    grant(station)
    frame = station.expect(TopicData)
    assert frame.body == b"kept" and store.image().timestamps == {1: frame.timestamp}


def test_a_state_without_a_token_gets_one_and_keeps_its_outbox(make_agent, station):
    store = RepairableStore()
    log = StateLog(store, cbor2.dumps, cbor2.loads, zlib.crc32)
    log.save((NewIncarnation(9, 1, False), Welcomed(1, 3, 0, False, 0), Queued(1, "t", b"old", True, int(Kind.TOPIC))))
    log.save((Acked(3, 7),))
    log.close()
    make_agent(state=store)
    hello = grant(station)
    assert (hello.last_epoch, hello.cursor, hello.token) == (3, 7, None)
    frame = station.expect(TopicData)
    assert frame.body == b"old" and frame.timestamp >= NOON
    assert store.image().token == Token(START, START)


# ---- keys ----


def test_a_message_has_the_key_of_its_receipt_under_any_id(make_agent, station):
    agent = make_agent()
    hello = grant(station)
    receipt = agent.broadcast(b"x")
    assert receipt.key == ("ada", int(agent.status["incarnation"], 16), 1)
    station.expect(Data)
    station.send(Msg(-1, 0, ((0, Item(2, 9, "ada", hello.incarnation & 0xFFFFFFFF, 1, Kind.BROADCAST, b"x")),)))
    assert agent.receive(10).key == receipt.key
    assert agent.broadcast(b"live", deadline=1).key is None


def test_the_key_of_an_unsent_message_changes_with_the_incarnation(make_agent, station):
    agent = make_agent()
    station.welcome()
    sent = agent.broadcast(b"sent")
    station.expect(Data)
    agent.network_changed()
    old = station.expect(Hello)
    unsent = agent.broadcast(b"unsent")
    station.send(Reset(old.epoch))
    new = station.expect(Hello)
    assert sent.key == ("ada", old.incarnation & 0xFFFFFFFF, 1)
    assert unsent.key == ("ada", new.incarnation & 0xFFFFFFFF, 1) != sent.key


def test_a_parked_message_keeps_its_key_and_is_covered_by_the_token(make_agent, station, saved_state):
    agent = make_agent(acknowledge="manual")
    grant(station)
    deliver(station, b"parked", b"finished")
    with ThreadPoolExecutor(1) as other_reader:
        key = other_reader.submit(agent.receive, 10).result().key
        agent.receive(10).ack()
    agent.close()
    assert saved_state().token.acked == (0, 4, 2)
    message = make_agent().receive(10)
    assert (message.body, message.key) == (b"parked", key) and key == ("bob", 7, 1)
