"""Checks of the bridge's database. They use only what a role without privileges can see."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

import psycopg
from psycopg import sql

from roamcast.middleware.errors import Error
from roamcast.mss_station.backend.bridge.database import Connection, Database
from roamcast.mss_station.backend.bridge.ownership import owner_lacks_holds
from roamcast.mss_station.doctor.findings import Check, Finding

ADMIN_NOTE: Final = "Set ADMIN_URL to a superuser's URL of this database."
RELOAD: Final = "SELECT pg_reload_conf()"
_REPLICAS: Final = """
    SELECT application_name FROM pg_stat_replication
    WHERE application_name NOT IN ('pg_basebackup', 'pg_receivewal')
        AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = pid AND slot_type = 'logical')
"""
_HAND_OVER: Final = (
    "DO $$DECLARE o record; BEGIN FOR o IN SELECT type, identity FROM pg_depend, pg_identify_object(classid, objid, 0) "
    "WHERE refobjid = '{schema}'::regnamespace AND type IN ('view', 'table', 'sequence', 'function') ORDER BY 1 DESC "
    "LOOP EXECUTE format('ALTER %s %s OWNER TO {role}', o.type, o.identity); END LOOP; END$$"
)
"""REASSIGN OWNED would also move the application's tables, and refuses the first superuser's objects."""


def check_database(database: Database) -> list[Finding]:
    """Return the findings. Raises Error if the primary cannot be reached."""
    servers = len(str(database.parameters("doctor").get("host", "")).split(","))
    try:
        with database.connect("doctor") as connection:
            return [
                *_check_role(connection, database.schema),
                *_check_replicas(connection, servers),
                *_check_commits(connection),
                *_check_holds(connection, database),
            ]
    except psycopg.Error as error:
        raise Error(f"the database cannot be checked: {database.explain(error)}") from None


def _check_role(connection: Connection, schema: str) -> Iterator[Finding]:
    if _setting(connection, "is_superuser") != "on":
        return
    role = f"{schema}_bridge"
    [(name, has_role, has_schema)] = connection.execute(
        "SELECT quote_ident(current_database()), to_regrole(%s) IS NOT NULL, to_regnamespace(%s) IS NOT NULL",
        [role, schema],
    )
    statements = [f"{'ALTER' if has_role else 'CREATE'} ROLE {role} LOGIN NOSUPERUSER"]
    statements.append(f"GRANT CONNECT, CREATE ON DATABASE {name} TO {role}")
    if has_schema:
        statements += [f'ALTER SCHEMA "{schema}" OWNER TO {role}', _HAND_OVER.format(schema=schema, role=role)]
    yield Finding(
        Check.SUPERUSER,
        "The role is a superuser, so its password gives access to every database and to the server's files. Give the "
        f"schema to the role {role}, and restart the bridges with it. Workers keep their role. {ADMIN_NOTE}",
        _psql(*statements, rf"\password {role}"),
    )


def _check_replicas(connection: Connection, servers: int) -> Iterator[Finding]:
    """`servers` is the number of servers in the URL, which reveals a replica that is down."""
    names = [name for (name,) in connection.execute(_REPLICAS)]
    replicas = max(len(names), servers - 1)
    standbys = _setting(connection, "synchronous_standby_names").strip()
    count = re.match(r"(?:any|first)?\s*(\d+)\s*\(", standbys, re.IGNORECASE)
    awaited = int(count[1]) if count else int(bool(standbys))
    if awaited < replicas:
        are_known = len(names) == replicas and all(names)
        listed = ", ".join(sql.Identifier(name).as_string() for name in sorted(names)) if are_known else "*"
        value = sql.quote(f"FIRST {replicas} ({listed})")
        yield Finding(
            Check.ASYNCHRONOUS_REPLICA,
            f"A commit waits for {awaited} of {replicas} replicas, so a failover can lose or repeat messages. Accept "
            "this if only a replica with every commit is ever promoted. After the fix, commits wait while a replica "
            f"is down. {ADMIN_NOTE}",
            _psql(f"ALTER SYSTEM SET synchronous_standby_names = {value}", RELOAD),
        )


def _check_commits(connection: Connection) -> Iterator[Finding]:
    mode = _setting(connection, "synchronous_commit")
    if mode == "off" or (mode == "local" and _setting(connection, "synchronous_standby_names")):
        [(role, name)] = connection.execute("SELECT quote_ident(session_user), quote_ident(current_database())")
        yield Finding(
            Check.ASYNCHRONOUS_COMMIT,
            f"The role's synchronous_commit is {mode}, so a failure can lose a committed outbox row. {ADMIN_NOTE}",
            _psql(f"ALTER ROLE {role} IN DATABASE {name} SET synchronous_commit = on"),
        )
    if _setting(connection, "fsync") == "off":
        text = f"The server's fsync is off, so a power loss can damage the database. {ADMIN_NOTE}"
        yield Finding(Check.ASYNCHRONOUS_COMMIT, text, _psql("ALTER SYSTEM SET fsync = on", RELOAD))


def _check_holds(connection: Connection, database: Database) -> Iterator[Finding]:
    if owner_lacks_holds(connection, database):
        yield Finding(
            Check.SENDER_HOLDS,
            "The active bridge holds back no sender, so one host can fill the inbox. Add a "
            "token to each API's token file, here TOKENS. Then restart the bridges with `--hold-api URL,... "
            "--hold-token-file hold-token`. In the example deployment, run `make-secrets.sh --add-holds` instead.",
            (
                "(umask 077; openssl rand -hex 32 > hold-token)",
                'echo "$(cat hold-token) hold label=holds" >> "$TOKENS"',
            ),
            is_advice=True,
        )


def _setting(connection: Connection, name: str) -> str:
    [(value,)] = connection.execute("SELECT current_setting(%s)", [name])
    return str(value)


def _psql(*statements: str) -> tuple[str, ...]:
    """Return a command for each statement. Double quotes keep SQL's literals readable, unlike `shlex.quote`."""
    escaped = (re.sub(r'[\\"$`]', r"\\\g<0>", each).replace("!", "\"'!'\"") for each in statements)
    return tuple(f'psql "$ADMIN_URL" -c "{each}"' for each in escaped)
