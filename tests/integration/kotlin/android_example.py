"""The Android example and its guide's program, which share one run of the compiler."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path
from xml.etree import ElementTree

from benchmarks.rig import jvm
from tests.support.kotlin import built

EXAMPLE = jvm.ROOT / "examples/android"
GUIDE = (jvm.ROOT / "docs/applications/android.md").read_text()
PROGRAM = "src/main/kotlin/Main.kt"


def blocks(language: str) -> list[tuple[str, str]]:
    """Return the title and the code of the guide's blocks."""
    return re.findall(rf'```{language}(?: title="(\S+)")?\n(.*?)```', GUIDE, re.DOTALL)


def library(name: str) -> Path:
    """Return a dependency of the example other than the agent. One run of Maven resolves them all."""
    listed = ElementTree.parse(EXAMPLE / "pom.xml").findall(".//{*}dependency[{*}scope]")
    tags = ("{*}groupId", "{*}artifactId", "{*}version")
    files = jvm.resolve(*(":".join(each.findtext(tag, "") for tag in tags) for each in listed))
    return next(file for file in files if file.name.startswith(name))


@cache
def classes() -> Path:
    class_path = [*built().runtime, library("android-all")]
    code = dict(blocks("kotlin"))[PROGRAM]
    guide = jvm.made_from("guide", [code], lambda folder: (folder / "Main.kt").write_text(code))
    sources = [EXAMPLE / "src", guide, Path(__file__).with_name("FaultyConsole.kt")]
    return jvm.compile_kotlin("android-example", sources, class_path)


def command(main: str, *arguments: object) -> list[str]:
    """Return a command line without Android's classes, so that any use of them fails."""
    return jvm.java([classes(), *built().runtime, library("json")], main, *arguments)
