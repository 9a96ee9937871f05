"""Import path of release 0.1.0 for `ControlError`, which is defined in `mss_station.system.control`."""

from roamcast.mss_station.system.control import ControlError

__all__ = ["ControlError"]
