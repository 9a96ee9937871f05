"""The address of a bridge's schema, connections to it, and errors without its password."""

from __future__ import annotations

import os
import re
from functools import partial
from typing import Any, Final

import psycopg
from psycopg.conninfo import conninfo_attempts, conninfo_to_dict

from roamcast.middleware.errors import Error
from roamcast.mss_station.backend.bridge.hang_probe import Address, ReportingConnection, session_probe
from roamcast.mss_station.errors import UsageError
from roamcast.transport.plain_text import printable
from roamcast.transport.url_secrets import redact_urls

Connection = psycopg.Connection[tuple[Any, ...]]

DEFAULT_SCHEMA: Final = "roamcast"
REVISION: Final = 5
"""The revision of the schema that bridges and workers need; see schema.py."""
MIGRATE: Final = "run `mss-station bridge --migrate` as the owner of its tables"
CLIENT_DEFAULTS: Final = {
    "connect_timeout": "5",
    "keepalives_idle": "5",
    "keepalives_interval": "1",
    "keepalives_count": "5",
    "tcp_user_timeout": "10000",
    "target_session_attrs": "read-write",
}
"""A server that vanishes is noticed within about 10 s, and replicas are passed over. The URL can override these."""
VARIABLES: Final = {"connect_timeout": "PGCONNECT_TIMEOUT", "target_session_attrs": "PGTARGETSESSIONATTRS"}
"""The defaults for which libpq has a variable, which overrides them too."""
BAD_URL: Final = (
    "the database's address is invalid (it is not shown, because it may contain a password); write "
    "postgresql://USER:PASSWORD@HOST:PORT/NAME, with %40 for @, %2F for / and %25 for % in the password; "
    "after ?, give only libpq's parameters, such as sslmode, and no schema"
)
_DRIVER: Final = re.compile(r"(?<=^postgresql)\+\w+(?=://)")
"""The driver in one of SQLAlchemy's URLs."""
_SCHEMA: Final = re.compile(r"(?!pg_)[a-z_][a-z0-9_]{0,49}")


class Unusable(Error):
    """The database or the host cannot be used until an operator acts, so the bridge ends."""


def qualified(query: str, schema: str) -> str:
    """Return SQL that is written for the default schema, for `schema`. Raises UsageError for an invalid name."""
    if not _SCHEMA.fullmatch(schema):
        raise UsageError(
            "the schema's name must have at most 50 lower-case letters, digits or '_', "
            "and start with neither a digit nor pg_"
        )
    return query.replace(f"{DEFAULT_SCHEMA}.", f'"{schema}".')


def _server(address: Address) -> tuple[object, ...]:
    return address.get("host"), address.get("hostaddr"), address.get("port")


class Database:
    """One schema in one database. `url` is a URL or a connection string of libpq. Raises UsageError."""

    def __init__(self, url: str, schema: str = DEFAULT_SCHEMA) -> None:
        self.schema = schema
        self.inbox_channel = f"{schema}_inbox"
        self.outbox_channel = f"{schema}_outbox"
        self.sql("")
        self._ranks: dict[tuple[object, ...], int] = {}
        """The server that last worked is tried first, and one that has hung last: it may wake as a second primary."""
        self._url = _DRIVER.sub("", url.lstrip("\ufeff").strip())
        try:
            self._given = {name: str(value) for name, value in conninfo_to_dict(self._url).items()}
        except psycopg.Error, UnicodeError:
            raise UsageError(BAD_URL) from None
        # After an unescaped delimiter, the rest of a password is read as one of these, and errors would quote it.
        hosts = [host for host in self._given.get("host", "").split(",") if not host.startswith("/")]
        is_split = "://" in self._url and "@" in "".join([*hosts, self._given.get("dbname", "")])
        if not self._given or is_split or not re.fullmatch(r"[0-9,]*", self._given.get("port", "")):
            raise UsageError(BAD_URL)

    def sql(self, query: str) -> str:
        """Return SQL that is written for the default schema, for this one."""
        return qualified(query, self.schema)

    def parameters(self, purpose: str) -> dict[str, Any]:
        """Return the parameters of libpq for a connection, with the password."""
        return {
            **CLIENT_DEFAULTS,
            **{name: value for name, variable in VARIABLES.items() if (value := os.environ.get(variable))},
            "fallback_application_name": f"roamcast {purpose}",
            **self._given,
            "client_encoding": "UTF8",
        }

    def connect(self, purpose: str) -> Connection:
        """Open a connection in autocommit mode, whose statements raise OperationalError if the server hangs.

        Raises psycopg.Error, which only `explain` may show.
        """
        addresses: list[Address] = conninfo_attempts(self.parameters(purpose))
        failures = []
        for address in sorted(addresses, key=lambda address: self._ranks.get(_server(address), 0)):
            try:
                return self._connect_to(address, [other for other in addresses if other is not address])
            except psycopg.Error as error:
                if len(addresses) == 1:
                    raise
                failures.append(f"{address.get('host') or address.get('hostaddr')}: {error}")
        raise psycopg.OperationalError("; ".join(failures))

    def _connect_to(self, address: Address, others: list[Address]) -> Connection:
        connection = ReportingConnection.open(address)
        try:
            connection.watchdog.rely_on(session_probe(connection, address, others, partial(self._note_hung, address)))
        except BaseException:
            connection.close()
            raise
        self._ranks = {server: rank for server, rank in self._ranks.items() if rank > 0} | {_server(address): -1}
        return connection

    def _note_hung(self, address: Address) -> None:
        self._ranks = self._ranks | {_server(address): 1}  # a new dict, because other threads read it

    def explain(self, error: BaseException) -> str:
        """Return an error as one line, without the password and without the details that quote a row."""
        primary = error.diag.message_primary if isinstance(error, psycopg.Error) else None
        text = redact_urls(primary or str(error), self._url, f"://:{self._given.get('password', '')}@")
        return printable(" ".join(text.split()))
