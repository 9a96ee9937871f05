"""Applications whose agents reach their stations through a relay, a web server and an HTTP proxy."""

from __future__ import annotations

import asyncio
import os
import re
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing
from http.client import HTTPSConnection
from importlib.metadata import version
from pathlib import Path

import pytest
from packaging.version import Version

from examples.support.cluster import Cluster
from examples.support.debian_packages import environment_for
from examples.support.ports import free_port, is_listening
from roamcast.mh_agent import Agent, AgentSettings, AsyncAgent, Message
from roamcast.mh_agent.network import relay_tunnel
from roamcast.mss_station.serving.listeners import read_certificate
from roamcast.mss_station.testing import LocalGroup
from roamcast.mss_station.testing.group import wait_attached
from roamcast.transport.version import package_version
from tests.support.certificates import write_certificates
from tests.support.relays import ConnectProxy, RelayProcess
from tests.support.tools import find_tool
from tests.support.waiting import TIMEOUT_S, until

GUIDE = Path(__file__).resolve().parents[3] / "docs/operations/deployment.md"


@pytest.fixture(scope="module")
def group() -> Iterator[LocalGroup]:
    with LocalGroup(2, relay=True) as group:
        yield group


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def bodies(agent: Agent, count: int) -> list[bytes]:
    events = [agent.receive(TIMEOUT_S) for _ in range(count)]
    assert all(isinstance(event, Message) for event in events), events
    agent.ack(events)
    return [event.body for event in events]


def echo(agent: Agent, body: bytes = b"echo") -> None:
    agent.send(agent.name, body)
    assert bodies(agent, 1) == [body]


def problem(agent: Agent, text: str) -> str:
    """Wait until the agent reports a problem with this text, and return it."""
    seen = [""]

    def is_reported() -> bool:
        seen[0] = agent.status["problem"] or ""
        return text in seen[0]

    until(is_reported, f"the problem {text!r}")
    return seen[0]


def tunnels() -> int:
    return sum(thread.name == "roamcast tunnel" for thread in threading.enumerate())


def test_messages_arrive_once_and_in_order_across_moves_and_crashes():
    with LocalGroup(2, relay=True) as group:
        ada, bob = group.agent("ada", "s1", via="relay"), group.agent("bob", "s2", via="relay")
        faults = [
            lambda: ada.move("s2"),
            lambda: (group.relay.kill(), group.relay.start()),
            lambda: (group.station("s2").kill(), group.start()),
            lambda: (group.cut("bob", "relay"), group.restore("bob")),
            lambda: bob.move("s1"),
        ]
        sent = []
        for fault in faults:
            for size in (10, 5_000, 200_000, 10):
                sent.append(os.urandom(size))
                receipt = ada.send("bob", sent[-1])
            fault()
            assert receipt.wait(TIMEOUT_S) == "stored"
        ada.send("bob", b"end")
        assert bodies(bob, len(sent) + 1) == [*sent, b"end"]
        assert bob.status["via"] == "relay"
        assert "Traceback" not in group.relay.log.read_text()


def test_auto_falls_back_to_the_relay_and_returns_to_tcp_when_the_network_changes(group):
    with group.agent("auto", relays=[group.relay.url], wait=False, suspended=True) as agent:
        group.cut("auto", silent=True)
        agent.resume()
        echo(agent)
        assert agent.status["via"] == "relay"
        group.restore("auto")

        def via_on_a_new_network() -> str | None:
            agent.network_changed()
            echo(agent)
            return agent.status["via"]

        # On a busy machine, a handshake can take longer than its head start.
        until(lambda: via_on_a_new_network() == "direct", "TCP to win again")
        until(lambda: not tunnels(), "the losers of the race to end")


def test_cut_applies_to_a_host_behind_the_relay(group):
    with group.agent("cut", "s1", via="relay") as agent:
        group.cut("cut", "s1")
        group.cut("cut", "s2")
        problem(agent, "it cannot reach this station")
        group.restore("cut")
        echo(agent)


def test_suspending_detaches_and_leaves_no_thread_or_socket(group):
    with group.agent("sleeper", "s1", via="relay") as agent:

        def sockets() -> int:
            proxies = [proxy for (host, _), proxy in group.links.of_hosts.items() if host == "sleeper"]
            return sum(proxy.connections for proxy in proxies)

        echo(agent)
        assert tunnels() and sockets()
        agent.suspend()
        assert not tunnels() and agent.status["via"] is None
        until(lambda: not sockets(), "the connections to end")
        agent.resume()
        echo(agent, b"again")
    assert not tunnels()


def test_closing_does_not_wait_for_a_silent_relay(group, stack):
    silent = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    url = f"ws://127.0.0.1:{silent.getsockname()[1]}"
    with group.agent("waiter", via="relay", relays=[url], wait=False) as agent:
        problem(agent, f"relay {url}: no answer")
    assert not tunnels()


def test_a_dead_relay_is_skipped_and_asyncio_takes_the_same_options(group):
    async def talk() -> bytes:
        relays = [f"ws://127.0.0.1:{free_port()}", group.relay.url]
        async with AsyncAgent(credential, via="relay", relays=relays) as agent:
            await agent.send("async", b"hello")
            return (await agent.receive(TIMEOUT_S)).body

    credential = group.credential("async")
    assert asyncio.run(talk()) == b"hello"


def test_a_wrong_or_revoked_key_is_named(group):
    text = group.credential("keys").read_text()
    own = re.search(r'^public = (".*")$', text, re.MULTILINE)[1]
    with Agent(re.sub(r'\bkey = "[^"]*"', lambda _: f"key = {own}", text), state=None, via="relay") as agent:
        problem(agent, "wrong station key")
    with Agent(re.sub(r'\bid = "s', 'id = "gone', text), state=None, via="relay") as agent:
        problem(agent, "it does not know this station")
    group.admin.hosts.revoke("keys")
    group.sync()
    with Agent(text, state=None, via="relay") as agent:
        assert problem(agent, "unknown key").startswith("unknown key")


def test_a_ban_spares_the_other_hosts_of_the_relay(group):
    with group.agent("rogue", "s1", via="relay") as rogue, group.agent("honest", "s1", via="relay") as honest:
        with rogue._driver.lock:
            rogue._driver._link.queue.frames += [b"\xff"] * 100
        rogue.send("rogue", b"")
        until(lambda: "channels_closed_for_bad_frames" in group.station("s1").status()["counters"], "the ban")
        honest.network_changed()
        wait_attached(honest, "s1")
        echo(honest)
        rogue.close(0)


def test_an_http_proxy_is_used_and_sees_only_ciphertext(group, stack, monkeypatch, caplog):
    caplog.set_level("DEBUG")
    proxy = stack.enter_context(closing(ConnectProxy(group.relay.endpoint, "ada:open-sesame")))
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HTTPS_PROXY", f"http://ada:open-sesame@{proxy.address}")
    options = {"via": "relay", "relays": ["ws://relay.invalid/"]}
    with group.agent("confidential", **options) as agent:
        echo(agent, b"attack at dawn")
    assert b"CONNECT relay.invalid:80 " in proxy.seen and b"WELCOME" in proxy.seen
    assert b"attack at dawn" not in proxy.seen and b"confidential" not in proxy.seen
    with group.agent("confidential", proxy=f"http://ada:guess@{proxy.address}", wait=False, **options) as agent:
        assert "guess" not in problem(agent, "the HTTP proxy answered 407")
    assert "CONNECT" not in caplog.text and "Authorization" not in caplog.text


@pytest.mark.parametrize(
    ("written", "login"),
    [
        ("corp%5Cada%40hq:a%2Fb%3Fc%23d%3Ae%40%5B", "corp\\ada@hq:a/b?c#d:e@["),
        ("ada:100%2541+", "ada:100%41+"),
        ("zoë:s%C3%A9same%20é", "zoë:sésame é"),
    ],
    ids=["delimiters", "decoded once", "accents"],
)
def test_a_proxy_gets_the_decoded_login_or_the_problem_names_the_version_for_it(group, stack, written, login):
    proxy = stack.enter_context(closing(ConnectProxy(group.relay.endpoint, login)))
    options = {"via": "relay", "relays": [group.relay.url], "proxy": f"http://{written}@{proxy.address}"}
    with group.agent("guest", wait=False, **options) as agent:
        if Version(version("websockets")) >= Version("17.2"):
            echo(agent)
        else:
            assert written not in problem(agent, "needs websockets 17.2 or newer")


def test_a_proxy_needs_no_scheme_beside_a_socks_proxy_and_sees_a_user_agent(group, stack, monkeypatch):
    proxy = stack.enter_context(closing(ConnectProxy(group.relay.endpoint)))
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HTTPS_PROXY", proxy.address)
    monkeypatch.setenv("SOCKS_PROXY", f"socks5://127.0.0.1:{free_port()}")
    monkeypatch.setitem(sys.modules, "python_socks", None)
    with group.agent("clerk", via="relay", relays=["ws://relay.invalid/"]) as agent:
        echo(agent)
    for request in proxy.seen.split(b"GET /", 1):
        assert f"User-Agent: roamcast/{package_version()}\r\n".encode() in request


def test_an_https_proxy_may_have_a_private_authority_and_is_named_without_it(
    group, stack, tmp_path, monkeypatch, caplog
):
    def trust(*names: str) -> ssl.SSLContext:
        return ssl.create_default_context(cadata="".join((tmp_path / f"{name}.crt").read_text() for name in names))

    write_certificates(tmp_path)  # "broker" for the relay, and "client" for the proxy
    files = ("--certificate", tmp_path / "broker.crt", "--key", tmp_path / "broker.key")
    stations = [f"--station={each.id}={each.hosts}" for each in group.stations]
    relay = stack.enter_context(closing(RelayProcess(tmp_path, *stations, *files)))
    tls = read_certificate(tmp_path / "client.crt", tmp_path / "client.key")
    proxy = stack.enter_context(closing(ConnectProxy(relay.url, tls=tls)))
    options = {"via": "relay", "relays": [relay.url.replace("ws:", "wss:")], "proxy": f"https://{proxy.address}"}
    for trusted, whose in (("broker", "proxy's"), ("client", "its")):
        with group.agent("banker", ssl=trust(trusted), wait=False, **options) as agent:
            problem(agent, f"{whose} certificate is not trusted")
    with group.agent("banker", ssl=trust("broker", "client"), **options) as agent:
        echo(agent, os.urandom(100_000))
    monkeypatch.setattr(relay_tunnel, "_default_tls", lambda: trust("client"))  # a proxy that the system trusts
    with group.agent("teller", ssl=trust("broker"), **options) as agent:
        echo(agent)
    assert "Traceback" not in caplog.text


def flip(data: bytes) -> bytes:
    return data[:-1] + bytes([data[-1] ^ 1])


@pytest.mark.parametrize(
    ("direction", "damage", "timeout_s"),
    [("up", flip, 2), ("down", flip, 3_600), ("down", lambda data: data + data, 3_600)],
    ids=["changed upward", "changed downward", "repeated downward"],
)
def test_a_proxy_that_damages_bytes_causes_only_a_reconnect(group, stack, direction, damage, timeout_s):
    """The agent notices damage on the way down at once, and on the way up by the missing answer."""
    proxy = stack.enter_context(closing(ConnectProxy(group.relay.endpoint)))
    options = {"via": "relay", "relays": [group.relay.url], "proxy": f"http://{proxy.address}"}
    with group.agent("damaged", settings=AgentSettings(answer_timeout=timeout_s * 1_000_000), **options) as agent:
        epoch = agent.status["epoch"]
        proxy.damage[direction] = damage
        echo(agent, os.urandom(100))
        until(lambda: agent.status["epoch"] > epoch, "a new session")
        echo(agent, b"end")
        assert not proxy.damage


def test_the_command_follows_a_joining_station_and_outlives_its_own(stack, tmp_path):
    cluster = stack.enter_context(Cluster(tmp_path / "group", 1, later=1, proxies=False))
    relay = stack.enter_context(closing(RelayProcess(tmp_path, cluster.station("s1").directory)))
    cluster.admin.settings.set("relays", [f"{relay.url}/some/path/"])
    agent = cluster.agent("ada", via="relay")
    cluster.join(cluster.station("s1"))
    cluster.start()
    until(lambda: "s2 at" in relay.output(), "the relay to list the new station")
    agent.network_changed()
    until(lambda: "s2" in agent.status["stations"], "the agent to learn of it")
    wait_attached(agent, "s2")
    echo(agent)
    agent.suspend()
    cluster.station("s1").kill()
    agent.resume()
    wait_attached(agent, "s2")
    assert relay.stop() == 0 and "Traceback" not in relay.output()


def test_the_relay_serves_tls_itself(group, stack, tmp_path):
    write_certificates(tmp_path)
    files = ("--certificate", tmp_path / "broker.crt", "--key", tmp_path / "broker.key")
    stations = [f"--station={each.id}={each.hosts}" for each in group.stations]
    relay = stack.enter_context(closing(RelayProcess(tmp_path, *stations, *files)))
    options = {"via": "relay", "relays": [relay.url.replace("ws:", "wss:")]}
    with group.agent("secure", wait=False, **options) as agent:
        problem(agent, "certificate is not trusted")
        problem(agent, "set SSL_CERT_FILE")
    with group.agent("secure", wait=False, via="relay", relays=[group.relay.url.replace("ws:", "wss:")]) as agent:
        problem(agent, "ws: or wss:")
    with group.agent("secure", ssl=ssl.create_default_context(cafile=tmp_path / "broker.crt"), **options) as agent:
        echo(agent, os.urandom(200_000))
    assert relay.stop() == 0 and "Traceback" not in relay.output()


def test_the_nginx_block_of_the_guide_works(group, stack, tmp_path):
    program, port = find_tool("nginx"), free_port()
    write_certificates(tmp_path)
    block = re.search(r"```nginx\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1]
    for written, used in {
        "127.0.0.1:8080": group.relay.url.removeprefix("ws://"),
        "listen 443": f"listen 127.0.0.1:{port}",
        "/etc/ssl/example.org": str(tmp_path / "broker"),
    }.items():
        assert written in block
        block = block.replace(written, used)
    folders = "".join(f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    settings = "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}"
    user = "user root;" if os.geteuid() == 0 else ""
    (tmp_path / "nginx.conf").write_text(f"{user} {settings} http {{ access_log off; {folders} {block} }}")
    command = [program, "-p", tmp_path, "-c", tmp_path / "nginx.conf", "-e", "stderr"]
    nginx = stack.enter_context(subprocess.Popen(command, env=environment_for("nginx")))
    stack.callback(nginx.kill)
    until(lambda: is_listening(port) or nginx.poll() is not None, "nginx to start")
    assert nginx.poll() is None

    proxy = stack.enter_context(closing(ConnectProxy(f"tcp://127.0.0.1:{port}")))
    trust = ssl.create_default_context(cafile=tmp_path / "broker.crt")
    options = {"via": "relay", "relays": [f"wss://127.0.0.1:{port}/roamcast"], "ssl": trust}
    with (
        group.agent("home", "s1", **options) as home,
        group.agent("office", "s2", proxy=f"http://{proxy.address}", **options) as office,
    ):
        sent = [os.urandom(size) for size in (1, 100_000, 100, 100_000, 1)]
        for body in sent[:2]:
            home.send("office", body)
        office.move("s1")
        group.relay.kill()
        for body in sent[2:]:
            home.send("office", body)
        problem(home, "HTTP status 502")
        group.relay.start()
        assert bodies(office, len(sent)) == sent
        assert proxy.seen.startswith(b"CONNECT ")
    with closing(HTTPSConnection("127.0.0.1", port, context=trust, timeout=TIMEOUT_S)) as browser:
        browser.request("GET", "/roamcast/healthz", headers={"Cookie": "a=" + "b" * 16_000})
        assert browser.getresponse().status == 200


def test_a_program_that_never_closes_its_agent_sends_its_message_and_ends(group):
    program = "import sys; from roamcast.mh_agent import Agent; Agent(sys.argv[1], via='relay').send('reader', 'bye')"
    with group.agent("reader") as reader:
        command = [sys.executable, "-c", program, group.credential("script")]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
        assert (done.returncode, done.stderr) == (0, "")
        assert bodies(reader, 1) == [b"bye"]
