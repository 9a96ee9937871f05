"""A host that is enrolled both at a released station and at a current one, and that runs a released agent."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from roamcast.mh_agent import generate_keys
from tests.compat.conftest import only
from tests.compat.deployment import Deployment
from tests.compat.releases import SINCE_0_3, V0_2


@pytest.mark.long
@pytest.mark.full("0.3.0")
@only(V0_2, *SINCE_0_3)
def test_the_established_host_stays_and_the_other_credential_works(released_code: Path, tmp_path: Path) -> None:
    keys = generate_keys()
    key = shlex.quote(f"--public-key={keys.public}")
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        released.create_group("ada")
        released.attach("ada", "north")
        released.stop("south")
        released.admin(f"hosts enrol north bob {key} --out first.toml")
        released.admin("hosts enrol north cy --out cy.toml")
        released.call("submit", "ada", "send", "bob", b"end")

        current.admin(f"hosts enrol south bob {key} --out bob.toml")
        current.start("south")
        code, _, errors = current.run("mss-station hosts enrol south cy --out other.toml")
        assert code == 2 and "already enrolled" in errors
        current.admin(f"hosts enrol south bob {key} --out bob.toml")
        current.admin("hosts enrol south di --out di.toml")
        assert "di" in released.admin("hosts list north").split()

        released.attach("bob", "south", secret_key=keys.secret)
        assert released.receive_until("bob", b"end") == []
        released.move("bob", "north")
