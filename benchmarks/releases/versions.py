"""The contestants: stations and agents that run the code of one version, and synced JetStream."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import asdict, dataclass
from pathlib import Path

from benchmarks.peers.cases import Case, Entrant
from benchmarks.peers.load import Setup
from benchmarks.peers.servers import STARTING_MAX, Deployment, Role, deploy, roles_of
from benchmarks.rig.child import Child, ChildFailed
from tests.support.release import RELEASE_0_2, RELEASE_0_5, ROOT, export

CURRENT = "current"
RELEASES = {"0.2.0": RELEASE_0_2, "0.5.0": RELEASE_0_5}
REPLICAS = 3
"""The servers of a replicated case."""


@dataclass(frozen=True, slots=True)
class Version:
    """The source of a release, or with `source` None the installed code."""

    name: str
    source: Path | None = None

    @classmethod
    def of_release(cls, name: str, workdir: Path) -> Version:
        """Take a release from the git history."""
        try:
            return cls(name, export(RELEASES[name], workdir / name))
        except (OSError, subprocess.CalledProcessError):
            raise ChildFailed(f"git cannot read release {name}; run this in a clone with the whole history") from None

    def start_group(self, stack: ExitStack, workdir: Path, stations: int, *hosts: str) -> Child:
        """Start `group.py` in the new directory `workdir`. `stack` stops it."""
        workdir.mkdir(parents=True)
        group = self._start(stack, "group", workdir, "releases.group", workdir, stations, *hosts)
        if self.source and not Path(group.hello["source"]).is_relative_to(self.source):
            raise ChildFailed(f"{group.hello['source']} was imported in place of release {self.name}")
        return group

    def deploy(self, stack: ExitStack, workdir: Path, case: Case, system: str) -> Deployment:
        """Start the stations and the clients of a case of `--peers`."""
        senders, receivers = roles_of(case)
        names = [role.name for role in senders + receivers]
        group = self.start_group(stack, workdir, REPLICAS if case.replicated else 1, *names)

        def start(role: Role) -> Child:
            station = group.hello["ids"][role.server]
            setup = Setup(system, str(workdir / "hosts"), station, role.name, role.subscribes, live=False)
            return self._start(stack, role.name, workdir, "peers.roamcast_load", json.dumps(asdict(setup)))

        with ThreadPoolExecutor(STARTING_MAX) as pool:
            sending, receiving = list(pool.map(start, senders)), list(pool.map(start, receivers))
        if case.hosts:
            file = group.ask("enrol_fleet", count=case.hosts)["file"]
            sending = [self._start(stack, "fleet", workdir, "peers.roamcast_fleet", file)]
            sending[0].ask("attach")
        return Deployment(group.hello["pids"], sending, receiving, [], 0)

    def _start(self, stack: ExitStack, name: str, workdir: Path, module: str, *arguments: object) -> Child:
        path = os.pathsep.join(str(each) for each in (self.source, ROOT) if each)
        # Every version must cache its bytecode, or a start would measure the compiler.
        environment = ["env", f"PYTHONPATH={path}", "PYTHONDONTWRITEBYTECODE="]
        command = [*environment, sys.executable, "-m", f"benchmarks.{module}"]
        return stack.enter_context(closing(Child(name, workdir, command, *arguments)))


@dataclass(frozen=True, slots=True)
class JetStream:
    """Three servers that sync each write. `program` is nats-server."""

    program: str
    name: str = "JetStream"

    def deploy(self, stack: ExitStack, workdir: Path, case: Case, system: str) -> Deployment:
        """Start the servers and the clients of a replicated case. `system` concerns only Roamcast."""
        workdir.parent.mkdir(parents=True, exist_ok=True)
        return deploy(stack, workdir, case, Entrant("jetstream", REPLICAS), self.program)


Contestant = Version | JetStream
