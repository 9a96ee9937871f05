"""`dev.py rooms` as a process, its app in a tab as a user works it, and a device that is a Python agent."""

from __future__ import annotations

import itertools
import json
import os
import signal
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import httpx
import psycopg

from examples.rooms.__main__ import read_variables
from examples.support.ports import free_port
from roamcast.mh_agent import Agent, Message, add_secret_key, generate_keys
from roamcast.mss_station import Admin
from tests.support.devtools import Chromium
from tests.support.firefox import Firefox
from tests.support.programs import Example
from tests.support.tools import find_tool
from tests.support.waiting import TIMEOUT_S
from tests.typescript import built

PASSWORD = "correct horse"
REFUSED = {"a null \0 character": "A line cannot contain a null character."}
"""A line that only the backend refuses, with its reason."""
NUMBERS = itertools.count()
STORED = """(async () => {
  const result = (request) => new Promise((resolve) => { request.onsuccess = () => resolve(request.result) });
  const values = [];
  for (const { name } of await indexedDB.databases()) {
    const database = await result(indexedDB.open(name));
    for (const store of database.objectStoreNames)
      values.push(...(await result(database.transaction(store).objectStore(store).getAll())));
    database.close();
  }
  return values.map((one) => (one instanceof Uint8Array ? new TextDecoder().decode(one) : JSON.stringify(one))).join();
})()"""
"""Everything in the origin's IndexedDB, as text."""
RECORD_FRAMES = """{
  window.recorded = [];
  const record = () => {
    const texts = [...document.querySelectorAll(".line p")].map((line) => line.textContent);
    if (JSON.stringify(texts) !== JSON.stringify(recorded.at(-1))) recorded.push(texts);
  };
  let typed = "";
  window.vanished = [];
  document.addEventListener("input", ({ target }) => { typed = target.value }, true);
  const eachFrame = () => {
    record();
    if (typed && !document.querySelector(".composer input").value) {
      if (!recorded.at(-1).includes(typed)) vanished.push(typed);
      typed = "";
    }
    requestAnimationFrame(eachFrame);
  };
  new MutationObserver(record).observe(document.body, { subtree: true, childList: true, characterData: true });
  eachFrame();
}"""
"""Lists the lines at each frame, and at each change, because a busy machine skips frames. A text has `vanished` if a
frame has it neither in the field nor in the list."""


def unique(name: str) -> str:
    return f"{name}{next(NUMBERS)}"


class Rooms:
    """The example, which can be stopped and started again on its data."""

    def __init__(self, home: Path, options: tuple[str, ...]) -> None:
        self.home, self.port, self._options = home, free_port(), options
        self.http = httpx.Client(base_url=f"http://127.0.0.1:{self.port}/api", trust_env=False, timeout=TIMEOUT_S)

    def start(self) -> None:
        self.example = Example(self.home, "rooms", "--port", self.port, "--dir", self.home / "data", *self._options)
        self.workers = list(map(int, self.example.wait_for(r"processes (\d+) and (\d+)").groups()))
        self.example.wait_for("Open http")
        self.variables = read_variables(self.home / "data/station/backend.env")
        self.admin = Admin(self.home / "data/station")

    def stop(self) -> None:
        assert self.example.finish(signal.SIGINT) == 130, self.example.output
        self.example.assert_clean_exit()
        self.example.close()

    def sql(self, statement: str, *values: object) -> list[tuple]:
        with self.connect() as db:
            cursor = db.execute(statement, values or None)
            return cursor.fetchall() if cursor.description is not None else []

    def connect(self) -> psycopg.Connection:
        return psycopg.connect(self.variables["ROAMCAST_DATABASE"])

    def hosts_of(self, name: str) -> list[str]:
        query = "SELECT host FROM chat.devices JOIN chat.accounts ON accounts.id = account WHERE name = %s"
        return [host for (host,) in self.sql(query, name)]

    def texts_in(self, room: str) -> list[str]:
        query = "SELECT text FROM chat.lines WHERE room = %s AND author NOTNULL ORDER BY id"
        return [text for (text,) in self.sql(query, room)]

    def host(self, name: str):
        return next(host for host in self.admin.hosts.list() if host.name == name)

    def kill_workers(self) -> None:
        """Kill both workers, and wait until the example has started others."""
        for pid in self.workers:
            os.kill(pid, signal.SIGKILL)
        self.workers = [int(self.example.wait_for(r"runs again as process (\d+)")[1]) for _ in self.workers]

    def new_origin(self) -> str:
        """Return an address of the app that has its own storage, like another device."""
        return f"http://{unique('device')}.localhost:{self.port}"


@contextmanager
def run_rooms(*options: str) -> Iterator[Rooms]:
    find_tool("postgres")
    built()
    with tempfile.TemporaryDirectory(prefix="rooms-") as home:
        os.chmod(home, 0o711)  # under root, PostgreSQL has another account
        with closing((rooms := Rooms(Path(home), options)).http):
            try:
                rooms.start()
                yield rooms
            finally:
                rooms.example.close()


class App:
    """The app in one tab."""

    def __init__(self, browser: Chromium | Firefox, origin: str, room: str = "") -> None:
        self.tab = browser.open(f"{origin}/#room={room}" if room else origin)
        if isinstance(browser, Chromium):
            self.tab.call("Emulation.setDeviceMetricsOverride", width=360, height=700, deviceScaleFactor=1, mobile=True)

    def fill(self, selector: str, text: str) -> None:
        self.tab.expect(f"!!document.querySelector({selector!r})")
        self.tab.run(f"""{{
          const field = document.querySelector({selector!r});
          Object.getOwnPropertyDescriptor(HTMLInputElement.prototype, "value").set.call(field, {json.dumps(text)});
          field.dispatchEvent(new Event("input", {{ bubbles: true }}));
        }}""")

    def click(self, label: str) -> None:
        """Click the last button or link with this label, and agree to any question, which is kept as `question`."""
        matches = f"({{ ariaLabel, textContent, disabled }}) => !disabled && (ariaLabel ?? textContent) === {label!r}"
        found = f"[...document.querySelectorAll('button, a')].findLast({matches})"
        self.tab.expect(f"window.confirm = (text) => !!(window.question = text); !!{found} && !{found}.click()")

    def submit_credentials(self, name: str, action: str) -> None:
        self.fill("[name=name]", name)
        self.fill("[name=password]", PASSWORD)
        self.click(action)

    def enter(self, name: str, action: str = "Create account") -> App:
        self.submit_credentials(name, action)
        self.has_status("Online")
        return self

    def join(self, room: str) -> App:
        self.fill("[aria-label='Room name']", room)
        self.click("Join")
        self.tab.expect("document.querySelector('header > :last-child').textContent", "Leave")
        return self

    def open(self, room: str) -> None:
        """Follow a link to a room."""
        self.tab.run(f"location.hash = 'room={room}'")

    def say(self, *texts: str) -> None:
        for text in texts:
            self.fill("[aria-label=Message]", text)
            self.click("Send")
            self.has_draft("")

    def has_draft(self, text: str) -> None:
        self.tab.expect("document.querySelector('.composer input').value", text)

    def sign_out(self) -> None:
        self.tab.expect("!!document.querySelector('header')")
        self.tab.run("document.querySelector('.back')?.click()")
        self.click("Sign out")

    def has_status(self, text: str) -> None:
        self.tab.expect("document.querySelector('header [role=status]').textContent", text)

    def shows(self, texts: list[str], unsent: dict[str, str] | None = None) -> None:
        """Wait until the room has exactly these lines, and below them these unsent ones with their notes."""
        line = "(line) => [line.querySelector('p').textContent, line.matches('.pending, .failed') && note(line)]"
        script = f"""{{
          const note = (line) => line.querySelector("small").textContent;
          [...document.querySelectorAll(".line")].map({line})
        }}"""
        self.tab.expect(script, [*([text, False] for text in texts), *map(list, (unsent or {}).items())])

    def shows_sign_in(self, notice: str = "") -> None:
        """Wait for the sign-in screen, with a notice that starts with this text, or else with none."""
        shown = "document.querySelector('.sign-in') && (document.querySelector('.notice')?.textContent ?? '')"
        self.tab.expect(f"({shown}).slice(0, {len(notice) or 'undefined'})", notice)

    def reload(self) -> None:
        self.tab.run("window.isOld = true; location.reload()")
        self.tab.expect("!window.isOld && document.readyState", "complete")

    def record_frames(self) -> None:
        self.tab.run(RECORD_FRAMES)

    def showed_each_line_once(self) -> None:
        """Assert that every line has been on the screen exactly once since it first appeared."""
        self.tab.run("new Promise(requestAnimationFrame)")
        frames, seen = self.tab.run("recorded"), set()
        assert len(frames) > 1
        assert not (vanished := self.tab.run("vanished")), f"{vanished} left the field before they were listed"
        for texts in frames:
            seen.update(texts)
            assert sorted(texts) == sorted(seen), f"a frame has {texts}, but {sorted(seen)} have been shown"

    def stored(self) -> str:
        return self.tab.run(STORED)


class Device:
    """A signed-in device that is not bound by the app's code."""

    def __init__(self, rooms: Rooms, cleanup: ExitStack, name: str, action: str = "sign-up") -> None:
        self.login = rooms.http.post(action, json={"name": name, "password": PASSWORD}).raise_for_status().json()
        self.headers = {"Authorization": f"Bearer {self.login['token']}"}
        keys, file = generate_keys(), rooms.home / f"{unique('agent')}.toml"
        answer = rooms.http.post("enrol", json={"public_key": keys.public}, headers=self.headers).raise_for_status()
        file.touch(0o600)
        file.write_text(add_secret_key(answer.text, keys.secret))
        self.agent = cleanup.enter_context(closing(Agent(file)))

    def send(self, type: str, room: str = "", body: str | bytes = "", **headers: str):
        return self.agent.send("backend", body, headers={"type": type, "room": room, **headers})

    def next(self, *types: str) -> dict:
        """Return the next event of one of these types."""
        while True:
            event = self.agent.receive(TIMEOUT_S)
            assert event is not None, f"no event of the types {types}"
            event.ack()
            if isinstance(event, Message) and (content := json.loads(event.body))["type"] in types:
                return content

    def join(self, room: str) -> Device:
        self.send("join", room)
        assert room in self.next("rooms")["rooms"]
        return self
