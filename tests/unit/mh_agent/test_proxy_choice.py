"""The proxy that an environment selects. Nothing is dialled."""

from __future__ import annotations

import os

import pytest

from roamcast.mh_agent.network import proxy_choice


@pytest.mark.parametrize(
    ("variables", "has_socks", "chosen"),
    [
        ({"HTTPS_PROXY": "web:3128"}, False, "http://web:3128"),
        ({"https_proxy": " ada:secret@web:3128\n"}, False, "http://ada:secret@web:3128"),
        ({"HTTPS_PROXY": "https://web", "SOCKS_PROXY": "other:1080"}, False, "https://web"),
        ({"HTTPS_PROXY": "https://web", "SOCKS_PROXY": "http://other:1080"}, True, "socks5h://other:1080"),
        ({"SOCKS_PROXY": "socks5://other:1080"}, False, "socks5://other:1080"),
        ({"HTTPS_PROXY": "web:1", "WSS_PROXY": "web:2"}, False, "http://web:2"),
        ({"HTTPS_PROXY": "web:3128", "NO_PROXY": ".invalid"}, False, None),
        ({"HTTP_PROXY": "web:3128"}, False, None),
    ],
)
def test_the_environment_chooses_unless_the_application_does(monkeypatch, variables, has_socks, chosen):
    monkeypatch.setattr(os, "environ", dict(variables))
    monkeypatch.setattr(proxy_choice, "find_spec", lambda _: has_socks)
    choices = [proxy_choice.choose_proxy("wss://relay.invalid", option) for option in (True, False, "http://own")]
    assert choices == [chosen, None, "http://own"]
    assert proxy_choice.choose_proxy("wss://[::1]:8080", True) is None
