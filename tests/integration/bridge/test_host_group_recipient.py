"""A message to a host group is refused with that cause, and not with the reason of a host that is gone."""

from __future__ import annotations

from roamcast.mss_station.backend.bridge import send
from tests.integration.bridge.conftest import texts
from tests.support.waiting import TIMEOUT_S, until

CAUSE = "a host group such as '@trusted' cannot be a recipient; "
REASON = f"{CAUSE}send a row to each of its hosts, as send_each does"


def test_every_way_through_the_bridge_points_to_send_each(backend):
    bridge, phone = backend.bridge(), backend.phone()
    with backend.connect() as db:
        db.execute("SELECT roamcast.send('@trusted', 'hi'), roamcast.send('@trusted', 'hi', confirm => true)")
        db.execute("SELECT roamcast.send_bulk(ARRAY['@trusted'], 'hi')")
        db.execute("INSERT INTO roamcast.outbox (recipient) VALUES ('@trusted')")
        send(db, "hi", to="@trusted")
        db.execute("SELECT roamcast.send_each(ARRAY['@trusted', %s], 'listed')", [phone.name])
        db.execute("SELECT roamcast.send_live(ARRAY['@trusted'], 'hi', '1 minute')")
        db.commit()
    assert backend.outcomes() == ["refused"] * 6 + ["stored"]
    assert backend.sql("SELECT DISTINCT reason FROM roamcast.outbox WHERE state = 'refused'") == [(REASON,)]
    assert texts(phone, 1) == ["listed"]
    until(lambda: REASON in bridge.output(), "the log has the reason of the live row")


def test_a_station_tells_an_agent_the_cause(backend):
    receipt = backend.phone().send("@trusted", "hi")
    assert receipt.wait(TIMEOUT_S) == "refused"
    assert receipt.reason == f"{CAUSE}send to each of its hosts, or publish on a topic"
