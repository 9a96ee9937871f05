"""The commands that grant the rights which hosts were refused, for the station's log."""

from __future__ import annotations

import shlex
from pathlib import Path

from roamcast.middleware.model.effects import Notice
from roamcast.mss_station.config.profiles import RIGHTS
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import setting_key
from roamcast.mss_station.config.topic_schema import TOPICS, split_topic


def grant_command(path: Path, registry: ConfigRegistry, notice: Notice) -> str | None:
    """If `notice` reports a missing right, return the shell command that gives the host this right and no other."""
    if notice.event != "sender-refused":
        return None
    host, setting, directory = str(notice.fields["host"]), str(notice.fields["setting"]), str(path.absolute())
    if setting in RIGHTS:
        words = ["config", "set", directory, setting_key(setting), *registry.host_lists[setting], host]
    elif setting.startswith(TOPICS):
        words = ["topics", "grant", directory, *split_topic(setting), host]
    else:
        return None
    return shlex.join(["mss-station", *words])
