"""Animal Sniffer with Android's API level 26. Its Maven plugin would not check a project's dependencies."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from tests.support import jvm

SNIFFER = "org.codehaus.mojo:animal-sniffer:1.29.1"
SIGNATURE = "com.toasttab.android:gummy-bears-api-26:0.15.0:signature"
"""Level 26, and the newer methods that Android's build tools replace in every app."""


def findings(classes: Sequence[Path], class_path: Sequence[Path]) -> list[str]:
    """Return the references in the JARs and folders `classes` that neither Android nor `class_path` has."""
    signature, *sniffer = jvm.resolve(SIGNATURE, SNIFFER)
    source = str(Path(__file__).with_name("AndroidApi.java"))
    output = jvm.run(jvm.java(sniffer, source, signature, jvm.joined(classes), jvm.joined([*classes, *class_path])))
    return [line for line in output.splitlines() if "Undefined reference" in line]
