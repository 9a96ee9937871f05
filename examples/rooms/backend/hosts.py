"""The devices' hosts: enrol them through the station's HTTP API, and remove those that have left."""

import json
import logging
import os
import threading
from typing import Any, LiteralString
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

import attempts
import chat
import psycopg

SWEEP_S = 1
TIMEOUT_S = 15


def sign_out(db: psycopg.Connection[Any], reason: str, condition: LiteralString, *values: object) -> None:
    """End the logins that meet an SQL condition, and have their hosts revoked. `reason` is for the user."""
    db.execute(
        f"""UPDATE chat.devices
        SET token_hash = NULL, is_reachable = false, seen_at = now(), due = 'revoke', reason = %s
        WHERE token_hash NOTNULL AND {condition}""",
        [reason, *values],
    )


def call(path: str, **fields: object) -> Any:
    """POST to the HTTP API, and return its answer. Raises HTTPError, or another OSError if there is none."""
    headers = {"Authorization": f"Bearer {os.environ['ROAMCAST_TOKEN']}", "Content-Type": "application/json"}
    request = Request(f"{os.environ['ROAMCAST_API']}/v1/{path}", json.dumps(fields).encode(), headers)
    with build_opener(ProxyHandler({})).open(request, timeout=TIMEOUT_S) as response:
        return json.load(response)


def enrol(host: str, public_key: str) -> str:
    """Return the credential for a key that a device has made. It replaces any earlier key of that host."""
    try:
        answer = call("hosts", name=host, public_key=public_key, groups=[os.environ["ROAMCAST_HOST_GROUP"]])
    except HTTPError as error:
        if error.code != 409:
            raise
        answer = call(f"hosts/{host}/rekey", public_key=public_key)
    return str(answer["credential"])


def run_janitor(stopped: threading.Event) -> None:
    """Sweep until `stopped` is set. All pending work is in the database, so a restart or an outage only delays it."""
    while not stopped.wait(SWEEP_S):
        try:
            with psycopg.connect(os.environ["ROAMCAST_DATABASE"], autocommit=True) as db:
                attempts.forget_old(db)
                while pause_next_device(db) or retry_next_device(db):
                    pass
                drop_absent_devices(db)
                with db.transaction():  # one room a second, so that deleting an account causes no burst
                    chat.erase_next_author(db)
                while end_next_host(db):
                    pass
        except (psycopg.Error, OSError) as error:
            logging.warning("the janitor has failed, and will try again: %s", error)


def end_next_host(db: psycopg.Connection[Any]) -> bool:
    """Revoke or erase one host for which that is due. Return whether there was one."""
    with db.transaction():
        # A device whose enrolment is under way is locked. The order keeps one failing host from holding up the rest.
        query = "SELECT host, due FROM chat.devices WHERE due NOTNULL ORDER BY random() LIMIT 1 FOR UPDATE SKIP LOCKED"
        if (found := db.execute(query).fetchone()) is None:
            return False
        host, due = found
        try:
            call(f"hosts/{host}/{due}")
        except HTTPError as error:
            if error.code != 404:  # the device has never enrolled
                raise
        if due == "erase":
            db.execute("SELECT roamcast.erase(%s)", [host])
        db.execute("UPDATE chat.devices SET due = NULL WHERE host = %s", [host])
    return True


def pause_next_device(db: psycopg.Connection[Any]) -> bool:
    """Stop sending to one device whose messages have failed. Return whether there was one."""
    with db.transaction():
        if (found := db.execute("SELECT host FROM chat.failures ORDER BY id LIMIT 1").fetchone()) is None:
            return False
        chat.account_of(db, found[0])
        # A host that has left or expired waits for its next request, unless it has made one since the failed message.
        # A full backlog is tried once a minute, which ends when the device has read it or has expired.
        query = """
            WITH taken AS (DELETE FROM chat.failures WHERE host = %(host)s RETURNING *)
            UPDATE chat.devices SET is_reachable = false, retry_at = CASE
                WHEN seen_at > (SELECT max(sent_at) FROM taken) THEN now()
                WHEN (SELECT bool_or(is_temporary) FROM taken) THEN now() + interval '1 minute' END
            WHERE host = %(host)s AND is_reachable"""
        db.execute(query, {"host": found[0]})
    return True


def retry_next_device(db: psycopg.Connection[Any]) -> bool:
    """Send to one paused device again, if that is due. Return whether there was one."""
    with db.transaction():
        if (found := db.execute("SELECT host FROM chat.devices WHERE retry_at <= now() LIMIT 1").fetchone()) is None:
            return False
        host = found[0]
        if (account := chat.account_of(db, host)) and chat.start_sending(db, account, host):
            chat.restore_rooms(db, account, host)
        db.execute("UPDATE chat.devices SET retry_at = NULL WHERE host = %s", [host])
    return True


def drop_absent_devices(db: psycopg.Connection[Any]) -> None:
    """Sign out the devices that have gone without doing so, and later forget them."""
    sign_out(db, "This device was signed out after 180 days without use.", "seen_at < now() - interval '180 days'")
    db.execute("""
        DELETE FROM chat.devices WHERE token_hash ISNULL AND due ISNULL AND seen_at < now() - interval '31 days'
            AND NOT EXISTS (SELECT FROM roamcast.inbox WHERE sender = host AND state = 'waiting')""")
