"""Create, check and migrate the schema.

A *revision* is a change with which running workers keep working. A function holds its number, which therefore travels
with the definitions and not with the rows: logical replication and some dumps copy only the one or the other.

A revision with which earlier bridges would go wrong also raises the *version*. A bridge refuses a newer version when it
starts, and again when it becomes active. A migration takes the owner's lock, so none is active during the change.

functions.sql has the current functions, and schema_N.sql has the tables, triggers and grants that revision N adds.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from importlib import resources
from typing import Final

from psycopg import errors

from roamcast.mss_station.backend.bridge import bulk_index
from roamcast.mss_station.backend.bridge.database import MIGRATE, REVISION, Connection, Database, Unusable
from roamcast.mss_station.backend.bridge.ownership import lock_key
from roamcast.transport.identity.credential import Credential

VERSION: Final = 2
MIGRATION_LOCK_CLASS: Final = 0x524D434D
LOCK_WAIT_S: Final = 0.2
"""Well below the server's `deadlock_timeout`, so that the migration gives way and never an application."""
WRITERS_WAIT_S_MAX: Final = 3.2
BLOCKED: Final = "long transactions or a dump are using the schema's tables; see pg_stat_activity"
AS_OWNER: Final = """
SELECT set_config('role', pg_get_userbyid(relowner), true) FROM pg_class WHERE oid = 'roamcast.bridge'::regclass
"""

_log = logging.getLogger("roamcast.bridge")


class BridgeIsActive(Unusable):
    """The schema cannot be migrated while another bridge owns it."""


def migration(stored: int) -> str:
    """Return the SQL that leads from the revision `stored` to `REVISION`. An empty schema has revision 0."""
    names = [f"schema_{revision}.sql" for revision in range(stored + 1, REVISION + 1)]
    names.insert(0 if stored else 1, "functions.sql")  # their signatures need the first revision's tables
    if 0 < stored < 5:
        names.insert(0, "before_5.sql")
    steps = [resources.files(__package__).joinpath(name).read_text() for name in names]
    number = f"CREATE OR REPLACE FUNCTION roamcast.revision() RETURNS integer LANGUAGE sql AS 'SELECT {REVISION}';"
    return "\n".join([*steps, number, "GRANT EXECUTE ON FUNCTION roamcast.revision() TO PUBLIC;"])


def stored_revision(connection: Connection, database: Database, credential: Credential) -> int:
    """Return the schema's revision, or 0 if there is none. Raises Unusable for a newer version or another host."""
    if connection.execute(database.sql("SELECT to_regclass('roamcast.bridge')")).fetchone() == (None,):
        return 0
    row = connection.execute(database.sql("SELECT to_jsonb(b) FROM roamcast.bridge AS b")).fetchone()
    found = row[0] if row else {}
    if not isinstance(version := found.get("version"), int):
        raise Unusable(
            f"the table {database.schema}.bridge names no version; "
            "if a restore is running, wait for its end, and otherwise choose another --schema"
        )
    if version > VERSION:
        raise Unusable(
            f"the schema {database.schema} has version {version}, and this release knows only {VERSION}; "
            "upgrade this bridge"
        )
    if (found["group_name"], found["host"]) != (credential.group, credential.name):
        raise Unusable(
            f"the schema {database.schema} belongs to the host {found['host']!r} of the group {found['group_name']!r}; "
            "pass that host's credential, or choose another --schema"
        )
    if connection.execute(database.sql("SELECT to_regproc('roamcast.revision')")).fetchone() == (None,):
        return 1
    [(revision,)] = connection.execute(database.sql("SELECT roamcast.revision()"))
    return int(revision)


def migrate(connection: Connection, database: Database, credential: Credential) -> Iterator[float]:
    """Bring the schema to `REVISION` in one transaction. Raises BridgeIsActive, Unusable, psycopg.Error.

    Writers queue behind a migration that waits for a lock, so it soon gives up. It then yields the seconds for which
    the caller should pause before the next attempt.
    """
    wait_s = LOCK_WAIT_S
    while (revision := stored_revision(connection, database, credential)) < REVISION:
        key = [MIGRATION_LOCK_CLASS, lock_key(database)[1]]
        if connection.execute("SELECT pg_try_advisory_lock(%s::int, %s::int)", key).fetchone() != (True,):
            yield LOCK_WAIT_S
            continue
        try:
            with connection.transaction():
                _apply(connection, database, credential, wait_s)
            _log.info("migrated: the schema %s has version %d, revision %d", database.schema, VERSION, REVISION)
            return
        except errors.LockNotAvailable, errors.DeadlockDetected:
            _log.warning("migration_waits: %s", BLOCKED)
        except (errors.InsufficientPrivilege, errors.DuplicateTable, errors.InvalidFunctionDefinition) as error:
            problem = "cannot be set up"
            remedy = "grant CREATE on the database, or name an empty schema of the bridge's role with --schema"
            if revision:
                _log.error("not_migrated: the schema %s keeps revision %d", database.schema, revision)
                problem = f"has revision {revision}, and cannot be migrated to revision {REVISION}"
                remedy = MIGRATE
                if not isinstance(error, errors.InsufficientPrivilege):
                    remedy = f"move objects of your own to another schema, and {MIGRATE}"
            raise Unusable(f"the schema {database.schema} {problem}: {database.explain(error)}; {remedy}") from None
        finally:
            if not connection.closed:
                connection.execute("SELECT pg_advisory_unlock(%s::int, %s::int)", key)
        yield 2 * wait_s
        wait_s = min(2 * wait_s, WRITERS_WAIT_S_MAX)


def _apply(connection: Connection, database: Database, credential: Credential, wait_s: float) -> None:
    if revision := stored_revision(connection, database, credential):
        connection.execute(database.sql(AS_OWNER))  # or the bridge could not use what an administrator has added
        [(is_free,)] = connection.execute("SELECT pg_try_advisory_xact_lock(%s::int, %s::int)", lock_key(database))
        if not is_free:
            raise BridgeIsActive(
                f"the schema {database.schema} has revision {revision}, and a bridge of an earlier release is active; "
                "stop all such bridges, and try again"
            )
        connection.execute(f"SET LOCAL lock_timeout = '{wait_s}s'")
        connection.execute(database.sql("LOCK roamcast.outbox IN ACCESS EXCLUSIVE MODE"))
        connection.execute(f"SET LOCAL lock_timeout = '{LOCK_WAIT_S}s'")
    # IF NOT EXISTS would need the right to create schemas even if an administrator has made this one.
    elif not connection.execute("SELECT FROM pg_namespace WHERE nspname = %s", [database.schema]).rowcount:
        connection.execute(f'CREATE SCHEMA "{database.schema}"')
    connection.execute(database.sql(migration(revision)))
    if not revision:
        connection.execute(database.sql(f"CREATE INDEX {bulk_index.DEFINITION}"))
        first = "INSERT INTO roamcast.bridge (version, group_name, host) VALUES (%s, %s, %s)"
        connection.execute(database.sql(first), [VERSION, credential.group, credential.name])
