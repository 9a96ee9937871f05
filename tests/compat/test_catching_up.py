"""A station catches up with a released one, which sends no end marks, and retires in its favour."""

from __future__ import annotations

from tests.compat.deployment import Deployment, wait
from tests.compat.releases import V0_4

MEMBERS = " ".join(f"phone-{number}" for number in range(1_500))


def test_the_whole_configuration_passes_in_both_directions(code_of, tmp_path):
    with Deployment(tmp_path) as current, Deployment(tmp_path, code_of(V0_4)) as released:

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
