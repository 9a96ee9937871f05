"""An open group of the latest release keeps its hosts' rights, and signs up nobody until its operator has decided."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from roamcast.mh_agent import generate_keys
from tests.compat.deployment import Deployment, request
from tests.support.apis import ADMIN, LOGIN, write_tokens

RIGHTS = ("may-send-direct", "may-broadcast", "may-see-presence", "topic-default")
DECISIONS = {
    "closed": ["config apply north open-signup"],
    "confirmed": [f"config set north settings/{name} '*'" for name in RIGHTS],
}


def serve_api(deployment: Deployment) -> int:
    write_tokens(deployment.home / "tokens")
    return deployment.serve("api", "api north --token-file tokens", "--listen")


def sign_up(api: int, name: str, key: str = "", token: str = LOGIN) -> tuple[int, str]:
    body = {"name": name, "public_key": key or generate_keys().public, "groups": ["riders"]}
    return request(api, "POST", "/v1/hosts", json.dumps(body), token)


def test_an_undecided_group_keeps_its_hosts_and_gives_an_enrol_token_no_name(
    released_code: Path, tmp_path: Path
) -> None:
    key = generate_keys().public
    with Deployment(tmp_path, released_code) as released, Deployment(tmp_path) as current:
        released.create_group("ada", "bob", stations=["north"])
        released.admin("host-groups add north trusted ada")
        released.admin(f"hosts enrol north early --out - --groups riders '--public-key={key}'")
        released.stop("north")
        current.start("north")
        api = serve_api(current)

        current.attach("bob", "north")
        current.call("submit", "bob", "broadcast", b"as before")
        current.call("submit", "bob", "send", "ada", b"as before")
        assert not current.query("hosts enrol north cyd --out cyd.toml")["trusted"]
        assert current.query("host-groups list north")["trusted"] == ["ada"]

        assert sign_up(api, "early", key)[0] == 201
        rekey = json.dumps({"public_key": generate_keys().public})
        assert request(api, "POST", "/v1/hosts/early/rekey", rekey, LOGIN)[0] == 200
        assert sign_up(api, "by-admin", token=ADMIN)[0] == 201
        for name, command in zip(RIGHTS, DECISIONS["confirmed"], strict=True):
            status, text = sign_up(api, "late")
            assert status == 403 and name in text and "config apply DIR open-signup" in text, text
            assert "late" not in current.admin("hosts list north")
            current.admin(command)
        assert sign_up(api, "late")[0] == 201


@pytest.mark.long("confirmed")
@pytest.mark.parametrize("decision", DECISIONS)
def test_an_operator_decides_with_the_released_commands(released_code: Path, tmp_path: Path, decision: str) -> None:
    with Deployment(tmp_path, released_code) as released, Deployment(tmp_path) as current:
        released.create_group(stations=["north"])
        for command in DECISIONS[decision]:
            released.admin(command)
        released.stop("north")
        current.start("north")
        assert sign_up(serve_api(current), "phone")[0] == 201
        assert not current.query("hosts enrol north ada --out ada.toml")["trusted"]
        current.attach("ada", "north")
        current.call("submit", "ada", "broadcast", b"hello", expect="refused" if decision == "closed" else "stored")
