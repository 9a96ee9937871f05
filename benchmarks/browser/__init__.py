"""The benchmark of `--web`."""
