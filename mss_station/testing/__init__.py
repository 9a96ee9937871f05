"""Real stations and agents for an application's tests. See docs/applications/testing.md.

The package needs the `station` extra and no test framework. Only the names in `__all__` are public.
"""

from roamcast.mss_station.system.supported import check_posix

try:
    from roamcast.mss_station.testing.group import LocalGroup
    from roamcast.mss_station.testing.local_relay import LocalRelay
    from roamcast.mss_station.testing.local_station import LocalStation
    from roamcast.mss_station.testing.waiting import GroupError, wait_for
except ModuleNotFoundError:
    check_posix()
    raise

__all__ = ["GroupError", "LocalGroup", "LocalRelay", "LocalStation", "wait_for"]
