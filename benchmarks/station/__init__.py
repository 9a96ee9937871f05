"""The costs of one station: the default benchmark, `--log`, `--restart`, `--sleeping` and `--erasure`."""
