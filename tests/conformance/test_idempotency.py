"""A send with an idempotency key can be repeated at any time, and takes effect once."""

import pytest

from tests.conformance.scene import read_through

pytestmark = pytest.mark.needs("idempotency")


def test_a_repeated_send_takes_effect_once_across_kills(scene):
    def repeat(host):
        again = host.send(peer, "another body", idempotency_key="job/1")
        assert (again["repeated"], again["key"]) == (True, first["key"]), "a repeat returns the first receipt"
        return again

    peer, host = scene.peer(), scene.host()
    scene.cut(host)
    overlapping = [host.ask("send", to=peer.name, body=body, idempotency_key="job/1") for body in ("first", "second")]
    second = host.answer(overlapping[1])
    first = host.answer(overlapping[0])
    assert (first["repeated"], second["repeated"], second["key"]) == (False, True, first["key"])
    host.kill()

    host = scene.again(host)
    pending = repeat(host)
    assert host.receipt(pending)["state"] == "pending"
    scene.group.restore()
    host.reaches(pending)
    repeat(host)
    host.kill()

    host = scene.again(host)
    host.reaches(repeat(host))
    assert not host.send(peer, "end", idempotency_key="job/2")["repeated"]
    assert read_through(peer, "end") == ["first", "end"]


def test_a_refusal_uses_up_its_key_and_an_error_does_not(scene):
    peer, host = scene.peer(), scene.host()
    host.reaches(host.send("nobody", "refused", idempotency_key="refused"), "refused")
    again = host.call("broadcast", body="all calls share the keys", idempotency_key="refused")
    assert again["repeated"] and host.receipt(again)["state"] == "refused"

    longest = "雪" * 341 + "x"
    for invalid in ("", longest + "x"):
        host.error("send", to=peer.name, body="invalid", idempotency_key=invalid)
    if "live" in host.features:
        host.error("send", to=peer.name, body="live", deadline=30, idempotency_key=longest)
    assert host.error("send", to=peer.name, body="x" * 400_000, idempotency_key=longest) == "message-too-large"
    keys = [longest, longest[:-1] + "X", "\u00e9", "e\u0301", "__proto__"]
    assert not any(host.send(peer, key, idempotency_key=key)["repeated"] for key in keys), "keys are compared exactly"
    assert read_through(peer, keys[-1]) == keys
