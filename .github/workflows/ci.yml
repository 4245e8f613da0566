# Runs `.ci/run`; see "CI" in CONTRIBUTING.md. This workflow passes actionlint, but has not run on GitHub.
name: CI

on:
  push:
    branches: [main]
    tags: ["v[0-9]*"]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

# A new commit cancels the run of its pull request. Every other run finishes, because each tests a different sample.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    # This leaves room for a full run on two slow cores, and for the reruns of failed tests.
    timeout-minutes: 180
    container:
      # The scripts install Debian 12's packages as root. This image already has git, which the checkout needs to fetch
      # the history, and a compiler for the dependencies that have no wheel for this Python.
      image: buildpack-deps:bookworm
      # --privileged: system tests create network namespaces and mount file systems.
      # --init: an orphaned process must be reaped, or a test that waits for its end would still find it.
      # --shm-size: tests keep server data in /dev/shm if it has room, and it has only 64 MB by default.
      # --sysctl: some tests listen on ::1.
      options: --privileged --init --shm-size=4g --sysctl net.ipv6.conf.all.disable_ipv6=0
    env:
      LANG: C.UTF-8
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The tests run earlier releases from their commits, and the seed is the number of commits.
          persist-credentials: false
      - name: Let root use the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install Python, because Debian 12's is too old
        run: |
          micromamba create -q -y -p /opt/python -c conda-forge "python=$(cat .python-version)"
          echo /opt/python/bin >>"$GITHUB_PATH"
      - name: Short run
        if: github.ref_type != 'tag' && github.event_name != 'workflow_dispatch'
        run: .ci/run
      - name: Full run
        if: github.ref_type == 'tag' || github.event_name == 'workflow_dispatch'
        run: .ci/run --full
