"""An app with its own database that takes each effect exactly once: ``python app.py CREDENTIAL [NOTE...]``.

It saves and confirms the jobs that the host `office` sends, and sends its user's notes there. It can be killed at any
point. docs/applications/exactly-once.md explains its rules, and shows how to run it.
"""

import sqlite3
import sys
import uuid

from roamcast.mh_agent import Agent, Message, OutboxFull

db = sqlite3.connect("app.db", isolation_level=None)  # each statement commits
db.executescript("""
    PRAGMA synchronous = EXTRA;
    CREATE TABLE IF NOT EXISTS jobs (key TEXT PRIMARY KEY, body BLOB);
    CREATE TABLE IF NOT EXISTS notes (
        id INTEGER PRIMARY KEY, key TEXT, sent INTEGER DEFAULT 0,
        body BLOB CHECK (length(body) <= 10000)  -- a note that is too large to send would block the rest
    );
""")


def take_job(agent: Agent, job: Message) -> None:
    """Save a job, and confirm it to the office."""
    db.execute("INSERT OR IGNORE INTO jobs VALUES (?, ?)", (job.key_text, job.body))
    agent.reply(job, "received", idempotency_key=job.key_text)  # also if the job was saved already


def write_note(agent: Agent, text: str) -> None:
    """Commit a note under a new key, and only then send it."""
    db.execute("INSERT INTO notes (key, body) VALUES (?, ?)", (str(uuid.uuid4()), text.encode()))
    send_notes(agent)


def send_notes(agent: Agent) -> None:
    """Send the notes that are not marked as sent, in order."""
    for row, key, body in db.execute("SELECT id, key, body FROM notes WHERE NOT sent ORDER BY id").fetchall():
        try:
            agent.send("office", body, idempotency_key=key)
        except OutboxFull:
            return  # the next call sends the rest
        db.execute("UPDATE notes SET sent = 1 WHERE id = ?", (row,))


with Agent(sys.argv[1]) as agent:
    send_notes(agent)  # at every start
    for text in sys.argv[2:]:
        write_note(agent, text)
    for event in agent.drain():  # an app that stays open iterates over `agent`
        if isinstance(event, Message) and event.sender == "office":
            take_job(agent, event)
        event.ack()
