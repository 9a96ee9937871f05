"""The Android example's logic, as a JVM process, against the courier example's dispatcher and a real station."""

from __future__ import annotations

import json
import re
import signal
import subprocess
from contextlib import ExitStack, suppress

import pytest

from tests.integration.kotlin.android_example import classes, command
from tests.integration.kotlin.office import Office
from tests.support.lagging_station import unknown_host
from tests.support.waiting import until

KILLED = 9
SIGNED_OUT = {"lock", "keystore"}
SENDING_ONE = "No account is open\nSigned out. Replies that are still being sent: 1"

pytestmark = pytest.mark.long


class Killed(Exception):
    """The app has reached its fatal step."""


class Phone:
    """An installation of the app."""

    def __init__(self, office, folder, log) -> None:
        self.office, self.folder, self.log = office, folder, log
        self.shade = folder.with_name("shade")
        self.process = self.code = None

    def start(self, *lines: str, fatal_step: int = 0) -> None:
        self.kill()
        self.folder.mkdir(exist_ok=True)
        self.shade.mkdir(exist_ok=True)
        argv = command("ConsoleKt", self.folder, self.shade, self.office.url, fatal_step)
        with self.log.open("w") as output:
            self.process = subprocess.Popen(argv, bufsize=0, stdin=subprocess.PIPE, stdout=output)
        self.type(*lines)

    def kill(self) -> None:
        if self.process:
            with self.process:
                self.process.kill()
            print(self.output())  # pytest shows it after a failure

    def type(self, *lines: str) -> None:
        with suppress(BrokenPipeError):
            self.process.stdin.write("".join(f"{line}\n" for line in lines).encode())

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def screen(self) -> str:
        if self.process.poll() == KILLED:
            raise Killed
        return ["", *re.findall(r"^== (.*?)\n\n", self.output(), re.DOTALL | re.MULTILINE)][-1]

    def shows(self, text: str) -> None:
        until(lambda: text in self.screen(), text)

    def lists(self, *rows: str) -> None:
        expected = [f"{number}. {row}" for number, row in enumerate(rows, 1)]
        until(lambda: self.screen().splitlines()[1:] == expected, repr(rows))

    def push(self) -> bool:
        """Run the background job, and return whether it is complete."""
        before = len(self.output())
        self.type("push")

        def outcome():
            self.screen()  # raises Killed
            return re.search(r"Job complete: (\w+)\n", self.output()[before:])

        return until(outcome, "the job ends")[1] == "true"

    def sign_in(self) -> str:
        name, self.code = self.office.invite()
        self.type("show", f"sign-in {self.code.lower()}")
        self.shows(f"{name}: open")
        return name

    def hide(self) -> None:
        self.type("hide")
        self.shows(": off")

    def files(self) -> set[str]:
        return {file.name for file in self.folder.rglob("*") if file.is_file()}

    def alerts(self) -> list[str]:
        """Return the text of each notification that has alerted the user."""
        alerts = self.shade / "alerts"
        return alerts.read_text().splitlines() if alerts.exists() else []

    def showing(self) -> list[str]:
        return sorted(file.read_text() for file in self.shade.glob("*.showing"))

    def saved(self) -> list[str]:
        return [order["text"] for order in json.loads((self.folder / "orders.json").read_bytes())]


@pytest.fixture(scope="module")
def office():
    classes()
    with ExitStack() as stack:
        yield Office(stack)


@pytest.fixture
def phone(office, tmp_path):
    phone = Phone(office, tmp_path / "phone", tmp_path / "phone.log")
    yield phone
    phone.kill()


@pytest.fixture
def name(phone):
    """The name of a courier who has signed in on `phone`."""
    phone.start()
    return phone.sign_in()


@pytest.mark.full
def test_a_push_sends_the_offline_replies_of_a_killed_app_and_fetches_orders(office, phone, name):
    office.assign(name, "one")
    phone.lists("one (new)")
    office.group.cut(name)
    phone.type("accepted 1", "accepted 1", "declined 1", "delivered 1")
    phone.lists("one (delivered, pending)")
    phone.kill()
    office.group.restore(name)
    office.assign(name, "two")
    phone.start()
    assert phone.push()
    assert phone.saved() == phone.alerts() == ["one", "two"]
    assert phone.showing() == ["two"]
    phone.shows(": off, 0 unsent")
    phone.lists("one (delivered)", "two (new)")
    office.gets(name, "one accepted", "one delivered")
    assert b"secret" not in (phone.folder / "account").read_bytes()
    phone.process.stdin.close()
    assert phone.process.wait(60) == 0


WRITES = [
    "keystore",
    "keys",
    "credential",
    "order",
    "announced",
    *2 * ["answer", "mark"],
    "intent",
    "orders",
    "account",
]
STEPS = 2 * len(WRITES) + len(["notification"])
"""The steps of Console.kt, from sign-in to sign-out. One further case shows that there are no more."""
BEFORE_THE_INPUT_IS_SAVED = (1, 2, 3, 4, 5, 12, 16, 20)


@pytest.mark.parametrize("step", range(1, STEPS + 2))
def test_each_effect_happens_once_after_a_kill(office, phone, step):
    name, code = office.invite()
    kills = []

    def reach(goal: str, *lines: str) -> None:
        """After a kill, the user repeats the input only if the app has not saved it."""
        try:
            phone.type(*lines)
            phone.shows(goal)
            if goal == "one (new)":
                assert phone.push()  # the order is on the screen before it is announced
            if goal == "No account is open":
                until(lambda: phone.screen() and phone.files() == SIGNED_OUT, "all is erased")
                phone.type("help")
                until(lambda: phone.screen() and phone.output().count("Commands") == 2, "the sign-out has ended")
        except Killed:
            kills.append(goal)
            phone.start("show")
            assert phone.push()
            if step in BEFORE_THE_INPUT_IS_SAVED:
                phone.shows("1. one" if "orders.json" in phone.files() else "No account is open")
                phone.type(*lines)
            reach(goal)

    phone.start("show", fatal_step=step)
    reach(f"{name}: open", f"sign-in {code}")
    office.assign(name, "one")
    reach("one (new)")
    reach("one (accepted)", "accepted 1")
    reach("one (delivered)", "delivered 1")
    assert phone.push()
    assert phone.saved() == phone.alerts() == ["one"]
    assert phone.showing() == []
    reach("No account is open", "sign-out")
    assert office.call(office.dispatcher._agent.catch_up, 60)
    office.gets(name, "one accepted", "one delivered")
    assert len(kills) == (step <= STEPS)


ORDER_STEPS = {"before-saving": 1, "saved": 2, "shown": 3, "before-recording": 4, "recorded": 5}
"""The steps of a phone that is signed in and gets an order."""


@pytest.mark.full("saved")
@pytest.mark.parametrize("step", ORDER_STEPS)
def test_a_push_that_is_killed_announces_its_order_once(office, phone, name, step):
    phone.kill()
    office.assign(name, "one")
    phone.start("push", fatal_step=ORDER_STEPS[step])
    assert phone.process.wait(60) == KILLED
    if step != "before-saving":
        office.group.cut(name)  # the announcement must not depend on a repetition of the message
        phone.start("show")
        # The stand-in for the shade records the alert first. Unlike Android's, it can be killed between the two writes.
        until(lambda: phone.showing() == ["one"], "the order is announced")
        office.group.restore(name)
    phone.start()
    assert phone.push()
    assert phone.alerts() == phone.showing() == ["one"]


def test_a_notification_that_is_dismissed_after_a_kill_does_not_come_back(office, phone, name):
    phone.kill()
    office.assign(name, "one")
    phone.start("push", fatal_step=ORDER_STEPS["shown"])
    assert phone.process.wait(60) == KILLED
    phone.start("dismiss")
    assert phone.push()
    assert (phone.alerts(), phone.showing()) == (["one"], [])


def test_a_kill_during_the_sign_out_leaves_no_notification(office, phone, name):
    office.assign(name, "private")
    assert phone.push()
    assert phone.showing() == ["private"]
    phone.start("sign-out", fatal_step=2)
    assert phone.process.wait(60) == KILLED
    assert phone.showing() == []
    phone.start()
    assert phone.push()
    assert phone.files() == SIGNED_OUT


def sign_out_with_a_reply(office, phone, name):
    """Leave the courier's link cut."""
    office.assign(name, "private")
    phone.lists("private (new)")
    office.group.cut(name)
    phone.type("accepted 1", "sign-out")
    phone.shows(SENDING_ONE)
    assert not [file for file in phone.folder.rglob("*") if file.is_file() and b"private" in file.read_bytes()]


@pytest.mark.full
def test_the_reply_of_a_signed_out_courier_outlasts_a_kill_and_is_sent_by_a_push(office, phone, name):
    sign_out_with_a_reply(office, phone, name)
    phone.kill()
    office.group.restore(name)
    phone.start()
    assert phone.push()
    office.gets(name, "private accepted")
    assert phone.files() == SIGNED_OUT


def test_a_courier_who_signs_in_again_keeps_the_host_and_its_waiting_orders(office, phone):
    name, code = office.invite()
    phone.start("show", f"sign-in {code}")
    phone.shows(f"{name}: open")
    sign_out_with_a_reply(office, phone, name)
    office.assign(name, "waiting")
    phone.type(f"sign-in {code}")
    phone.shows(f"{name}: ")
    office.group.restore(name)
    phone.type("network")
    phone.lists("waiting (new)")
    office.gets(name, "private accepted")


@pytest.mark.full
def test_a_courier_whose_new_sign_in_fails_halfway_keeps_the_host(office, phone, name):
    sign_out_with_a_reply(office, phone, name)
    phone.type("fail-keystore-after-saving", f"sign-in {phone.code}")
    phone.shows("The keystore cannot unlock")
    office.group.restore(name)
    phone.type("network")
    office.gets(name, "private accepted")
    [link] = office.group.links.select(name, "s1")
    until(lambda: not link.connections, "the sending agent closes")
    assert phone.push()
    office.assign(name, "next")
    phone.lists("next (new)")


def test_a_reply_is_sent_after_a_station_has_not_known_its_host(office, phone, name):
    sign_out_with_a_reply(office, phone, name)
    with unknown_host(office.group, name):
        office.group.restore(name)
        phone.type("network")
    office.gets(name, "private accepted")
    until(lambda: phone.files() == SIGNED_OUT, "all is erased")


@pytest.mark.full
def test_discarding_spares_the_replies_of_others_although_the_keystore_fails(office, phone, name):
    sign_out_with_a_reply(office, phone, name)
    phone.sign_in()
    phone.type("fail-keystore", "discard")
    phone.shows("The keystore cannot unlock")
    phone.type("discard", "discard")  # the second tap finds nobody signed in
    phone.lists()
    phone.shows("No account is open")
    office.group.restore(name)
    assert phone.push()
    office.gets(name, "private accepted")


def test_only_its_own_courier_sees_an_outbox(office, phone, name):
    sign_out_with_a_reply(office, phone, name)
    code = phone.code
    phone.type("hide")
    phone.lists()
    before = len(phone.output())
    phone.sign_in()
    phone.type("sign-out")
    until(lambda: phone.screen() == "No account is open", "the successor has signed out")
    assert "sent: 1" not in phone.output()[before:]
    phone.type(f"sign-in {code}")
    phone.shows(f"{name}: ")
    phone.shows("1 unsent")


def test_the_reply_of_a_revoked_host_is_reported_and_stays_until_it_is_discarded(office, phone, name):
    sign_out_with_a_reply(office, phone, name)
    office.group.admin.hosts.revoke(name)
    office.group.restore(name)
    phone.type("network")
    phone.shows("Replies that could not be sent: 1")
    phone.start("show")
    assert not phone.push()  # a refusal can be temporary, so the job must be repeated
    assert "Replies" not in phone.output()
    phone.type(f"sign-in {phone.code}")
    phone.shows("Replies that could not be sent: 1")
    phone.type("discard-all")
    until(lambda: phone.files() == SIGNED_OUT and "Replies" not in phone.screen(), "all is erased")


def test_the_reply_of_a_lapsed_host_is_reported_and_sent_once_it_is_admitted(office, phone, name):
    sign_out_with_a_reply(office, phone, name)
    settings = office.group.admin.settings
    settings.set("login-exempt", "dispatcher", confirm=True)
    try:
        office.group.sync()
        office.group.restore(name)
        phone.type("network")
        phone.shows("Replies that could not be sent: 1 (the login has lapsed")
    finally:
        settings.set("login-exempt", "*")
    phone.type("network")
    office.gets(name, "private accepted")


def test_a_reply_that_is_refused_in_the_background_is_reported_after_a_restart(office, phone, name):
    sign_out_with_a_reply(office, phone, name)
    phone.kill()
    office.group.admin.settings.set("message-bytes-max", "1")
    try:
        office.group.restore(name)
        phone.start()
        assert phone.push()
    finally:
        office.group.admin.settings.reset("message-bytes-max")
    assert phone.files() == SIGNED_OUT | {"account"}
    phone.start("show")
    assert phone.push()
    assert "Replies" not in phone.output()
    phone.type(f"sign-in {phone.code}")
    phone.shows("Replies that could not be sent: 1 (refused")
    phone.type("discard-all")
    until(lambda: phone.files() == SIGNED_OUT and "Replies" not in phone.screen(), "all is erased")


@pytest.mark.parametrize("is_restarted", [False, True], ids=["suspended", "not-open"])
def test_signing_out_attaches_to_send_the_last_reply(office, phone, name, is_restarted):
    office.assign(name, "one")
    phone.lists("one (new)")
    phone.hide()
    phone.type("accepted 1")
    phone.shows(": off, 1 unsent")
    if is_restarted:
        phone.start()
    phone.type("sign-out")
    until(lambda: phone.files() == SIGNED_OUT, "all is erased")
    assert office.call(office.dispatcher._agent.catch_up, 60)
    assert office.replies[name] == ["one accepted"]


@pytest.mark.parametrize("is_online", [True, False], ids=["online", "offline"])
def test_the_next_user_inherits_nothing(office, phone, name, is_online):
    office.assign(name, "private")
    phone.lists("private (new)")
    if not is_online:
        office.group.cut(name)
    phone.type("accepted 1", "push", "sign-out")
    phone.shows("No account is open" if is_online else SENDING_ONE)
    successor = phone.sign_in()
    office.assign(successor, "next")
    phone.lists("next (new)")
    phone.type("declined 1")
    office.gets(successor, "next declined")
    office.group.restore(name)
    phone.type("network")
    office.gets(name, "private accepted")


def test_a_wrong_code_does_not_spoil_a_sign_in_whose_answer_was_lost(office, phone):
    name, code = office.invite()
    phone.start(f"sign-in {code}", fatal_step=5)
    assert phone.process.wait(60) == KILLED
    assert name in office.dispatcher.couriers
    phone.start("show", 'sign-in "credential\\')
    phone.shows("The code is wrong")
    assert phone.push()
    phone.shows("The code is wrong")
    phone.type(f"sign-in {code}")
    phone.shows(f"{name}: open")
    phone.type(f"sign-in {office.invite()[1]}")
    phone.shows(f"{name}: open, 0 unsent\nSign out first")


def test_a_second_process_changes_nothing(office, phone, name, tmp_path):
    second = Phone(office, phone.folder, tmp_path / "second.log")
    try:
        second.start("show", "sign-out")
        assert not second.push()
        second.shows("Another process")
        office.assign(name, "one")
        phone.lists("one (new)")
        phone.kill()
        assert second.push()
        second.lists("one (new)")
    finally:
        second.kill()


def test_pushes_while_the_activity_is_open_keep_the_order_and_the_link(office, phone, name):
    texts = [f"order {number}" for number in range(10)]
    for text in texts:
        phone.type("push", "hide", "show", "show")
        office.assign(name, text)
    assert phone.push()
    office.assign(name, "last")
    phone.lists(*(f"{text} (new)" for text in [*texts, "last"]))
    phone.shows(": open")


def test_a_stopped_job_detaches_and_loses_nothing(office, phone, name):
    phone.hide()
    texts = [f"order {number}" for number in range(100)]
    office.assign(name, *texts)
    office.group.cut(name, silent=True)
    phone.type("push")
    phone.shows(": attaching")
    phone.type("stop-job")
    phone.shows(": off")
    office.group.restore(name)
    phone.type("push")
    phone.shows("1. order 0")
    phone.type("stop-job")
    phone.shows(": off")
    assert phone.push()
    assert phone.saved() == phone.alerts() == texts


@pytest.mark.parametrize("trigger", ["network", "push"])
def test_orders_arrive_after_the_process_was_frozen_and_lost_its_link(office, phone, name, trigger):
    phone.process.send_signal(signal.SIGSTOP)
    office.group.cut(name)
    office.assign(name, "one")
    office.group.restore(name)
    phone.type(trigger)
    phone.process.send_signal(signal.SIGCONT)
    phone.lists("one (new)")


def test_the_network_callback_gives_up_a_silent_link(office, phone, name):
    office.group.cut(name, silent=True)
    office.assign(name, "one")
    phone.type("network")
    phone.shows(": attaching")  # the next ping is due only after minutes
    office.group.restore(name)
    phone.lists("one (new)")


@pytest.mark.parametrize("other_key", [None, bytes(16)], ids=["missing", "replaced"])
def test_a_lost_keystore_key_erases_nothing_until_the_user_discards_it(office, phone, name, other_key):
    office.assign(name, "one")
    phone.lists("one (new)")
    keystore = phone.folder / "keystore"
    key = keystore.read_bytes()

    def start_without_key():
        keystore.write_bytes(other_key) if other_key else keystore.unlink()
        phone.start(f"sign-in {office.invite()[1]}")
        assert not phone.push()
        phone.shows("The keystore cannot unlock")

    start_without_key()
    keystore.write_bytes(key)
    assert phone.push()
    phone.lists("one (new)")
    start_without_key()
    phone.type("discard-all")
    office.assign(phone.sign_in(), "two")
    phone.lists("two (new)")


def test_forged_and_malformed_orders_are_not_obeyed_and_block_nothing(office, phone, name):
    job, agent = {"type": "job"}, office.dispatcher._agent
    with office.group.agent("stranger") as stranger:
        stranger.send(name, "forged", headers=job | {"sender": "dispatcher"})
        stranger.broadcast(b"\xff", headers=job)
        assert stranger.flush(60)

    async def misbehave():
        await agent.send(name, "no type")
        await agent.send(name, "another type", headers={"type": "jobs"})
        await agent.send(name, "live", headers=job, deadline=0.5)
        await agent.broadcast("for everyone", headers=job)
        await agent.send(name, b'\xff\0"}]' + "東京".encode(), headers=job)

    office.call(misbehave)
    office.assign(name, "real")
    phone.shows("2. real (new)")
    phone.start()
    assert phone.push()
    assert phone.saved() == ['\ufffd\0"}]東京', "real"]


def test_an_order_that_cannot_be_saved_comes_again(office, phone, name):
    (obstacle := phone.folder / "orders.json.new").mkdir()
    office.assign(name, "one", "two")
    phone.shows(": stopped")
    phone.shows(obstacle.name)
    assert not phone.push()
    obstacle.rmdir()
    assert phone.push()
    phone.lists("one (new)", "two (new)")


def test_an_unreadable_account_is_not_taken_for_a_sign_out(office, phone, name):
    office.assign(name, "one")
    phone.lists("one (new)")
    account = phone.folder / "account"
    account.unlink()
    account.symlink_to(account)  # unlike a permission, a loop also stops root
    phone.start()
    assert not phone.push()
    assert phone.saved() == ["one"]


def test_the_job_empties_a_full_outbox(office, phone, name):
    phone.kill()
    orders = [{"key": f"dispatcher/1/{number}", "text": "", "state": "declined"} for number in range(1, 1002)]
    (phone.folder / "orders.json").write_text(json.dumps(orders))
    phone.start("push")
    until(lambda: "Job complete: false" in phone.output(), "the first job ends", 600)
    assert phone.push()
    phone.shows(": off, 0 unsent")


def test_the_notice_of_a_lost_state_outlasts_the_background_job(phone, name):
    phone.kill()
    next(phone.folder.glob("agent*/roamcast.records")).unlink()
    phone.start()
    assert phone.push()
    phone.start("show")
    phone.shows("Orders may be missing")


def test_a_revoked_courier_is_told_and_can_sign_out(office, phone, name):
    office.group.admin.hosts.revoke(name)
    phone.shows("revoked")
    phone.type("sign-out")
    office.assign(phone.sign_in(), "one")
    phone.lists("one (new)")
