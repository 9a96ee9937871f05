"""A station catches up with a released one, and retires in its favour. Stations of 0.4.0 send no end marks."""

from __future__ import annotations

import pytest

from tests.compat.conftest import only
from tests.compat.deployment import Deployment, wait
from tests.compat.releases import SINCE_0_4

MEMBERS = " ".join(f"phone-{number}" for number in range(1_500))


@pytest.mark.long
@pytest.mark.full("0.4.0")
@only(*SINCE_0_4)
def test_the_whole_configuration_passes_in_both_directions(released_code, tmp_path):
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:

        def groups_are_equal():
            return current.query("host-groups list north") == current.query("host-groups list south")

        released.create_group()
        released.stop("south")
        released.admin(f"host-groups add north first {MEMBERS}")
        current.start("south")
        current.admin("health south --wait 60")
        assert groups_are_equal()

        released.stop("north")
        current.admin(f"host-groups add south second {MEMBERS}")
        current.admin("stations retire south south --heir north")
        released.start("north")
        wait(lambda: "retired" in released.admin("stations list north"), "south has retired")
        assert groups_are_equal()
