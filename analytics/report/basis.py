"""The former import path of `summary.basis`."""

from roamcast.analytics.report.summary import basis

__all__ = ["basis"]
