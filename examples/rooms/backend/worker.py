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
    account = account_of(db, row.sender) if row.kind in ("message", "live") else None
    if account is None:
        return
    [(time,)] = db.execute("SELECT coalesce(time, received_at) FROM roamcast.inbox WHERE id = %s", [row.id])
    request = chat.Request(db, account, row.sender, row.key, time)
    room, before = row.headers.get("room", ""), row.headers.get("before", "")
    try:
        chat.admit(db, account, request.time)
        mark_reachable(request, row.headers.get("login"))
        match row.headers.get("type"):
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
    except chat.Refused as refusal:
        # This is not sent as a reply, which would take the request and its text off the device's list.
        if row.key:
            send(db, chat.encode({"type": "refused", "request": row.key, "reason": str(refusal)}), to=row.sender)


def handle_outcome(db: Connection[Any], row: OutcomeRow) -> None:
    """Handle the outcome of a message with lines. Its body is the backend's own, so no device can choose them."""
    if row.outcome == "delivered":
        event = json.loads(row.body)
        chat.mark_delivered(db, row.recipient, event["room"], [line["id"] for line in event["lines"]])


def account_of(db: Connection[Any], host: str) -> str | None:
    """Lock and return the account of a host. The stations vouch for the sender, so a request cannot claim another."""
    query = "SELECT id FROM chat.accounts WHERE id = (SELECT account FROM chat.devices WHERE host = %s) FOR UPDATE"
    found = db.execute(query, [host]).fetchone()
    return found[0] if found else None


def mark_reachable(request: chat.Request, login: str | None) -> None:
    """Send to this device from now on. If it was left out until now, its copies of lines may be outdated."""
    db, host = request.db, request.host
    # A login that has taken over the host of an earlier one is in use too.
    query = (
        "UPDATE chat.devices SET seen_at = now() WHERE account = %s AND (host = %s OR id = %s) AND token_hash NOTNULL"
    )
    db.execute(query, [request.account, host, login])
    query = "UPDATE chat.devices SET is_reachable = true WHERE host = %s AND NOT is_reachable AND token_hash NOTNULL"
    if db.execute(query, [host]).rowcount:
        send(db, chat.encode({"type": "forget", "room": None}), to=host)


if __name__ == "__main__":
    logging.basicConfig()
    worker = Worker(os.environ["ROAMCAST_DATABASE"], handle, on_outcome=handle_outcome, fair=True)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: worker.stop())
    worker.run()
