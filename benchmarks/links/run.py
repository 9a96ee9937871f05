"""``dev.py bench --links``: run Roamcast and MQTT through each link profile. See benchmarks/README.md."""

from __future__ import annotations

import tempfile
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import partial
from importlib.metadata import version
from pathlib import Path

from benchmarks.links import lone_message
from benchmarks.links.servers import Server, serve_mqtt, serve_roamcast
from benchmarks.links.trial import Trial, TrialFailed
from benchmarks.rig.child import Json
from benchmarks.rig.plan import Plan
from benchmarks.rig.verdict import Verdict
from benchmarks.servers import mosquitto
from examples.support.commands import CommandFailed
from examples.support.link_profiles import PROFILES, WORST_CASE
from roamcast.mss_station.testing.fault_proxy import FaultInjector

Serve = Callable[[Path, FaultInjector], AbstractContextManager[Server]]

LINKS = PROFILES | {"worst": WORST_CASE}
SYSTEMS: dict[str, Serve] = {"Roamcast": serve_roamcast, "MQTT": serve_mqtt}
LONE = "lone"
"""The name that selects the cost of one message, in place of a link."""
LONE_SYSTEMS: dict[str, Serve] = {
    "Roamcast": serve_roamcast,
    "Roamcast, three stations": partial(serve_roamcast, stations=3),
    "MQTT": serve_mqtt,
}
NAMES = [*LINKS, LONE]

PAYLOAD_BYTES_MAX = 200_000
UPLINK_S_MAX = 20
"""On slow links the payload is what the uplink carries in this time."""

ROUNDS_ALONE = {"lan": 3, "lte": 1, "3g": 1}
"""CPU time matters on these links, so their trials run one at a time. The others run once, all at the same time."""


def measure(workdir: Path, plan: Plan, names: Sequence[str], quick: bool) -> Json:
    """Run the trials of the named links. `quick` means one round with a tenth of the payload."""
    baseline = f"paho-mqtt {version('paho-mqtt')} with {mosquitto.version()}"
    cancelled = threading.Event()
    payloads = {name: _payload_bytes(name) // (10 if quick else 1) for name in LINKS if name in names}
    trials: dict[tuple[str, str], list[Future[Json]]] = {}

    def run(name: str, system: str) -> Json:
        directory = Path(tempfile.mkdtemp(prefix=f"{name}-{system}-", dir=workdir))
        with FaultInjector() as injector, SYSTEMS[system](directory, injector) as server:
            result = Trial(server, LINKS[name], payloads[name], cancelled).run()
        plan.progress(f"{name}, {system}: {result['failure'] or 'done'}")
        return result

    def run_lone(system: str) -> Json:
        with FaultInjector() as injector, LONE_SYSTEMS[system](Path(tempfile.mkdtemp(dir=workdir)), injector) as server:
            try:
                return lone_message.measure(server, cancelled)
            except TrialFailed as error:
                raise CommandFailed(f"one message, {system}: {error}") from error

    with ThreadPoolExecutor(len(LINKS) * len(SYSTEMS)) as pool:
        try:
            for name in payloads:
                rounds = 1 if quick else ROUNDS_ALONE.get(name, 1)
                for system in list(SYSTEMS) * rounds:
                    trial = pool.submit(run, name, system)
                    trials.setdefault((name, system), []).append(trial)
                    if name in ROUNDS_ALONE:
                        trial.result()
            links = {
                name: {
                    "profile": str(LINKS[name]),
                    "payload_bytes": payload_bytes,
                    "trials": {system: [trial.result() for trial in trials[name, system]] for system in SYSTEMS},
                }
                for name, payload_bytes in payloads.items()
            }
            systems = list(LONE_SYSTEMS) if LONE in names else []
            lone = dict(zip(systems, pool.map(run_lone, systems), strict=True))
        finally:
            cancelled.set()
    return {"baseline": baseline, "links": links, "lone": lone}


def judge(found: Json) -> Verdict:
    """Check that Roamcast delivered every message once and in order on every link."""
    trials = [trial for link in found["links"].values() for trial in link["trials"]["Roamcast"]]
    return Verdict({"failed trials": sum(bool(trial["failure"]) for trial in trials)})


def _payload_bytes(name: str) -> int:
    return min(PAYLOAD_BYTES_MAX, int(LINKS[name].up_bits_per_s / 8 * UPLINK_S_MAX))
