"""The sign-in guide's login service and device, with an OpenID Connect provider and stations on loopback."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

import httpx
import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from oidc_provider_mock import run_server_in_thread

from examples.oidc.device import Login
from examples.support.ports import free_port
from roamcast.mh_agent import Agent, generate_keys
from roamcast.mss_station.testing import LocalGroup
from roamcast.transport.identity.credential import load_credential
from roamcast.transport.identity.passes import terms_of
from tests.support.apis import ApiProcess, write_tokens
from tests.support.waiting import TIMEOUT_S, until

REPOSITORY = Path(__file__).resolve().parents[3]
TOKEN = "login-token-0123456789"
CLIENT = "field-app"
LIFETIME = timedelta(seconds=5)


@dataclass
class Site:
    group: LocalGroup
    issuer: str
    service: str

    def tokens(self, user: str, client: str = CLIENT) -> dict[str, str]:
        """Sign in at the provider, as a user does in a browser."""
        query = {"client_id": client, "redirect_uri": "http://127.0.0.1/done"}
        asked = query | {"response_type": "code", "scope": "openid"}
        page = httpx.post(f"{self.issuer}/oauth2/authorize", params=asked, data={"sub": user})
        grant = query | {"grant_type": "authorization_code", "code": httpx.URL(page.headers["location"]).params["code"]}
        return httpx.post(f"{self.issuer}/oauth2/token", data=grant).raise_for_status().json()

    def sign_in(self, user: str, public_key: str) -> Login:
        token = self.tokens(user)["refresh_token"]
        return Login(self.service, f"{self.issuer}/oauth2/token", CLIENT, token, "tablet", public_key)

    def enrol(self, token: str, device: str = "tablet", public_key: str = "") -> httpx.Response:
        request = {"device": device, "public_key": public_key or generate_keys().public}
        return httpx.post(f"{self.service}/enrol", json=request, headers={"Authorization": f"Bearer {token}"})


@pytest.fixture(scope="module")
def site():
    with ExitStack() as stack:
        stack.enter_context(pytest.MonkeyPatch.context()).setenv("NO_PROXY", "*")
        group = stack.enter_context(LocalGroup(1, hosts=["office"], proxies=False))
        group.admin.groups.add("backend", ["office"])
        group.admin.settings.set("login-exempt", "@backend @trusted")
        api = stack.enter_context(closing(ApiProcess(group.directory, group.stations[0].directory)))
        write_tokens(api.token_file, f"{TOKEN} enrol groups=phones prefix=phone- may=revoke,erase\n")
        api.wait_for("started")
        until(lambda: api.ask("GET", "/v1/hosts/phone-0", token=TOKEN).status_code == 404, "the token")
        provider = stack.enter_context(run_server_in_thread(access_token_max_age=LIFETIME))
        issuer, port = f"http://localhost:{provider.server_port}", free_port()
        variables = {"OIDC_ISSUER": issuer, "OIDC_AUDIENCE": CLIENT, "ROAMCAST_API": api.url, "ROAMCAST_TOKEN": TOKEN}
        command = ["uvicorn", "--app-dir", str(REPOSITORY / "examples/oidc"), "service:app", "--port", str(port)]
        service = subprocess.Popen([sys.executable, "-m", *command], cwd=group.directory, env=os.environ | variables)
        stack.enter_context(service)
        stack.callback(service.kill)
        site = Site(group, issuer, f"http://127.0.0.1:{port}")

        def answers() -> bool:
            assert service.poll() is None
            try:
                return site.enrol("none").status_code == 401
            except httpx.ConnectError:
                return False

        until(answers, "the login service")
        yield site


def texts(agent: Agent, count: int) -> list[str]:
    received = []
    for _ in range(count):
        received.append((event := agent.receive(TIMEOUT_S)).text)
        agent.ack(event)
    return received


def test_a_disabled_user_loses_access_with_the_token_and_continues_after_a_new_sign_in(site, tmp_path):
    office, keys, ends = site.group.agent("office"), generate_keys(), []
    login = site.sign_in("ada", keys.public)

    def renew() -> str:
        credential = login.credential()
        ends.append(terms_of(load_credential(credential, keys)[0].login).until)
        return credential

    first, options = renew(), {"secret_key": keys.secret, "state": tmp_path / "ada", "renew": renew}
    other_keys = generate_keys()
    other = site.sign_in("bob", other_keys.public)  # the same device id, and another user
    with (
        Agent(other.credential(), secret_key=other_keys.secret, state=tmp_path / "bob", renew=other.credential) as bob,
        Agent(first, **options) as tablet,
    ):
        name = tablet.name
        assert name != bob.name
        until(lambda: time.time() > ends[0] + 1, "the end of the first token")
        office.send(name, "renewed")
        assert texts(tablet, 1) == ["renewed"]

        httpx.post(f"{site.issuer}/users/ada/revoke-tokens").raise_for_status()
        disabled_at = time.time()
        until(lambda: tablet.status["lapsed"] and tablet.status["sign_in_required"], "the loss of access")
        assert max(ends) <= disabled_at + LIFETIME.total_seconds()
        report = tablet.send("office", "report")
        assert office.send(name, "secret").wait(TIMEOUT_S) == "stored"
        office.send(bob.name, "for bob")
        assert texts(bob, 1) == ["for bob"]
        assert tablet.receive(0.5) is None and report.wait(0) == "pending"
        tablet.close(0)

    with Agent(first, **options) as tablet:  # the app starts again, with its oldest credential
        until(lambda: tablet.status["sign_in_required"], "the request to sign in")
        assert tablet.status["outbox"] == 1
        login = site.sign_in("ada", keys.public)
        tablet.renew(login.credential())
        office.send(name, "last")
        assert texts(tablet, 2) == ["secret", "last"]
        tablet.send("office", "done")
        assert texts(office, 2) == ["report", "done"]


def test_only_the_providers_token_for_this_app_enrols_a_device(site):
    genuine = site.tokens("cyd")["id_token"]
    claims, header = jwt.decode(genuine, options={"verify_signature": False}), jwt.get_unverified_header(genuine)
    claims["exp"] += 3600
    hosts = site.group.admin.hosts.list()
    for token in (
        site.tokens("cyd", client="another-app")["id_token"],
        jwt.encode(claims, jwt.Key.load(rsa.generate_private_key(65537, 2048), "RS256"), "RS256", header),
        jwt.encode(claims, None, "none", {"kid": header["kid"]}),
        jwt.encode(claims, jwt.Key.load(b"k" * 32, "HS256"), "HS256", {"kid": header["kid"]}),
    ):
        assert site.enrol(token).status_code == 401
    assert site.group.admin.hosts.list() == hosts


def test_a_device_gets_a_new_key_until_it_is_revoked(site):
    def enrol() -> httpx.Response:
        return site.enrol(site.tokens("dan")["id_token"])

    (name,) = {re.search(r'name = "(.*)"', enrol().raise_for_status().text)[1] for _ in range(2)}
    site.group.admin.hosts.revoke(name)
    assert enrol().status_code == 403


def test_no_device_is_told_to_start_anew_because_logins_are_not_turned_on(site):
    site.group.admin.settings.reset("login-exempt")
    try:
        assert site.enrol(site.tokens("fay")["id_token"]).status_code == 503
    finally:
        site.group.admin.settings.set("login-exempt", "@backend @trusted", confirm=True)


def test_a_user_gets_only_so_many_new_devices_and_still_renews_the_others(site):
    def enrol(device: str) -> int:
        return site.enrol(site.tokens("eve")["id_token"], device).status_code

    assert [enrol(f"tablet-{number}") for number in (*range(11), 0)] == [200] * 10 + [429, 200]


def test_the_guide_shows_these_files():
    guide = (REPOSITORY / "docs/applications/sign-in.md").read_text()
    listings = dict(re.findall(r'```python title="(oidc/\S+)"\n(.*?)```', guide, re.DOTALL))
    assert sorted(listings) == ["oidc/device.py", "oidc/service.py"]
    for name, listing in listings.items():
        assert all(part in (REPOSITORY / "examples" / name).read_text() for part in listing.split("\n\n\n"))
