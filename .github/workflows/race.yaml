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
    container:
      image: golang:1.27-bookworm # has Python, which some tests need
      options: --privileged # for the tests of ptrace and users
    steps:
      - uses: actions/checkout@v6
      - run: make race
      - run: make race PKG=./wrapper/... TESTFLAGS='-tags=system -skip="Budgets|SaltPython"'
