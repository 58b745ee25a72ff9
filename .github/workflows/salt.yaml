# Runs the tests with real Salt on the newest release of each major version. A new release can break Saltpeter although
# nothing has changed here, so the versions are looked up instead of pinned.
name: salt
on:
  schedule:
    - cron: "43 4 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  newest:
    strategy:
      fail-fast: false
      matrix:
        major: ["3006", "3007", "3008"]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The quickstart's test needs namespaces and overlay mounts.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    env:
      INSTALL_MISSING: "1"
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the packages' version comes from the tags
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2 # .ci/needs installs PowerShell with it
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/needs root salt powershell
      - name: Test the newest Salt ${{ matrix.major }}
        env:
          MAJOR: ${{ matrix.major }}
        run: |
          version=$(integration/salt/rig.py newest "$MAJOR")
          echo "Salt $version" | tee -a "$GITHUB_STEP_SUMMARY"
          make integration VERSION_SALT="$version"
