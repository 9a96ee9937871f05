"""Run the Java programs of this folder on one version's classes, with the dependencies of the current agent."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from tests.compat.surface import Surface
from tests.support import jvm
from tests.support.kotlin import built

LIBRARIES = ("org.jetbrains.kotlin:kotlin-metadata-jvm:2.5.0", "org.ow2.asm:asm:9.11.1")


def command(classes: Sequence[Path], program: str, *arguments: object) -> list[str]:
    libraries = [*built().dependencies, *built().test_dependencies, *jvm.resolve(*LIBRARIES)]
    sources = sorted(Path(__file__).parent.glob("*.java"))
    javac = ["javac", *(f"-J{option}" for option in jvm.SHORT_LIVED), "-cp", jvm.joined(libraries), *sources]
    programs = jvm.made_from("compat", [*sources, *LIBRARIES], lambda folder: jvm.run([*javac, "-d", folder]))
    shaded = [] if built().jar in classes else built().shaded  # a release is recorded before it is packaged
    return jvm.java([programs, *classes, *libraries, *shaded], program, *arguments)


def public_api(classes: Path) -> Surface:
    """Describe the public declarations in a JAR or a folder."""
    surface: Surface = {}
    for line in sorted(jvm.run(command([classes], "PublicApi", classes)).splitlines()):
        if "\t" in line:  # the JVM may add notices
            name, trait = line.split("\t")
            surface.setdefault(name, []).append(trait)
    return surface
