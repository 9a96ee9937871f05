"""The order and the connecting text of the Python reference pages. Everything else comes from the docstrings."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from docs.docstrings import describe

AGENT, STATION, TESTING = "roamcast.mh_agent", "roamcast.mss_station", "roamcast.mss_station.testing"
BRIDGE = "roamcast.mss_station.backend.bridge"

PUBLIC_IMPORTS = """\
| Module | Public names |
|--|--|
| `roamcast.mh_agent` | Those on this page |
| `roamcast.mss_station` | Those of the [Admin API](admin-api.md) and the [embedded station](station-api.md) |
| `roamcast.mss_station.testing` | Those of the [testing API](testing-api.md) |
| `roamcast.mss_station.backend.bridge` | Those of the [worker API](worker-api.md) |
| `roamcast.analytics.spark` | The [audit's functions](station-api.md#audit) |
| `roamcast.transport.codec`, `roamcast.transport.segment` | Those in `__all__`: the links' codecs and log files |

Names outside this list are internal, and may change in any release."""

ALIASES = """\
| Type alias | Meaning |
|--|--|
| `Acknowledge` | `"auto"` or `"manual"` |
| `Body` | `bytes`, `bytearray`, `memoryview`, or a `str`, which is sent as UTF-8 |
| `CredentialSource` | The path of a credential file, or its content |
| `Headers` | A mapping of `str` to `str` |
| `MessageId` | A tuple of the origin station's slot and a sequence number |
| `SecretKey` | 40 characters of Z85 as `str` or `bytes`, or a `CurveKeys` |
| `State` | A path, a `StateStore`, or `None` for no state. The default, `BESIDE`, is a file beside the credential. |
| `Sync` | `"always"` or `"deferred"` |
| `Via` | `"auto"`, `"direct"` or `"relay"` |"""

ADMIN_ERRORS = """\
A call that raises an error has changed nothing, with two exceptions. After `OutcomeUnknown`, repeat the call or check
the result. A call that changes many hosts works in steps: the earlier steps remain, and the same call completes it.

A refusal without a class of its own, such as that of a stale configuration, is a plain `Error`. A change waits up to
15 s for a station that is starting or that another process has locked, and then raises `StoreError` or `NotNow`.
Every 2 MiB of the station's store add a second to that wait, up to two minutes in all."""

MAIL_REFUSALS = """\
| `MailRefused.code` | Cause |
|--|--|
| `unknown-station` | The group has no such station. |
| `retired` | The sending or the receiving station is retired, or being retired. |
| `too-large` | The body exceeds its [limit](../reference/limits.md#station-mail). |
| `mailbox-full` | The receiving station has not acknowledged `mail-bytes` of earlier mail. |
| `inbox-full` | The mail is for this station, which has `mail-inbox-bytes` of unread mail. |
| `not-now` | No peer answered within the timeout, or the receiver is still joining. Try again. |
| `store` | The station's store is full or cannot be written. |
| `too-many-records`, `numbers-used-up` | A limit of the protocol's header was reached. |"""

STATION_ERRORS = (
    "roamcast.mss_station.errors.StoreError",
    "roamcast.mss_station.errors.StoreWentBack",
    "roamcast.mss_station.errors.StationRetired",
    "roamcast.mss_station.control.ControlError",
    "roamcast.transport.errors.CannotBind",
    "roamcast.middleware.errors.InvariantError",
)

TESTING_MEMBERS = {
    "LocalGroup": "directory stations relay admin start station sync enrol credential route agent cut restore close",
    "LocalStation": "id directory admin running start stop kill restart output",
    "LocalRelay": "url running start kill",
}
"""The public members. The others serve Roamcast's own tests."""


def each(module: str, names: str, omit: Collection[str] = ()) -> Iterator[str]:
    """Yield the descriptions of a module's names, which spaces separate."""
    for name in names.split():
        yield from describe(f"{module}.{name}", is_shown=lambda member: member not in omit)


def agent_page() -> Iterator[str]:
    """Yield the blocks of the agent's reference."""
    yield "# Python API"
    yield f"Import these names from `{AGENT}`. The [guide](../applications/messaging.md) shows how they fit together."
    yield (
        "[Agent](#agent) · [AsyncAgent](#asyncagent) · [Events and receipts](#events-and-receipts) · "
        "[Settings and state](#settings-and-state) · [Keys](#keys) · [Errors](#errors) · "
        "[Type aliases](#type-aliases) · [Public imports](#public-imports)"
    )
    yield "## Agents"
    yield from describe(f"{AGENT}.Agent", constructor=True)
    yield from describe(f"{AGENT}.AsyncAgent")
    yield "## Events and receipts"
    yield 'A test can make an event from keywords, such as `Message(sender="ada", body="hello")`.'
    yield from each(AGENT, "Event Message")
    yield from each(AGENT, "Live Subscription Presence Discontinuity StateLost", omit=["ack"])
    yield from each(AGENT, "Receipt ReceiptState SubscriptionState MessageKey")
    yield from each(AGENT, "Drain AsyncDrain", omit=["send", "throw"])
    yield "## Settings and state"
    yield from each(AGENT, "AgentSettings StateStore erase_received Status AgentState")
    yield "## Keys"
    yield from each(AGENT, "generate_keys add_secret_key CurveKeys")
    yield "## Errors"
    yield from each(AGENT, "Error LocalProtocolError AgentClosed AgentEnded BadAddressee BadHeaders KeyFileError")
    yield from each(AGENT, "MessageTooLarge NotOpen OutboxFull SignInRequired StateError StateWriteError")
    yield from ("## Type aliases", ALIASES, "## Public imports", PUBLIC_IMPORTS)


def admin_page() -> Iterator[str]:
    """Yield the blocks of the reference for administration."""
    yield "# Admin API"
    yield (
        f"Import these names from `{STATION}`, which needs the extra `station`. Results are frozen dataclasses.\n"
        "[The guide](../operations/keys.md#enrol-from-a-backend) has an example."
    )
    yield "## Administration"
    yield from describe(f"{STATION}.Admin", constructor=True)
    yield from each(STATION, "Status Health")
    yield "## Enrolment"
    yield from describe(f"{STATION}.admin.hosts.Hosts")
    yield from each(STATION, "Host Enrolment NewHost read_host_list BatchResult Refreshed Waiting Removal ErasedHosts")
    yield from each(STATION, "AgentVersion")
    yield from each(STATION, "HostStatus WaitingMessage")
    yield "## Host groups and topics"
    yield from describe(f"{STATION}.admin.groups.Groups")
    yield from describe(f"{STATION}.Group")
    yield from describe(f"{STATION}.admin.topics.Topics")
    yield from each(STATION, "Topic TopicActivity")
    yield "## Settings and entries"
    yield from describe(f"{STATION}.admin.settings.Settings")
    yield from describe(f"{STATION}.Setting")
    yield from describe(f"{STATION}.admin.configuration.Config")
    yield from each(STATION, "ConfigEntry PastWrite Change Write")
    yield from ("## Errors", ADMIN_ERRORS)
    yield from each(STATION, "Error UsageError NotFound UnknownHosts NameTaken HostRevoked HostsShutOut InvalidHosts")
    yield from each(STATION, "KeyFileError NotNow")
    yield from each(STATION, "NotReplicated OutcomeUnknown StoreError ControlError NotRunning")


def station_page() -> Iterator[str]:
    """Yield the blocks of the reference for programs that embed a station or the audit."""
    yield "# Station and audit API"
    yield "## Embedded station"
    yield (
        f"Import these names from `{STATION}`, which needs the extra `station`.\n"
        "[Station mail](../applications/station-mail.md) has an example."
    )
    yield from describe(f"{STATION}.Station", constructor=True)
    yield from each(STATION, "StationMessage MailLoss MailRefused")
    yield MAIL_REFUSALS
    yield from each(STATION, "MailReaderBusy MailUnknown StationStopped")
    yield "## Station errors"
    yield "`Station` and its `run` method raise these errors."
    for path in STATION_ERRORS:
        yield from describe(path)
        yield f"Import it from `{path.rpartition('.')[0]}`."
    yield "## Audit"
    yield "Import these from `roamcast.analytics.spark`. The [guide](../operations/audit.md) has examples."
    yield from each("roamcast.analytics.spark", "audit read_events")


def worker_page() -> Iterator[str]:
    """Yield the blocks of the reference for the bridge's workers."""
    yield "# Worker API"
    yield (
        f"Import these names from `{BRIDGE}`, which needs the extra `backend`.\n"
        "The [guide](../applications/backend.md#a-worker-in-python) has examples, and\n"
        "[Python workers](../reference/bridge.md#python-workers) describes their behaviour."
    )
    yield "## Workers of the bridge"
    for name in ("Worker", "DjangoWorker", "SQLAlchemyWorker", "AsyncWorker"):
        yield from describe(f"{BRIDGE}.{name}", constructor=True)
    yield from each(BRIDGE, "send send_async InboxRow")
    yield "The [bridge's reference](../reference/bridge.md#inbox) describes these columns."
    yield from each(BRIDGE, "OutcomeRow")


def testing_page() -> Iterator[str]:
    """Yield the blocks of the reference for applications' tests."""
    yield "# Testing API"
    yield f"Import these names from `{TESTING}`. The [guide](../applications/testing.md) has examples."
    yield "## Stations for tests"
    for name, members in TESTING_MEMBERS.items():
        yield from describe(
            f"{TESTING}.{name}", is_shown=members.split().__contains__, constructor=name == "LocalGroup"
        )
    yield from each(TESTING, "wait_for GroupError")
