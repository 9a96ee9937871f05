"""The stages of an audit in plain words, for the lines of progress. `--explain` has the names of the steps."""

from __future__ import annotations

from roamcast.analytics.engines.steps import Step

_STAGES = {
    "finding the stations and hosts": ("roster",),
    "putting the messages in order": ("orders", "resends", "backlog", "deadlines"),
    "following the hosts' sessions": ("sessions", "incarnations", "intervals"),
    "following the subscriptions": ("subscriptions",),
    "working out who received what": ("deliveries",),
    "checking that the logs are complete": ("evidence", "unchecked"),
    "comparing the stations' logs": ("stations", "restatements"),
    "comparing the hosts' journals with the logs": ("journals", "packs"),
    "looking for lost and doubled messages": ("exactly_once", "numbers"),
    "comparing what the stations sent with what they owed": ("stretches", "sent"),
    "checking that messages reached only their recipients": ("audience",),
    "checking the order of deliveries": ("order", "causes", "timestamps", "overtaking"),
    "checking the arrival reports": ("requests", "arrival_reports"),
    "checking the mail between stations": ("station_mail",),
    "checking the live messages": ("live",),
    "counting discarded messages": ("discards",),
    "measuring traffic and latency": ("counting", "timing", "figures"),
    "saving the state for the next night": ("settling",),
}
"""The SQL files of each stage."""

_BY_FILE = {file: stage for stage, files in _STAGES.items() for file in files}


def stage_of(step: Step) -> str:
    """Return what the audit is doing while it runs a step."""
    return _BY_FILE.get(step.file, "checking the logs")
