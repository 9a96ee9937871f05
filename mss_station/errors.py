"""Errors of the station's commands, configuration, store and directory. Each message names cause and remedy."""

from __future__ import annotations

from collections.abc import Sequence

from roamcast.middleware.errors import Error


class UsageError(Error):
    """A command or a call received an invalid argument."""


class SchemaError(UsageError):
    """A key or value of the replicated configuration does not match its schema."""


class NotFound(SchemaError):
    """The configuration has no host, host group, topic or entry of this name."""


class UnknownHosts(NotFound):
    """Some hosts of a list do not exist, so nothing was changed. The message names all of them."""

    def __init__(self, text: str, names: Sequence[str] = ()) -> None:
        super().__init__(text)
        self.names = tuple(names)
        """Their names, in the order of the list."""


class HostsShutOut(UsageError):
    """A change of `login-exempt` or `lowest-agent-version` would shut out hosts, and was not confirmed or made."""

    def __init__(self, text: str, names: Sequence[str] = ()) -> None:
        super().__init__(text)
        self.names = tuple(names)
        """The names of all those hosts."""


class NameTaken(SchemaError):
    """A host or a topic of this name exists already. `Hosts.rekey` gives an enrolled host a new key."""


class HostRevoked(NameTaken):
    """The host of this name was revoked. It cannot get a new key, and its name stays taken (see `forget-after`)."""


class InvalidHosts(UsageError):
    """Some hosts of a list cannot be enrolled. The message names the first ones."""

    SHOWN = 20

    def __init__(self, problems: Sequence[str], outcome: str = "no host was enrolled") -> None:
        super().__init__(problems)
        self._outcome = outcome
        self.problems = tuple(problems)
        """One message for each of these hosts, which starts with its line or its position in the list."""

    def __str__(self) -> str:
        omitted = len(self.problems) - self.SHOWN
        lines = [*self.problems[: self.SHOWN], *([f"... and {omitted} more"] if omitted > 0 else [])]
        return "\n  ".join([f"{self._outcome}; correct the list and try again:", *lines])


class NotNow(Error):
    """The station cannot make the change at present, and has changed nothing. A later attempt may succeed."""


class StartNeeded(NotNow):
    """The change needs the answers of the station's peers, so the station must run."""


class StationStarting(NotNow):
    """The station waits for a peer to answer, or is catching up with the configuration of one."""


class NotReplicated(Error):
    """Some stations have not confirmed this station's changes in time. The changes stay, and reach them later."""

    def __init__(self, text: str, stations: Sequence[str] = ()) -> None:
        super().__init__(text)
        self.stations = tuple(stations)
        """The ids of these stations."""


class OutcomeUnknown(Error):
    """The station did not answer a request, or too few peers confirmed an enrolment. It may still take effect."""


class StoppedUnconfirmed(OutcomeUnknown):
    """The station has begun to stop before enough peers had confirmed an enrolment."""


class StationRetired(Error):
    """The group has retired this station or declared it lost, so it must not run again."""


class RetirementDone(StationRetired):
    """The orderly retirement of this station is complete. The process ends normally."""


class StationStopped(Error):
    """The station is not running, so it neither accepts nor delivers station mail."""


class MailUnknown(StationStopped):
    """The station stopped during the call: the message may or may not have been accepted or acknowledged."""


class MailReaderBusy(Error):
    """Another reader is receiving this station's mail."""


class StoreError(Error):
    """Base class of the errors of the store and the station's directory."""

    diagnosis: str | None = None
    """If the store is damaged or gone: the message up to the repair command. Otherwise the store may be intact."""


class StoreUnusable(StoreError):
    """The store cannot be used by this station, and the process must end. The file is unchanged."""


class StoreMissing(StoreUnusable):
    """The store does not exist. An empty one is never created instead, as it would reuse message numbers."""


class StoreExists(StoreUnusable):
    """A store cannot be created because one already exists."""


class StoreForeign(StoreUnusable):
    """The file is not a Roamcast store."""


class StoreVersion(StoreUnusable):
    """The store has a format that this release does not support."""


class StoreIdentity(StoreUnusable):
    """The station id, slot or generation in the store differs from station.toml."""


class StoreDamaged(StoreUnusable):
    """The store is corrupt or inconsistent."""


class StoreNotCommitted(StoreError):
    """The whole transaction was rolled back. The store is unchanged, and the commit may be retried."""


class StoreFull(StoreNotCommitted):
    """The disk has no space for the transaction."""


class StoreUnwritable(StoreNotCommitted):
    """The directory or a file in it cannot be opened or written."""


class StoreBusy(StoreNotCommitted):
    """Another process holds the store's write lock."""


class StoreWentBack(StoreError):
    """The directory was rolled back to an old copy: a peer knows of later activity of this station.

    Such a directory must not be run or changed.
    """


class DirectoryInUse(StoreError):
    """Another process holds the lock of the station's directory."""
