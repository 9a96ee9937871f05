"""Every public class, member and parameter of the released Kotlin agent still exists, with its name and type."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.compat.kotlin.tools import public_api
from tests.compat.releases import LATEST
from tests.compat.surface import breaking_changes
from tests.support import jvm
from tests.support.kotlin import built

COMPATIBLE = [
    ("fun f(a: Int) {}", "fun f(a: Int, b: Int = 0) {}"),
    ("fun f(a: Int) {}", "fun f(a: Int) {}; fun f(a: String) {}"),
    ("enum class E { A }", "enum class E { A, B }"),
    ("interface I", "interface I { fun f() {} }"),
    ("internal class C { class D }", ""),
]
BREAKING = [
    ("fun f(a: Int) {}", "fun f(b: Int) {}"),
    ("fun f(a: Int) {}", "fun f(a: Int, b: Int) {}"),
    ("fun f(a: Int = 0) {}", "fun f(a: Int) {}"),
    ("fun f(a: () -> Unit) {}", "fun f(a: () -> Unit, b: Int = 0) {}"),
    ("fun f() {}", "suspend fun f() {}"),
    ("val v: Int = 0", "val v: Int? = 0"),
    ("var v = 0", "val v = 0"),
    ("class C", "internal class C"),
    ("class C : Exception()", "class C"),
    ("class C(a: Int = 0, b: Int = 0)", "class C(b: Int = 0, a: Int = 0)"),
    ("enum class E { A, B }", "enum class E { A }"),
    ("interface I", "interface I { fun f() }"),
]


def test_the_public_api() -> None:
    recorded = LATEST.load("kotlin")
    assert "roamcast.agent.Agent" in recorded
    assert breaking_changes(recorded, public_api(built().jar)) == []


@pytest.mark.long
def test_changes_are_classified(tmp_path: Path) -> None:
    cases = {f"case{number}": change for number, change in enumerate(COMPATIBLE + BREAKING)}
    surfaces = []
    for side in (0, 1):
        for package, change in cases.items():
            (tmp_path / f"{package}.kt").write_text(f"package {package}\n{change[side]}\n")
        surfaces.append(public_api(jvm.compile_kotlin("api-changes", [tmp_path], built().dependencies)))
    broken = {finding.partition(".")[0] for finding in breaking_changes(*surfaces)}
    assert [change for package, change in cases.items() if package in broken] == BREAKING
