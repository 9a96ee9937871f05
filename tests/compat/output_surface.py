"""Run every command against a real group, and describe the exit codes and JSON keys."""

from __future__ import annotations

import json

from tests.compat.deployment import FAILOVER, Deployment, wait
from tests.compat.surface import Surface, json_traits

VARIABLE_KEYS = ("counters", "refused_keys", "handshakes_failed", "unsent", "dropped", "oldest_undelivered", "opened")
"""Keys whose content depends on timing."""

WHILE_RUNNING = """
mss-station invite north --json
mss-station hosts enrol north cyd --out cyd.toml --json
mss-station hosts enrol north cyd --out again.toml
mss-station hosts revoke north cyd --json
mss-station hosts revoke north nobody
mss-station hosts list north --json
mss-station stations list north --json
mss-station host-groups set north crew ada --json
mss-station host-groups add north crew bob --json
mss-station host-groups drop north crew bob --json
mss-station topics add north news --send ada --receive @crew --json
mss-station topics grant north news send bob --json
mss-station topics revoke north news send bob --json
mss-station host-groups list north --json
mss-station topics list north --json
mss-station topics remove north news --json
mss-station host-groups delete north crew --json
mss-station config set north settings/away-max 14d --json
mss-station config set north settings/away-max never
mss-station config set north settings/failover on
mss-station config set north settings/log-level info
mss-station config get north settings/away-max --json
mss-station config list north --json
mss-station config list north --settings --json
mss-station config list north --found --json
mss-station config delete north settings/away-max --json
mss-station config history north settings/away-max --json
mss-station config set north settings/clusters 'hill: north / coast: north south'
mss-station mail send north south hello --json
mss-station mail send north nowhere hello
mss-station mail read north --json
mss-station plan --stations 100 --json
mss-station status north --json
mss-station status nowhere
mss-station no-such-command
mh-agent send bob.toml --all hello
mh-agent send missing.toml --all hello
mh-agent send bob.toml --all --retain hello
"""
WITHOUT_SOUTH = """
mss-station status south --json
mss-station mail send north south later
mss-station status north --json
mss-station stations retire north south --lost --force --json
"""
AFTER_THE_LOSS = """
mss-station status north --json
mss-station stations list north --json
mss-station mail read north --json
mss-station keys rotate north --json
mss-station keys rotate north --hosts --json
"""
WHILE_STOPPED = """
mss-station logs verify north --json
mss-station logs upload north uploaded --json
mss-station logs keys north
mss-station invite north
mss-station run nowhere
mss-station join east not-a-token --id east
mh-agent send bob.toml --all --timeout 0.1 hello
roamcast-audit --logs uploaded --out audit --date all --engine local
roamcast-audit --logs uploaded --out audit --date never
roamcast-audit --logs nowhere --out audit --date all --engine local
roamcast-simulate --scenario cmd --quiet
roamcast-simulate --count 0
"""


def describe(group: Deployment) -> Surface:
    group.create_group("ada", "bob", settings=FAILOVER)
    group.attach("ada", "north")
    group.call("submit", "ada", "subscribe", "weather")
    group.call("submit", "ada", "broadcast", b"rain", topic="weather", retain=True)
    group.receive_until("ada", b"rain")
    group.admin("mail send south north hello")
    wait(lambda: group.query("status north")["mail"]["inbox"]["mails"], "north has the station mail")
    settings = group.admin("config list north --settings").splitlines()[1:]
    surface = {
        "Agent.status": json_traits(group.call("status", "ada")),
        "settings": [line.split()[0] for line in settings if line[:1].strip()],  # descriptions are indented
    }
    surface |= run_script(group, "running", WHILE_RUNNING)
    group.call("invoke", "ada", "close")
    group.stop("south")
    surface |= run_script(group, "south stopped", WITHOUT_SOUTH)
    wait(lambda: group.query("status north")["mail"]["lost"], "north has given up the mail to south")
    wait(lambda: any(one["cut"] is not None for one in group.query("status north")["group"]["ended"]), "the final cut")
    surface |= run_script(group, "south lost", AFTER_THE_LOSS)
    group.stop("north")
    surface |= run_script(group, "stopped", WHILE_STOPPED)
    segment = min((group.home / "north").rglob("*.rclog"))
    segment.write_bytes(b"damaged" + segment.read_bytes())
    return surface | run_script(group, "log damaged", "mss-station logs verify north --json")


def run_script(group: Deployment, situation: str, script: str) -> Surface:
    surface = {}
    for line in script.strip().splitlines():
        code, output, errors = group.run(line)
        traits = [f"exit code {code}"]
        if "--json" in line or "logs keys" in line:
            assert output, f"{line}: exit code {code}\n{errors}"
            random_keys = ("topics",) if "logs keys" in line else ()  # it lists the topics by their random ids
            traits += json_traits(json.loads(output), VARIABLE_KEYS + random_keys)
        recorded = line.replace(".toml --all", ".toml")  # `mh-agent send` of 0.6.0 needed no audience
        surface[f"{recorded} ({situation})"] = traits
    return surface
