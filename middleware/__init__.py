"""The protocol cores, free of I/O, and the simulator that runs them."""

from roamcast.middleware import released_paths

released_paths.install()
