"""The outcome of a row, from the outbox through three stations to an app, whatever becomes of its recipient."""

from __future__ import annotations

import json
import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from roamcast.mss_station.testing import LocalGroup
from tests.compat.conftest import released_code  # noqa: F401 (a fixture)
from tests.compat.deployment import Deployment
from tests.compat.typescript import devices
from tests.compat.typescript.package import unpack_package
from tests.integration.bridge.arrivals import EXPIRY_S, Phone, dispatching
from tests.support.waiting import TIMEOUT_S, until
from tests.typescript import built


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        event = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.server.woken.update(host["name"] for host in event["data"]["hosts"])
        self.send_response(204)
        self.end_headers()

    def log_message(self, *arguments):
        pass


@pytest.fixture(scope="module")
def webhook():
    with ThreadingHTTPServer(("127.0.0.1", 0), Webhook) as server:
        server.woken = set()
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def group(request, webhook):
    """The group. A test with a released agent passes that release as the parameter."""
    group = LocalGroup(3, relay=True, settings={"lowest-agent-version": getattr(request, "param", "0.7.0")})
    for station in group.stations:
        with (station.directory / "station.toml").open("a") as file:
            file.write(f'\n[wakeup]\nurl = "http://127.0.0.1:{webhook.server_port}/"\n')
    with group:
        yield group


@pytest.fixture(scope="module")
def shared(group, postgres, tmp_path_factory):
    url = postgres.create_database()
    with dispatching(group, url, tmp_path_factory.mktemp("dispatcher")) as dispatcher:
        yield dispatcher
    postgres.administer(f"DROP DATABASE {url.rpartition('/')[2]} WITH (FORCE)")


@pytest.fixture
def dispatcher(shared, group):
    """The dispatcher that the tests share, on a group that is whole again after each."""
    yield shared
    group.start()
    group.restore()
    shared.check_marks()


@pytest.fixture
def other(dispatcher, group, database, tmp_path):
    """A second dispatcher, which the test may stop or restrict."""
    with dispatching(group, database, tmp_path) as other:
        other.seen = dispatcher.seen
        yield other


def test_only_an_acknowledged_or_parked_job_is_delivered_also_after_a_move(dispatcher):
    phone, witness = dispatcher.new_phone("s2"), dispatcher.new_phone("s2")
    jobs = [dispatcher.store(phone.name) for _ in range(3)]
    parked, finished, unfinished = (phone.receive() for _ in jobs)
    finished.ack()
    assert phone.agent.status["parked"] == 1
    assert [dispatcher.outcome(job) for job in (parked.text, finished.text)] == ["delivered"] * 2

    phone.move("s3")
    dispatcher.deliver(witness)
    assert dispatcher.column("outcome", unfinished.text) is None
    unfinished.ack()
    assert dispatcher.outcome(unfinished.text) == "delivered"


@pytest.mark.parametrize("ttl", [2, pytest.param(15, id="on-disk", marks=pytest.mark.long)])
def test_a_job_whose_ttl_ends_at_a_station_or_in_the_agent_is_not_delivered(dispatcher, ttl):
    absent, busy = phones = dispatcher.new_phone(), dispatcher.new_phone()
    absent.agent.suspend()
    late = [dispatcher.store(phone.name, ttl) for phone in phones]
    in_time = [dispatcher.store(phone.name, 600) for phone in phones]
    dispatcher.outlive(late[-1])
    absent.agent.resume()
    assert [absent.take(), busy.take()] == in_time
    assert [dispatcher.outcome(job) for job in in_time] == ["delivered"] * 2
    assert {dispatcher.column("outcome", job) for job in late} <= {None, "expired"}
    if ttl > 2:  # only the long tier has a minute for this
        assert [dispatcher.outcome(job, EXPIRY_S) for job in late] == ["expired"] * 2


@pytest.mark.parametrize("station", ["s2", *(pytest.param(one, marks=pytest.mark.long) for one in ("s1", "s3"))])
def test_the_jobs_of_an_expired_host_are_discarded_however_soon_it_returns(dispatcher, group, station):
    slow, quick = phones = dispatcher.new_phone(station), dispatcher.new_phone(station)
    for phone in phones:
        phone.agent.suspend()
    jobs = [dispatcher.store(phone.name) for phone in phones]
    hosts = group.station(station).admin.hosts
    until(lambda: {slow.name, quick.name} <= {host.name for host in hosts.waiting()}, "the station has the jobs")
    hosts.expire([slow.name, quick.name])
    quick.agent.resume()
    assert quick.take() == "Discontinuity"
    assert [dispatcher.outcome(job) for job in jobs] == ["discarded"] * 2
    assert dispatcher.outcome(dispatcher.insert(slow.name)) == "refused"

    slow.agent.resume()
    assert slow.take() == "Discontinuity"
    for phone in phones:
        wait_returned(group, phone.name)
        dispatcher.deliver(phone)
    assert [dispatcher.outcome(job) for job in jobs] == ["discarded"] * 2


def wait_returned(group, host):
    until(lambda: all(host not in each.admin.hosts.expired() for each in group.stations), f"{host} has returned")


@pytest.mark.long
def test_the_jobs_of_a_host_that_leaves_or_is_revoked_or_erased_are_gone(dispatcher, group):
    leaving, revoked, erased = phones = [dispatcher.new_phone(station.id) for station in group.stations]
    finished = [dispatcher.store(phone.name) for phone in phones]
    unread = [dispatcher.store(phone.name) for phone in phones]
    assert [phone.take() for phone in phones] == finished
    assert [dispatcher.outcome(job) for job in finished] == ["delivered"] * 3
    erased.agent.suspend()

    leaving.agent.leave()
    group.admin.hosts.revoke(revoked.name)
    group.admin.hosts.erase(erased.name)
    assert [dispatcher.outcome(job) for job in unread] == ["gone"] * 3
    group.sync()
    assert [dispatcher.outcome(dispatcher.insert(phone.name)) for phone in phones] == ["refused"] * 3


@pytest.mark.long
def test_a_reinstalled_app_inherits_the_job_and_gives_its_mark(dispatcher, tmp_path):
    old, witness = dispatcher.new_phone("s2"), dispatcher.new_phone("s3")
    job = dispatcher.store(old.name)
    assert old.receive().text == job
    old.agent.close(acknowledge=False)

    new = Phone(dispatcher, old.name, "s3", state=tmp_path / "new.state")
    assert new.take() == "StateLost"
    dispatcher.deliver(witness)
    assert dispatcher.column("outcome", job) is None
    assert new.take() == job
    assert dispatcher.outcome(job) == "delivered"


def test_a_report_waits_for_an_absent_sender_and_does_not_wake_it(dispatcher, other, webhook):
    phone, sleeper = dispatcher.new_phone(), dispatcher.new_phone("s1")
    job = other.store(phone.name)
    assert other.process.stop() == 0
    assert phone.take() == job
    dispatcher.deliver(phone)

    # The sleeper has left the same station later, and its message is later, so a needless wake-up would come first.
    sleeper.agent.suspend()
    phone.agent.send(sleeper.name, "wake up")
    until(lambda: sleeper.name in webhook.woken, "the sleeper is woken")
    assert other.name not in webhook.woken
    assert other.name not in [host.name for host in dispatcher.group.admin.hosts.waiting()]
    phone.agent.send(other.name, "wake up")
    until(lambda: other.name in webhook.woken, "a message wakes the sender")

    assert other.column("outcome", job) is None
    other.bridge()
    assert other.outcome(job) == "delivered"
    assert other.texts(1) == ["wake up"], "a report is no inbox row"


def test_a_sender_that_may_not_see_presence_is_refused(dispatcher, other, group):
    phone = dispatcher.new_phone()
    group.admin.settings.set("may-see-presence", dispatcher.name)
    try:
        group.sync()
        job = other.insert(phone.name)
        assert other.outcome(job) == "refused"
        assert "may-see-presence" in other.column("reason", job)
        other.send(phone, "without a mark")
        assert phone.take() == "without a mark"
        dispatcher.deliver(phone)
    finally:
        group.admin.settings.set("may-see-presence", "*")


@pytest.mark.long
@pytest.mark.parametrize("group", ["0.6.0"], indirect=True)
def test_a_released_python_agent_gives_marks_and_does_not_get_the_header(dispatcher, group, released_code):  # noqa: F811
    host = dispatcher.new_host()
    with Deployment(group.directory / "hosts", released_code) as released:
        released.attach(host, "s2", acknowledge="manual")
        late, job = dispatcher.store(host, 2), dispatcher.store(host)
        dispatcher.outlive(late)
        assert dispatcher.column("outcome", job) is None
        assert released.call("acknowledge_next", host, "text", "headers") == (job, {})
        dispatcher.seen.add((host, job))
        assert dispatcher.outcome(job) == "delivered"

        unread = dispatcher.store(host)
        released.call("invoke", host, "leave")
        assert dispatcher.outcome(unread) == "gone"


@pytest.mark.long
@pytest.mark.parametrize(("version", "group"), [("current", "0.7.0"), ("released", "0.6.0")], indirect=["group"])
def test_a_typescript_agent_gives_marks_and_does_not_get_the_header(dispatcher, group, tmp_path, version):
    host, package = dispatcher.new_host(), built() if version == "current" else unpack_package(tmp_path / "package")
    with ExitStack() as cleanup:
        home = cleanup.enter_context(Deployment(group.directory / "hosts"))
        home.run("mh-agent --help")  # a deployment checks which code it has run
        app = cleanup.enter_context(devices.opened(home, group.relay.url, package, host))
        job, unfinished = dispatcher.store(host), dispatcher.store(host)
        assert app.bodies_through(unfinished) == [job, unfinished]
        dispatcher.seen.update([(host, job), (host, unfinished)])
        assert [event["headers"] for event in app.events("message")] == [{}, {}]
        app.ack(app.expect("message", body=job))
        assert dispatcher.outcome(job) == "delivered"
        assert dispatcher.column("outcome", unfinished) is None
        app.ack()
        assert dispatcher.outcome(unfinished) == "delivered"


@pytest.mark.long
def test_a_job_with_two_ids_is_shown_once_and_delivered(dispatcher, other, group):
    phone = dispatcher.new_phone("s2")
    for way in ("s2", "s3", "relay"):
        group.cut(other.name, way)
    other.deliver(phone)  # so the bridge is attached at s1
    group.restore()
    group.cut("s1", silent=True)
    job = other.insert(phone.name)  # s1 stores it alone, and the bridge sends it again at another station
    assert phone.take() == job
    assert other.outcome(job) == "delivered"
    group.restore()
    until(lambda: group.station("s1").status()["failover"]["duplicates"], "the job has two ids")
    phone.move("s1")
    other.deliver(phone)


@pytest.mark.long
def test_the_mark_comes_although_the_station_with_the_report_is_cut_off(dispatcher, group):
    phone = dispatcher.new_phone("s2")
    job = dispatcher.store(phone.name)
    event = phone.receive()
    group.cut("s2", silent=True)
    event.ack()
    assert dispatcher.outcome(job) == "delivered"
    marked_at = dispatcher.column("delivered_at", job)
    group.restore()
    phone.move("s2")
    dispatcher.deliver(phone)
    assert dispatcher.column("delivered_at", job) == marked_at


@pytest.mark.parametrize("victim", ["s2", pytest.param("s1", marks=pytest.mark.long)])
def test_outcomes_come_while_the_recipients_killed_station_is_down(dispatcher, group, victim):
    """s1 is the first in line to report for hosts that are gone."""
    phone, revoked = dispatcher.new_phone(victim), dispatcher.new_phone(victim)
    revoked.agent.suspend()
    job, unread = dispatcher.store(phone.name), dispatcher.store(revoked.name)
    assert phone.take() == job
    group.station(victim).kill()
    assert dispatcher.outcome(job) == "delivered"
    dispatcher.deliver(phone)
    group.admin.hosts.revoke(revoked.name)
    assert dispatcher.outcome(unread) == "gone"


@pytest.mark.long
def test_an_acknowledgement_outlives_the_death_of_all_stations(dispatcher, group):
    phone = dispatcher.new_phone()
    job, unread = dispatcher.store(phone.name), dispatcher.store(phone.name)
    event = phone.receive()
    for station in group.stations:
        station.kill()
    event.ack()
    phone.agent.close(0, acknowledge=False)
    group.start()

    phone = Phone(dispatcher, phone.name, "s3")
    assert dispatcher.outcome(job, 2 * TIMEOUT_S) == "delivered"
    assert dispatcher.column("outcome", unread) is None
    while (text := phone.take()) == "Discontinuity":  # a kill can leave a store in doubt
        pass
    assert text == unread
    assert dispatcher.outcome(unread) == "delivered"
