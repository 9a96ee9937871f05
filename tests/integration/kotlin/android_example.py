"""The Android example as a Gradle project, and its classes together with those of the guide's first program."""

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
JSON = "org.json:json:20261213"
"""Android has this package built in."""


def blocks(language: str = r"\w+") -> list[tuple[str, str]]:
    """Return the title and the code of the guide's blocks."""
    return re.findall(rf'^```{language}(?: title="(\S+)")?\n(.*?)^```', GUIDE, re.DOTALL | re.MULTILINE)


def save_first_program(folder: Path) -> Path:
    for title in FIRST_PROGRAM:
        (folder / title).parent.mkdir(parents=True, exist_ok=True)
        (folder / title).write_text(dict(blocks())[title])
    return folder


def new_project(folder: Path) -> Path:
    """Copy the example's Gradle project to a new folder."""
    return shutil.copytree(EXAMPLE, folder, ignore=shutil.ignore_patterns("build", ".gradle", "local.properties"))


@cache
def classes() -> Path:
    """Compile without Gradle, which would cost CI minutes."""
    class_path = [*built().runtime, *jvm.resolve(ANDROID_ALL)]
    guide = jvm.made_from("guide", [dict(blocks())[title] for title in FIRST_PROGRAM], save_first_program)
    sources = [EXAMPLE / "app/src", guide, Path(__file__).with_name("Console.kt")]
    return jvm.compile_kotlin("android-example", sources, class_path, for_android=True)


def command(main: str, *arguments: object) -> list[str]:
    """Return a command line without Android's classes, so that any use of them fails."""
    return jvm.java([classes(), *built().runtime, *jvm.resolve(JSON)], main, *arguments)
