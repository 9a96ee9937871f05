"""A backend, the host `office`, whose bridge is killed with rows of every kind and in every state.

The body of a row says what has happened to it. The bridge and its SQL functions set all states themselves.
"""

from __future__ import annotations

import shutil

import psycopg
from psycopg.types.json import Jsonb

from tests.compat.bridge import dump
from tests.compat.bridge.dump import sql
from tests.compat.deployment import Deployment, request, wait
from tests.compat.surface import Surface, metrics_surface

HEADERS = {"type": "text/plain"}
INBOX_KINDS = {"message", "live", "presence", "subscription_ended", "discontinuity", "state_lost"}
INBOX_STATES = {"waiting", "done", "expired", "failed"}
OUTBOX_STATES = {"new", "pending", "stored", "refused", "expired", "lost", "unknown"}
GRANTS = (
    "USAGE ON SCHEMA roamcast",
    "SELECT, UPDATE ON roamcast.inbox",
    "SELECT, INSERT ON roamcast.outbox",
    "SELECT, INSERT, UPDATE, DELETE ON roamcast.heads",
)
"""The privileges that the manual of 0.3.0 gives a worker."""


def start_bridge(group: Deployment, url: str, options: str = "") -> int:
    """Start the bridge, wait until it is attached and subscribed, and return its monitoring port."""
    port = group.serve("bridge", f"bridge office.toml --database {url} --keep 30d {options}")
    wait(lambda: request(port, "GET", "/readyz")[1].strip() == "active", "the bridge is active")
    return port


def distinct(url: str, table: str, column: str) -> set[str]:
    return {value for (value,) in sql(url, f"SELECT {column} FROM roamcast.{table}")}


def wait_for_row(url: str, table: str, body: str, state: str) -> None:
    query = f"SELECT 1 FROM roamcast.{table} WHERE body = %s AND state = %s"
    wait(lambda: sql(url, query, body.encode(), state), f"the row {body!r} of the {table} is {state}")


def interrupt(group: Deployment, url: str) -> Surface:
    """Bring a new group and an empty database into the recorded state, and return the bridge's metrics."""
    group.create_group("ada", "bob", "cyd")
    group.admin("hosts enrol south office --out office.toml")
    group.admin("config sync south")
    _lose_a_station(group, url)
    group.admin("config set north settings/presence on")
    group.admin("topics add north news")

    group.attach("office", "north", state="plain.state")  # replaces the bridge's state
    group.call("invoke", "office", "close")
    _insert(url, "unknown", "new")
    port = start_bridge(group, url, "--take-over --subscribe weather news $presence/cyd")
    for host in ("ada", "bob", "cyd"):
        group.attach(host, "north", acknowledge="manual")
    group.admin("topics remove north news")
    _fill_inbox(group, url)
    metrics = metrics_surface(request(port, "GET", "/metrics")[1])
    _fill_outbox(group, url)
    sql(url, "SELECT roamcast.send_each(ARRAY['dee', 'eve'], 'new, to each')")
    sql(url, "SELECT roamcast.send_bulk(ARRAY['dee', 'eve'], 'new, in bulk')")
    sql(url, "INSERT INTO roamcast.outbox (recipient, body, reason) VALUES ('eve', 'new, inserted as bulk', 'bulk')")

    group.start("north")
    group.call("submit", "ada", "send", "office", b"at the station")
    group.stop("north")
    dump.save(url, group.home)
    return metrics


def _insert(url: str, body: str, state: str, recipient: str = "ada", ttl: str | None = None) -> None:
    query = "INSERT INTO roamcast.outbox (recipient, body, headers, ttl) VALUES (%s, %s, %s, %s)"
    sql(url, query, recipient, body.encode(), Jsonb(HEADERS), ttl)
    wait_for_row(url, "outbox", body, state)


def _lose_a_station(group: Deployment, url: str) -> None:
    start_bridge(group, url)
    _insert(url, "stored", "stored")
    group.attach("ada", "north", acknowledge="manual")
    group.call("acknowledge_next", "ada")
    group.call("invoke", "ada", "close")
    group.stop("north")
    _insert(url, "lost", "stored")
    group.kill("south")
    group.start("north", serving=False)
    group.admin("stations retire north south --lost --force")
    wait_for_row(url, "outbox", "lost", "lost")
    wait(lambda: "discontinuity" in distinct(url, "inbox", "kind"), "the bridge knows of the loss")
    group.stop("bridge")
    shutil.rmtree(group.home / "south")
    group.admin("hosts refresh north office.toml")


def _fill_inbox(group: Deployment, url: str) -> None:
    def send(host: str, body: str, **options: object) -> None:
        group.call("invoke", host, "send", "office", body, **options)
        wait_for_row(url, "inbox", body, "waiting")

    def fail(attempts_max: int, delay: str, is_suspect: bool = False) -> None:
        with psycopg.connect(url) as db:
            [(id,)] = db.execute("SELECT id FROM roamcast.claim(1)")
            if is_suspect:
                db.execute("SELECT roamcast.suspect(%s::bigint[])", [[id]])
            db.execute("SELECT roamcast.fail(%s, 'no such ride', %s, %s)", [id, attempts_max, delay])

    send("ada", "done")
    send("ada", "expired", ttl=3_600)  # by the server's clock, which is not shifted
    send("ada", "live", deadline=5)
    wait(lambda: distinct(url, "inbox", "kind") == INBOX_KINDS, "the inbox has every kind")
    wait_for_row(url, "inbox", "online", "waiting")
    sql(url, "SELECT FROM roamcast.claim(100)")
    send("ada", "failed")
    fail(1, "0")
    send("bob", "delayed")
    fail(8, "10 days")
    send("bob", "behind the delayed row")
    send("ada", "due again")
    fail(8, "1 hour", is_suspect=True)
    send("ada", "waiting", headers={"nul": "\0"})
    # ada and bob are delayed, so dee has a turn, and then stands behind eve.
    for host in ("dee", "eve"):
        group.admin(f"hosts enrol north {host} --out {host}.toml")
        group.attach(host, "north")
    send("dee", "claimed in turn")
    send("dee", "after a turn")
    send("eve", "before a turn")
    assert sql(url, "SELECT body FROM roamcast.claim_fair(1)") == [(b"claimed in turn",)]
    send("cyd", "short lifetime", ttl=3_600)
    send("cyd", "long lifetime", ttl=10 * 86_400)
    group.call("submit", "ada", "broadcast", b"rain", topic="weather", retain=True)
    wait_for_row(url, "inbox", "rain", "waiting")


def _fill_outbox(group: Deployment, url: str) -> None:
    _insert(url, "refused", "refused", recipient="nobody")
    _insert(url, "expired", "expired", ttl="1 microsecond")
    with psycopg.connect(url) as db:
        with group.frozen("north"):
            _insert(url, "pending, at the station", "pending")
            db.execute("SELECT FROM roamcast.outbox WHERE state = 'pending' FOR UPDATE")  # its receipt stays unwritten
        _insert(url, "stored, not delivered", "stored")
        with group.frozen("north"):
            _insert(url, "pending, in the state", "pending")
            group.kill("bridge")
            group.kill("north")
    _insert(url, "new", "new")
    _insert(url, "new, short lifetime", "new", ttl="1 hour")
    _insert(url, "new, long lifetime", "new", ttl="10 days")
