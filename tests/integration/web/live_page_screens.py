"""Take screenshots of the live page during ailments: narrow and wide, light and dark. It prints "fine" at the end.

python -m tests.integration.web.live_page_screens FOLDER [AILMENT...]
"""

from __future__ import annotations

import sys
import tempfile
from functools import partial
from pathlib import Path

from playwright.sync_api import Page

from tests.integration.web.live_page import AILMENTS, WatchedGroup, undergo
from tests.support.browser import open_page
from tests.support.small_volume import run_on_small_volume

MODULE = "tests.integration.web.live_page_screens"


def shoot(folder: Path, ailment: str, station: str, page: Page) -> None:
    for width in (1200, 320):
        page.set_viewport_size({"width": width, "height": 700})
        for scheme in ("dark", "light"):
            page.emulate_media(color_scheme=scheme)
            page.screenshot(path=folder / f"{ailment}-{station}-{width}-{scheme}.png", full_page=True)


def take(folder: Path, ailment: str, volume: Path | None = None) -> None:
    with tempfile.TemporaryDirectory() as home:
        if ailment == "full-disk" and volume is None:
            run_on_small_volume(Path(home), MODULE, "--on-volume", str(folder), size_mib=64)
            return
        with WatchedGroup(Path(home), volume=volume) as group, open_page() as page:
            group.enrol(["bob"])
            group.ada.send("bob", "This one waits.")
            undergo(group, page, AILMENTS[ailment], partial(shoot, folder, ailment))


if __name__ == "__main__":
    match sys.argv[1:]:
        case [volume, "--on-volume", folder]:
            take(Path(folder), "full-disk", Path(volume))
        case [folder, *ailments]:
            for name in ailments or AILMENTS:
                take(Path(folder).absolute(), name)
        case _:
            sys.exit(__doc__)
    print("fine")
