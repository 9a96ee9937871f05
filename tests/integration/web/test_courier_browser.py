"""`dev.py courier` in a browser: one courier's day at phone size, with the dispatcher's page beside it."""

from __future__ import annotations

import re
import signal
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Locator, Page, Route

from examples.courier.fonts import font_file
from tests.support.browser import open_page
from tests.support.programs import Example
from tests.support.waiting import until

JOB = '<img src="x"> **Pier 4** → [the town hall](x)'
NOTE = "<b>10</b> min"
SET_VISIBILITY = """state => {
    Object.defineProperty(document, "visibilityState", {value: state, configurable: true});
    document.dispatchEvent(new Event("visibilitychange"));
}"""


def visit(page: Page, url: str) -> None:
    """Open a page, and switch on Flutter's accessibility tree: without it there is only a canvas."""
    page.goto(url)
    page.locator("flt-semantics-placeholder").dispatch_event("click")


def shown(page: Page) -> str:
    return page.locator("flt-semantics-host").evaluate(
        "host => [host.textContent, ...[...host.querySelectorAll('[aria-label]')].map(e => e.ariaLabel)].join('\\n')"
    )


def see(page: Page, text: str) -> None:
    try:
        until(lambda: text in shown(page), repr(text))
    except AssertionError as error:
        raise AssertionError(f"{error}; the page shows {shown(page)!r}") from None


def enter(field: Locator, text: str) -> None:
    """Type into a field. Flutter listens to it only some frames after the click."""
    field.click()
    tools = field.page.context.new_cdp_session(field.page)
    query = {"expression": "'input' in getEventListeners(document.activeElement)", "includeCommandLineAPI": True}
    until(lambda: tools.send("Runtime.evaluate", query)["result"]["value"], "Flutter to listen")
    field.fill(text)


def press(page: Page, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).click()


@pytest.mark.long
def test_a_couriers_day(tmp_path):
    with open_page(640, 780) as desk, closing(Example(tmp_path, "courier")) as example:
        address = example.wait_for(r"Dispatcher: (http://127\.0\.0\.1:\d+/)")[1]
        code = example.wait_for(r"code for ada: (\w+)")[1]
        device = desk.context.browser.new_context(
            viewport={"width": 390, "height": 780},
            geolocation={"latitude": 47.07, "longitude": 15.44},
            permissions=["geolocation"],
        )
        device.set_default_timeout(60_000)
        foreign = []

        def stop(route: Route) -> None:
            foreign.append(route.request.url)
            route.abort()

        for context in (desk.context, device):
            context.route(re.compile(f"^(?!{re.escape(address)})"), stop)
        phone = device.new_page()
        fonts = []
        phone.on("response", lambda response: "/assets/fonts/noto" in response.url and fonts.append(response))
        visit(phone, address + "phone/")
        visit(desk, address)

        enter(phone.get_by_label("Enrolment code"), code)
        press(phone, "Enrol")
        see(phone, "Online")
        see(desk, "Online")
        see(desk, "(simulated)")

        phone.evaluate(SET_VISIBILITY, "hidden")
        see(desk, "Away")
        enter(desk.get_by_label("Job for ada"), JOB)
        press(desk, "Send")
        see(desk, "needs a push notification")
        phone.evaluate(SET_VISIBILITY, "visible")
        see(phone, JOB)
        until(lambda: shown(phone) and fonts, "a request for a font with the arrow")
        installed = font_file(urlsplit(fonts[0].url).path)
        assert installed is None or fonts[0].body() == Path(installed).read_bytes()
        see(desk, "Online")

        phone.get_by_role("switch").click()
        see(desk, "Away")
        enter(phone.get_by_label("Note"), NOTE)
        press(phone, "Accept")
        see(phone, "waiting for a network")
        assert "Accepted" not in shown(desk)
        phone.get_by_role("switch").click()
        see(phone, "Reply sent")
        see(desk, "Accepted")
        see(desk, f"ada: {NOTE}")

        phone.close()
        see(desk, "Away")
        phone = device.new_page()  # a restart: the key comes from the keystore, and the job from the database
        visit(phone, address + "phone/")
        see(phone, "Reply sent")
        assert shown(phone).count(JOB) == 1
        press(phone, "Use GPS")
        see(desk, "47.07000, 15.44000 (GPS)")

        assert foreign == []
        assert example.finish(signal.SIGINT) == 130
        example.assert_clean_exit()
