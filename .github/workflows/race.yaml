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
    container: golang:1.26-bookworm # has root and Python, which some tests need
    steps:
      - uses: actions/checkout@v6
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make race
