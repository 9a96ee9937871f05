"""A sender that has filled its share of the inbox is held back at the stations, and is released by itself."""

from __future__ import annotations

import json
import signal

import pytest

from roamcast.middleware.model.config_records import HISTORY_MAX
from roamcast.mss_station.backend.bridge import capacity, pruning
from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.backend.bridge.progress import Options, Progress
from roamcast.mss_station.backend.bridge.shares import Shares
from roamcast.mss_station.backend.bridge.usage import Usage
from roamcast.mss_station.testing.group import wait_attached
from tests.integration.bridge.conftest import texts
from tests.integration.bridge.holding import holding_backend
from tests.support.apis import HOLD, LOGIN, TOKENS, write_tokens
from tests.support.forking import run_forked
from tests.support.waiting import TIMEOUT_S, until


@pytest.fixture
def site(database, tmp_path, request):
    with holding_backend(database, tmp_path, getattr(request, "param", 1)) as backend:
        yield backend


def options(tables, **limits):
    return Options(None, None, Database(tables.url), (), 3_600, False, False, **limits)


def store(phone, *bodies):
    assert [phone.send("backend", body) for body in bodies][-1].wait(TIMEOUT_S) == "stored"


def wait_stopped(station, phone):
    stopped = {"host": phone.name, "action": "slowed", "setting": "hold"}
    until(lambda: stopped in station.status()["limited_senders"], "the hold has stopped a message")


def test_failed_rows_keep_their_part_of_a_share(tables):
    shares = Shares(tables.db, Database(tables.url), Usage(6, 10_000))
    tables.add("a1 a2 a3 a4 a5 b1")
    assert not shares.full({})
    tables.add("a6")
    assert shares.full({"a": Usage(1, 10)}).keys() == {"a"}
    for state, is_full in (("failed", True), ("failed", True), ("done", True), ("done", True), ("done", False)):
        tables.all(
            f"UPDATE roamcast.inbox SET state = '{state}' "
            "WHERE id = (SELECT min(id) FROM roamcast.inbox WHERE state = 'waiting') RETURNING id"
        )
        assert bool(shares.full({})) == is_full
    tables.add("a7 a8 " + "b" * 10_000)
    assert shares.full({"a": Usage(2, 20), "b": Usage(1, 10_000)}).keys() == {"b"}
    tables.add("a9")
    assert shares.full({"a": Usage(1, 10)}).keys() == {"a", "b"}


def test_rows_beyond_a_share_count_only_when_the_reserve_is_full(tables, monkeypatch):
    monkeypatch.setattr(capacity, "RESERVE", Usage(20, 1 << 20))
    limits = options(tables, inbox_max=10, share=Usage(2, 1 << 20))
    for rows, room in (("a " * 12 + "b " * 12 + "c", 5), ("a b", 3), ("a a a", 0)):
        tables.add(rows)
        assert capacity.Capacity(tables.session, limits, Progress()).room(500) == room


def test_a_flood_of_replies_displaces_only_rows_that_need_no_attention(tables):
    tables.db.execute(
        "INSERT INTO roamcast.outbox (state, done_at) SELECT state, CASE WHEN state <> 'new' THEN clock_timestamp() "
        "+ n * interval '1 ms' END FROM unnest('{new,unknown,lost,stored,refused,refused,stored}'::text[]) "
        "WITH ORDINALITY AS rows(state, n)"
    )
    for limits, kept in (({"inbox_max": 1}, [4, 5, 6, 7]), ({"finished_bytes_max": 2_500}, [6, 7])):
        pruning.prune("outbox", options(tables, **limits), Progress())
        assert [id for (id,) in tables.all("SELECT id FROM roamcast.outbox ORDER BY id")] == [1, 2, 3, *kept]


@pytest.mark.long
@pytest.mark.parametrize("site", [3], indirect=True)
def test_a_hold_outlasts_roaming_restarts_and_a_takeover_but_not_the_last_bridge(site):
    first = site.holding_bridge("--share-bytes-max=10kB")
    second, eve = site.holding_bridge("--share-bytes-max=10kB", role="standby"), site.phone()
    store(eve, "x" * 10_000)
    site.wait_held(eve)
    receipt = eve.send("backend", "held")
    site.group.station("s3").restart()
    for name in ("s2", "s3"):
        eve.move(name)
        wait_attached(eve, name)
        wait_stopped(site.group.station(name), eve)
    assert "share_full" not in second.output()
    first.kill()
    site.apis[0].close()
    until(lambda: site.apis[1].output().count(f"30 s for {eve.name}") >= 5, "renewals beyond one hold's length", 120)
    assert receipt.state == "pending"
    second.kill()
    assert receipt.wait(120) == "stored"
    site.wait_held()


@pytest.mark.long
@pytest.mark.parametrize("site", [2], indirect=True)
def test_renewals_leave_a_bounded_history_and_a_peer_deletes_what_has_expired(site):
    eve, config = site.phone(), site.group.station("s2").admin.config
    key = f"holds/{site.group.admin.hosts.get(eve.name).number}"

    def holds():
        return [entry.key for entry in config.list() if entry.key.startswith("holds/")]

    for seconds in [300] * (HISTORY_MAX + 10) + [3]:
        site.apis[0].ok("POST", "/v1/holds", {"hosts": [eve.name, "backend", "nobody"], "seconds": seconds}, HOLD)
        site.group.admin.sync()
        assert seconds == 3 or holds() == [key]
    site.group.station("s1").kill()
    until(lambda: not holds(), "the entry is deleted")
    assert len(config.history(key)) == HISTORY_MAX


@pytest.mark.long
def test_a_flood_that_was_stored_during_an_outage_does_not_pause_the_bridge(site):
    site.group.admin.settings.set("sender-rate", 0)
    *flooders, ada = (site.phone() for _ in range(6))
    for phone in flooders:
        store(phone, *map(str, range(500)))
    store(ada, "hello")
    bridge = site.holding_bridge("--inbox-max=100")
    assert site.texts(2_501) == [*map(str, range(500))] * 5 + ["hello"]
    site.wait_held(*flooders)
    assert "inbox_full" not in bridge.output()


@pytest.mark.long
def test_messages_flow_while_the_api_refuses_the_token_or_hangs(site):
    [api], eve, ada = site.apis, site.phone(), site.phone()
    bridge = site.holding_bridge("--inbox-max=20", "--share-max=5", token=LOGIN)
    until(lambda: bridge.metrics()["holds_failing"], "the bridge has tried its token")
    assert "refuses the token" in bridge.output() and LOGIN not in bridge.output()
    api.process.send_signal(signal.SIGSTOP)
    store(eve, *["flood"] * 40)
    store(ada, "hello")
    site.send(ada, "reply")
    assert (site.texts(41)[-1], texts(ada, 1), site.held()) == ("hello", ["reply"], [set()])
    write_tokens(api.token_file, f"{LOGIN} hold")
    api.process.send_signal(signal.SIGCONT)
    site.wait_held(eve)
    until(lambda: not bridge.metrics()["holds_failing"], "the failure ends")
    assert "holds_restored" in bridge.output()


@pytest.mark.long
def test_a_sender_whose_rows_were_set_aside_is_held_until_they_are_deleted(site):
    bridge = site.holding_bridge("--share-max=3")
    eve = site.phone()
    for _ in range(3):
        store(eve, "bad")
        site.rows(1, "SELECT roamcast.fail(id, 'invalid', attempts_max => 1) FROM roamcast.claim(1)")
    site.wait_held(eve)
    until(lambda: f"share_failed: {eve.name} " in bridge.output(), "the log has the remedy")
    receipt = eve.send("backend", "good")
    wait_stopped(site.group.station("s1"), eve)
    site.sql(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() "
        "AND application_name = 'roamcast bridge holds'"
    )
    site.sql("DELETE FROM roamcast.inbox")
    assert receipt.wait(TIMEOUT_S) == "stored"


@pytest.mark.long
def test_the_outbox_shows_the_refusals_for_a_phone_that_never_reads(site):
    site.group.admin.settings.set("recipient-backlog-max", 45_000)
    site.holding_bridge()
    eve, ada = site.phone(), site.phone()
    site.sql("SELECT roamcast.send(%s, repeat('x', 10000)) FROM generate_series(1, 3000)", eve.name)
    site.send(ada, "hello")
    assert site.outcomes() == ["stored"] * 5 + ["refused"] * 2_995 + ["stored"]
    [(reason,)] = site.sql("SELECT DISTINCT reason FROM roamcast.outbox WHERE state = 'refused'")
    assert "settings/recipient-backlog-max" in reason
    assert texts(eve, 5) == ["x" * 10_000] * 5


@pytest.mark.long
def test_doctor_advises_holds_while_the_active_bridge_has_none(site):
    def advice():
        arguments = ["doctor", site.group.admin.path, "--database", site.url, "--json"]
        report = json.loads(run_forked("mss-station", *arguments).stdout)
        assert "sender-holds" not in [each["check"] for each in report["findings"]]
        return [each["check"] for each in report["advice"]]

    plain, holding = site.bridge(), site.holding_bridge(role="standby")
    assert "sender-holds" in advice()
    plain.stop()
    holding.wait_role("active")
    assert "sender-holds" not in advice()


@pytest.mark.long
def test_wrong_options_are_explained(backend, tmp_path):
    api, token = "--hold-api=http://127.0.0.1:1", f"--hold-token-file={write_tokens(tmp_path / 'tokens', TOKENS)}"
    for *wrong, cause in (
        (api, "needs --hold-token-file"),
        ("--share-max=5", "--share-max needs --hold-api"),
        (api, token, "--share-max=0", "must be from 1"),
        (api, token, "--share-bytes-max=1MB", "--inbox-bytes-max=1MB", "less than --inbox-bytes-max"),
        ("--hold-api=http://ops:secret@127.0.0.1:1", token, "must be the URL of a station's API"),
        (api, f"--hold-token-file={write_tokens(tmp_path / 'empty', '# none')}", "must contain a single token"),
        (api, token, f"--ca-file={tmp_path / 'missing'}", "PEM format"),
    ):
        code, output = backend.command("--migrate", *wrong)
        assert code == 2 and cause in output and "secret" not in output, output
