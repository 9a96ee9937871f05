"""The measurements of `--topics`, in the order in which they run."""

from __future__ import annotations

from pathlib import Path

from benchmarks.rig.child import Json
from benchmarks.rig.plan import Plan
from benchmarks.topics import costs, direct_messages, fan_out


def measure(workdir: Path, plan: Plan) -> Json:
    """Run the benchmarks of `--topics`."""
    return {
        "headers": costs.headers(workdir, plan),
        "subscribing": costs.subscribing(workdir, plan),
        "attaching": costs.attaching(workdir, plan),
        "revoking": costs.revoking(workdir, plan),
        "presence": costs.presence(workdir, plan),
        "mail": direct_messages.measure(workdir, plan),
        "fan": fan_out.measure(workdir, plan),
    }
