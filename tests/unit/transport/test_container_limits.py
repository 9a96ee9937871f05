"""The memory limit in the layouts that systemd and container engines give to control groups."""

from __future__ import annotations

import pytest

from roamcast.transport.container_limits import memory_limit

V1, V2 = "cgroup cgroup rw,cpu,memory", "cgroup2 cgroup2 rw"
V1_UNLIMITED = "9223372036854771712"
CASES = {
    "container": ("0::/", V2, "/", {"memory.max": "500"}, 500),
    "unlimited": ("0::/a", V2, "/", {"a/memory.max": "max", "a/memory.stat": "anon 7"}, None),
    "throttled": ("0::/a", V2, "/", {"a/memory.high": "300", "a/memory.max": "max"}, 300),
    "throttled first": ("0::/a/b", V2, "/", {"a/memory.high": "300", "a/b/memory.max": "500"}, 300),
    "ended first": ("0::/a", V2, "/", {"a/memory.high": "700", "a/memory.max": "500"}, 500),
    "ancestor": ("0::/a/b:c", V2, "/", {"a/memory.max": "300", "a/b:c/memory.max": "500"}, 300),
    "own group": ("0::/a/b:c", V2, "/", {"a/memory.max": "700", "a/b:c/memory.max": "500", "d/memory.max": "1"}, 500),
    "outside the namespace": ("0::/../b", V2, "/", {"memory.max": "500"}, None),
    "mount of another group": ("0::/ab", V2, "/a", {"memory.max": "500"}, None),
    "v1 container": ("4:cpu,memory:/docker/a\n0::/", V1, "/docker/a", {"memory.limit_in_bytes": "500"}, 500),
    "v1 nested": ("4:cpu,memory:/docker/a/b", V1, "/docker/a", {"b/memory.limit_in_bytes": "400"}, 400),
    "v1 unlimited": ("4:cpu,memory:/", V1, "/", {"memory.limit_in_bytes": V1_UNLIMITED}, None),
    "v1 hidden ancestor": ("4:cpu,memory:/a", V1, "/a", {"memory.stat": "rss 7\nhierarchical_memory_limit 300"}, 300),
    "nonsense": ("nonsense\n0::/", V2, "/", {"memory.max": "-1"}, None),
}


@pytest.mark.parametrize(("groups", "kind", "root", "files", "limit"), CASES.values(), ids=list(CASES))
def test_the_lowest_limit_of_the_group_and_its_ancestors_counts(tmp_path, groups, kind, root, files, limit):
    mount = tmp_path / "control groups"
    for name, text in files.items():
        (mount / name).parent.mkdir(parents=True, exist_ok=True)
        (mount / name).write_text(f"{text}\n")
    escaped = str(mount).replace(" ", r"\040")
    (tmp_path / "cgroup").write_text(f"{groups}\n")
    (tmp_path / "mountinfo").write_text(f"1 0 8:1 / / rw - ext4 sda rw\n2 1 0:9 {root} {escaped} rw shared:4 - {kind}")
    assert memory_limit(tmp_path) == limit


def test_a_system_without_control_groups_has_no_limit(tmp_path):
    assert memory_limit(tmp_path) is None
