"""Real agents and a real station with default settings, on shaped links, over IPv6, behind a NAT and by name."""

import contextlib
import socket
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from examples.support.link_profiles import WORST_CASE, LinkProfile
from roamcast.mh_agent import Agent, Presence
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.model.settings import SECOND
from tests.support.harness import until
from tests.support.waiting import TIMEOUT_S


@pytest.fixture
def bench(make_bench):
    bench = make_bench(stations=1)
    bench.cluster.enrol(["ada", "bob", "cleo", "dan"])
    bench.cluster.start()
    return bench


@pytest.fixture
def open_agent(bench):
    """A function that opens a host's agent behind its proxy, or with another `endpoint` in its credential."""
    with contextlib.ExitStack() as stack:

        def open_agent(name, endpoint=None, **options):
            file = bench.cluster.credentials[name]
            if endpoint is not None:
                unrouted = file.read_text().partition("[routes]")[0]
                file.write_text(unrouted.replace(bench.station("s1").hosts, endpoint))
            return stack.enter_context(Agent(file, **options))

        yield open_agent


def attached(agent):
    until(lambda: agent.status["state"] == "open", f"{agent.name} attached")
    return agent


def port_of(endpoint):
    return int(endpoint.rpartition(":")[2])


def test_slow_and_delayed_links_carry_everything_in_one_session(bench, open_agent):
    """Three links at once, to save time. Each large transfer outlasts a ping interval plus its timeout."""
    links = {
        "bob": LinkProfile(up_bits_per_s=64_000, down_bits_per_s=64_000),
        "cleo": LinkProfile(down_bits_per_s=20_000, stall_every_s=12, stall_s=4),
        "dan": replace(WORST_CASE, jitter_s=0.1),
    }
    ada = open_agent("ada")
    large, backlog = bench.rng.randbytes(160_000), [bench.rng.randbytes(750) for _ in range(60)]
    mail = {"bob": [large, b"behind it"], "cleo": backlog, "dan": [large[:5_000]]}
    for name, bodies in mail.items():
        assert [ada.send(name, body) for body in bodies][-1].wait(TIMEOUT_S) == "stored"

    def exchange(agent):
        """Read the epoch when this host's transfers end. On an idle link, a stall of 4 s may cost a reconnect."""
        bodies = mail[agent.name]
        receipt = agent.send("ada", bodies[0])
        epoch = attached(agent).status["epoch"]
        assert [agent.receive(90).body for _ in bodies] == bodies
        assert receipt.wait(90) == "stored"
        assert agent.status["epoch"] == epoch, agent.name

    with ThreadPoolExecutor(len(links)) as pool:
        exchanges = []
        for name, link in links.items():
            bench.host_proxy(name, "s1").shape(link)  # the time to the first stall counts from here
            exchanges.append(pool.submit(exchange, open_agent(name)))
        for each in exchanges:
            each.result()
    replies = [ada.receive(90) for _ in links]
    assert {one.sender: one.body for one in replies} == {name: bodies[0] for name, bodies in mail.items()}


def test_an_agent_learns_to_keep_a_nat_open(bench, open_agent):
    bench.host_proxy("bob", "s1").drop_idle(3.5)
    statuses = []
    settings = AgentSettings(
        ping_idle=4 * SECOND, ping_active=SECOND // 2, answer_timeout=2 * SECOND, stall_notice=SECOND // 2
    )
    bob = open_agent("bob", settings=settings, on_status=statuses.append)
    until(lambda: bob.status["ping_idle"] < 2, "a shorter idle ping")
    assert any(one["state"] == "open" and "stalled" in (one["problem"] or "") for one in statuses)
    epoch = bob.status["epoch"]
    assert bob.receive(4.5) is None
    open_agent("ada").send("bob", b"after a long silence")
    assert bob.receive(TIMEOUT_S).body == b"after a long silence" and bob.status["epoch"] == epoch


def test_every_address_of_a_name_is_tried(bench, open_agent, dns):
    hosts = bench.station("s1").hosts
    over_ipv6 = bench.injector.proxy(hosts, host="::1")
    dns.records = {"six-first.test": ["::1", "127.0.0.1"], "four-first.test": ["127.0.0.1", "::1"]}
    attached(open_agent("ada", over_ipv6.endpoint))
    attached(open_agent("bob", f"tcp://four-first.test:{port_of(over_ipv6.endpoint)}"))
    attached(open_agent("cleo", f"tcp://six-first.test:{port_of(hosts)}"))
    with socket.create_server(("::1", port_of(hosts)), family=socket.AF_INET6):  # accepts, and never answers
        attached(open_agent("dan", f"tcp://six-first.test:{port_of(hosts)}"))
    assert over_ipv6.connections == 2


def test_a_slow_lookup_is_reported_and_blocks_nothing(bench, open_agent, dns):
    dns.answering.clear()
    ada = open_agent("ada", f"tcp://station.test:{port_of(bench.station('s1').hosts)}")
    until(lambda: ada.status["problem"] == "name lookup for 'station.test' has not finished", "a slow lookup")
    receipt = ada.send("bob", b"queued")
    ada.suspend()
    ada.resume()
    dns.answering.set()
    until(lambda: "name lookup failed for 'station.test'" in ada.status["problem"], "a failed lookup")
    dns.records["station.test"] = ["127.0.0.1"]
    assert receipt.wait(TIMEOUT_S) == "stored"


def test_receipts_report_refusals_even_behind_a_full_window(open_agent):
    ada, bob = open_agent("ada"), attached(open_agent("bob"))
    bodies = [bytes([n]) * 200_000 for n in range(40)]
    for body in bodies:
        assert ada.send("bob", body).wait(TIMEOUT_S) == "stored"
    for agent in (ada, bob):
        assert {agent.send("nobody", b"x").wait(TIMEOUT_S) for _ in range(25)} == {"refused"}
        assert {agent.broadcast(b"x", topic="nothing").wait(TIMEOUT_S) for _ in range(25)} == {"refused"}
    receipt = ada.subscribe(Presence.topic("bob"))
    assert receipt.wait(TIMEOUT_S) == "refused" and "settings/presence is off" in receipt.reason
    assert 0 < bob.status["in_hand"] * 200_000 <= 2 << 20
    with bob.reader():
        assert [bob.receive(TIMEOUT_S).body for _ in bodies] == bodies


def test_an_oversize_message_is_refused_alone(bench, open_agent):
    ada = attached(open_agent("ada"))
    ada.suspend()
    large, small = ada.send("bob", bytes(5_000)), ada.send("bob", b"small")
    bench.configure("message-bytes-max", "1KiB")
    ada.resume()
    assert (large.wait(TIMEOUT_S), small.wait(TIMEOUT_S)) == ("refused", "stored")
    assert "5000 bytes" in large.reason and "1024" in large.reason
    assert open_agent("bob").receive(TIMEOUT_S).body == b"small"
