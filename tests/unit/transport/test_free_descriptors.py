"""Checking for free descriptors leaves none open."""

from __future__ import annotations

import os

from roamcast.transport.free_descriptors import require_free


def test_nothing_stays_open_if_os_close_is_postponed_as_under_gevent(monkeypatch):
    def open_null_devices() -> int:
        return sum(os.path.realpath(f"/dev/fd/{name}") == os.devnull for name in os.listdir("/dev/fd"))

    before = open_null_devices()
    with monkeypatch.context() as patched:
        patched.setattr(os, "close", lambda descriptor: None)
        require_free(10)
    assert open_null_devices() == before
