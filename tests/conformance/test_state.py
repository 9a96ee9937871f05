"""The agent's state and identity: killed processes and tabs, two owners, lost and old states, keys and revocation."""

import re
import shutil

import pytest

from tests.conformance.host import Refusal
from tests.conformance.processes import Command
from tests.conformance.scene import fresh, read_through, send_all, texts


def test_a_message_is_saved_before_the_call_returns(scene):
    peer, host = scene.peer(), scene.host()
    scene.cut(host)
    host.send(peer, *texts("up", 0, 3))
    host.kill()
    scene.group.restore()
    scene.again(host).send(peer, "end")
    assert read_through(peer, "end") == [*texts("up", 0, 3), "end"], "queued messages survive a kill"


def test_an_acknowledgement_is_saved_before_the_call_returns(scene):
    peer, host = scene.peer(), scene.host(acknowledge="manual")
    send_all(peer, host, texts("down", 0, 5))
    host.bodies_through("down4")
    scene.cut(host)
    host.ack(through=host.expect("message", body="down2"))
    host.kill()
    scene.group.restore()
    peer.send(host.name, "end")
    assert scene.again(host).bodies_through("end") == ["down3", "down4", "end"], "acknowledgements survive a kill"


@pytest.mark.in_ci("python", "chromium")
def test_a_killed_process_resumes_after_its_last_acknowledgement(scene):
    peer, host = scene.peer(), scene.host(acknowledge="manual")
    send_all(peer, host, texts("down", 0, 5))
    host.send(peer, "up0")
    host.bodies_through("down4")
    assert read_through(peer, "up0") == ["up0"]
    scene.cut(host)
    host.ack()  # no station learns of this, or of the next message
    host.send(peer, "up1")
    host.kill()

    scene.group.restore()
    send_all(peer, host, texts("down", 5, 10))
    host = scene.again(host, "manual")
    assert host.bodies_through("down9") == texts("down", 5, 10)
    host.send(peer, *texts("up", 2, 20))
    host.kill()

    host = scene.again(host)
    host.call("move", station="s2")
    host.send(peer, "up20")
    peer.send(host.name, "down10")
    assert host.bodies_through("down10") == texts("down", 5, 11)
    assert read_through(peer, "up20") == texts("up", 1, 21)


@pytest.mark.needs("receipts")
def test_receipts_and_redelivery_are_known_after_a_restart(scene):
    peer, host = scene.peer(), scene.host(acknowledge="manual")
    stored, refused = host.send(peer, "stored"), host.send("nobody", "refused")
    host.reaches(refused, "refused")
    peer.send(host.name, "unfinished")
    assert not host.expect("message")["redelivered"]
    scene.cut(host)
    pending = host.send(peer, "pending")
    host.kill()

    host = scene.again(host)
    listed = [(receipt["key"], receipt["state"]) for receipt in host.call("receipts")["receipts"]]
    assert listed == [(refused["key"], "refused"), (pending["key"], "pending")]
    assert host.call("receipt", key=stored["key"])["state"] == "stored"
    scene.group.restore()
    host.wait(lambda: host.call("receipt", key=pending["key"])["state"] == "stored", "the receipt of the earlier run")
    assert host.expect("message", body="unfinished")["redelivered"]
    assert read_through(peer, "pending") == ["stored", "pending"]


@pytest.mark.needs("lock")
@pytest.mark.in_ci("python", "node", "chromium")
def test_a_second_process_or_tab_gets_the_state_only_after_the_first(scene):
    peer, first = scene.peer(), scene.host(acknowledge="manual")
    second = scene.adapter(first)
    opening = second.ask("open", credential=first.credential, acknowledge="auto")
    waits = "lock-wait" in second.features
    if not waits:
        with pytest.raises(Refusal) as refusal:
            second.answer(opening)
        assert refusal.value.code == "state-in-use"
    send_all(peer, first, texts("down", 0, 2))
    first.bodies_through("down1")
    first.ack()
    first.reaches(first.send(peer, "up0"))
    scene.cut(first)
    first.send(peer, "up1")  # the second must not have read the state yet
    assert not second.printed("event") and not second.printed("done")

    first.kill()
    scene.group.restore()
    second.answer(opening if waits else second.ask("open", credential=first.credential, acknowledge="auto"))
    second.send(peer, "up2")
    peer.send(first.name, "down2")
    assert second.bodies_through("down2") == ["down2"]
    assert read_through(peer, "up2") == texts("up", 0, 3)


def test_an_erased_or_evicted_state_is_reported(scene):
    peer, host = scene.peer(), scene.host()
    host.reaches(host.send(peer, "up0"))
    assert not host.events("state-lost")
    host.close()
    scene.launcher.erase(host.state)
    host = scene.again(host)
    host.send(peer, "up1")
    host.expect("state-lost")
    peer.send(host.name, "down")
    assert (host.bodies_through("down"), read_through(peer, "up1")) == (["down"], ["up0", "up1"])


@pytest.mark.in_ci("chromium")
def test_a_tab_whose_storage_is_evicted_under_it_does_not_pretend_to_save(scene):
    if isinstance(scene.launcher, Command):
        pytest.skip("only browsers take the state from a running agent")
    peer, host = scene.peer(), scene.host()
    scene.cut(host)
    scene.launcher.erase(host.state)
    assert host.error("send", to=peer.name, body="unsaved")
    host.kill()
    scene.group.restore()
    host = scene.again(host)
    host.send(peer, "up")
    host.expect("state-lost")
    assert read_through(peer, "up") == ["up"]


def test_an_old_copy_of_the_state_reuses_no_number(scene):
    """The agent may stop, or continue as a new incarnation."""
    if not isinstance(scene.launcher, Command):
        pytest.skip("a tab's state is not a directory")
    peer, host, copy = scene.peer(), scene.host(), scene.new_state()
    host.reaches(host.send(peer, "up0"))
    host.close()
    shutil.copytree(host.state, copy)
    host = scene.again(host)
    host.reaches(host.send(peer, "up1"))
    host.close()

    old = scene.again(host, state=copy)
    old.wait(lambda: old.printed("ended") or old.events("state-lost"), "the agent to notice the old state")
    if old.printed("ended"):
        assert old.end() == "rolled-back"
        old = scene.again(host, state=scene.new_state())
    old.send(peer, "up2")
    assert read_through(peer, "up2") == texts("up", 0, 3)


def test_a_new_state_replaces_the_old_one_for_good(scene):
    peer, first = scene.peer(), scene.host()
    first.reaches(first.send(peer, "up0"))
    first.close()
    second = scene.again(first, state=scene.new_state())
    second.send(peer, "up1")
    second.expect("state-lost")
    assert scene.again(first).end() == "replaced"
    second.send(peer, "up2")
    assert read_through(peer, "up2") == texts("up", 0, 3)


def test_a_revoked_host_ends(scene):
    host = scene.host()
    scene.group.admin.hosts.revoke(host.name)
    assert host.end() == "revoked"
    assert host.error("broadcast", body="too late") == "ended"


def test_a_damaged_credential_is_refused_without_showing_the_secret(scene):
    host = scene.enrolled()
    secret = re.search(r'^secret = "(.*)"$', host.credential, re.MULTILINE)[1]
    damaged = host.credential.replace('secret = "', "secret = ")
    assert host.error("open", credential=damaged, acknowledge="auto") == "bad-credential"
    assert secret[:20] not in str(host.lines)


@pytest.mark.needs("keys")
def test_a_key_that_is_made_on_the_device_is_accepted(scene):
    peer, host, group = scene.peer(), scene.adapter(), scene.group
    keys, name = host.call("keys"), fresh("host")
    assert host.call("keys")["secret"] != keys["secret"]
    credential = group.route(group.admin.hosts.enrol(name, public_key=keys["public"]).credential)
    group.sync()
    assert host.error("open", credential=credential, acknowledge="auto") == "bad-credential"
    host.call("open", credential=credential, secret_key=keys["secret"], acknowledge="auto")
    host.send(peer, "up")
    assert read_through(peer, "up") == ["up"]
    assert not any(keys["secret"].encode() in file.read_bytes() for file in host.state.rglob("*") if file.is_file())
