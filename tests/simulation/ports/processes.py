"""The processes that hold the ported cores, for one simulation at a time. Each ends with its input.

The other ends of the pipes are simulated-host.ts and SimulatedHost.kt, among the tests of each agent.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from tests.mutation import typescript
from tests.support import jvm
from tests.support.bundles import Edit, edited_bundle, node_command
from tests.support.kotlin import built

Port = Callable[[str, Sequence[Any]], dict[str, Any]]
"""Performs calls on the core of a host. The answer has the `result` of the last call, or the code of a `refusal`."""

KOTLIN_SOURCES = ("core", "wire", "agent/Errors.kt")
KOTLIN_HOST = jvm.PROJECT / "src/test/kotlin/roamcast/core/SimulatedHost.kt"

FASTER_TIMERS = {
    "typescript": [
        Edit("core/settings.ts", "MS = 1000;", "MS = 50;"),
        Edit("core/settings.ts", "SECOND = 1_000_000;", "SECOND = 50_000;"),
    ],
    "kotlin": [Edit("core/Settings.kt", "MS = 1000L", "MS = 50L")],
}
"""The scenarios shorten the Python core's timers about twentyfold. Those of the ported cores are constants."""

FAULTS = {
    "typescript": {
        **typescript.FAULTS,
        "refuses-sent": Edit("core/outcomes.ts", 'outbox.highestSent ? "unknown"', 'outbox.highestSent ? "refused"'),
    },
    "kotlin": {
        "refuses-sent": Edit("core/Outcomes.kt", "ReceiptState.UNKNOWN, exclusion", "ReceiptState.REFUSED, exclusion"),
        "undelivered-is-given": Edit("core/ResumeToken.kt", "it.entry != null && !it.entry.isPassed", "false"),
        "no-replay-check": Edit("core/Inbox.kt", "replay.recall(item.slot, item.n)", "null as Entry?"),
        "no-gap": Edit("core/Inbox.kt", "notices.add(Notice.Type.DISCONTINUITY)", ""),
    },
}


class CoresDiffer(AssertionError):
    """The two cores have answered the same input differently."""


@contextmanager
def started(language: str, fault: str | None = None) -> Iterator[Port]:
    """Run cores with the simulator's timers. The language `both` runs the two in lockstep."""
    if language == "both":
        with started("typescript") as first, started("kotlin") as second:
            yield in_lockstep(first, second)
        return
    edits = FASTER_TIMERS[language] + ([FAULTS[language][fault]] if fault else [])
    with node_process(edits) if language == "typescript" else java_process(edits, fault or "sound") as port:
        yield port


def in_lockstep(node: Port, java: Port) -> Port:
    """Give each input to both cores. Their frames, saved records, events, receipts and deadlines must be equal."""

    def ask(host: str, calls: Sequence[Any]) -> dict[str, Any]:
        expected, actual = node(host, calls), java(host, calls)
        if expected != actual:
            shown = [json.dumps(answer, sort_keys=True) for answer in (expected, actual)]
            raise CoresDiffer(f"{host} after {calls}\nTypeScript: {shown[0]}\nKotlin:     {shown[1]}")
        return actual

    return ask


@contextmanager
def node_process(edits: Sequence[Edit] = ()) -> Iterator[Port]:
    with TemporaryDirectory() as folder:
        program = edited_bundle("test/simulated-host.ts", edits, Path(folder))
        with _piped([*node_command(), str(program)]) as port:
            yield port


@contextmanager
def java_process(edits: Sequence[Edit] = (), variant: str = "") -> Iterator[Port]:
    """An edited core is compiled once, and kept under the name `variant`."""
    class_path = _edited_classes(edits, f"simulated-{variant}") if edits else built().tests
    with _piped(jvm.java(class_path, "roamcast.core.SimulatedHostKt")) as port:
        yield port


def _edited_classes(edits: Sequence[Edit], name: str) -> list[Path]:
    original = jvm.PROJECT / "src/main/kotlin/roamcast"
    libraries = [*built().dependencies, *built().shaded, *built().test_dependencies]

    def copy_and_edit(folder: Path) -> None:
        shutil.copytree(original, folder / "src")
        for edit in edits:
            (folder / "src" / edit.file).write_text(edit.applied(folder), "utf-8")

    copy = jvm.made_from(f"{name}-source", [original, repr(edits)], copy_and_edit) / "src"
    return [jvm.compile_kotlin(name, [KOTLIN_HOST, *(copy / part for part in KOTLIN_SOURCES)], libraries), *libraries]


@contextmanager
def _piped(command: list[str]) -> Iterator[Port]:
    def ask(host: str, calls: Sequence[Any]) -> dict[str, Any]:
        print(json.dumps([host, calls]), file=process.stdin, flush=True)
        answer = json.loads(process.stdout.readline())
        if "crash" in answer:
            raise RuntimeError(answer["crash"])
        return answer

    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8") as process:
        yield ask
