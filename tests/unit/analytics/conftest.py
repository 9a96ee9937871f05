"""The modules of this folder are found by each other."""

from __future__ import annotations
