"""Retake docs/rooms.png and docs/rooms-phone.png from the rooms example, which this script runs.

Run `python -m docs.rooms_picture` with what the example's tests need: Node.js, PostgreSQL and Chromium.
"""

from __future__ import annotations

import base64
import io
import tempfile
from pathlib import Path

from PIL import Image, ImageOps

from roamcast.mss_station.testing.fault_proxy import FaultInjector, Proxy
from tests.integration.web.rooms import App, Rooms, run_rooms
from tests.support.devtools import Chromium, open_chromium

FOLDER = Path(__file__).parent
FRAME = "#c9c7d6"
GAP = 12


class Phone(App):
    """A new user's app, on a screen of the given size."""

    def __init__(self, browser: Chromium, rooms: Rooms, name: str, size: tuple[int, int], scheme: str) -> None:
        super().__init__(browser, rooms.new_origin())
        width, height = size
        self.tab.call(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=True
        )
        self.tab.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
        self.enter(name)

    def picture(self) -> Image.Image:
        """Return the screen."""
        self.tab.call("Page.bringToFront")
        self.tab.run("document.activeElement.blur(); new Promise((done) => setTimeout(done, 500))")  # for transitions
        return Image.open(io.BytesIO(base64.b64decode(self.tab.call("Page.captureScreenshot")["data"]))).convert("RGB")


def converse(*lines: tuple[Phone, str]) -> None:
    """Say each line, and wait until it has its second tick."""
    for phone, text in lines:
        phone.say(text)
        last = "[...document.querySelectorAll('.line')].at(-1)"
        phone.tab.expect(f"[{last}.querySelector('p').textContent, !!{last}.querySelector('.delivered')]", [text, True])


def say_offline(phone: Phone, link: Proxy, text: str) -> None:
    """Cut the phone's link, and leave a line waiting."""
    link.refuse()
    link.cut()
    phone.say(text)
    phone.has_status("Offline · 1 waiting")


def take_rooms(rooms: Rooms, behind_link: Chromium, direct: Chromium, link: Proxy) -> Image.Image:
    """Return Ada's list of rooms, her view of one, and Bob's view of it."""
    width, height = size = (390, 760)
    ada = Phone(behind_link, rooms, "Ada", size, "light").join("lisbon trip")
    ada.tab.run("document.querySelector('.back').click()")
    ada.join("general")
    bob = Phone(direct, rooms, "Bob", size, "dark").join("general")
    converse(
        (ada, "Is everybody on the 9:12?"),
        (bob, "Yes, coach 4"),
        (bob, "I have saved you a seat by the window"),
        (ada, "On my way"),
        (bob, "Tunnel coming up"),
    )
    rooms.sql("UPDATE chat.accounts SET debt = '1 day' WHERE name = 'Ada'")
    ada.say("Coffee, anyone?")
    ada.tab.expect("!!document.querySelector('.failed')")
    say_offline(ada, link, "See you on the other side")
    bob.say("Can you still read this?")
    bob.tab.expect("document.querySelectorAll('.ticks').length", 4)
    room = ada.picture()
    ada.tab.run("document.querySelector('.back').click()")
    picture = Image.new("RGB", (3 * width + 2 * GAP, height), FRAME)
    for place, screen in enumerate((ada.picture(), room, bob.picture())):
        picture.paste(screen, (place * (width + GAP), 0))
    return picture


def take_phone(rooms: Rooms, behind_link: Chromium, direct: Chromium, link: Proxy) -> Image.Image:
    """Return a courier's screen, in the size for the README."""
    courier = Phone(behind_link, rooms, "Cleo", (360, 600), "light").join("deliveries")
    dispatch = Phone(direct, rooms, "Dispatch", (360, 600), "light").join("deliveries")
    converse(
        (dispatch, "Who can take a parcel from Pier 4 to the town hall?"),
        (courier, "I can. I am five minutes away."),
        (dispatch, "Thanks. Please use the side entrance."),
    )
    say_offline(courier, link, "Picked it up. In the tunnel now.")
    return courier.picture().resize((288, 480), Image.Resampling.LANCZOS)


def main() -> None:
    """Save both pictures."""
    with run_rooms() as rooms, FaultInjector() as injector, tempfile.TemporaryDirectory() as profiles:
        relay = rooms.variables["ROAMCAST_RELAY"]
        link = injector.proxy(relay.replace("ws:", "tcp:"))
        relay_port, link_port = (int(address.rpartition(":")[2]) for address in (relay, link.endpoint))
        with (
            open_chromium(Path(profiles, "behind-link"), (relay_port, link_port)) as behind_link,
            open_chromium(Path(profiles, "direct")) as direct,
        ):
            for name, take in (("rooms.png", take_rooms), ("rooms-phone.png", take_phone)):
                ImageOps.expand(take(rooms, behind_link, direct, link), 1, FRAME).save(FOLDER / name, optimize=True)
                link.heal()
        rooms.stop()


if __name__ == "__main__":
    main()
