"""Chromium through its DevTools protocol, for tests of a page's life cycle.

Playwright keeps every page visible, which prevents freezing, and does not support the back/forward cache.
"""

from __future__ import annotations

import itertools
import json
import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from websockets.sync.client import ClientConnection, connect

from tests.support.browser import OPTIONS, find_browser
from tests.support.page import Page, PageError
from tests.support.waiting import TIMEOUT_S, until

HEADLESS = (
    "--headless",
    "--no-sandbox",
    "--no-first-run",
    "--no-startup-window",
    "--no-proxy-server",
    "--disable-extensions",
    "--disable-dev-shm-usage",
    "--disable-breakpad",
    "--disable-renderer-backgrounding",  # or a busy machine starves hidden tabs
    "--password-store=basic",
    "--remote-debugging-port=0",
)


class Chromium:
    def __init__(self, connection: ClientConnection, process: subprocess.Popen[bytes]) -> None:
        self._process = process
        self.tabs: list[Tab] = []
        self.events: list[dict[str, Any]] = []
        self._connection = connection
        self._ids = itertools.count(1)

    def post(self, method: str, session: str | None = None, **params: object) -> int:
        """Send a command, and return its id without waiting for the result."""
        id = next(self._ids)
        address = {"sessionId": session} if session else {}
        self._connection.send(json.dumps({"id": id, "method": method, "params": params, **address}))
        return id

    def call(self, method: str, session: str | None = None, **params: object) -> Any:
        id = self.post(method, session, **params)
        while (message := json.loads(self._connection.recv(TIMEOUT_S))).get("id") != id:
            self.events.append(message)
        if "error" in message:
            raise PageError(f"{method}: {message['error']}")
        return message["result"]

    def seen(self, method: str, session: str | None = None) -> list[Any]:
        """Return the parameters of all such events so far."""
        self.call("Browser.getVersion")
        found = [event for event in self.events if event.get("method") == method]
        return [event["params"] for event in found if session in (None, event.get("sessionId"))]

    def open(self, url: str) -> Tab:
        """Open a tab in the foreground, which hides the others."""
        self.tabs.append(tab := Tab(self))
        tab.call("Page.navigate", url=url)
        tab.expect("location.protocol + document.readyState", "http:complete")
        return tab

    def kill(self) -> None:
        """End all of the browser's processes, so that it saves nothing more."""
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()


class Tab(Page):
    def __init__(self, browser: Chromium) -> None:
        self._browser = browser
        self._target = browser.call("Target.createTarget", url="about:blank")["targetId"]
        self._session = browser.call("Target.attachToTarget", targetId=self._target, flatten=True)["sessionId"]
        self.call("Runtime.enable")

    def call(self, method: str, **params: object) -> Any:
        return self._browser.call(method, self._session, **params)

    def seen(self, method: str) -> list[Any]:
        return self._browser.seen(method, self._session)

    def run(self, script: str) -> Any:
        answer = self.call("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        if "exceptionDetails" in answer:
            raise PageError(answer["exceptionDetails"])
        return answer["result"].get("value")

    def record_notifications(self) -> Callable[[], list[str]]:
        """Return a function for the bodies of the notifications that are displayed from now on.

        Wait with it before calling `getNotifications`, which deletes a notification that is stored but not displayed.
        """
        self.call("BackgroundService.startObserving", service="notifications")
        self.call("BackgroundService.setRecording", service="notifications", shouldRecord=True)
        return lambda: [
            field["value"]
            for seen in self.seen("BackgroundService.backgroundServiceEventReceived")
            if seen["backgroundServiceEvent"]["eventName"] == "Notification displayed"
            for field in seen["backgroundServiceEvent"]["eventMetadata"]
            if field["key"] == "Body"
        ]

    def freeze(self) -> None:
        self.run("window.hasFrozen = false; document.addEventListener('freeze', () => { hasFrozen = true })")
        self.call("Page.setWebLifecycleState", state="frozen")
        self.expect("hasFrozen")

    def thaw(self) -> None:
        self.call("Page.setWebLifecycleState", state="active")

    @contextmanager
    def hung(self, then: str = "") -> Iterator[None]:
        """Stop the page without any event. The script `then` is the first thing that it runs afterwards."""
        self.call("Debugger.enable")
        self._browser.post("Runtime.evaluate", self._session, expression=f"debugger; {then}")
        until(lambda: self.seen("Debugger.paused"), "the page stops")
        yield
        self.call("Debugger.disable")

    def kill(self) -> None:
        """End the tab's process, so that the page gets no event."""
        self._browser.post("Page.navigate", self._session, url="chrome://kill")
        until(lambda: self.seen("Inspector.targetCrashed"), "the tab dies")
        self.close()

    def close(self) -> None:
        self._browser.tabs.remove(self)
        self._browser.call("Target.closeTarget", targetId=self._target)


@contextmanager
def open_chromium(profile: Path, detour: tuple[int, int] | None = None) -> Iterator[Chromium]:
    """Run the browser. With a `detour`, its connections to the first port of 127.0.0.1 go to the second."""
    rules = ["MAP * ~NOTFOUND", "EXCLUDE *.localhost"]
    rules.insert(0, "MAP 127.0.0.1:{} 127.0.0.1:{}".format(*detour) if detour else "EXCLUDE 127.0.0.1")
    command = [find_browser(), *OPTIONS, *HEADLESS, f"--user-data-dir={profile}"]
    command.append(f"--host-resolver-rules={', '.join(rules)}")
    address = profile / "DevToolsActivePort"
    address.unlink(missing_ok=True)  # of an earlier run
    with subprocess.Popen(command, stderr=subprocess.DEVNULL, start_new_session=True) as process:
        try:
            port, path = until(lambda: address.exists() and address.read_text().split(), "Chromium listens")
            url = f"ws://127.0.0.1:{port}{path}"
            with connect(
                url, max_size=None, max_queue=None, ping_interval=None, proxy=None, open_timeout=TIMEOUT_S
            ) as connection:
                browser = Chromium(connection, process)
                browser.call("Target.createTarget", url="about:blank")  # keeps the window open
                yield browser
                if process.poll() is None:
                    browser.post("Browser.close")
                    process.wait(TIMEOUT_S)
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
