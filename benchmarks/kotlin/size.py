"""The bytes that a client adds to an Android app: its DEX code after R8, and its resources, both uncompressed."""

from __future__ import annotations

import re
import zipfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from benchmarks.rig.child import Json
from tests.support import jvm

PAHO = "org.eclipse.paho:org.eclipse.paho.client.mqttv3:1.2.5"
COMMON_LIBRARIES = ("kotlin-stdlib", "kotlinx-coroutines", "annotations", "okhttp", "okio")
"""Most apps have these already, so they are not counted."""
PUBLIC_TYPE = re.compile(r"^public (?:\w+ )*(?:class|interface|object) (\w+)", re.MULTILINE)
PUBLIC_MEMBER = re.compile(r"^public (?:\w+ )*(?:fun|val) ", re.MULTILINE)
JAR_METADATA = re.compile(r"META-INF/(?!services/)")
"""Signatures, POMs, licences and classes for newer JDKs, none of which an app uses."""


def of_agent() -> Json:
    """Return the size of the agent and its other libraries, with its whole public API kept."""
    runtime = jvm.build().runtime
    common = [jar for jar in runtime if jar.name.startswith(COMMON_LIBRARIES)]
    counted = [jar for jar in runtime if jar not in common]
    return _sizes(jvm.shrink("size-agent", counted, _rules(_public_classes()), common, dex=True))


def of_paho() -> Json:
    """Return the size of Paho, with its public packages and the logger that it loads by name."""
    rules = _rules(f"org.eclipse.paho.client.mqttv3{part}.*" for part in ("", ".persist", ".logging"))
    return _sizes(jvm.shrink("size-paho", jvm.resolve(PAHO), rules, dex=True))


def _public_classes() -> Iterator[str]:
    """Read the names from the sources, because `internal` classes are public too in bytecode."""
    for source in sorted(jvm.PROJECT.glob("src/main/kotlin/roamcast/agent/*.kt")):
        text = source.read_text(encoding="utf-8")
        for name in PUBLIC_TYPE.findall(text):
            yield from (f"roamcast.agent.{name}", f"roamcast.agent.{name}$Companion")
        if PUBLIC_MEMBER.search(text):
            yield f"roamcast.agent.{source.stem}Kt"


def _rules(kept: Iterable[str]) -> str:
    return "\n".join(["-allowaccessmodification", *(f"-keep public class {name} {{ public *; }}" for name in kept)])


def _sizes(archive: Path) -> Json:
    with zipfile.ZipFile(archive) as opened:
        files = [file for file in opened.infolist() if not JAR_METADATA.match(file.filename)]
    return {
        "dex": sum(file.file_size for file in files if file.filename.endswith(".dex")),
        "total": sum(file.file_size for file in files),
        "compressed": sum(file.compress_size for file in files),
    }
