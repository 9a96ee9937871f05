"""The measurements of `--topics`, in the order in which they run."""

from __future__ import annotations

from pathlib import Path

from benchmarks.rig.child import Json
from benchmarks.rig.plan import Plan
from benchmarks.topics import costs, fan, mail_rate


def measure(workdir: Path, plan: Plan) -> Json:
    """Run the benchmarks of `--topics`."""
    return {
        "headers": costs.headers(workdir, plan),
        "subscribing": costs.subscribing(workdir, plan),
        "attaching": costs.attaching(workdir, plan),
        "revoking": costs.revoking(workdir, plan),
        "presence": costs.presence(workdir, plan),
        "mail": mail_rate.measure(workdir, plan),
        "fan": fan.measure(workdir, plan),
    }
