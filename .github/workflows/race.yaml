# Runs all packages under the race detector, which takes too long for every change.
name: race
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  race:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: golang:1.26-bookworm # runs as root and has Python, so the tests that need them are not skipped
    steps:
      - uses: actions/checkout@v6
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make race
