name: Toolchains
description: Install the languages that the tests need.
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        # The last version becomes `python3`.
        python-version: |
          3.14
          3.15
    - uses: actions/setup-node@v5
      with:
        node-version: 26
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - uses: stCarolas/setup-maven@v5
      with:
        maven-version: 3.10.3
