"""`mss-station api` beside the stations of a group, as a login service and an operator's tools use it."""

from __future__ import annotations

import itertools
import os
import re
import subprocess
import sys
import threading
import tomllib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from examples.support.ports import free_port
from roamcast.mh_agent import Agent, generate_keys
from roamcast.mss_station import Admin
from roamcast.mss_station.backend.api.authentication import BODY_BYTES_MAX
from roamcast.mss_station.config.profiles import OPEN_SIGNUP
from roamcast.mss_station.testing import LocalGroup, LocalStation
from tests.support.apis import ADMIN, HOLD, LOGIN, TOKENS, ApiProcess, write_tokens
from tests.support.forking import run_forked
from tests.support.waiting import TIMEOUT_S, until

REFERENCE = Path(__file__).resolve().parents[3] / "docs/reference/http-api.md"
ENROL_ROUTES = {
    ("POST", "/v1/hosts"),
    ("GET", "/v1/hosts/{name}"),
    ("GET", "/v1/hosts/{name}/credential"),
    ("POST", "/v1/hosts/{name}/rekey"),
}
READ = "read-token-0123456789"
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def group() -> Iterator[LocalGroup]:
    with LocalGroup(3, hosts=["office"]) as group:
        yield group


@pytest.fixture(scope="module")
def apis(group) -> Iterator[list[ApiProcess]]:
    """The APIs of s1, which waits for its station as long as any test, and of s2, which does not wait."""
    with ExitStack() as stack:
        apis = [
            stack.enter_context(closing(ApiProcess(group.directory, station.directory, "--wait", wait)))
            for station, wait in zip(group.stations, (60, 0), strict=False)
        ]
        for api in apis:
            api.wait_for("started")
        yield apis
        for api in apis:
            assert api.stop() == 0
            assert not re.search(f"Traceback|{ADMIN}|{LOGIN}|rci1|secret =", api.output()), api.output()


@pytest.fixture
def api(apis) -> ApiProcess:
    return apis[0]


def new_host(*groups: str, name: str = "") -> dict:
    return {"name": name or f"phone-{next(NUMBERS)}", "public_key": generate_keys().public, "groups": groups}


def routes(api: ApiProcess) -> set[tuple[str, str]]:
    paths = api.ok("GET", "/openapi.json")["paths"]
    return {(method.upper(), path) for path, methods in paths.items() for method in methods}


def refusal(answer) -> tuple[int, str]:
    return answer.status_code, answer.json()["error"]


@pytest.mark.quick
def test_a_login_service_enrols_a_phone_and_replaces_it(group, apis, tmp_path):
    def open_phone(answer, keys, name: str) -> Agent:
        file = write_tokens(tmp_path / f"{name}.toml", group.route(answer["credential"]))
        return Agent(file, secret_key=keys.secret)

    keys, next_keys = generate_keys(), generate_keys()
    request = {"name": "ada", "public_key": keys.public, "groups": ["riders"]}
    first = apis[0].ask("POST", "/v1/hosts", request, LOGIN)
    assert (first.status_code, first.headers["Cache-Control"]) == (201, "no-store")
    assert not first.json()["single_copy"]
    apis[0].ok("POST", "/v1/sync")
    again = apis[1].ok("POST", "/v1/hosts", request, LOGIN)
    assert again == first.json()
    assert apis[1].ok("GET", "/v1/hosts/ada/credential", token=LOGIN) == {"credential": again["credential"]}
    office = group.agent("office")
    with open_phone(again, keys, "old") as phone:
        assert phone.send("office", "hello").wait(TIMEOUT_S) == "stored"
        assert office.receive(TIMEOUT_S).text == "hello"
    assert office.send("ada", "for the next phone").wait(TIMEOUT_S) == "stored"
    until(lambda: {"name": "ada", "direct": True} in apis[0].ok("GET", "/v1/waiting")["items"], "ada to be waited for")

    request["public_key"] = next_keys.public
    taken = apis[1].ask("POST", "/v1/hosts", request, LOGIN)
    assert refusal(taken) == (409, "name_taken") and f"POST /v1/hosts/{request['name']}/rekey" in taken.text
    rekeyed = apis[1].ok("POST", "/v1/hosts/ada/rekey", {"public_key": next_keys.public}, LOGIN)
    apis[1].ok("POST", "/v1/sync", {"stations": ["s1", "s3"]})
    with open_phone(rekeyed, next_keys, "new") as phone:
        until(lambda: getattr(phone.receive(1), "text", "") == "for the next phone", "the waiting message")
    apis[0].ok("POST", "/v1/hosts/ada/revoke")
    assert refusal(apis[0].ask("POST", "/v1/hosts", request, LOGIN)) == (409, "revoked")
    assert refusal(apis[0].ask("GET", "/v1/hosts/ada/credential")) == (409, "revoked")
    apis[0].wait_for("api_change: login from 127.0.0.1: POST /v1/hosts ada in riders: 201")
    apis[0].wait_for("api_change: ops from 127.0.0.1: POST /v1/hosts/ada/revoke: 200")


def test_every_route_admits_only_its_scopes(group, api):
    write_tokens(api.token_file, f"{TOKENS}{READ} read\n")
    until(lambda: api.ask("GET", "/v1/hosts", token=READ).status_code != 401, "the API reads the new token")
    host = new_host("riders")
    requests = {  # in an order in which an admin's all succeed
        "POST /v1/hosts": host,
        "GET /v1/hosts": None,
        "GET /v1/hosts/{name}": None,
        "GET /v1/hosts/{name}/credential": None,
        "GET /v1/hosts/{name}/status": None,
        "POST /v1/hosts/{name}/rekey": {},
        "POST /v1/hosts/{name}/revoke": None,
        "POST /v1/hosts/{name}/erase": None,
        "GET /v1/waiting": None,
        "GET /v1/agent-versions": None,
        "PUT /v1/groups/{name}": {"hosts": ["office"]},
        "POST /v1/groups/{name}/add": {"hosts": ["x"]},
        "POST /v1/groups/{name}/drop": {"hosts": ["x"]},
        "GET /v1/groups": None,
        "GET /v1/groups/{name}": None,
        "DELETE /v1/groups/{name}": None,
        "POST /v1/topics": {"name": "news", "send": []},
        "POST /v1/topics/{name}/grant": {"permission": "send", "who": ["office"]},
        "POST /v1/topics/{name}/revoke": {"permission": "send", "who": ["office"]},
        "GET /v1/topics": None,
        "GET /v1/topics/{name}": None,
        "DELETE /v1/topics/{name}": None,
        "PUT /v1/settings/{name}": {"value": "14d"},
        "GET /v1/settings": None,
        "GET /v1/settings/{name}": None,
        "POST /v1/settings/{name}/reset": None,
        "POST /v1/sync": None,
        "POST /v1/invitations": {"valid": "1min"},
        "GET /v1/status": None,
        "GET /v1/directory": None,
        "POST /v1/holds": {"hosts": ["nobody"], "seconds": 1},
    }
    assert {tuple(route.split()) for route in requests} == routes(api)
    names = {"hosts": host["name"], "groups": "crew", "topics": "news", "settings": "away-max"}
    for route, body in requests.items():
        method, template = route.split()
        path = template.format(name=names.get(template.split("/")[2]))
        before = group.admin.config.list()
        for token in (None, "x" * 20, ADMIN[:-1], ADMIN + "0", ADMIN.upper()):
            assert refusal(api.ask(method, path, body, token)) == (401, "unauthorized"), route
        assert api.ask(method, path, body, HOLD).status_code == (200 if path == "/v1/holds" else 403), route
        is_reading = template == "/v1/hosts/{name}/status"
        assert api.ask(method, path, body, READ).status_code == (200 if is_reading else 403), route
        if (method, template) in ENROL_ROUTES:
            api.ok(method, path, {"public_key": generate_keys().public} if body == {} else body, LOGIN)
        else:
            assert refusal(api.ask(method, path, body, LOGIN)) == (403, "forbidden"), route
            assert group.admin.config.list() == before, route
        api.ok(method, path, body)


def test_the_reference_lists_every_route_with_its_scope(api):
    rows = re.findall(r"(?m)^\| `(\w+) (/v1/\S+)` \| (enrol|admin|hold|read|`may=\w+`) \|", REFERENCE.read_text())
    assert {(method, path) for method, path, _ in rows} == routes(api)
    assert {(method, path) for method, path, scope in rows if scope == "enrol"} == ENROL_ROUTES


def test_an_enrol_token_gets_no_secret_key(api):
    host = new_host("riders")
    answers = [api.ok("POST", "/v1/hosts", host, LOGIN), api.ok("GET", f"/v1/hosts/{host['name']}/credential")]
    for key in ({}, {"public_key": None}, {"public_key": ""}, {"public_key": " " * 40}, {"public_key": "\x1f" * 40}):
        for path, body in (
            ("/v1/hosts", {"name": "keyless", "groups": ["riders"]}),
            (f"/v1/hosts/{host['name']}/rekey", {}),
        ):
            assert api.ask("POST", path, body | key, LOGIN).status_code in (403, 422)
    assert api.ok("GET", f"/v1/hosts/{host['name']}")["public_key"] == host["public_key"]
    generated = api.ok("POST", "/v1/hosts", {"name": "generated", "groups": ["riders"]})
    assert "secret" in tomllib.loads(generated["credential"])
    answers.append(api.ok("GET", "/v1/hosts/generated/credential", token=LOGIN))
    assert not [answer for answer in answers if "secret" in tomllib.loads(answer["credential"])]


@pytest.mark.parametrize("groups", [[], ["staff"], ["riders", "staff"], ["Riders"], ["riders2"]], ids=str)
def test_an_enrol_token_cannot_reach_a_host_outside_its_groups(group, api, groups):
    victim = new_host(*groups)
    api.ok("POST", "/v1/hosts", victim)
    before, path = group.admin.config.list(), f"/v1/hosts/{victim['name']}"
    for method, route, body in (
        ("GET", path, None),
        ("GET", f"{path}/credential", None),
        ("POST", f"{path}/rekey", {"public_key": generate_keys().public}),
        ("POST", "/v1/hosts", victim | {"groups": ["riders"]}),  # its public key is no secret
        ("POST", "/v1/hosts", new_host("riders", name=victim["name"])),
        ("POST", "/v1/hosts", new_host(*groups)),
    ):
        assert refusal(api.ask(method, route, body, LOGIN)) == (403, "forbidden"), (method, route, body)
    assert group.admin.config.list() == before
    api.wait_for(f"api_refused: login from 127.0.0.1: GET {path}/credential: 403")


def test_an_enrol_token_cannot_take_a_name_that_has_rights_in_advance(api):
    api.ok("PUT", "/v1/groups/board", {"hosts": ["chair"]})
    api.ok("POST", "/v1/groups/board/add", {"hosts": ["treasurer"]})
    api.ok("POST", "/v1/topics", {"name": "pay.<host>", "receive": ["payroll", "invited"]})
    api.ok("PUT", "/v1/settings/may-see-presence", {"value": ["watcher"]})
    api.ok("POST", "/v1/groups/drivers/add", {"hosts": ["invited"]})
    for name in ("chair", "treasurer", "payroll", "watcher"):
        assert refusal(api.ask("POST", "/v1/hosts", new_host("riders", name=name), LOGIN)) == (403, "forbidden"), name
    api.ok("POST", "/v1/groups/board/drop", {"hosts": ["treasurer"]})
    for name in ("invited", "treasurer", "pay", "board", "air"):
        api.ok("POST", "/v1/hosts", new_host("@riders", "drivers", name=name), LOGIN)


def test_a_prefix_keeps_an_enrol_token_from_names_that_its_station_cannot_know(group, api):
    token = "prefixed-token-0123456789"
    api.ok("POST", "/v1/hosts", rider := new_host("riders"))
    write_tokens(api.token_file, f"{TOKENS}{token} enrol groups=riders prefix=app-\n")
    until(lambda: api.ask("GET", "/v1/hosts/app-1", token=token).status_code == 404, "the token to take effect")
    for peer in ("s2", "s3"):
        group.cut("s1", peer, silent=True)
    try:
        paymaster = Admin(group.station("s2").directory).hosts.enrol("paymaster", groups=["staff"]).host
        for name in ("paymaster", "not-given-out-yet", "App-1"):
            assert refusal(api.ask("POST", "/v1/hosts", new_host("riders", name=name), token)) == (403, "forbidden")
        key = {"public_key": generate_keys().public}
        assert refusal(api.ask("POST", f"/v1/hosts/{rider['name']}/rekey", key, token)) == (403, "forbidden")
    finally:
        group.restore()
    group.sync()
    api.ok("POST", "/v1/hosts", new_host("riders", name="app-1"), token)
    assert api.ok("GET", "/v1/hosts/paymaster")["public_key"] == paymaster.public_key


def test_a_token_ends_only_its_own_hosts_and_only_as_its_line_allows(group, api):
    tokens = {may: f"token-0123456789-{len(may)}" for may in ("revoke", "erase", "Revoke, erase")}
    lines = [f"{token} enrol groups=riders prefix=own- may={may}\n" for may, token in tokens.items()]
    revoker, eraser, both = tokens.values()
    write_tokens(api.token_file, TOKENS + "".join(lines))
    until(lambda: api.ask("POST", "/v1/hosts/own-1/erase", token=both).status_code == 404, "the tokens to take effect")
    others = {"backend": ["backend"], "other-1": ["riders"]}
    for name, groups in (others | {"own-1": ["riders"], "own-2": ["riders"]}).items():
        api.ok("POST", "/v1/hosts", new_host(*groups, name=name))
    before = group.admin.hosts.list()
    refused = [(name, action, both) for name in others for action in ("revoke", "erase")]
    for name, action, token in (*refused, ("own-1", "erase", revoker), ("own-1", "revoke", eraser)):
        assert refusal(api.ask("POST", f"/v1/hosts/{name}/{action}", token=token)) == (403, "forbidden"), name
    assert group.admin.hosts.list() == before

    for name, action, token in (("own-1", "revoke", revoker), ("own-1", "erase", both), ("own-2", "erase", eraser)):
        for _ in range(2):
            api.ok("POST", f"/v1/hosts/{name}/{action}", token=token)
        host = api.ok("GET", f"/v1/hosts/{name}", token=token)
        assert (host["revoked"], host["erased"]) == (True, action == "erase")
        assert refusal(api.ask("POST", "/v1/hosts", new_host("riders", name=name), token)) == (409, "revoked")
    assert not {"own-1", "own-2"} & set(group.admin.groups.get("riders").hosts)
    api.ok("POST", "/v1/hosts/other-1/erase")
    for token in (both, LOGIN):
        assert refusal(api.ask("GET", "/v1/hosts/other-1", token=token)) == (403, "forbidden")


@pytest.mark.parametrize(
    ("name", "groups", "cause"),
    [("my-north", ["riders", "north"], "is also in the host groups north,"), ("my-loose", [], "is in none of")],
)
def test_a_token_renews_and_ends_the_hosts_with_its_prefix_in_any_host_group(group, api, name, groups, cause):
    token = f"token-0123456789-{name}"
    write_tokens(api.token_file, f"{TOKENS}{token} enrol groups=riders prefix=my- may=revoke,erase\n")
    until(lambda: api.ask("GET", "/v1/hosts/my-none", token=token).status_code == 404, "the token to take effect")
    api.ok("POST", "/v1/hosts", host := new_host(*groups, name=name))
    enrolled, again = group.admin.hosts.get(name), host | {"groups": ["riders"]}
    assert api.ok("POST", "/v1/hosts", again, token)["host"]["number"] == enrolled.number
    assert refusal(api.ask("POST", "/v1/hosts", again, LOGIN)) == (403, "forbidden")  # this token has no prefix

    takeover = {"public_key": generate_keys().public}
    assert refusal(api.ask("POST", "/v1/hosts", again | takeover, token)) == (409, "name_taken")
    answer = api.ask("POST", f"/v1/hosts/{name}/rekey", takeover, token)
    assert refusal(answer) == (403, "forbidden") and cause in answer.text
    assert group.admin.hosts.get(name) == enrolled
    assert (name in group.admin.groups.get("riders").hosts) == bool(groups)

    api.ok("POST", f"/v1/hosts/{name}/revoke", token=token)
    assert refusal(api.ask("POST", "/v1/hosts", again, token)) == (409, "revoked")
    assert refusal(api.ask("POST", f"/v1/hosts/{name}/rekey", takeover, token)) == (409, "revoked")
    api.ok("POST", f"/v1/hosts/{name}/erase", token=token)
    assert group.admin.hosts.get(name).erased


def test_no_login_token_can_become_the_backend_of_a_new_group(tmp_path):
    with closing(LocalStation(tmp_path, 1)) as station:
        station.create("g", OPEN_SIGNUP)
        station.start()
        with closing(ApiProcess(tmp_path, station.directory)) as api:
            api.wait_for("started")
            api.ok("POST", "/v1/hosts", new_host("riders", name="ada"), LOGIN)
            for host in (new_host("riders", name="backend"), new_host("riders", "backend")):
                assert refusal(api.ask("POST", "/v1/hosts", host, LOGIN)) == (403, "forbidden")


def test_concurrent_repetitions_of_an_enrolment_all_succeed(api):
    requests = [host for _ in range(8) for host in [new_host("riders")] * 6]
    with ThreadPoolExecutor(6) as pool:
        answers = list(pool.map(lambda host: api.ok("POST", "/v1/hosts", host, LOGIN), requests))
    assert len({answer["host"]["number"] for answer in answers}) == 8


def test_lists_come_in_pages(group, api):
    for _ in range(3):
        api.ok("POST", "/v1/hosts", host := new_host("paged"))
    api.ok("POST", f"/v1/hosts/{host['name']}/revoke")

    def walk(path: str) -> list:
        items, after = [], ""
        while after is not None:
            page = api.ok("GET", f"{path}?limit=2&after={after}")
            assert 1 <= len(page["items"]) <= 2
            items, after = items + page["items"], page["next"]
        return items

    hosts = sorted((host.name, host.revoked) for host in group.admin.hosts.list())
    assert [(host["name"], host["revoked"]) for host in walk("/v1/hosts")] == hosts
    assert walk("/v1/groups/paged") == list(group.admin.groups.get("paged").hosts)
    assert [each["name"] for each in walk("/v1/settings")] == sorted(s.name for s in group.admin.settings.list())
    assert refusal(api.ask("GET", "/v1/hosts?limit=1001")) == (422, "invalid")


def test_the_lowest_agent_version_rises_only_when_confirmed_and_never_falls(tmp_path):
    path = "/v1/settings/lowest-agent-version"
    with (
        LocalGroup(hosts=["ann", "bob"], settings={"lowest-agent-version": "0.6.0"}) as group,
        closing(ApiProcess(tmp_path, group.station("s1").directory)) as api,
    ):
        api.wait_for("started")
        assert api.ok("GET", "/v1/agent-versions?limit=1") == {
            "items": [{"name": "ann", "version": None}],
            "next": "ann",
        }
        answer = api.ask("PUT", path, {"value": "0.7.0"})
        assert refusal(answer) == (422, "invalid") and "2 hosts of unknown version" in answer.text
        api.ok("PUT", path, {"value": "0.7.0", "confirm": True})
        for answer in (api.ask("PUT", path, {"value": "0.6.0", "confirm": True}), api.ask("POST", f"{path}/reset")):
            assert refusal(answer) == (422, "invalid") and "can only rise" in answer.text
        assert api.ok("GET", path)["value"] == "0.7.0"
        assert group.agent("ann").send("bob", "hello").wait(TIMEOUT_S) == "stored"
        assert api.ok("GET", "/v1/hosts/ann/status")["agent_version"] == "0.7.0"


def test_bad_requests_get_a_reason(api):
    headers = {"Authorization": f"bearer  {ADMIN}", "Content-Type": "application/json"}
    large = b" " * BODY_BYTES_MAX + b"{}"
    for content in (large, iter([large])):  # with a length, and in chunks
        assert refusal(api.client.post("/v1/sync", content=content, headers=headers)) == (413, "too_large")
    for content in (b"{", b"\xff", b"[" * 99_999, b'{"name": "\\ud800"}', b'{"name": "a", "\\ud800": 1}'):
        assert refusal(api.client.post("/v1/hosts", content=content, headers=headers)) == (422, "invalid")
    form = api.client.post("/v1/hosts", data={"name": "a"}, headers={"Authorization": f"Bearer {ADMIN}"})
    assert "Content-Type: application/json" in form.json()["message"]
    assert "recieve" in api.ask("POST", "/v1/topics", {"name": "open", "recieve": []}).json()["message"]
    assert "40 characters of Z85" in api.ask("POST", "/v1/hosts", {"name": "a", "public_key": "~" * 40}).text
    assert refusal(api.ask("GET", "/v1/topics/open")) == (404, "not_found")
    api.ask("POST", f"/v1/hosts/{ADMIN}/revoke?token={LOGIN}")  # the fixture checks the log
    api.ask("POST", "/v1/hosts/a%0Aforged%1B/revoke")
    api.wait_for(r"POST /v1/hosts/a\nforged\x1b/revoke: 422")
    for path in ("/", "/docs", "/redoc"):
        assert refusal(api.ask("GET", path)) == (404, "not_found")


def test_a_changed_token_file_takes_effect(api):
    other = "another-token-0123456789"
    write_tokens(api.token_file, other)
    until(lambda: api.ask("GET", "/v1/directory").status_code == 401, "the old token to end")
    write_tokens(api.token_file, f"{other} enrol")
    until(lambda: api.ok("GET", "/v1/directory", token=other) and "tokens_unread" in api.output(), "the fault's report")
    write_tokens(api.token_file, TOKENS)
    until(lambda: api.ask("GET", "/v1/directory").is_success, "the first token to return")


def test_logins_outlast_restarts_and_move_to_a_station_that_is_up(group, apis):
    done, logged_in = threading.Event(), threading.Event()

    def log_in() -> None:
        while not done.is_set():
            host = new_host("riders")
            while (answer := apis[0].ask("POST", "/v1/hosts", host, LOGIN)).status_code == 504:
                pass  # the station stopped during the request
            assert answer.status_code == 201, answer.text
            logged_in.set()

    with ThreadPoolExecutor() as pool:
        logins = pool.submit(log_in)
        try:
            for _ in range(3):
                group.station("s1").restart()
                group.sync()
                logged_in.clear()
                until(lambda: logged_in.is_set() or logins.done(), "a login after the restart")
        finally:
            done.set()
        logins.result()

    group.station("s2").kill()
    host = new_host("riders")
    assert refusal(apis[1].ask("POST", "/v1/hosts", host, LOGIN)) == (503, "unavailable")
    assert [apis[1].ask("GET", path, token=None).status_code for path in ("/healthz", "/readyz")] == [200, 503]
    assert not apis[1].ok("GET", "/v1/status")["running"]
    assert not apis[0].ok("POST", "/v1/hosts", host, LOGIN)["single_copy"]
    assert refusal(apis[0].ask("POST", "/v1/sync", {"timeout": 0.1})) == (504, "not_replicated")
    group.station("s3").kill()
    alone = apis[0].ok("POST", f"/v1/hosts/{host['name']}/revoke")
    assert alone["single_copy"]
    assert "only this station" in alone["warnings"][0]
    group.start()


@pytest.mark.long
def test_generated_requests_meet_the_openapi_document(tmp_path, seed):
    with LocalGroup(hosts=["office"]) as group, closing(ApiProcess(tmp_path, group.admin.path)) as api:
        api.wait_for("started")
        command = [sys.executable, "-m", "schemathesis.cli", "run", f"{api.url}/openapi.json", f"--seed={seed}"]
        command += [f"--header=Authorization: Bearer {ADMIN}", "--phases=examples,fuzzing", "--max-examples=12"]
        # A schema cannot express every rule, such as the values of each setting. So a valid request may get 422.
        command += ["--checks=all", "--exclude-checks=positive_data_acceptance", "--suppress-health-check=all"]
        command += ["--generation-database=none", "--max-redirects=0", "--request-timeout=60", "--no-color"]
        environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=500)
        assert done.returncode == 0, done.stdout + done.stderr
        assert f"Tested: {len(routes(api))}\n" in done.stdout, done.stdout
        assert "Traceback" not in api.output()
        assert group.station("s1").running


def without_fastapi() -> None:
    sys.modules["fastapi"] = None


@pytest.mark.parametrize(
    ("options", "code", "reason"),
    [
        (["--listen", "192.0.2.1:8081"], 2, "tokens need TLS"),  # an address for documents, which cannot be bound
        (["--listen", "192.0.2.1:8081", "--behind-proxy"], 3, "another address with --listen"),
        (["--key", "key.pem"], 2, "--key needs --certificate"),
        (["--certificate", "missing.pem"], 2, "PEM format"),
        (["--token-file", "missing"], 2, "missing cannot be read"),
        (["--token-file", "EMPTY"], 2, "has no token"),
        ([], 3, "pip install '.[backend]'"),
    ],
)
def test_a_wrong_start_names_the_remedy(tmp_path, options, code, reason):
    options = [write_tokens(tmp_path / "empty", "# none\n") if each == "EMPTY" else each for each in options]
    usual = ("--listen", free_port(), "--token-file", write_tokens(tmp_path / "tokens"))
    done = run_forked("mss-station", "api", tmp_path, *usual, *options, prepare=None if options else without_fastapi)
    assert (done.returncode, reason in done.stderr) == (code, True), done.stderr
