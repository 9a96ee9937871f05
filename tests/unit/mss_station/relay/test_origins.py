"""A relay with `--origin` admits React Native, which sends the relay's own origin, but no foreign page."""

import pytest
from websockets.datastructures import Headers

from roamcast.mss_station.relay.server import is_allowed


@pytest.mark.parametrize(
    ("origin", "hosts", "expected"),
    [
        ("https://app.example.org", [], True),
        ("https://Relay.example.org", ["relay.example.org"], True),
        ("https://relay.example.org:443", ["relay.example.org"], True),
        ("http://10.0.2.2:7080", ["10.0.2.2:7080"], True),
        ("http://[::1]:7080", ["[::1]:7080"], True),
        ("http://localhost:7080", ["localhost:7080"], True),
        ("http://rebound.example:7080", ["rebound.example:7080"], False),
        ("http://localhost:3000", ["localhost:7080"], False),
        ("https://other.example", ["relay.example.org"], False),
        ("https://other.example", ["other.example", "relay.example.org"], False),
        ("https://relay.example.org", [], False),
        ("http://[", ["["], False),
        ("null", [""], False),
    ],
)
def test_an_origin(origin, hosts, expected):
    headers = Headers([("Origin", origin), *(("Host", host) for host in hosts)])
    assert is_allowed(headers, ["https://app.example.org"]) is expected
    assert is_allowed(headers, [])
