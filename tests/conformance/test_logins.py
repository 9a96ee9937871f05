"""A login expires at real stations: the host lapses and is renewed, and loses neither a message nor a subscription."""

from datetime import UTC, datetime, timedelta

import pytest

from roamcast.transport.identity.credential import load_credential
from tests.conformance.scene import read_through, send_all, texts
from tests.support.waiting import TIMEOUT_S


@pytest.mark.needs("logins", "topics", "drain")
@pytest.mark.in_ci("python", "kotlin")
def test_a_host_continues_after_a_lapse_and_a_refusing_provider(scene):
    admin, topic = scene.group.admin, scene.topic()
    peer, host = scene.peer(), scene.enrolled()
    public_key = load_credential(host.credential)[0].keys.public

    def issue(seconds):
        valid_until = datetime.now(UTC) + timedelta(seconds=seconds)
        return admin.hosts.enrol(host.name, public_key=public_key, valid_until=valid_until).credential

    host.call("open", credential=host.credential, acknowledge="auto", renew=True)
    host.call("subscribe", topic=topic)
    host.expect("subscription", topic=topic, state="subscribed")
    send_all(peer, host, texts("down", 0, 5))
    host.send(peer, *texts("up", 0, 5))

    # The operator turns logins on. The host's first login is short, and the provider refuses to extend it.
    scene.callback(admin.settings.set, "login-exempt", "*")
    admin.settings.set("login-exempt", peer.name, confirm=True)
    scene.group.sync()
    host.shows(lapsed=True)
    host.fetched(credential=issue(3))
    send_all(peer, host, texts("down", 5, 10))
    host.fetched(failure="sign-in")
    host.shows(lapsed=True, sign_in_required=True, station=None)

    last = host.send(peer, *texts("up", 5, 10))
    send_all(peer, host, texts("down", 10, 15))
    assert peer.publish(topic, "down15").wait(TIMEOUT_S) == "stored"
    assert host.receipt(last)["state"] == "pending" and not host.events("message", body="down10")

    # The user has signed in again, and a push arrives.
    push = host.ask("catch_up", timeout=TIMEOUT_S)
    host.fetched(credential=issue(3_600))
    assert host.answer(push)["complete"]
    host.shows(lapsed=False, sign_in_required=False, problem=None)
    peer.publish(topic, "down16")
    assert host.bodies_through("down16") == texts("down", 0, 17)
    assert read_through(peer, "up9") == texts("up", 0, 10)
    assert not host.events("state-lost") and not host.events("discontinuity")
