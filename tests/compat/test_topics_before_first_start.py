"""A station that joins a released group adds topics before its first start."""

from __future__ import annotations

import pytest

from tests.compat.conftest import only
from tests.compat.deployment import Deployment, endpoint_options, wait
from tests.compat.releases import SINCE_0_4


@pytest.mark.long
@only(*SINCE_0_4)
def test_a_released_peer_gets_the_new_topic_and_keeps_its_own(released_code, tmp_path):
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:

        def weather():
            return [line.split() for line in released.admin("config list north").splitlines() if "weather" in line]

        released.create_group(stations=["north"])
        before = weather()
        current.admin(f"join south {released.query('invite north')['token']} --id south {endpoint_options()}")
        for topic in ("weather", "news"):
            current.admin(f"topics add south {topic} --send bob --receive bob")
        current.start("south")
        wait(lambda: "topics/news/receive" in released.admin("config list north"), "north has the new topic")
        assert len(before) == 2
        assert weather() == before
