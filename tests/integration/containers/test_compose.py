"""The Dockerfile and the Compose file in real containers, and the manual's procedures for them, under traffic."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from roamcast.transport.version import package_version
from tests.integration.containers.project import STATIONS
from tests.integration.containers.stand_ins import ROOT
from tests.support.tools import find_tool, lacking
from tests.support.waiting import until

pytestmark = pytest.mark.long


def test_each_service_is_recreated_without_a_lost_or_repeated_message(project):
    project.check_out(ROOT)
    project.start()
    with project.traffic():
        for service in project.services:
            before = project.compose(f"ps --quiet {service}")
            project.compose(f"up --detach --force-recreate {service}")
            assert project.compose(f"ps --quiet {service}") not in ("", before)
            project.await_stations()
            project.await_answers(f"recreating {service}")
    assert project.sql("SHOW is_superuser") == "off"
    project.follow("operations/containers.md", "Check the deployment")


def test_a_certificate_is_renewed_a_station_returns_and_a_token_is_deleted(project):
    project.check_out(ROOT)
    project.start()
    with project.traffic():
        project.follow("operations/containers.md", "Renew the certificate")
        project.await_stations()
        project.shell("curl --fail --cacert secrets/api/api.crt https://127.0.0.1:8082/healthz")
        project.follow("operations/containers.md", "Remove a station")
        project.await_log("s3", "waiting: s3 is no longer a member")
        project.await_answers("a retirement")
        project.follow("operations/containers.md", "Bring a retired station back")
        project.await_log("s3", "joined: s3.2")
        project.await_stations()

    token = project.secret("login-token")
    project.enrol("phone-bob")
    for action in ("revoke", "erase"):
        assert project.request(f"/v1/hosts/phone-bob/{action}", token, {})[0] == 200
    project.follow("operations/containers.md", "Delete a token")
    until(lambda: {project.request("/v1/hosts", token, {}, api)[0] for api in (1, 2, 3)} == {401}, "401 everywhere")
    assert project.request("/v1/hosts/phone-ada", project.secret("admin-token"))[0] == 200


def start_release(version: str, commit: str, engine, project, home: Path) -> None:
    archive = subprocess.run([find_tool("git"), "archive", "--prefix=old/", commit], cwd=ROOT, capture_output=True)
    if archive.returncode:
        lacking(f"the commit of {version}", "use a clone with the whole history")
    subprocess.run(["tar", "-x"], cwd=home, input=archive.stdout, check=True)
    engine.build(home / "old", f"roamcast:{version}")
    project.check_out(home / "old")
    project.start()


def test_the_deployment_of_0_6_is_upgraded_by_one_command(engine, project, tmp_path):
    start_release("0.6.0", "c0dfb817", engine, project, tmp_path)
    with project.traffic():
        project.check_out(ROOT)
        project.follow("operations/containers.md", "Upgrade")
        project.await_stations()
        project.await_answers("the upgrade")
    for service in (*STATIONS, "api1", "api2", "api3", "relay"):
        assert package_version() in project.compose(f"exec -T {service} mss-station --version")
    project.follow("operations/containers.md", "Check the deployment")


def test_the_secrets_and_the_database_of_0_3_are_converted_as_the_manual_says(engine, project, tmp_path):
    start_release("0.3.0", "b0b2b997", engine, project, tmp_path)
    with project.traffic():
        assert project.sql("SHOW is_superuser") == "on"
        project.check_out(ROOT)
        project.follow("operations/containers.md", "Older secrets and databases")
        project.await_stations()
        project.await_answers("the upgrade")
        project.compose("exec -T postgres sh < demote-role.sh")
    assert project.sql("SHOW is_superuser") == "off"
    project.follow("operations/containers.md", "Check the deployment")
