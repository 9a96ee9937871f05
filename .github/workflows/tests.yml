# This workflow passes actionlint, but has never run on GitHub.
name: Tests

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # The full tier runs for every change, as root, to fetch the programs that tests need and to mount small volumes.
  suite:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: ./.github/actions/toolchains
      - run: sudo env "PATH=$PATH" bash .ci/run
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: results
          path: build/results/

  # The release check runs weekly and on request, also as root.
  release:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        part: [audit, agents, benchmarks, rest]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some tests build earlier releases
      - uses: ./.github/actions/toolchains
      - uses: gradle/actions/setup-gradle@v5
        with:
          gradle-version: 9.3.1
      - name: Container and Android tools
        run: |
          sudo apt-get update
          sudo apt-get install -y podman netavark aardvark-dns catatonit debootstrap debian-archive-keyring
          sudo apt-get install -y aapt apksigner zipalign strace
          sudo ln -sf /usr/libexec/docker/cli-plugins/docker-compose /usr/local/bin/docker-compose
      - run: sudo env "PATH=$PATH" python3 dev.py test --release ${{ matrix.part }} --install-system-packages
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: results-${{ matrix.part }}
          path: build/results/

  # The quick tier as an ordinary user.
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
      - run: python3 dev.py test
