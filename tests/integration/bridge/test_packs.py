"""Outbox rows that share a pack keep their own keys and outcomes."""

from __future__ import annotations

from roamcast.middleware.model.packs import ID_STEP
from tests.integration.bridge.conftest import messages


def test_rows_share_packs_unless_they_ask_for_their_outcome(backend):
    backend.bridge()
    phone = backend.phone()
    backend.sql(
        "INSERT INTO roamcast.outbox (recipient, body, ttl, confirm, created_at) SELECT %s, n::text::bytea, '1 hour', "
        "n IN (20, 21), now() + n * interval '10 microseconds' FROM generate_series(0, 39) AS n",
        phone.name,
    )
    received = messages(phone, 40)
    assert [message.text for message in received] == list(map(str, range(40)))
    entries = [message.id[1] % ID_STEP for message in received]
    assert [entries.count(entry) for entry in dict.fromkeys(entries)] == [20, 1, 1, 18]
    assert backend.outcomes() == ["stored"] * 40
    keys = backend.sql("SELECT key FROM roamcast.outbox ORDER BY id")
    assert keys == [(message.key_text,) for message in received]
    assert backend.rows(2, "SELECT outcome FROM roamcast.outbox WHERE outcome IS NOT NULL") == [("delivered",)] * 2
