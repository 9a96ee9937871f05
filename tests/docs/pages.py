"""Run the code blocks of a Markdown page in order, as a reader who copies them would.

Every `sh` and `python` block runs in one temporary directory and must succeed. Ports 7000 to 7999 are replaced by free
ones. Background processes of a block live until the end of the page. A page shows its set-up or links to it.
HTML comments control the run:

    <!-- test: database -->       start PostgreSQL; set ROAMCAST_DATABASE, and put psql on the path
    <!-- test: setup PAGE -->     run the first block of PAGE, a path below docs/, to which this page links

and, on the lines directly before a block:

    <!-- test: skip REASON -->    do not run the block
    <!-- test: file NAME -->      save the block as NAME instead of running it
    <!-- test: exit CODE -->      expect this exit code
    <!-- test: retry -->          repeat the block until it succeeds, for results that wait for replication
    <!-- test: output -->         lines that the previous block prints, in order; `...` matches any text
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import sys
import textwrap
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path

from examples.support.debian_packages import environment_for
from examples.support.ports import free_port
from roamcast.mss_station.testing import LocalGroup, LocalStation
from tests.support.databases import new_server
from tests.support.tools import find_tool

DOCS = Path(__file__).resolve().parents[2] / "docs"
TIMEOUT_S = 120
RETRY_S = 30
PROGRAMS = ("curl", "openssl")
"""The programs that pages run and a minimal system lacks."""

_ELEMENT = re.compile(
    r"<!-- test: (?P<directive>\w+)(?P<argument>.*?)-->"
    r"|^(?P<indent> *)```(?P<language>\w*)[^\n]*\n(?P<code>.*?)^(?P=indent)```",
    re.DOTALL | re.MULTILINE,
)
_BLOCK_DIRECTIVES = ("skip", "file", "exit", "retry", "output")


@dataclass
class Step:
    """One block to run or to save."""

    language: str
    code: str
    directives: dict[str, str] = field(default_factory=dict)
    output: list[str] = field(default_factory=list)
    timeout_s: float = TIMEOUT_S


def steps(markdown: str) -> list[Step]:
    """Return the steps of a page. Raises ValueError for a directive that is unknown or incomplete."""
    found: list[Step] = []
    directives: dict[str, str] = {}
    for element in _ELEMENT.finditer(markdown):
        name, argument = element["directive"], textwrap.dedent(element["argument"] or "").strip()
        if name == "database":
            found.append(Step(name, ""))
        elif name == "setup":
            found.append(steps((DOCS / argument).read_text())[0])
        elif name == "skip" and not argument:
            raise ValueError("`test: skip` needs a reason")
        elif name in _BLOCK_DIRECTIVES:
            directives[name] = argument
        elif name:
            raise ValueError(f"unknown directive `test: {name}`")
        else:
            code = textwrap.dedent(element["code"])
            if "output" in directives:
                found[-1].output += [line for line in code.splitlines() if line.strip()]
            elif "file" in directives or (element["language"] in ("sh", "python") and "skip" not in directives):
                found.append(Step(element["language"], code, directives))
            directives = {}
    return found


def missing_lines(expected: list[str], printed: str) -> list[str]:
    """Return the expected lines from the first one that was not printed. Runs of spaces count as one."""
    lines: Iterator[str] = (" ".join(line.split()) for line in printed.splitlines())
    for index, line in enumerate(expected):
        pattern = ".*".join(re.escape(part) for part in " ".join(line.split()).split("..."))
        if line.strip() != "..." and not any(re.fullmatch(pattern, candidate) for candidate in lines):
            return expected[index:]
    return []


class NorthAndSouth(LocalGroup):
    """The group that `Terminal.start_group` starts."""

    def _plan_stations(self, count: int) -> list[LocalStation]:
        return [LocalStation(self.directory, slot, name) for slot, name in enumerate(("north", "south"), start=1)]


class Terminal:
    """A directory in which steps run. Closing it stops the processes that they left running."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self._ports: dict[str, int] = defaultdict(free_port)
        self._processes: list[subprocess.Popen[bytes]] = []
        self._groups = ExitStack()
        self._environment = {**os.environ, "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}

    def start_database(self) -> None:
        """Start a server with an empty database for the later steps."""
        self._environment["ROAMCAST_DATABASE"] = self._groups.enter_context(new_server()).create_database()
        libraries = shlex.quote(environment_for("psql").get("LD_LIBRARY_PATH", ""))
        (psql := self.home / ".bin" / "psql").parent.mkdir()
        psql.write_text(f'#!/bin/sh\nLD_LIBRARY_PATH={libraries} exec {shlex.quote(find_tool("psql"))} -X "$@"\n')
        psql.chmod(0o755)
        self._environment["PATH"] = f"{psql.parent}{os.pathsep}{self._environment['PATH']}"

    def start_group(self) -> None:
        """Start north at ports 7001 and 7101 and south at 7002 and 7102, with ada, bob and eve enrolled at north."""
        group = self._groups.enter_context(NorthAndSouth(2, directory=self.home, proxies=False))
        for station in group.stations:
            for written, endpoint in ((7000, station.hosts), (7100, station.stations)):
                self._ports[str(written + station.slot)] = int(endpoint.rpartition(":")[2])
        group.enrol(["ada", "bob", "eve"], "north")
        for file in group.credentials.values():
            file.rename(self.home / file.name)
        (self.home / "hosts").rmdir()

    def perform(self, step: Step) -> None:
        """Run or save a step, and assert its exit code and output."""
        if step.language == "database":
            self.start_database()
            return
        code = self._with_free_ports(step.code)
        if "file" in step.directives:
            (self.home / step.directives["file"]).write_text(code)
            return
        if step.language == "sh":
            for program in PROGRAMS:
                if re.search(rf"\b{program} ", code):
                    find_tool(program)
        expected = [self._with_free_ports(line) for line in step.output]
        expected_code = int(step.directives.get("exit", 0))
        deadline = time.monotonic() + (RETRY_S if "retry" in step.directives else 0)
        while True:
            exit_code, printed = self._run(step.language, code, step.timeout_s)
            missing = missing_lines(expected, printed)
            if exit_code == expected_code and not missing:
                return
            assert time.monotonic() < deadline, f"{code}\nexit code {exit_code}; missing {missing[:1]} in:\n{printed}"
            time.sleep(0.1)

    def close(self) -> None:
        for process in self._processes:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        self._groups.close()

    def _with_free_ports(self, text: str) -> str:
        return re.sub(r"(?<=:)7\d\d\d\b", lambda port: str(self._ports[port[0]]), text)

    def _run(self, language: str, code: str, timeout_s: float) -> tuple[int | None, str]:
        """Return the exit code, None after a timeout, and the output."""
        program = [sys.executable, "-u"] if language == "python" else ["bash", "-e", "-o", "pipefail"]
        # A file, because a background process would keep a pipe open.
        log = self.home / f".step-{len(self._processes)}.log"
        with log.open("w") as output:
            process = subprocess.Popen(
                [*program, "-c", code],
                cwd=self.home,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
        self._processes.append(process)
        with suppress(subprocess.TimeoutExpired):
            process.wait(timeout_s)
        return process.returncode, log.read_text()
