"""Logins that expire: `createAuth` in Chromium, with real stations, wrong clocks and a backend that can refuse."""

from __future__ import annotations

import itertools
import json
import threading
import time
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from roamcast.mss_station.testing import LocalGroup
from tests.support.devtools import open_chromium
from tests.support.waiting import TIMEOUT_S, until
from tests.typescript import built

LIFETIME_S = 2
WEEK_MS = 7 * 86_400_000
PAGE = b"""<script type="module">
const { now } = Date;
Date.now = () => now() + Number(location.search.slice(1));
const { createAuth } = await import("/roamcast.js");
Object.assign(window, { saved: [], ended: [] });
window.auth = createAuth({
  enrol: ({ signal, ...request }, { token }) =>
    fetch("/enrol", { method: "POST", body: JSON.stringify({ ...request, token }), signal }),
  erase: ({ id }) => ended.push(`erase ${id}`),
  revoke: (id) => ended.push(`revoke ${id}`),
});
auth.onStatus(({ client }) => {
  if (client && client !== window.client) (window.client = client).onEvent(({ text }) => saved.push(text));
});
</script>"""
STATE = "[auth.status.signInRequired, client.status.lapsed, client.status.problemCode]"


class Backend(ThreadingHTTPServer):
    """Serves the page, and enrols each device for `LIFETIME_S` if it shows the current token."""

    def __init__(self, admin) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.admin = admin
        self.files = {"/roamcast.js": (built() / "dist/roamcast.min.js").read_bytes()}
        self.token = "first"
        self.requests: list[dict] = []
        self.last_end = 0.0

    def enrol(self, request: dict) -> tuple[int, bytes]:
        self.requests.append(request)
        if request["token"] != self.token:
            return 401, b"the session has ended"
        self.last_end = end = int(time.time()) + 1 + LIFETIME_S
        name, valid_until = f"web-{request['device']}", datetime.fromtimestamp(end, UTC)
        enrolled = self.admin.hosts.enrol(name, public_key=request["publicKey"], valid_until=valid_until)
        return 200, enrolled.credential.encode()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        script = self.server.files.get(self.path)
        self.answer(200, script or PAGE, "text/javascript" if script else "text/html")

    def do_POST(self) -> None:
        self.answer(*self.server.enrol(json.loads(self.rfile.read(int(self.headers["Content-Length"])))), "text/plain")

    def answer(self, status: int, body: bytes, content_type: str) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_) -> None:
        pass


@pytest.fixture
def group():
    with LocalGroup(2, relay=True, proxies=False) as group:
        group.admin.settings.set("relays", [group.relay.url])
        group.admin.settings.set("login-exempt", "@backend @trusted")
        yield group


@pytest.fixture
def backend(group):
    with Backend(group.admin) as backend:
        threading.Thread(target=backend.serve_forever, daemon=True).start()
        yield backend
        backend.shutdown()


def test_devices_with_wrong_clocks_lose_nothing_across_a_sleep_a_refusal_and_a_new_login(group, backend, tmp_path):
    bob, numbers, sent = group.agent("bob"), itertools.count(), []

    def exchange() -> None:
        sent.append(text := f"message {next(numbers)}")
        for host, tab in tabs.items():
            bob.send(host, text)
            tab.run(f"client.send('bob', {text!r}).then(() => null)")
        assert bob.flush(TIMEOUT_S)

    def expect(script: str, value: object = True) -> None:
        for tab in tabs.values():
            tab.expect(script, value)

    with open_chromium(tmp_path / "profile") as chromium:
        tabs = {}
        for name, error in (("fast", WEEK_MS), ("slow", -WEEK_MS)):
            tab = chromium.open(f"http://{name}.localhost:{backend.server_port}/?{error}")
            tab.expect("!!window.auth")
            tab.run("auth.signIn({ user: 'ada', id: 'monday', token: 'first' }).then(() => null)")
            tab.expect("client.status.state", "open")
            tabs[tab.run("client.status.name")] = tab
        exchange()
        expect("saved", sent)
        until(lambda: set(tabs) <= {one.get("host") for one in backend.requests}, "both devices renew")

        for tab in tabs.values():
            tab.freeze()
        until(lambda: time.time() > backend.last_end + 0.5, "the passes end")
        for tab in tabs.values():
            tab.thaw()
        exchange()
        expect("saved", sent)

        backend.token = "second"
        expect(STATE, [True, True, "sign-in"])
        exchange()
        expect("[client.status.outbox, saved]", [1, sent[:-1]])
        for tab, id in zip(tabs.values(), ("monday", "tuesday"), strict=True):
            tab.run(f"auth.signIn({{ user: 'ada', id: {id!r}, token: 'second' }}).then(() => null)")
        expect(STATE, [False, False, None])
        exchange()
        expect("[saved, ended, auth.status.dataKey]", [sent, [], "monday"])

        received = [bob.receive(TIMEOUT_S) for _ in range(len(tabs) * len(sent))]
        assert all([one.text for one in received if one.sender == host] == sent for host in tabs), received
        assert len({(one["device"], one["publicKey"]) for one in backend.requests}) == len(tabs)
        assert not chromium.seen("Runtime.exceptionThrown")
