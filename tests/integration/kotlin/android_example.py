"""The Android example and the guide's code: as Gradle projects, and as classes from one run of the compiler."""

from __future__ import annotations

import re
import shutil
from functools import cache
from pathlib import Path

from tests.support import jvm
from tests.support.gradle import ANDROID_ALL
from tests.support.kotlin import built

EXAMPLE = jvm.ROOT / "examples/android"
GUIDE = (jvm.ROOT / "docs/applications/android.md").read_text()
FIRST_PROGRAM = ("src/main/kotlin/Main.kt", "pom.xml")
JSON = "org.json:json:20260814"
"""Android has this package built in."""


def blocks(language: str = r"\w+") -> list[tuple[str, str]]:
    """Return the title and the code of the guide's blocks, except those within a list."""
    return re.findall(rf'^```{language}(?: title="(\S+)")?\n(.*?)^```', GUIDE, re.DOTALL | re.MULTILINE)


def save_blocks(folder: Path, titles) -> Path:
    for title in titles:
        (folder / title).parent.mkdir(parents=True, exist_ok=True)
        (folder / title).write_text(dict(blocks())[title])
    return folder


def new_project(app: str, folder: Path) -> Path:
    """Fill a folder with the Gradle project of the "example", or with nothing but the files that the "guide" shows."""
    if app == "example":
        return shutil.copytree(EXAMPLE, folder, ignore=shutil.ignore_patterns("build", ".gradle", "local.properties"))
    return save_blocks(folder, [title for title, _ in blocks() if title and title not in FIRST_PROGRAM])


@cache
def classes() -> Path:
    """Compile without Gradle, which would cost CI minutes."""
    class_path = [*built().runtime, *jvm.resolve(ANDROID_ALL)]
    listings = dict(blocks("kotlin"))
    guide = jvm.made_from("guide", listings.values(), lambda folder: save_blocks(folder, listings))
    sources = [EXAMPLE / "app/src", guide, Path(__file__).with_name("Console.kt")]
    return jvm.compile_kotlin("android-example", sources, class_path)


def command(main: str, *arguments: object) -> list[str]:
    """Return a command line without Android's classes, so that any use of them fails."""
    return jvm.java([classes(), *built().runtime, *jvm.resolve(JSON)], main, *arguments)
