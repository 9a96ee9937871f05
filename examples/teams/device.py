"""A device's side of teams.sql: ``python device.py CREDENTIAL COPY`` keeps its teams' state in the SQLite file COPY.

It prints the backend's other messages. It can be killed at any point, and its copy of a team is always a state that
the team has had, except between a restore of the backend's database and the next snapshot.
"""

import json
import sqlite3
import sys
from typing import Any

from roamcast.mh_agent import Agent, Discontinuity, Event, Message, StateLost

BACKEND = "backend"
SCHEMA = """
PRAGMA synchronous = EXTRA;
PRAGMA foreign_keys = ON;
BEGIN;
CREATE TABLE IF NOT EXISTS teams (id TEXT PRIMARY KEY, version INTEGER);
CREATE TABLE IF NOT EXISTS items (
    team TEXT REFERENCES teams ON DELETE CASCADE, key TEXT, value TEXT, PRIMARY KEY (team, key)
);
CREATE TABLE IF NOT EXISTS pages (snapshot TEXT, page INTEGER PRIMARY KEY, items TEXT);
CREATE TABLE IF NOT EXISTS status AS SELECT true AS is_behind;
COMMIT;
"""


def handle(agent: Agent, db: sqlite3.Connection, event: Event) -> None:
    """Apply an event in one transaction, and then acknowledge it. Applying it twice does no harm."""
    must_ask = False
    with db:
        if isinstance(event, (StateLost, Discontinuity)):
            must_ask = True
        elif isinstance(event, Message) and event.sender == BACKEND:
            match event.headers.get("teams"):
                case "change":
                    must_ask = not apply_change(db, json.loads(event.body)) and not is_behind(db)
                case "page":
                    apply_page(db, json.loads(event.body))
                case "leave":
                    db.execute("DELETE FROM teams WHERE id = :team", json.loads(event.body))
                case "probe":
                    db.execute("UPDATE status SET is_behind = true")
                case _:
                    print(event.body.decode(errors="replace"), flush=True)
        if must_ask:
            db.execute("UPDATE status SET is_behind = true")
    if must_ask:
        ask(agent)
    event.ack()


def apply_change(db: sqlite3.Connection, change: dict[str, Any]) -> bool:
    """Apply the team's next change, and skip a repeat. Return False if an earlier change is missing."""
    found = db.execute("SELECT version FROM teams WHERE id = :team", change).fetchone()
    if found is None or change["version"] > found[0] + 1:
        return False
    if change["version"] == found[0] + 1:
        db.execute("UPDATE teams SET version = :version WHERE id = :team", change)
        db.execute("DELETE FROM items WHERE team = :team AND key = :key", change)
        if change["value"] is not None:
            save_item(db, change["team"], change["key"], change["value"])
    return True


def apply_page(db: sqlite3.Connection, page: dict[str, Any]) -> None:
    """Put a page aside. Once a snapshot has all its pages, replace the copy of its teams."""
    db.execute("DELETE FROM pages WHERE snapshot <> :snapshot", page)
    db.execute("REPLACE INTO pages VALUES (?, ?, ?)", (page["snapshot"], page["page"], json.dumps(page["items"])))
    if db.execute("SELECT count(*) FROM pages").fetchone()[0] < page["pages"]:
        return
    if page["is_all"]:
        db.execute("DELETE FROM teams")
        db.execute("UPDATE status SET is_behind = false")
    for team, version in page["versions"].items():
        db.execute("DELETE FROM teams WHERE id = ?", (team,))
        db.execute("INSERT INTO teams VALUES (?, ?)", (team, version))
    for (items,) in db.execute("SELECT items FROM pages"):
        for item in json.loads(items):
            save_item(db, *item)
    db.execute("DELETE FROM pages")


def save_item(db: sqlite3.Connection, team: str, key: str, value: object) -> None:
    """Add an item to the copy."""
    db.execute("INSERT INTO items VALUES (?, ?, ?)", (team, key, json.dumps(value)))


def is_behind(db: sqlite3.Connection) -> bool:
    """Return whether the copy waits for a snapshot. An app can show that to its user."""
    return bool(db.execute("SELECT is_behind FROM status").fetchone()[0])


def ask(agent: Agent) -> None:
    """Ask for a snapshot of all teams."""
    agent.send(BACKEND, "", headers={"teams": "request"})


def main(credential: str, copy: str) -> None:
    """Run until the process is ended."""
    db = sqlite3.connect(copy)
    db.executescript(SCHEMA)
    with Agent(credential) as agent:
        for event in agent.drain():  # a snapshot may be waiting already
            handle(agent, db, event)
        agent.resume()
        if is_behind(db):  # the copy is new, or an earlier request has had no effect
            ask(agent)
        for event in agent:
            handle(agent, db, event)


if __name__ == "__main__":
    main(*sys.argv[1:])
