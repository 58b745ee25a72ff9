# Searches for bugs with seeds that differ each night, and checks that the tests still catch the known ones.
name: nightly
on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  search:
    strategy:
      fail-fast: false
      matrix:
        arguments: # FIRST is replaced with the night's first seed
          - sim-week SEED=FIRST
          - sim FROM=FIRST
          - untidy FROM=FIRST
          - mutations
          - fuzz SECONDS=60
    runs-on: ubuntu-24.04
    timeout-minutes: 300 # longer than the targets' own limits, which print where a test hangs
    container:
      image: golang:1.27-bookworm
      options: --init
    env:
      ARGUMENTS: ${{ matrix.arguments }}
    steps:
      - uses: actions/checkout@v6
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - shell: bash
        run: |
          read -ra arguments <<< "${ARGUMENTS/FIRST/$(date -u +%y%m%d)0000}"
          repeat="make ${arguments[*]}"
          [ "${arguments[0]}" != fuzz ] || repeat="make test, with the artifact fuzz-inputs unpacked into the checkout"
          make "${arguments[@]}" || { echo "::error::To repeat this, run: $repeat"; exit 1; }
      # The fuzzer saves an input that failed in its package, where "go test" repeats it.
      - if: failure() && startsWith(matrix.arguments, 'fuzz')
        uses: actions/upload-artifact@v5
        with:
          name: fuzz-inputs
          path: "**/testdata/fuzz"
