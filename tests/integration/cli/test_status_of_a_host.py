"""`mss-station status --host` and its HTTP route, as support uses them when a message has not arrived."""

from __future__ import annotations

import json
import re
import shlex
import sqlite3
import time
from contextlib import closing

import pytest
from prometheus_client.parser import text_string_to_metric_families

from examples.support.ports import free_port
from roamcast.mh_agent import Message
from roamcast.middleware.model.message_keys import key_text
from roamcast.mss_station import Error, HostRevoked, NotNow
from roamcast.mss_station.cli import main
from roamcast.mss_station.testing import LocalGroup
from tests.support.apis import ADMIN, TOKENS, ApiProcess, write_tokens
from tests.support.fetching import fetch
from tests.support.waiting import TIMEOUT_S, until

RIDERS = "riders-reader-0123456789"
PHONES = "phones-reader-0123456789"


@pytest.fixture
def status(capsys):
    def run(station, *arguments: object, code: int = 0) -> str:
        capsys.readouterr()
        assert main(["status", str(station.directory), *map(str, arguments)]) == code
        printed = capsys.readouterr()
        return printed.out + printed.err

    return run


def sent(agent, host: str, body: str = "a secret body") -> str:
    """Send a message, and return its key once it is stored."""
    receipt = agent.send(host, body)
    assert receipt.wait(TIMEOUT_S) == "stored"
    return key_text(receipt.key)


def next_message(agent) -> Message:
    return until(lambda: isinstance(event := agent.receive(1), Message) and event, "a message")


def test_any_station_answers_while_the_last_one_is_down(status):
    with LocalGroup(3) as group:
        s1, s2 = group.station("s1"), group.station("s2")
        group.enrol("unused", "s1")
        office, bob = group.agent("office", "s2"), group.agent("bob", "s1")
        first = sent(office, "bob")
        assert key_text(next_message(bob).key) == first
        assert re.search(rf"\n{first} +direct .* sent, not acknowledged\n", status(s1, "--host", "bob"))
        left_at = time.time()
        bob.close(acknowledge=False)
        until(lambda: s2.admin.hosts.status("bob").session == "detached", "s2 learns that bob has left s1")
        second = sent(office, "bob")
        s1.kill()
        until(lambda: s2.admin.hosts.status("bob").station_state == "unreachable", "s2 misses s1")

        text = status(s2, "--host", "bob")
        assert text.startswith("host bob: not attached here; its last known station is s1\nstation s1 is down or ")
        assert re.search(r"\nlast heard at s1 .* ago \(.* UTC\); that session has ended\nwaiting: 2 messages, ", text)
        assert re.search(r"\ns1 last reported what it had sent .* ago\n", text)
        assert re.search(rf"\n{first} .* sent, not acknowledged\n{second} .* not known to be sent\n", text)
        assert abs(s2.admin.hosts.status("bob").heard_at.timestamp() - left_at) < 5
        assert "never heard: no device has attached as this host\nno message waits" in status(s2, "--host", "unused")

        page = status(s2, "--host", "bob", "--limit", 1)
        command = shlex.split(page.partition("next page: ")[2].splitlines()[0])
        following = status(group.station("s3"), *command[3:])
        assert (first in page, second in page, first in following, second in following) == (True, False, False, True)
        assert "next page" not in following
        printed = status(s2, "--host", "bob", "--json")
        assert "secret" not in printed + text and json.loads(printed)["host"]["home"] == 1

        assert "the previous page" in status(s2, "--host", "bob", "--after", "x", code=2)
        assert "from 1 to 1000" in status(s2, "--host", "bob", "--limit", 0, code=2)
        assert "need --host" in status(s2, "--limit", 5, code=2)
        s2.admin.hosts.erase("bob")
        with pytest.raises(HostRevoked):
            s2.admin.hosts.status("bob")


def test_a_read_token_sees_only_its_hosts_and_a_closed_store_refuses():
    with LocalGroup(1) as group, closing(ApiProcess(group.directory, group.stations[0].directory)) as api:
        write_tokens(api.token_file, f"{TOKENS}{RIDERS} read groups=riders\n{PHONES} read prefix=phone-\n")
        group.enrol(["phone-1", "phone-2", "van"], groups=["riders"])
        group.admin.groups.add("staff", ["phone-2"])
        office = group.agent("office")
        keys = [sent(office, "phone-1") for _ in range(3)]
        api.wait_for("started")

        def code(name: str, token: str, query: str = "") -> int:
            return api.ask("GET", f"/v1/hosts/{name}/status{query}", token=token).status_code

        until(lambda: code("phone-1", RIDERS) == 200, "the API reads the new tokens")
        names = ("phone-1", "phone-2", "van", "office", "phone-9")
        assert [code(name, RIDERS) for name in names] == [200, 403, 200, 403, 404]
        assert [code(name, PHONES) for name in names] == [200, 200, 403, 403, 404]
        assert [code("phone-1", PHONES, query) for query in ("?after=x", "?limit=0", "?limit=1001")] == [422] * 3
        first = api.ok("GET", "/v1/hosts/phone-1/status?limit=2", token=RIDERS)
        rest = api.ok("GET", f"/v1/hosts/phone-1/status?after={first['next']}", token=RIDERS)
        assert [message["key"] for message in first["messages"] + rest["messages"]] == keys
        assert (first["waiting"], first["session"], rest["next"]) == (3, "never", None)
        assert "secret" not in json.dumps([first, rest])
        shown = api.ok("GET", "/v1/status?host=phone-1")["details"]["host"]
        assert shown.keys() == {*first, "home"}
        assert shown["messages"][0]["accepted_at"] == first["messages"][0]["accepted_at"]

        with closing(sqlite3.connect(group.stations[0].directory / "station.db", isolation_level=None)) as other:
            other.execute("BEGIN IMMEDIATE")
            with pytest.raises(Error):
                group.admin.settings.set("window-entries", 7)
            with pytest.raises(NotNow, match="ask another"):
                group.admin.hosts.status("phone-1")
            assert code("phone-1", PHONES) == code("phone-1", ADMIN) == 503
        until(lambda: code("phone-1", PHONES) == 200, "the store opens again")
        assert group.admin.hosts.status("phone-1").waiting == 3


@pytest.mark.long
def test_an_app_that_does_not_acknowledge_shows_at_the_peers_and_in_the_metrics(status):
    with LocalGroup(3) as group:
        s1, s2, ports = group.station("s1"), group.station("s2"), {}
        for station in (s1, s2):
            file, ports[station] = station.directory / "station.toml", free_port()
            file.write_text(f'http = "127.0.0.1:{ports[station]}"\n{file.read_text()}')
            station.restart()

        def metric(station, name: str, *labels: str) -> float:
            families = text_string_to_metric_families(fetch(ports[station], "/metrics").text)
            found = {(one.name, *one.labels.values()): one.value for family in families for one in family.samples}
            return found.get((f"roamcast_{name}", *labels), -1)

        office, bob = group.agent("office", "s2"), group.agent("bob", "s1")
        key = sent(office, "bob")
        message = next_message(bob)
        until(lambda: s2.admin.hosts.status("bob").messages[0].sent, "s2 learns that the message was sent")
        text = status(s2, "--host", "bob")
        assert "; it is attached there\n" in text and re.search(rf"\n{key} .* sent, not acknowledged", text)
        until(lambda: metric(s1, "oldest_unacknowledged_seconds") >= 10, "s1 reports the wait")
        until(lambda: metric(s2, "oldest_waiting_seconds") >= 10, "s2 reports the age")
        assert metric(s2, "oldest_unacknowledged_seconds") == 0
        message.ack()
        until(lambda: metric(s1, "delivery_latency_seconds_sum", "fresh") >= 10, "s1 samples the latency")
        until(lambda: metric(s1, "oldest_unacknowledged_seconds") == 0, "the wait ends")
        until(lambda: metric(s2, "oldest_waiting_seconds") == 0, "nothing waits")


@pytest.mark.long
def test_a_long_list_is_paged_completely():
    with LocalGroup(1, hosts=["bob"]) as group:
        office = group.agent("office")
        for _ in range(20):
            receipts = office.send_many("bob", [b""] * 500)
            assert receipts[-1].wait(TIMEOUT_S) == "stored"
        page = group.admin.hosts.status("bob", limit=1_000)
        assert page.waiting == 10_000 or page.waiting_is_partial
        keys = [message.key for message in page.messages]
        while page.next is not None:
            page = group.admin.hosts.status("bob", after=page.next, limit=1_000)
            keys += [message.key for message in page.messages]
        assert [int(key.rpartition("/")[2]) for key in keys] == list(range(1, 10_001))
