"""Validation of the arguments that Agent and AsyncAgent share."""

from __future__ import annotations

import os
from binascii import b2a_base64
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Final, Literal, cast

from roamcast.mh_agent.events import Event
from roamcast.mh_agent.state.log import StateStore
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.credential import CredentialSource
from roamcast.transport.limits import PING_S_MAX

BESIDE: Final = "beside the credential"

Acknowledge = Literal["auto", "manual"]
Sync = Literal["always", "deferred"]
State = str | os.PathLike[str] | StateStore | None
Renew = Callable[[], CredentialSource | Awaitable[CredentialSource]]
"""The option `renew`. Only `AsyncAgent` awaits a result."""


def check_acknowledge(acknowledge: object) -> None:
    """Raise ValueError for an unknown acknowledgement mode."""
    if acknowledge not in ("auto", "manual"):
        raise ValueError('acknowledge must be "auto" or "manual"')


def check_sync(sync: object) -> None:
    """Raise ValueError for an unknown sync mode."""
    if sync not in ("always", "deferred"):
        raise ValueError('sync must be "always" or "deferred"')


def check_renew(renew: object) -> None:
    """Raise TypeError unless the option `renew` is a function or None."""
    if renew is not None and not callable(renew):
        raise TypeError(f"renew must be a function that returns a new credential, not {type(renew).__name__}")


def blocking_renew(renew: Renew | None) -> Callable[[], CredentialSource] | None:
    """Return the option `renew` of an `Agent`, which has no event loop. Raises TypeError."""
    check_renew(renew)
    if renew is not None:
        from inspect import iscoroutinefunction

        if iscoroutinefunction(renew):
            raise TypeError("renew is a coroutine function; pass a plain function, or use AsyncAgent")
    return cast(Callable[[], CredentialSource] | None, renew)


def check_limit(limit: object) -> None:
    """Validate the size of a batch of events. Raises TypeError, ValueError."""
    if isinstance(limit, bool) or not isinstance(limit, int):
        raise TypeError(f"limit must be an int, not {type(limit).__name__}")
    if limit < 1:
        raise ValueError(f"limit must be at least 1, not {limit}")


def event_list(given: Event | Iterable[Event]) -> list[Event]:
    """Return the argument of `ack` as a list. Raises TypeError."""
    events = list(given) if isinstance(given, Iterable) else [given]
    for kind in set(map(type, events)):
        if not issubclass(kind, Event):
            raise TypeError(f"ack takes an event or a list of events, not {kind.__name__}")
    return events


def settings_with(settings: AgentSettings | None, ping_idle: float | None) -> AgentSettings:
    """Return `settings`, or the defaults, with `ping_idle` (seconds) applied. Raises TypeError, ValueError."""
    settings = settings or AgentSettings()
    if not isinstance(settings, AgentSettings):
        raise TypeError(f"settings must be AgentSettings, not {type(settings).__name__}")
    if isinstance(keys := settings.idempotency_keys, bool) or not isinstance(keys, int):
        raise TypeError(f"idempotency_keys must be an int, the number of keys to remember, not {type(keys).__name__}")
    if keys < 0:
        raise ValueError(f"idempotency_keys must be at least 0, not {keys}")
    if ping_idle is None:
        return settings
    if isinstance(ping_idle, bool) or not isinstance(ping_idle, (int, float)):
        raise TypeError(f"ping_idle must be a number of seconds, not {type(ping_idle).__name__}")
    if not 1 <= ping_idle <= PING_S_MAX:
        raise ValueError(f"ping_idle must be from 1 to {PING_S_MAX} seconds, not {ping_idle}")
    return replace(settings, ping_idle=round(ping_idle * SECOND))


def check_no_secret(argument: str, path: object, secret: str) -> None:
    """Raise KeyFileError if a path contains the secret key, also in Base64. Errors and file names would show it."""
    if not isinstance(path, (str, os.PathLike)):
        return
    encoded = [b2a_base64(secret[shift : shift + 36].encode(), newline=False).decode() for shift in range(3)]
    if any(str(Path(form.strip("/."))) in str(Path(path)) for form in (secret, *encoded)):
        raise KeyFileError(
            f"{argument} must be a path, but it contains the secret key; "
            "pass the credential as the first argument, and a separate key as secret_key"
        )


def locate_state(state: State, credential: Path | None) -> Path | StateStore | None:
    """Return where the state is kept. `credential` is None for one from memory. Raises KeyFileError, TypeError."""
    if state == BESIDE:
        if credential is None:
            raise KeyFileError(
                "a credential from memory has no file to keep the state beside; "
                "pass state=PATH, a StateStore, or None for an ephemeral host"
            )
        return credential.with_suffix(".state")
    if isinstance(state, (str, os.PathLike)):
        if "\n" in str(state) and not os.path.lexists(state):
            raise KeyFileError("state must be a path, not text of several lines; the credential is the first argument")
        return Path(state)
    if state is not None and not (hasattr(state, "load") and hasattr(state, "append")):
        raise TypeError(f"state must be a path, a StateStore or None, not {type(state).__name__}")
    return state


def broadcast_kind(topic: str | None, retain: bool = False) -> Kind:
    """Return the kind of a message for every host or for a topic."""
    return Kind.RETAINED if retain else Kind.BROADCAST if topic is None else Kind.TOPIC


def topic_kind(retain: bool) -> Kind:
    """Return the kind of a message that must have a topic. Without one it is refused, and not sent to every host."""
    return Kind.RETAINED if retain else Kind.TOPIC
