"""Rooms and their lines. Each function runs in its caller's transaction, which also holds the messages that it sends.

The locks follow docs/applications/teams.md, with rooms as the teams. A transaction locks the account first, and then
its rooms in the order of their names. It reads a room's members and lines only after it has locked the room.
"""

import json
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any
from unicodedata import normalize

from psycopg import Connection
from psycopg.rows import dict_row

from roamcast.mss_station.backend.bridge import send

TEXT_MAX = 2000
NAME_MAX = 40
MEMBERS_MAX = 200
ROOMS_MAX = 50
PAGE_LINES = 50
PAGE_BYTES = 32_000

# One device is enough for a line's second tick, and each outcome costs a transaction. So only this many are asked.
WITNESSES_MAX = 10

# Each request adds to its account's debt, and so does each message that it makes the backend send. The debt shrinks as
# time passes, and an account that owes more than `DEBT_MAX` is refused. That allows five lines a second in a small
# room, and one every five seconds to 500 devices, after a burst.
DEBT_MAX = timedelta(minutes=1)
REQUEST_COST = timedelta(milliseconds=200)
KILOBYTE_COST = timedelta(milliseconds=10)

# A typing notice is worth less than a line. It is left out if it is old, or if it could use up the account's allowance.
TYPING_AGE_MAX = timedelta(seconds=3)
TYPING_DEBT_MAX = DEBT_MAX / 4
TYPING_DEADLINE_S = 0.5  # the stations' default `live-delta`, which caps every deadline


class Refused(Exception):
    """The request is not allowed. The text is for the user."""


@dataclass(frozen=True)
class Request:
    """A request of a device."""

    db: Connection[Any]
    account: str
    host: str
    key: str | None
    """The key of the device's message, or None if that was live."""
    time: datetime

    def answer(self, hosts: list[str], event: dict[str, object], confirm: bool = False) -> None:
        """Send an event to devices, at the expense of the account. With `confirm`, each message gets an outcome."""
        body = encode(event)
        send(self.db, body, to=hosts, in_reply_to=self.key, confirm=confirm)
        spend(self.db, self.account, len(hosts) * (1 + len(body) // 1000) * KILOBYTE_COST)


def encode(event: object) -> bytes:
    """Return the body of a message for the app."""
    return json.dumps(event, ensure_ascii=False).encode()


def account_of(db: Connection[Any], host: str) -> str | None:
    """Lock and return the account of a host. The stations vouch for the sender, so a request cannot claim another."""
    query = "SELECT id FROM chat.accounts WHERE id = (SELECT account FROM chat.devices WHERE host = %s) FOR UPDATE"
    found = db.execute(query, [host]).fetchone()
    return found[0] if found else None


def admit(db: Connection[Any], account: str, time: datetime) -> None:
    """Count a request that was made at `time`, however late it is handled. Raises Refused if there are too many."""
    query = """
        UPDATE chat.accounts
        SET debt = greatest(debt - greatest(%(time)s - debt_at, '0'), '0'), debt_at = greatest(debt_at, %(time)s)
        WHERE id = %(account)s RETURNING debt"""
    [(debt,)] = db.execute(query, {"account": account, "time": time})
    if debt > DEBT_MAX:
        raise Refused("You are sending too fast. Wait a moment.")
    spend(db, account, REQUEST_COST)


def spend(db: Connection[Any], account: str, cost: timedelta) -> None:
    """Add to an account's debt."""
    db.execute("UPDATE chat.accounts SET debt = debt + %s WHERE id = %s", [cost, account])


def say(request: Request, room: str, text: str) -> None:
    """Add a line to a room, and send it to the devices of all members, including the author's."""
    db = request.db
    if not text.strip() or len(text) > TEXT_MAX:
        raise Refused(f"A line has 1 to {TEXT_MAX:,} characters.")
    if "\0" in text:
        raise Refused("A line cannot contain a null character.")
    enter(request, room)
    db.execute(
        "INSERT INTO chat.lines (room, author, text, request, time) VALUES (%s, %s, %s, %s, %s)",
        [room, request.account, text, request.key, request.time],
    )
    event: dict[str, object] = {"type": "lines", "room": room, "lines": newest_lines(request, room, 1)}
    witnesses = witnesses_in(db, room, request.account)
    request.answer(witnesses, event, confirm=True)
    request.answer([host for host in hosts_in(db, room) if host not in witnesses], event)


def mark_delivered(db: Connection[Any], host: str, room: str, ids: list[int]) -> None:
    """Note that a device has these lines, and send the new ticks to their authors, without naming the device."""
    lock(db, room)
    query = "SELECT account FROM chat.members JOIN chat.devices USING (account) WHERE room = %s AND host = %s"
    if (member := db.execute(query, [room, host]).fetchone()) is None:
        return  # its user has left the room, or has deleted the account
    # Only the deletion of its author can have locked a line, and waiting for that could end in a deadlock.
    query = """
        WITH marked AS (
            UPDATE chat.lines SET is_delivered = true WHERE id IN (
                SELECT id FROM chat.lines WHERE id = ANY (%s) AND author <> %s AND NOT is_delivered
                FOR NO KEY UPDATE SKIP LOCKED)
            RETURNING id, room, author AS account)
        SELECT account, array_agg(id) FROM marked JOIN chat.members USING (room, account) GROUP BY account"""
    for author, marked in db.execute(query, [ids, member[0]]).fetchall():
        send(db, encode({"type": "delivered", "room": room, "ids": marked}), to=hosts_of(db, author))


def show_typing(request: Request, room: str) -> None:
    """Tell the other members' attached devices that the account is typing. No station stores that."""
    db = request.db
    enter(request, room)
    query = "SELECT name FROM chat.accounts WHERE id = %s AND debt < %s AND now() - %s < %s"
    for (name,) in db.execute(query, [request.account, TYPING_DEBT_MAX, request.time, TYPING_AGE_MAX]).fetchall():
        own = hosts_of(db, request.account)
        hosts = [host for host in hosts_in(db, room) if host not in own]
        notice = encode({"type": "typing", "room": room, "author": request.account, "name": name})
        send(db, notice, to=hosts, deadline=TYPING_DEADLINE_S)
        spend(db, request.account, len(hosts) * KILOBYTE_COST)


def history(request: Request, room: str, before: int | None) -> None:
    """Send one page of a room's lines, as one message. It repeats the line `before`, whose predecessor may be gone."""
    enter(request, room)
    lines = newest_lines(request, room, PAGE_LINES + 1, before)
    while len(encode(lines)) > PAGE_BYTES and len(lines) > 2:
        lines = lines[: (len(lines) + 1) // 2]
    request.answer([request.host], {"type": "lines", "room": room, "lines": lines}, confirm=True)


def join(request: Request, room: str) -> None:
    """Make the account a member of a room, which is created if it is new."""
    db, room = request.db, room_name_of(room)
    if not is_name(room):
        raise Refused(f"A room's name has 1 to {NAME_MAX} visible characters.")
    if room not in (rooms := rooms_of(db, request.account)):
        if len(rooms) >= ROOMS_MAX:
            raise Refused(f"You are in {ROOMS_MAX} rooms. Leave one first.")
        if db.execute("INSERT INTO chat.rooms VALUES (%s) ON CONFLICT DO NOTHING", [room]).rowcount:
            db.execute("INSERT INTO chat.lines (room) VALUES (%s)", [room])
        lock(db, room)
        [(members,)] = db.execute("SELECT count(*) FROM chat.members WHERE room = %s", [room])
        if members >= MEMBERS_MAX:
            raise Refused("This room is full.")
        db.execute("INSERT INTO chat.members VALUES (%s, %s)", [room, request.account])
    send_rooms(request, hosts_of(db, request.account))


def leave(request: Request, room: str) -> None:
    """End a membership. The account's devices forget the room's lines."""
    db = request.db
    lock(db, room)
    db.execute("DELETE FROM chat.members WHERE room = %s AND account = %s", [room, request.account])
    hosts = hosts_of(db, request.account)
    send_rooms(request, hosts)
    request.answer(hosts, {"type": "forget", "room": room[:NAME_MAX]})


def send_rooms(request: Request, hosts: list[str]) -> None:
    """Send the list of the account's rooms."""
    request.answer(hosts, {"type": "rooms", "rooms": rooms_of(request.db, request.account)})


def start_sending(db: Connection[Any], account: str, host: str, joining: str | None = None) -> bool:
    """Send to a signed-in device from now on, and return whether it was left out until now. The account is locked.

    Its copy may be outdated, so it forgets its lines, and asks for each room's history again. The caller sends the list
    of rooms. `joining` is a further room that the caller is going to lock.
    """
    query = """
        UPDATE chat.devices SET is_reachable = true, retry_at = NULL
        WHERE host = %s AND NOT is_reachable AND token_hash NOTNULL"""
    if not db.execute(query, [host]).rowcount:
        return False
    query = "SELECT FROM chat.rooms WHERE name = ANY (%s) ORDER BY name FOR NO KEY UPDATE"
    db.execute(query, [[*rooms_of(db, account), joining]])
    send(db, encode({"type": "forget", "room": None}), to=host)
    return True


def restore_rooms(db: Connection[Any], account: str, host: str) -> None:
    """Send the list of rooms to a device that has not asked for it."""
    send(db, encode({"type": "rooms", "rooms": rooms_of(db, account)}), to=host)


def erase_next_author(db: Connection[Any]) -> None:
    """Erase the copies of a deleted account's lines in one room: those in the outbox, and those on the devices."""
    query = """
        DELETE FROM chat.deleted_authors WHERE (room, author) = (SELECT * FROM chat.deleted_authors LIMIT 1)
        RETURNING room, author"""
    for room, author in db.execute(query).fetchall():
        lock(db, room)  # a worker that has read the lines before their deletion has committed by now
        # `roamcast.erase` leaves the rows for other hosts. No text can contain this mark, because JSON escapes quotes.
        mark = encode({"author": author}).strip(b"{}")
        db.execute("DELETE FROM roamcast.outbox WHERE position(%s IN body) > 0", [mark])
        send(db, encode({"type": "account-deleted", "room": room, "user": author}), to=hosts_in(db, room))


def room_name_of(text: str) -> str:
    """Return the one form of a room's name, however a keyboard has composed its letters."""
    return " ".join(normalize("NFKC", normalize("NFKC", text).lower()).split())


def is_name(text: str) -> bool:
    """Return whether a text can be the name of a room or of a user."""
    visible = without_joiners(text)
    return 0 < len(visible) <= len(text) <= NAME_MAX and visible == visible.strip() and visible.isprintable()


def without_joiners(text: str) -> str:
    """Drop the invisible characters that Persian words and many emoji need."""
    return text.replace("\N{ZERO WIDTH JOINER}", "").replace("\N{ZERO WIDTH NON-JOINER}", "")


def lock(db: Connection[Any], room: str) -> None:
    """Lock a room until the commit, so that all devices get its events in one order, whichever worker sends them."""
    db.execute("SELECT FROM chat.rooms WHERE name = %s FOR NO KEY UPDATE", [room])


def enter(request: Request, room: str) -> None:
    """Lock a room. Raises Refused unless the account is a member."""
    if room not in rooms_of(request.db, request.account):
        raise Refused("You are not in this room.")
    lock(request.db, room)


def newest_lines(request: Request, room: str, count: int, last: int | None = None) -> list[dict[str, Any]]:
    """Return lines up to `last`, newest first. Each names the one before it, so a device can tell what it lacks."""
    query = """
        SELECT line.id, line.author, name, text, request, date_part('epoch', time) * 1000 AS time,
            (SELECT max(id) FROM chat.lines WHERE room = line.room AND id < line.id) AS previous,
            is_delivered AND author = %s AS delivered  -- only its author learns that
        FROM chat.lines AS line LEFT JOIN chat.accounts ON accounts.id = line.author
        WHERE room = %s AND line.id <= %s ORDER BY line.id DESC LIMIT %s"""
    cursor = request.db.cursor(row_factory=dict_row)
    return cursor.execute(query, [request.account, room, last or 2**63 - 1, count]).fetchall()


def rooms_of(db: Connection[Any], account: str) -> list[str]:
    """Return the names of an account's rooms."""
    return [room for (room,) in db.execute("SELECT room FROM chat.members WHERE account = %s ORDER BY room", [account])]


def hosts_of(db: Connection[Any], account: str) -> list[str]:
    """Return the hosts of an account's devices."""
    query = "SELECT host FROM chat.devices WHERE account = %s AND is_reachable"
    return [host for (host,) in db.execute(query, [account])]


def hosts_in(db: Connection[Any], room: str) -> list[str]:
    """Return the hosts of the devices of a room's members."""
    query = "SELECT host FROM chat.members JOIN chat.devices USING (account) WHERE room = %s AND is_reachable"
    return [host for (host,) in db.execute(query, [room])]


def witnesses_in(db: Connection[Any], room: str, author: str) -> list[str]:
    """Return the hosts of the other members' devices that were used last, and so are likely to get a line first."""
    query = """
        SELECT host FROM chat.members JOIN chat.devices USING (account)
        WHERE room = %s AND is_reachable AND account <> %s ORDER BY seen_at DESC LIMIT %s"""
    return [host for (host,) in db.execute(query, [room, author, WITNESSES_MAX])]
