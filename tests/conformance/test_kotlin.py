"""The Kotlin agent among the other agents, and its connections to real servers that refuse it."""

import re
from contextlib import closing

import pytest

from tests.conformance.agents import in_jvm
from tests.conformance.scene import Scene, expect_problem, new_group, texts
from tests.support import jvm
from tests.support.certificates import write_certificates
from tests.support.kotlin import need_tools
from tests.support.relays import RelayProcess


@pytest.fixture(scope="module")
def shared():
    need_tools()
    with new_group(3) as group:
        yield group


@pytest.mark.parametrize("kotlin", ["kotlin", pytest.param("kotlin-relay", marks=pytest.mark.long)])
def test_a_chain_through_three_languages_keeps_its_order(launchers, group, tmp_path, kotlin):
    """Each message answers the one before. Hosts rotate, so each is once behind the slow link that is overtaken."""
    stations = ["s1", "s2", "s3"]
    with (
        Scene(group, launchers("python")[0], tmp_path) as first,
        Scene(group, launchers("node")[0], tmp_path) as second,
        Scene(group, launchers(kotlin)[0], tmp_path) as third,
    ):
        hosts = [scene.host(station) for scene, station in zip((first, second, third), stations, strict=True)]
        for link in group.links.select("s1", "s3"):
            link.slow(0.1)
            first.callback(link.slow)
        chain = texts("link", 0, 18)
        for number, body in enumerate(chain):
            host = hosts[number % 3]
            if number:
                host.bodies_through(chain[number - 1])
            host.ask("move", station=stations[(number + number // 6) % 3])
            host.call("broadcast", body=body)
        assert [host.bodies_through(chain[-1]) for host in hosts] == [chain] * 3


def test_a_relay_with_tls_needs_a_trusted_certificate_for_its_name(group, tmp_path):
    write_certificates(tmp_path)  # both are for 127.0.0.1, and only "broker" becomes trusted
    store, password = tmp_path / "trusted.p12", "changeit"
    keytool = [jvm.java_home() / "bin/keytool", "-importcert", "-noprompt", "-storepass", password]
    jvm.run([*keytool, "-keystore", store, "-file", tmp_path / "broker.crt"])
    trust = (f"-Djavax.net.ssl.trustStore={store}", f"-Djavax.net.ssl.trustStorePassword={password}")

    def relay_port(name):
        stations = [f"--station={each.id}={each.hosts}" for each in group.stations]
        files = ("--certificate", tmp_path / f"{name}.crt", "--key", tmp_path / f"{name}.key")
        return scene.enter_context(closing(RelayProcess(tmp_path, *stations, *files))).port

    def through(address):
        return re.sub(r"ws://[^\"]*", f"wss://{address}", host.credential)

    with Scene(group, in_jvm("relay", *trust), tmp_path) as scene:
        host, trusted, untrusted = scene.enrolled(), relay_port("broker"), relay_port("client")
        expect_problem(host, through(f"127.0.0.1:{untrusted}"), "certificate is not trusted")
        expect_problem(host, through(f"localhost:{trusted}"), "certificate is for another name")
        host.call("open", credential=through(f"127.0.0.1:{trusted}"), acknowledge="auto")
        host.send(host, "x" * 200_000, "end")
        assert host.bodies_through("end") == ["x" * 200_000, "end"]


@pytest.mark.long
@pytest.mark.parametrize("route", ["direct", "relay"])
def test_a_wrong_station_key_is_named(group, tmp_path, route):
    with Scene(group, in_jvm(route), tmp_path) as scene:
        host = scene.enrolled()
        key = host.call("keys")["public"]
        expect_problem(host, re.sub(r'\bkey = "[^"]*"', f'key = "{key}"', host.credential), "wrong station key")
