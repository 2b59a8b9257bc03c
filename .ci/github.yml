# To test a fork on GitHub, copy this file to .github/workflows/ci.yml. It passes actionlint, but has not run there.
name: CI
on: [push, pull_request]
permissions:
  contents: read
jobs:
  linux:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: python:3.15-bookworm
      options: --privileged --init --shm-size 2g  # for network namespaces and FUSE
    steps:
      - run: apt-get update && apt-get install --yes build-essential ca-certificates curl git jq procps
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0  # the upgrade tests run earlier releases
      - run: git config --system --add safe.directory "$PWD"
      - run: .ci/run
  portable:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    env:
      QAEXCHANGE_COMPILED: "no"
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: python -m pip install -c constraints.txt uv
      - run: python -m uv venv --python 3.15
      - run: python -m uv pip install --python .venv -c constraints.txt ".[dev]"
      - run: python -m uv run --no-project --python .venv python -m pytest
