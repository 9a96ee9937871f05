"""The client and its hooks in Chromium under StrictMode, with a real station. The app is in `plain_chat`."""

from __future__ import annotations

import http.client
import itertools
import json
import os
import random
import secrets
import signal
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from examples.support.ports import free_port
from roamcast.mh_agent import Message, generate_keys
from roamcast.mss_station.testing import LocalGroup
from tests.integration.web.plain_chat import build
from tests.support.devtools import Tab, open_chromium
from tests.support.page import COUNT_PERSISTS
from tests.support.tools import run_tool
from tests.support.waiting import TIMEOUT_S, until

SHOWN = "[...document.querySelectorAll('li')].map((item) => item.lastChild.textContent)"
OBSERVED = "[...document.querySelectorAll('output')].map((item) => item.textContent)"
STATUS = "document.querySelector('p').textContent"
ONLINE = "open, 0 unsent Sign out"
WITHHOLD_ANSWERS = """{
  const { postMessage } = BroadcastChannel.prototype;
  BroadcastChannel.prototype.postMessage = function (one) { if (one.type !== "answer") postMessage.call(this, one) };
}"""
"""Keeps the owner at the point where a message is queued, and the tab that sent it does not know that."""
READ_WHILE_FREEZING = """new Promise((resolve) => {
  const request = indexedDB.open("chat-ada");
  request.onsuccess = () => resolve();
  document.addEventListener("freeze", () => {
    indexedDB.open = () => request;
    openChat("ada").load();
    delete indexedDB.open;
    request.dispatchEvent(new Event("success"));
  }, { once: true });
})"""
"""Makes the page freeze inside a transaction of the chat's database."""
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    build(folder := tmp_path_factory.mktemp("project"))
    return folder


@pytest.fixture(scope="module")
def group():
    with LocalGroup(1, relay=True, proxies=False) as group:
        group.admin.settings.set("relays", [group.relay.url])
        group.admin.settings.set("may-broadcast", "@trusted @web")
        yield group


@pytest.fixture(scope="module")
def port(project, group):
    """Run the HTTP API and the chat's backend, and return the backend's port."""
    token, address, log = secrets.token_hex(), f"127.0.0.1:{free_port()}", project / "api.log"
    (project / "tokens").touch(0o600)
    (project / "tokens").write_text(f"{token} enrol groups=web prefix=web-")
    command = [Path(sys.executable).with_name("mss-station"), "api", group.station("s1").directory]
    with ExitStack() as stack:
        api = subprocess.Popen(
            [*command, "--listen", address, "--token-file", "tokens"],
            cwd=project,
            stderr=stack.enter_context(log.open("w")),
        )
        stack.callback(stack.enter_context(api).terminate)
        env = {**os.environ, "ROAMCAST_API": f"http://{address}", "ROAMCAST_TOKEN": token}
        server = subprocess.Popen(
            ["node", "built/server.js"], cwd=project, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        stack.enter_context(server)
        until(lambda: "started" in log.read_text(), "the API starts")
        yield int(server.stdout.readline())


@pytest.fixture(scope="module")
def chromium(tmp_path_factory):
    with open_chromium(tmp_path_factory.mktemp("profile")) as chromium:
        yield chromium


class Device:
    """An origin, which has its own storage and cookies."""

    def __init__(self, chromium, port):
        self.origin = f"http://device{next(NUMBERS)}.localhost:{port}"
        self._chromium = chromium

    def open(self, user: str | None = None) -> Tab:
        tab = self._chromium.open(self.origin)
        if user:
            sign_in(tab, user)
        return tab


class Peer:
    """A Python host at the other end."""

    def __init__(self, agent):
        self.agent = agent

    def mails(self, host: str, *texts: str) -> None:
        for text in texts:
            self.agent.send(host, text)
        assert self.agent.flush(TIMEOUT_S)

    def gets(self, host: str, *texts: str) -> None:
        received = []
        while len(received) < len(texts):
            event = self.agent.receive(TIMEOUT_S)
            assert isinstance(event, Message), received
            received.append((event.sender, event.text))
        assert received == [(host, text) for text in texts]


@pytest.fixture
def device(chromium, port):
    chromium.events.clear()
    yield Device(chromium, port)
    errors = chromium.seen("Runtime.exceptionThrown")
    errors += [call for call in chromium.seen("Runtime.consoleAPICalled") if call["type"] == "error"]
    for tab in list(chromium.tabs):
        tab.close()
    assert not errors


@pytest.fixture
def bob(group):
    with closing(group.agent(f"bob{next(NUMBERS)}")) as agent:
        yield Peer(agent)


def sign_in(tab: Tab, user: str) -> None:
    tab.run(f"signIn({user!r})")
    tab.expect(f"client.status.state === 'open' && {STATUS}", ONLINE)


def host_of(tab: Tab) -> str:
    return tab.run("client.status.name")


def say(tab: Tab, text: str) -> None:
    tab.run(f"document.querySelector('input').value = {json.dumps(text)}; document.forms[0].requestSubmit()")


def sign_out(tab: Tab) -> None:
    tab.run("document.querySelector('button').click()")
    tab.expect("document.cookie", "user=")
    tab.expect("client.status.state", "signed-out")


def test_the_code_has_no_type_errors(project):
    files = [file.name for file in project.glob("*.ts*")]
    options = (
        "--strict --noEmit --skipLibCheck --module preserve --jsx react-jsx --types node --lib esnext,dom,webworker"
    )
    assert run_tool("node", "node_modules/.bin/tsc", *options.split(), *files, cwd=project) == (0, "")


@pytest.mark.parametrize(("option", "calls"), [("", 1), ("persistStorage: false", 0)], ids=["default", "turned-off"])
def test_persistent_storage_is_requested_only_after_a_sign_in(device, option, calls):
    tab = device.open()
    tab.run(
        f"({COUNT_PERSISTS})(); window.auth = roamcast.createAuth({{ enrol: () => new Promise(() => {{}}), {option} }})"
    )
    assert tab.run("auth.load().then(({ state }) => [state, persists])") == ["signed-out", 0]
    tab.run("auth.signIn({ user: 'ada', id: 'first' }).then(() => {})")
    tab.expect("auth.status.client.status.state", "enrolling")
    assert tab.run("persists") == calls


def test_three_tabs_chat_while_the_owner_is_killed_and_the_next_is_frozen(device, chromium, bob):
    tabs = first, second, third = [device.open("ada") for _ in range(3)]
    ada, said = host_of(first), ["<b>one</b>", "雪", "three"]
    assert [tab.run("client.status.owner") for tab in tabs] == [True, False, False]
    for tab, text in zip(tabs, said, strict=True):
        say(tab, text)
        bob.gets(ada, text)
    bob.mails(ada, *"123456")
    said += "123456"
    for tab in tabs:
        tab.expect(SHOWN, said)
        tab.expect(OBSERVED, [",".join(said)] * 2)

    chromium.open(f"{device.origin}/elsewhere")  # or the visible tab would be the next owner
    for owner, fault in [(first, Tab.kill), (second, Tab.freeze)]:
        queued, saved, after = texts = [f"{fault.__name__} {step}" for step in ("queued", "saved", "after")]
        owner.expect("client.status.owner")
        owner.run(WITHHOLD_ANSWERS)
        owner.run(f"client.onEvent(({{ text }}) => text === {saved!r} && new Promise((end) => window.finish = end))")
        third.run(f"void (window.sent = client.broadcast({queued!r}))")
        bob.gets(ada, queued)
        bob.mails(ada, saved)
        third.expect(f"stored().then((all) => all.includes({saved!r}))")  # but it is not acknowledged
        owner.run(READ_WHILE_FREEZING)
        fault(owner)
        say(third, after)
        bob.gets(ada, after)
        assert third.run("sent.then(({ repeated }) => repeated)") is False
        said += texts
        third.expect(SHOWN, said)
        third.expect(OBSERVED, [",".join(said)] * 2)

    second.thaw()
    second.run("finish()")
    say(second, "awake")
    bob.gets(ada, "awake")
    second.expect(SHOWN, [*said, "awake"])

    second.freeze()  # it is next in line for the lock
    third.run("delete window.signIn; location.reload()")
    third.expect("'signIn' in window")
    assert third.run("navigator.locks.query()") == {"held": [], "pending": []}
    sign_in(third, "ada")
    third.expect(SHOWN, [*said, "awake"])


@pytest.mark.long
def test_owners_are_killed_and_frozen_at_random_moments_under_traffic(device, bob, seed):
    chance, tabs = random.Random(seed), [device.open("ada") for _ in range(3)]
    ada, sent, mailed = host_of(tabs[0]), [], []
    for turn in range(12):
        [owner] = until(lambda: [tab for tab in tabs if tab.run("client.status.owner")], "a tab takes over")
        sender = chance.choice([tab for tab in tabs if tab is not owner])
        sent += (texts := [f"up {turn}.{n}" for n in range(10)])
        mailed += (mails := [f"down {turn}.{n}" for n in range(10)])
        bob.agent.send_many(ada, mails)
        sender.run(f"void (async () => {{ for (const text of {texts}) await client.broadcast(text) }})()")
        bob.gets(ada, *texts[: (before := chance.randrange(6))])
        (owner.freeze if turn % 4 else owner.kill)()
        bob.gets(ada, *texts[before:])
        sender.expect(f"{SHOWN}.filter((text) => text.startsWith('up'))", sent)
        sender.expect(f"{SHOWN}.filter((text) => text.startsWith('down'))", mailed)
        if turn % 4:
            owner.thaw()
        else:
            tabs[tabs.index(owner)] = device.open("ada")


def test_an_owner_that_hangs_loses_the_lock_and_cannot_write_when_it_wakes(device, bob):
    first, second = device.open("ada"), device.open("ada")
    ada = host_of(first)
    with first.hung(then="void client.broadcast('from the former owner')"):
        for text in ("one", "two"):
            say(second, text)
        bob.gets(ada, "one", "two")
        second.expect(SHOWN, ["one", "two"])
        second.run("client.close()")  # so that the first tab reads the store next
    bob.gets(ada, "from the former owner")
    say(first, "last")
    bob.gets(ada, "last")
    first.expect(SHOWN, ["one", "two", "from the former owner", "last"])
    assert first.run("client.receipts()") == []


def test_signing_out_offline_with_a_frozen_tab_shows_nothing_to_the_next_user(device, group, bob):
    frozen, other, tab = [device.open("ada") for _ in range(3)]
    ada = host_of(tab)
    bob.mails(ada, "private mail")
    tab.expect(SHOWN, ["private mail"])
    frozen.freeze()
    group.relay.kill()
    try:
        say(tab, "private draft")
        tab.expect("client.status.outbox", 1)
        traces = ["private mail", "private draft", "secretKey", ada]
        tab.expect(f"stored().then((all) => {traces}.every((trace) => all.includes(trace)))")
        sign_out(tab)
        tab.expect("stored().then((all) => all.includes('private mail'))", False)
    finally:
        group.relay.start()
    other.expect(STATUS, "Signed out")
    assert tab.run("client.finishSignOut()")
    bob.gets(ada, "private draft")
    bob.mails(ada, "private mail, later")

    sign_in(tab, "eve")
    frozen.thaw()
    assert frozen.run("client.broadcast('as ada').catch((error) => error.code)") == "signed-out"
    frozen.expect(STATUS, "Signed out")
    say(tab, "as eve")
    eve = host_of(tab)
    assert eve.startswith("web-eve-")
    bob.gets(eve, "as eve")
    tab.expect(SHOWN, ["as eve"])
    tab.run("client.signOut({ leave: true, timeout: 50 }).then(openChat('eve').erase)")
    assert not [trace for trace in [*traces, eve] if trace in tab.run("stored()")]
    assert bob.agent.send(eve, "the host has left").wait(TIMEOUT_S) == "refused"


START_AUTH = """{
  const record = (name, value) => { localStorage[name] = (localStorage[name] ?? "") + value + " " };
  const post = { method: "POST", headers: { "Content-Type": "application/json" } };
  window.auth = roamcast.createAuth({
    enrol: (request) => {
      document.cookie = `user=${request.user}`;
      return fetch("/enrol", { ...post, body: JSON.stringify(request) });
    },
    revoke: (id) => record("revoked", id),
    checkRevoked: async (id) => (localStorage[id] ? { reason: localStorage[id] } : null),
  });
  window.texts = [];
  window.logIn = async (user, id) => {
    window.client = await auth.signIn({ user, id });
    client.onEvent(({ text }) => void texts.push(text));
  };
  auth.load().then(() => {});
}"""
"""An app that uses `createAuth`. Its local storage stands in for the backend's record of revocations."""


def open_with_auth(device: Device) -> Tab:
    tab = device.open()
    tab.run(START_AUTH)
    return tab


def log_in(tab: Tab, user: str, login: str) -> str:
    tab.run(f"logIn({user!r}, {login!r})")
    tab.expect("client.status.state", "open")
    return host_of(tab)


@contextmanager
def silent_link(group):
    group.relay.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        group.relay.process.send_signal(signal.SIGCONT)


def test_a_signed_out_outbox_outlasts_a_kill_and_leaves_beside_the_next_user(device, group, bob):
    tab = open_with_auth(device)
    ada = log_in(tab, "ada", "ada-1")
    with silent_link(group):
        tab.run("client.broadcast('last words')")
        assert tab.run("auth.signOut({ timeout: 0.2 })") == {"discarded": 0, "pending": 1}
        bob.mails(ada, "private mail")
        tab.kill()
        tab, other = open_with_auth(device), open_with_auth(device)
        tab.run("logIn('eve', 'eve-1')")
        assert tab.run("client.unsent()") == []
        assert other.run("[auth.status.outboxes[0].pending, localStorage.revoked]") == [1, None]
    bob.gets(ada, "last words")
    other.expect("auth.status.outboxes.length === 0 && localStorage.revoked?.split(' ')[0]", "ada-1")
    stored = tab.run("stored()")
    assert "private mail" not in stored and "last words" not in stored and stored.count("secretKey") == 1
    assert "private mail" not in tab.run("texts")


def test_a_new_login_keeps_the_host_until_the_backend_has_revoked_it(device, group, bob):
    tab = open_with_auth(device)
    ada = log_in(tab, "ada", "ada-1")
    with silent_link(group):
        tab.run("client.broadcast('one')")
        bob.mails(ada, "waiting")
        tab.run("logIn('ada', 'ada-2').then(() => client.broadcast('two')).then(() => auth.signOut({ timeout: 0 }))")
        tab.run("logIn('ada', 'ada-3')")
    bob.gets(ada, "one", "two")
    tab.expect("texts.includes('waiting')")
    assert tab.run("[client.status.name, localStorage.revoked]") == [ada, None]

    group.relay.kill()
    try:
        tab.expect("client.status.state !== 'open'")
        tab.run("client.broadcast('too late').then(() => auth.signOut())")
        group.admin.hosts.revoke(ada)
        tab.run("localStorage['ada-1'] = 'too many devices'")
    finally:
        group.relay.start()
    tab.expect("auth.status.outboxes.map(({ failed, problem }) => [failed, problem])", [[1, "too many devices"]])
    assert log_in(tab, "ada", "ada-4") != ada
    listed = tab.run("client.unsent().then((all) => all.map(({ text, state, reason }) => [text, state, reason]))")
    assert listed == [["too late", "refused", "too many devices"]]
    assert tab.run("localStorage.revoked") == "ada-1 ada-2 ada-3 "


def test_a_tab_that_is_closed_during_the_sign_out_leaves_no_session(device):
    tab = device.open("ada")
    tab.run("client.onEvent(() => new Promise(() => { window.isSaving = true }))")  # the sign-out waits for it
    say(tab, "last words")
    tab.expect("window.isSaving")
    assert tab.run("document.querySelector('button').click(); document.cookie") == "user="
    tab.close()
    device.open().expect("document.cookie", "user=")


def test_one_user_has_two_browsers_and_a_misbehaving_page_cannot_take_either(device, chromium, port, bob):
    tabs = [device.open("ada"), Device(chromium, port).open("ada")]
    victim = host_of(tabs[0]).removeprefix("web-ada-")

    def enrol(session, kind="application/json", **changes):
        fields = {"user": "eve", "device": victim, "publicKey": generate_keys().public, **changes}
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
            connection.request(
                "POST", "/enrol", json.dumps(fields), {"Cookie": f"user={session}", "Content-Type": kind}
            )
            return (response := connection.getresponse()).status, response.read().decode()

    assert enrol("", user="ada")[0] == enrol("eve", user="ada")[0] == enrol("ada", "text/plain", user="ada")[0] == 403
    assert enrol("eve", device=f"/../web-ada-{victim}")[0] == 400
    assert {enrol("eve", publicKey=key)[0] for key in (None, "short")} <= {403, 422}
    assert f'"web-eve-{victim}"' in enrol("eve", name=host_of(tabs[0]))[1]
    for tab in tabs:
        say(tab, "still mine")
        bob.gets(host_of(tab), "still mine")

    assert enrol("ada", user="ada")[0] == 200  # the user may replace the key
    tabs[0].expect("['revoked', 'key-refused'].includes(client.status.problemCode)")


def test_the_chat_survives_back_a_closed_database_and_cleared_storage(device, bob):
    tab = device.open()
    tab.run("""{
      const { transaction } = IDBDatabase.prototype;
      IDBDatabase.prototype.transaction = function (...all) {
        if (this.name.startsWith("roamcast")) window.database = this;
        return transaction.apply(this, all);
      };
    }""")
    sign_in(tab, "ada")
    ada = host_of(tab)
    tab.run("addEventListener('pagehide', () => client.broadcast('leaving'), { once: true }); location = '/elsewhere'")
    tab.expect("location.pathname + document.readyState", "/elsewherecomplete")
    bob.mails(ada, "while away")
    tab.run("history.back()")
    tab.expect(SHOWN, ["while away", "leaving"])  # only a page from the back/forward cache is signed in
    bob.gets(ada, "leaving")

    tab.run("database.close(); client.broadcast('reopened').then(({ key }) => follow(key))")
    bob.gets(ada, "reopened")
    tab.expect("document.querySelector('output').title", "stored")
    tab.expect(SHOWN, ["while away", "leaving", "reopened"])

    tab.run(
        "window.states = []; client.onStatus(({ state }) => states.push(state)); dispatchEvent(new Event('online'))"
    )
    tab.expect("states.includes('attaching') && states.at(-1)", "open")

    tab.run("client.sync({ timeout: 50 })")
    tab.run("client.observe(({ type }) => { window.isLost ||= type === 'state-lost' })")
    tab.run("console.error = () => {}")  # the browser may abort a read, which useSaved reports
    tab.call("Storage.clearDataForOrigin", origin=device.origin, storageTypes="indexeddb")
    tab.expect("window.isLost")
    say(tab, "with a new key")
    bob.gets(ada, "with a new key")
    tab.expect(f"{SHOWN}.at(-1)", "with a new key")


def test_a_push_is_saved_in_order_with_and_without_a_running_tab(device, chromium, bob):
    chromium.call("Browser.grantPermissions", origin=device.origin, permissions=["notifications"])
    tab, watcher = device.open("ada"), chromium.open(f"{device.origin}/elsewhere")
    ada, said = host_of(tab), []
    watcher.call("ServiceWorker.enable")
    watcher.run("navigator.serviceWorker.register('/worker.js').then(() => navigator.serviceWorker.ready)")
    updates = until(
        lambda: [
            one for all in watcher.seen("ServiceWorker.workerRegistrationUpdated") for one in all["registrations"]
        ],
        "the registration",
    )
    bodies = "navigator.serviceWorker.ready.then((it) => it.getNotifications()).then((all) => all.map((n) => n.body))"
    displayed = watcher.record_notifications()

    def push(*texts):
        bob.mails(ada, *texts)
        said.extend(texts)
        address = {"origin": device.origin, "registrationId": updates[0]["registrationId"]}
        watcher.call("ServiceWorker.deliverPushMessage", **address, data='{"user": "ada"}')
        until(lambda: texts[-1] in displayed(), "the notification")

    tab.run("window.states = new Set(['open']); client.onStatus(({ state }) => states.add(state))")
    push("question 1", "answer 1")
    watcher.expect(bodies, ["answer 1"])
    assert tab.run("[...states]") == ["open"]

    tab.run("unmount()")  # the tab keeps its client, but saves nothing
    tab.expect("client.status.saving", False)
    push("question 2", "answer 2")
    watcher.expect(bodies, ["answer 2"])

    tab.freeze()
    watcher.call("ServiceWorker.stopAllWorkers")
    push("question 3", "answer 3")
    watcher.expect(bodies, ["answer 3"])
    watcher.expect("navigator.locks.query()", {"held": [], "pending": []})
    tab.thaw()
    sign_in(tab, "ada")
    tab.expect(SHOWN, said)


def test_an_app_that_used_open_keeps_its_state(device, group, bob):
    tab, keys = device.open(), generate_keys()
    credential = group.admin.hosts.enrol("carol", public_key=keys.public, groups=["trusted"]).credential
    tab.run(f"localStorage.credential = {json.dumps(credential)}")
    tab.run(f"localStorage.keys = JSON.stringify({json.dumps({'secretKey': keys.secret})})")
    former = f"roamcast.open({json.dumps(credential)}, {json.dumps({'secretKey': keys.secret})})"
    tab.run(f"({COUNT_PERSISTS})(); {former}.then((opened) => {{ window.agent = opened }})")
    assert tab.run("persists") == 1
    bob.mails("carol", "read", "unread")
    tab.run("agent.receive().then((event) => event.ack()).then(() => agent.suspend())")
    tab.run("agent.broadcast('unsent').then(() => agent.close())")

    for user in ("eve", "carol"):
        tab.run(f"upgradedClient({user!r}, async () => ''); signIn({user!r})")
        tab.expect("client.status.state", "open")
    bob.gets("carol", "unsent")
    tab.expect(SHOWN, ["unread", "unsent"])
    assert tab.run("[localStorage.credential, localStorage.keys]") == [None, None]
    assert "adopted" in tab.run(f"{former}.catch((error) => error.message)")
