"""Logins that expire: check the passes that hosts show, and end the sessions that outlast them."""

from __future__ import annotations

import logging
from typing import Final, cast

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config.logins import is_genuine
from roamcast.mss_station.config.profiles import BACKEND
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.settings import LOGIN_EXEMPT
from roamcast.mss_station.config.topic_schema import EVERYBODY, GROUP_PREFIX
from roamcast.mss_station.net.auth import Owner
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.clock import utc_text
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.identity.passes import terms_of

REMEDY: Final = f"fetch a new credential, or add a host that never signs in to settings/{LOGIN_EXEMPT}"


class Logins:
    """The service that requires a pass of every host outside the setting `login-exempt`."""

    def __init__(self, *, group: str, registry: ConfigRegistry, engine: Engine, metrics: Metrics) -> None:
        self._metrics = metrics
        self._group = group
        self._registry = registry
        self._engine = engine
        self._ends: dict[int, int] = {}
        """The end of the last valid pass that each host has shown here, in UTC microseconds. It is not kept by
        connection, because only the core knows which HELLO opens a session, and when that is over."""
        self._ends_max = 0
        """The size at which the past ends are next removed."""
        engine.hosts.check_login = self._check
        engine.loop.every_second(self._end_lapsed)

    def _check(self, owner: Owner, login: bytes) -> str | None:
        """Note a pass. Return why the host may not attach with it, or None if it may."""
        key = owner.user.partition("/")[2]
        if not login:
            refusal = f"this host needs a login that expires, and its credential has none; {REMEDY}"
        elif not is_genuine(login, self._group, key, self._registry.members()):
            refusal = "no current key of a station has signed this host's login; fetch a new credential"
        elif (end := terms_of(login).until * SECOND) <= self._engine.wall():
            refusal = f"this host's login ended at {utc_text(end)} UTC; fetch a new credential"
        else:
            self._ends[owner.number] = end
            return None
        registry = self._registry
        if owner.number in registry.login_exempt():
            return None
        if not login:  # a pass that ends is routine, but this may be a backend that an operator has overlooked
            is_backend = owner.number in registry.host_set([GROUP_PREFIX + BACKEND])
            text = f"host {owner.name!r} cannot attach without a login that expires; {REMEDY}"
            self._metrics.line(logging.WARNING, "login_missing", text, owner.name if is_backend else None)
        return refusal

    def _end_lapsed(self) -> None:
        registry, engine = self._registry, self._engine
        if EVERYBODY in registry.host_lists[LOGIN_EXEMPT]:
            return
        now, exempt = engine.wall(), registry.login_exempt()
        for channel, number in engine.core.attached_hosts():
            if self._ends.get(number, 0) <= now and number not in exempt:
                engine.hosts.end_session(cast(bytes, channel))
        if len(self._ends) > self._ends_max:
            self._ends = {number: end for number, end in self._ends.items() if end > now}
            self._ends_max = 2 * len(self._ends)
