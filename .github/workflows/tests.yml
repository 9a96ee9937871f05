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
  # The full tier for a change; the long tier weekly and on request. Both run as root, to fetch the programs
  # that tests need and to mount small volumes.
  suite:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # a container test builds the previous release
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - name: Full tier
        if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: sudo env "PATH=$PATH" bash .ci/run
      - name: Container and Android tools
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: |
          sudo apt-get update
          sudo apt-get install -y podman netavark aardvark-dns catatonit debootstrap debian-archive-keyring
          sudo apt-get install -y aapt apksigner zipalign
          sudo ln -sf /usr/libexec/docker/cli-plugins/docker-compose /usr/local/bin/docker-compose
      - name: Long tier
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: sudo env "PATH=$PATH" ROAMCAST_TOOLS=required python3 dev.py test --long --install-system-packages
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: results
          path: build/results/

  # The agent with its base install, and the quick tier as an ordinary user.
  pythons:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - { python: "3.13", environment: agent-py313 }
          - { python: "3.15", environment: agent-py315 }
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: python3 dev.py test -e ${{ matrix.environment }},tiers
