"""Push wake-up from a running station to a local HTTP server, and through `Admin`."""

from __future__ import annotations

import json
import queue
import socket
import threading
import time
from contextlib import ExitStack, closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from standardwebhooks import Webhook, WebhookVerificationError

from roamcast.mh_agent import Agent
from roamcast.middleware.model.settings import MS
from roamcast.mss_station import Admin, NotRunning, Waiting
from roamcast.mss_station.cli import main
from roamcast.mss_station.net.webhook import WebhookSender
from roamcast.mss_station.system.files import StationInfo
from tests.integration.outcomes import bodies
from tests.integration.station.conftest import move
from tests.support.waiting import TIMEOUT_S, until

pytestmark = pytest.mark.usefixtures("short_timers")


class Backend(ThreadingHTTPServer):
    """Records each request, and answers it with the next of `statuses`, then with 204. `is_open` holds answers back."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.requests = queue.Queue()
        self.statuses = []
        self.is_open = threading.Event()
        self.is_open.set()

    def next_request(self):
        return self.requests.get(timeout=TIMEOUT_S)

    def next_data(self):
        return json.loads(self.next_request()[2])["data"]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        server = self.server
        body = self.rfile.read(int(self.headers["content-length"]))
        server.requests.put((self.path, dict(self.headers), body))
        server.is_open.wait()
        status = server.statuses.pop(0) if server.statuses else 204
        self.send_response(500 if b"tokenless" in body else status)
        self.end_headers()

    def log_message(self, *arguments):
        pass


@pytest.fixture
def backend(monkeypatch):
    monkeypatch.setattr("roamcast.middleware.station.absence.AWAY_AFTER", 200 * MS)
    monkeypatch.setattr("roamcast.mss_station.net.webhook_schedule.FIRST_RETRY_S", 0.05)
    monkeypatch.setattr("roamcast.mss_station.net.webhook.TIMEOUT_S", 2 * TIMEOUT_S)
    with Backend() as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        yield server
        server.is_open.set()
        server.shutdown()


@pytest.fixture
def start(make_group, backend):
    """Return a function that starts a group with the webhook, and returns it, ada, and bob, who is suspended."""

    def start(stations=1, interval="5min", **settings):
        group = make_group(stations)
        for name, value in settings.items():
            group.configure(name, value)
        credentials = [group.enrol(name) for name in ("ada", "bob")]
        for name in group.names:
            with (group.path(name) / "station.toml").open("a") as file:
                file.write(f'[wakeup]\nurl = "http://127.0.0.1:{backend.server_port}/wake?token=t0ken"\n')
                file.write(f'interval = "{interval}"\n')
            group.start(name)
        until(lambda: group.knows(group.names[-1], "bob"), "bob's enrolment has replicated")
        ada, bob = (stack.enter_context(Agent(credential)) for credential in credentials)
        move(ada, "s1")
        move(bob, group.names[-1])
        bob.suspend()
        return group, ada, bob

    with ExitStack() as stack:
        yield start


def store(sender, to, *bodies):
    for body in bodies:
        assert sender.send(to, body).wait(TIMEOUT_S) == "stored"


def test_a_signed_report_without_bodies_leads_to_a_drain(start, backend, capsys):
    group, ada, bob = start()
    admin = Admin(group.path("s1"))
    assert admin.hosts.waiting() == ()
    store(ada, "bob", b"parcel 1", b"parcel 2")

    path, headers, body = backend.next_request()
    event = Webhook((group.path("s1") / "wakeup.key").read_text().strip()).verify(body, headers)
    assert (path, event["type"]) == ("/wake?token=t0ken", "messages.waiting")
    assert event["data"] == {"group": "g", "station": "s1", "hosts": [{"name": "bob", "direct": True}]}
    with pytest.raises(WebhookVerificationError):
        Webhook(bytes(32)).verify(body, headers)
    assert admin.hosts.waiting() == (Waiting("bob", direct=True),)
    capsys.readouterr()
    assert main(["hosts", "waiting", str(admin.path), "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == [{"name": "bob", "direct": True}]

    assert bodies(bob) == [b"parcel 1", b"parcel 2"]
    assert admin.hosts.waiting() == ()
    ada.broadcast(b"closing early")
    assert backend.next_data()["hosts"] == [{"name": "bob", "direct": False}]


def test_a_host_whose_agent_is_shut_out_is_not_woken_in_a_loop(start, backend, monkeypatch):
    group, ada, bob = start(interval="1s")
    store(ada, "bob", b"m")
    assert backend.next_data()["hosts"] == [{"name": "bob", "direct": True}]
    monkeypatch.setattr("roamcast.middleware.mobile_host.attachment.PROTOCOL_VERSION", (1, 7))
    bob.resume()
    until(lambda: "version" in (bob.status["problem"] or ""), "bob is refused")
    time.sleep(2)  # after the interval, a host that had been in contact would be reported again
    group.enrol("cyd")
    store(ada, "cyd", b"m")
    assert backend.next_data()["hosts"] == [{"name": "cyd", "direct": True}]
    assert Waiting("bob", direct=True) in Admin(group.path("s1")).hosts.waiting()


def test_a_failed_request_is_repeated_and_shown_until_the_backend_accepts_it(start, backend):
    group, ada, _ = start()
    admin = Admin(group.path("s1"))
    backend.statuses = [302, *[503] * 100]
    store(ada, "bob", b"m")
    attempts = [backend.next_request() for _ in range(3)]
    assert len({(headers["webhook-id"], body) for _, headers, body in attempts}) == 1
    (text,) = until(
        lambda: [each.text for each in admin.health().problems if each.kind == "wakeup_failed"], "a problem"
    )
    assert "HTTP status 503" in text and "t0ken" not in text
    backend.statuses.clear()
    accepted = {"reported": 1, "queued": 0, "problem": None}
    until(lambda: admin.status().details["wakeup"] == accepted, "the backend has accepted the report")


def test_a_host_that_the_backend_always_rejects_holds_back_no_other(backend):
    own = StationInfo("s1", 1, "g", 1, "", "", "", "")
    with closing(WebhookSender(f"http://127.0.0.1:{backend.server_port}", bytes(32), own)) as sender:
        sender.add({"ada": True, "tokenless": True, "bob": False})
        until(lambda: sender.reported == 2, "the others are reported")
        sender.add({"tokenless": True, "eve": True})
        until(lambda: sender.reported == 3, "a later host is reported")
        assert sender.queued == 1 and "HTTP status 500" in sender.problem


def test_a_backend_that_is_gone_is_named_with_the_remedy(backend):
    backend.statuses = [410]
    own = StationInfo("s1", 1, "g", 1, "", "", "", "")
    with closing(WebhookSender(f"http://127.0.0.1:{backend.server_port}", bytes(32), own)) as sender:
        sender.add({"ada": True})
        assert "410; no request is sent until the station is restarted" in until(lambda: sender.problem, "a problem")


def test_an_attempt_ends_although_the_backend_keeps_sending_bytes(monkeypatch):
    monkeypatch.setattr("roamcast.mss_station.net.webhook.TIMEOUT_S", 0.5)
    own = StationInfo("s1", 1, "g", 1, "", "", "", "")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT_S)
        with closing(WebhookSender(f"http://127.0.0.1:{listener.getsockname()[1]}", bytes(32), own)) as sender:
            sender.add({"ada": True})
            with listener.accept()[0] as connection:
                connection.sendall(b"HTTP/1.1 204 No Content\r\nX-Slow: ")

                def trickle():
                    with suppress(OSError):
                        connection.send(b"a")
                    return sender.problem

                assert until(trickle, "the attempt has failed").endswith(("no answer within 0.5 s", "timed out"))
                assert (sender.reported, sender.queued) == (0, 1)


def test_a_hanging_backend_delays_neither_messages_nor_the_stop_and_a_restart_reports_again(start, backend):
    group, ada, _ = start()
    backend.is_open.clear()
    store(ada, "bob", b"m")
    backend.next_request()
    store(ada, "ada", b"still serving")
    assert ada.receive(TIMEOUT_S).body == b"still serving"
    ada.close()
    group.running["s1"].stop()
    with pytest.raises(NotRunning):
        Admin(group.path("s1")).hosts.waiting()
    group.start("s1")
    until(lambda: {"name": "bob", "direct": True} in backend.next_data()["hosts"], "bob is reported again")


def test_a_peer_reports_the_hosts_of_a_station_that_is_down(start, backend, monkeypatch):
    monkeypatch.setattr("roamcast.middleware.station.absence.OVERDUE_AFTER", 500 * MS)
    monkeypatch.setattr("roamcast.middleware.station.absence_watch.OVERDUE_AFTER", 500 * MS)
    group, ada, bob = start(2, copies="1")
    admin = Admin(group.path("s1"))

    def is_at_s2():
        return admin.status(host="bob").details["host"]["home"] == 2

    until(is_at_s2, "s1 knows of bob's session")
    group.running["s2"].stop()
    store(ada, "bob", b"m")
    assert backend.next_data() == {"group": "g", "station": "s1", "hosts": [{"name": "bob", "direct": True}]}
    assert bodies(bob) == [b"m"]
