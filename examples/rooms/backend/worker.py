"""Handle the devices' requests. Run as many workers as you need; any of them may be killed at any moment."""

import json
import logging
import os
import signal
from typing import Any

import chat
from psycopg import Connection

from roamcast.mss_station.backend.bridge import InboxRow, OutcomeRow, Worker, send


def handle(db: Connection[Any], row: InboxRow) -> None:
    """Handle one request. Its writes and its answers commit together, so it takes effect exactly once."""
    if row.kind in ("state_lost", "discontinuity"):  # after a restore, the devices have lines that the database lacks
        db.execute("""
            INSERT INTO chat.failures (host, sent_at, is_temporary)
            SELECT host, '-infinity', true FROM chat.devices WHERE is_reachable""")
    account = chat.account_of(db, row.sender) if row.kind in ("message", "live") else None
    if account is None:
        return
    [(time,)] = db.execute("SELECT coalesce(time, received_at) FROM roamcast.inbox WHERE id = %s", [row.id])
    request = chat.Request(db, account, row.sender, row.key, time)
    room, before = row.headers.get("room", ""), row.headers.get("before", "")
    kind, needs_rooms = row.headers.get("type"), False
    try:
        chat.admit(db, account, request.time)
        mark_seen(request, row.headers.get("login"))
        needs_rooms = chat.start_sending(db, account, row.sender, chat.room_name_of(room) if kind == "join" else None)
        match kind:
            case "say":
                chat.say(request, room, row.body.decode(errors="replace"))
            case "typing":
                chat.show_typing(request, room)
            case "join":
                chat.join(request, room)
            case "leave":
                chat.leave(request, room)
            case "rooms":
                chat.send_rooms(request, [request.host])
            case "history":
                chat.history(request, room, int(before[:18]) if before.isdecimal() else None)
            case _:
                raise chat.Refused("The server does not know this kind of request.")
        needs_rooms &= kind not in ("join", "leave", "rooms")  # these have sent the list
    except chat.Refused as refusal:
        # This is not sent as a reply, which would take the request and its text off the device's list.
        if row.key:
            send(db, chat.encode({"type": "refused", "request": row.key, "reason": str(refusal)}), to=row.sender)
    if needs_rooms:
        chat.restore_rooms(db, account, row.sender)


def handle_outcome(db: Connection[Any], row: OutcomeRow) -> None:
    """Handle the outcome of a message with lines. Its body is the backend's own, so no device can choose them."""
    if row.outcome == "delivered":
        event = json.loads(row.body)
        chat.mark_delivered(db, row.recipient, event["room"], [line["id"] for line in event["lines"]])


def mark_seen(request: chat.Request, login: str | None) -> None:
    """Note that this device is in use. So is a login that has taken over its host."""
    query = (
        "UPDATE chat.devices SET seen_at = now() WHERE account = %s AND (host = %s OR id = %s) AND token_hash NOTNULL"
    )
    request.db.execute(query, [request.account, request.host, login])


if __name__ == "__main__":
    logging.basicConfig()
    worker = Worker(os.environ["ROAMCAST_DATABASE"], handle, on_outcome=handle_outcome, fair=True)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: worker.stop())
    worker.run()
