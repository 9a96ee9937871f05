"""`Admin.settings`: the settings that all stations of a group share."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from roamcast.mss_station.admin.configuration import Config
from roamcast.mss_station.admin.entries import Change
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.settings import SETTINGS, Kind, setting
from roamcast.mss_station.config.stored import read_part
from roamcast.mss_station.errors import SchemaError


@dataclass(frozen=True, slots=True)
class Setting:
    """A setting. Durations are in microseconds, and sizes in bytes."""

    name: str
    value: int | str
    """The value in force."""
    text: str
    """That value with its unit, such as `30d`."""
    is_set: bool
    """False if the default applies."""
    default: int | str
    default_text: str
    kind: str
    """The kind of value, such as a duration or a size."""
    wanted: str
    """A description of the valid values."""
    about: str
    effect: str
    """A description of when a change takes effect."""


class Settings:
    """The settings, by their name without `settings/`. An unknown name raises `UsageError` with a suggestion."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._config = Config(path)

    def list(self) -> tuple[Setting, ...]:
        """Return all settings."""
        registry = read_part(self._path, [schema.SETTINGS])
        return tuple(_describe(registry, name) for name in SETTINGS)

    def get(self, name: str) -> Setting:
        """Return one setting."""
        return _describe(read_part(self._path, [schema.SETTINGS]), name)

    def set(self, name: str, value: str | int | bool | timedelta | Iterable[str], *, confirm: bool = False) -> Change:
        """Change a setting.

        Args:
            name: The setting's name.
            value: Text as on the command line (`"14d"`, `"256MiB"`), a count or a size in bytes, a `bool` for on and
                off, a `timedelta`, or the names of hosts and host groups.
            confirm: Change `login-exempt` or `lowest-agent-version` even if that shuts out enrolled hosts.

        Raises:
            HostsShutOut: The change needs `confirm`. The error names the hosts.
        """
        if isinstance(value, timedelta):
            if setting(name).kind is not Kind.DURATION:
                raise SchemaError(f"{name} must be {setting(name).wanted}, not a duration")
            value = setting(name).show(value // timedelta(microseconds=1))
        elif isinstance(value, bool):
            value = "on" if value else "off"
        elif isinstance(value, Iterable) and not isinstance(value, str):
            value = ",".join(value) or "nobody"
        return self._config.set(schema.setting_key(name), str(value), confirm=confirm)

    def reset(self, name: str) -> Change:
        """Return a setting to its default."""
        return self._config.delete(schema.setting_key(name)) if self.get(name).is_set else Change()


def _describe(registry: ConfigRegistry, name: str) -> Setting:
    definition = setting(name)
    stored, default = registry.value(name), registry.default(name)
    value = default if stored is None else stored
    return Setting(
        name=name,
        value=value,
        text=definition.show(value),
        is_set=stored is not None,
        default=default,
        default_text=definition.show(default),
        kind=definition.kind.value,
        wanted=definition.wanted,
        about=definition.about,
        effect=definition.effect,
    )
