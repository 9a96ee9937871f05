"""The public import path of `ControlError`, which is defined in `mss_station.system.control`."""

from roamcast.mss_station.system.control import ControlError

__all__ = ["ControlError"]
