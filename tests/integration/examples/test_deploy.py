"""The manifests in `examples/deploy/`, run as processes: from a phone through the relay to a SQL worker, and back."""

from __future__ import annotations

import configparser
import os
import random
import re
import shutil
import ssl
import subprocess
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPSConnection
from urllib.parse import urlsplit

import httpx
import kubernetes_validate
import psycopg
import pytest

from roamcast.mh_agent import Agent, Message, generate_keys
from roamcast.mss_station.backend.api.process import GRACE_S
from tests.support.containers import DEPLOY, Deployment, compose_containers, kubernetes_containers, kubernetes_objects
from tests.support.forking import run_forked
from tests.support.tools import find_tool
from tests.support.waiting import TIMEOUT_S, until

WORKER = """
INSERT INTO roamcast.outbox (in_reply_to, body)
SELECT key, convert_to(upper(roamcast.utf8(body)), 'UTF8') FROM roamcast.claim(10) WHERE kind = 'message'
"""
START_S = 240


class Site:
    """A running deployment, with its login service, its worker and a phone."""

    def __init__(self, deployment: Deployment, database: str, relay: str, seed: int) -> None:
        self.deployment = deployment
        self.database = database
        password = urlsplit(database).password
        (deployment.secrets / "database-password").write_text(f"{password}\n")
        url = f"ws://{deployment.address(relay)}:8080"
        deployment.replacements = {
            "postgresql://roamcast@postgres:5432/roamcast": database.replace(f":{password}@", "@"),
            "ws://127.0.0.1:8080": url,
            "wss://example.org/roamcast": url,
        }
        self.tls = ssl.create_default_context(cafile=deployment.secrets / "api.crt")
        self.tls.check_hostname = False  # the deployment's own clients check it
        for name in random.Random(seed).sample(sorted(deployment.containers), len(deployment.containers)):
            deployment.start(name)

    def wait(self, condition, what: str):
        def is_met():
            assert all(process.poll() is None for process in self.deployment.processes.values()), "a process has ended"
            with suppress(OSError, httpx.TransportError):
                return condition()
            return None

        try:
            return until(is_met, what, START_S)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.deployment.output()}") from None

    def await_probe(self, name: str, port: int, path: str = "/readyz", scheme: str = "HTTP") -> str:
        def answer() -> str | None:
            address = (self.deployment.address(name), port)
            connection = HTTPSConnection(*address, context=self.tls) if scheme == "HTTPS" else HTTPConnection(*address)
            connection.timeout = TIMEOUT_S
            with closing(connection):
                connection.request("GET", path)
                response = connection.getresponse()
                return response.read().decode().strip() if response.status == 200 else None

        return self.wait(answer, f"{path} of {name}")

    def open_phone(self, name: str, api: str) -> Agent:
        keys, token = generate_keys(), (self.deployment.secrets / "login-token").read_text().strip()
        answer = httpx.post(
            f"https://{self.deployment.address(api)}:8081/v1/hosts",
            json={"name": f"phone-{name}", "public_key": keys.public, "groups": ["phones"]},
            headers={"Authorization": f"Bearer {token}"},
            verify=self.tls,
            trust_env=False,
            timeout=TIMEOUT_S,
        )
        assert answer.status_code == 201, answer.text
        file = self.deployment.home / f"{name}.toml"
        file.touch(0o600)
        file.write_text(answer.json()["credential"])
        return Agent(file, secret_key=keys.secret, via="relay", proxy=False)

    def round_trip(self, phone: Agent, text: str) -> None:
        def reply() -> Message | None:
            with psycopg.connect(self.database) as db:
                db.execute(WORKER)
            return event if isinstance(event := phone.receive(0.2), Message) else None

        request = phone.send("backend", text)
        answer = self.wait(reply, f"the answer to {text!r}")
        assert (answer.text, answer.in_reply_to) == (text.upper(), request.key)


@pytest.fixture
def deploy(tmp_path, database, seed):
    find_tool("openssl")
    deployments = []

    def start(containers, relay: str) -> Site:
        network = f"127.{1 + os.getpid() // 256 % 254}.{os.getpid() % 256}"  # the manifests' ports are fixed
        deployments.append(Deployment(tmp_path, list(containers), network))
        return Site(deployments[0], database, relay, seed)

    yield start
    for deployment in deployments:
        deployment.close()
        output = deployment.output()
        secrets = [file.read_text().strip() for file in deployment.secrets.rglob("*") if file.is_file()]
        assert not [text for text in ("Traceback", *secrets) if text in output], output


@pytest.mark.long
def test_compose_carries_a_request_and_its_answer_through_failures(deploy):
    site = deploy(compose_containers(), "relay")
    deployment = site.deployment
    for name in ("s1", "s2", "s3"):
        site.await_probe(name, 9464)
    roles = {site.await_probe(name, 9466): name for name in ("bridge1", "bridge2")}
    assert roles.keys() == {"active", "standby"}
    site.wait(lambda: "api_change: holds from" in deployment.output(), "an API to accept the bridge's token for holds")
    with site.open_phone("ada", "api1") as phone:
        site.round_trip(phone, "a ride, please")
        assert phone.broadcast("to all users").wait(TIMEOUT_S) == "refused"
        for name in ("s1", roles["active"]):
            deployment.kill(name)
        site.round_trip(phone, "without the first station and a bridge")

    shutil.rmtree(deployment.volume("s1"))
    deployment.start("s1")
    site.wait(lambda: "retire DIR s1 --lost" in deployment.output("s1"), "s1 to ask for an operator")
    assert run_forked("mss-station", "stations", "retire", deployment.volume("s2") / "station", "s1", "--lost").stdout
    site.await_probe("s1", 9464)
    with site.open_phone("bob", "api1") as phone:
        phone.move("s1.2")
        site.wait(lambda: (phone.status["station"], phone.status["state"]) == ("s1.2", "open"), "the replacement")
        site.round_trip(phone, "at the replacement")


@pytest.mark.long
def test_kubernetes_becomes_ready_and_restarts_on_volumes_of_its_fs_group(deploy):
    site = deploy(kubernetes_containers(), "relay1")
    deployment = site.deployment
    for name, container in deployment.containers.items():
        for probe in container.probes:
            site.await_probe(name, **probe)
    stations = ("station1", "station2", "station3")
    with site.open_phone("ada", "api2") as phone:
        site.round_trip(phone, "a ride, please")
        for name in stations:
            deployment.processes[name].terminate()
        assert [deployment.processes[name].wait(TIMEOUT_S) for name in stations] == [0, 0, 0]
        for name in stations:
            subprocess.run(["chmod", "-R", "g+rwX", deployment.volume(name)], check=True)
            deployment.start(name)
        for name in stations:
            site.await_probe(name, 9464)
        phone.network_changed()
        site.round_trip(phone, "after a restart of all stations")
    assert len(re.findall('"event": "founded"', deployment.output(*stations))) == 1


def test_the_kubernetes_manifest_meets_the_schemas():
    objects = kubernetes_objects()
    for each in objects:
        kubernetes_validate.validate(each, kubernetes_validate.latest_version(), strict=True)
    specs = [each["spec"] for each in objects if "selector" in each.get("spec", {})]
    pods = [spec["template"]["metadata"]["labels"] for spec in specs if "template" in spec]
    selectors = [spec["selector"].get("matchLabels", spec["selector"]) for spec in specs]
    assert all(any(selector.items() <= labels.items() for labels in pods) for selector in selectors)
    headless, stations = (each["spec"] for each in objects[:2])
    assert (headless["publishNotReadyAddresses"], stations["podManagementPolicy"]) == (True, "Parallel")
    assert stations["updateStrategy"]["type"] == "OnDelete"
    pod = stations["template"]["spec"]
    station_s, api_s = (int(each["lifecycle"]["preStop"]["exec"]["command"][1]) for each in pod["containers"])
    assert GRACE_S < api_s + GRACE_S <= station_s < pod["terminationGracePeriodSeconds"]


def test_the_image_gets_every_package_and_no_secret():
    lines = re.findall(r"(?m)^COPY (?!--from)(.*) \S+$", (DEPLOY / "Dockerfile").read_text())
    copied = set(" ".join(lines).split())
    setup = configparser.ConfigParser(interpolation=None)
    setup.read(DEPLOY.parents[1] / "setup.cfg")
    assert set(re.findall(r"= (\w+)", setup["options"]["package_dir"])) <= copied
    assert all((DEPLOY.parents[1] / path).exists() for path in copied)
    assert set(re.findall(r"(?m)^!(.*)", (DEPLOY / "Dockerfile.dockerignore").read_text())) == copied
