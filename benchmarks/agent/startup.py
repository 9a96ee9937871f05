"""The CPU time of importing the agent and of creating the first one, against paho-mqtt.

Each sample is a new interpreter with a warm bytecode cache. It skips `site`, whose hooks would preload modules that
either library needs. The agent imports pyzmq only when it is first created, so both steps are reported. That step also
reads the credential, creates the state file and starts a thread; paho's `Client()` does none of this.
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

from benchmarks.rig.child import Json
from benchmarks.rig.figures import medians
from benchmarks.rig.rounds import alternate
from benchmarks.rig.tables import table
from roamcast import mh_agent
from roamcast.mh_agent import generate_keys

ROUNDS = 21
PROGRAMS = {
    "Roamcast": ("from roamcast.mh_agent import Agent", "Agent('host.toml')"),
    "paho-mqtt": ("import paho.mqtt.client as paho", "paho.Client(paho.CallbackAPIVersion.VERSION2)"),
    "pyzmq and cbor2 alone": ("import cbor2, zmq", "zmq.Context().socket(zmq.DEALER)"),
}
"""Name -> the import, and the expression that creates a client."""

SAMPLE = """
import os, time
start = time.process_time()
{}
imported = time.process_time()
client = {}
print(imported - start, time.process_time() - start, flush=True)
os._exit(0)
"""
CREDENTIAL = """
format = 1
group = "bench"
name = "host"
public = "{keys.public}"
secret = "{keys.secret}"
last = 1
stations = [{{id = "s1", slot = 1, endpoint = "tcp://127.0.0.1:{port}", key = "{keys.public}"}}]
"""


def measure(workdir: Path, rounds: int = ROUNDS) -> Json:
    """Return the median milliseconds of CPU for each program, from alternating rounds."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))  # it refuses the agent's connection
        credential = workdir / "host.toml"
        credential.touch(0o600)
        credential.write_text(CREDENTIAL.format(keys=generate_keys(), port=reserved.getsockname()[1]))
        environment = _environment(workdir)

        def sample(name: str) -> Json:
            command = [sys.executable, "-S", "-c", SAMPLE.format(*PROGRAMS[name])]
            imported_s, created_s = map(float, subprocess.check_output(command, cwd=workdir, env=environment).split())
            return {"import_ms": 1_000 * imported_s, "with_client_ms": 1_000 * created_s}

        samples = alternate(PROGRAMS, 1 + rounds, sample)
    return {name: medians(each[1:]) for name, each in samples.items()}  # the first round fills the bytecode cache


def _environment(workdir: Path) -> dict[str, str]:
    """Return variables with which an interpreter without `site` finds all packages, also of an editable install."""
    (workdir / "roamcast").symlink_to(Path(mh_agent.__file__).parents[1])
    inherited = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    libraries = [folder for folder in sys.path if folder.endswith("-packages")]
    return inherited | {"PYTHONPATH": os.pathsep.join(libraries), "PYTHONPYCACHEPREFIX": str(workdir / "bytecode")}


def report(results: Json) -> str:
    """Format the results."""
    paho = results["paho-mqtt"]

    def cells(steps: Json) -> list[str]:
        return [cell for step, ms in steps.items() for cell in (f"{ms:.1f}", f"{ms / paho[step]:.2f}")]

    rows = [[name, *cells(results[name])] for name in PROGRAMS]
    head = ["", "import, ms", "x paho", "with the first client, ms", "x paho"]
    return table("CPU time at start-up", head, rows, [f"Baseline: paho-mqtt {version('paho-mqtt')}"])
