#!/bin/sh
# Usage: record.sh VERSION COMMIT
#
# Records random logs for a version of the rules, with the hashes that the release at COMMIT computes for them.
# Version 0 was recorded with 78eab0a, 1 and 2 with 0a89896, 3 and 4 with 043a218, 5 with 24376b6, 6 with d080422,
# 7 with 19fe39c, 8 with 3ee0a09, and 9 with d37ddb10.
set -eu

cd "$(git rev-parse --show-toplevel)"
release=$(mktemp -d)
trap 'rm -rf "$release"' EXIT

git archive "$2" | tar -x -C "$release"
rm -rf "$release/internal/test/pinned"
cp -r internal/test/pinned "$release/internal/test"

go run ./internal/test/pinned/generate "$1" "$release/logs"
go=$(integration/find-go "$release")
"$go" run -C "$release" ./internal/test/pinned/hash logs
cp "$release/logs" "fsm/testdata/rules/$1.gob.gz"
