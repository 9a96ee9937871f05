"""Sample sizes of randomised tests."""

import os


def sample_size(default: int, soak: int) -> int:
    """Return `default` under the fixed seed, and the larger `soak` when ROAMCAST_SEED chooses another one."""
    return default if (os.environ.get("ROAMCAST_SEED") or "0") == "0" else soak
