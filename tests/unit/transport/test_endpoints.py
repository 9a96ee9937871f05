"""Typed addresses are normalised or refused."""

from __future__ import annotations

import pytest

from roamcast.transport.identity.endpoints import BadEndpoint, normalise
from roamcast.transport.identity.toml_files import ENDPOINT


@pytest.mark.parametrize("form", ["{}:7001", "tcp://{}:7001", "TCP://{}:7001/", " {}:07001\n", "\xa0{}:7001"])
@pytest.mark.parametrize("host", ["127.0.0.1", "[::1]", "[fe80::1%eth0]", "localhost", "North.test.", "app_db-1"])
def test_usual_forms_have_one_normal_form(form: str, host: str) -> None:
    normal = normalise(form.format(host))
    assert normal == f"tcp://{host}:7001" == normalise(normal)
    assert ENDPOINT.fullmatch(normal), "stations of release 0.1.0 can read it"


@pytest.mark.parametrize("bind", [False, True])
@pytest.mark.parametrize(
    "host",
    [
        *("127.0.0.300", "127,0,0,1", "127.1", "010.0.0.1", "0x7f000001", "1.2.3.4.5"),
        *("::1", "[::1", "[::g]", "[127.0.0.1]", "[::1%\x1b]", "[]"),
        *("", "<south-ip>", "a b", "a\x1b", "a\0", "a\n", "a..b", "-a", "a-", "a;b", "u@a", "bücher.test"),
        *("a" * 64, "a." * 121),
    ],
)
def test_a_malformed_host_is_refused(host: str, bind: bool) -> None:
    with pytest.raises(BadEndpoint):
        normalise(f"tcp://{host}:7001", bind=bind)


@pytest.mark.parametrize("typed", ["a", "a:", "a:0", "a:65536", "a:*", "a:7\u0660", "udp://a:1", "a:1/path", "[::1]"])
def test_a_malformed_port_or_scheme_is_refused(typed: str) -> None:
    with pytest.raises(BadEndpoint, match="tcp://ADDRESS:PORT"):
        normalise(typed)


@pytest.mark.parametrize("host", ["*", "0.0.0.0", "[::]"])
def test_a_wildcard_is_only_for_binding(host: str) -> None:
    assert normalise(f"{host}:1", bind=True) == f"tcp://{host}:1"
    with pytest.raises(BadEndpoint, match="bind-hosts"):
        normalise(f"{host}:1")


@pytest.mark.parametrize(("host", "cause"), [("224.0.0.1", "multicast"), ("[fe80::1]", "link-local")])
def test_addresses_that_cannot_be_connected_to_are_refused(host, cause):
    with pytest.raises(BadEndpoint, match=cause):
        normalise(f"{host}:7001")
