package fsm_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/storage/entry"
	"github.com/syscollective/saltpeter/internal/test/pinned"
)

// newestReleasedRules is the highest version of the rules that has a file in testdata/rules.
const newestReleasedRules = 9

// If this test fails, old and new nodes would reach different states from one log. Put the change behind unreleased
// rules, and never record a released version again.
func TestReleasedRulesAreUnchanged(t *testing.T) {
	for version := range newestReleasedRules + 1 {
		t.Run(fmt.Sprint("rules", version), func(t *testing.T) {
			t.Parallel()
			for i, log := range recordedLogs(t, version) {
				t.Run(fmt.Sprint("log", i), func(t *testing.T) {
					// Snapshots take most of the time, so all are compared only to locate a difference.
					const snapshotInterval = 16
					if firstDifference(t, log, snapshotInterval) != "" {
						t.Error(firstDifference(t, log, 1))
					}
				})
			}
		})
	}
}

func TestEveryReleasedCommandIsRecorded(t *testing.T) {
	newestReleased := fsm.NewestCode
	if rules := fsm.AllRules(); len(rules) > newestReleasedRules {
		newestReleased = rules[newestReleasedRules].Code() - 1
	}

	isRecorded := make(map[fsm.Code]bool)
	for version := range newestReleasedRules + 1 {
		for _, log := range recordedLogs(t, version) {
			for _, data := range log.Entries {
				for _, encoded := range splitEntry(t, data) {
					isRecorded[fsm.Code(encoded[0])] = true
				}
			}
		}
	}

	for code := fsm.Code(1); code <= newestReleased; code++ {
		if !isRecorded[code] {
			t.Errorf("no recorded log has command %d; add it to internal/test/pinned/generate", code)
		}
	}
}

func recordedLogs(t *testing.T, version int) []pinned.Log {
	t.Helper()
	logs, err := pinned.ReadFile(fmt.Sprintf("testdata/rules/%d.gob.gz", version))
	if err != nil || len(logs) == 0 {
		t.Fatalf("read %d logs: %v", len(logs), err)
	}
	return logs
}

func splitEntry(t *testing.T, data []byte) [][]byte {
	t.Helper()
	commands, err := entry.SplitCommands(data)
	if err != nil {
		t.Fatal(err)
	}
	return commands
}

// firstDifference replays a log, and describes the first entry whose hashes differ from the recorded ones. It returns
// "" if there is none.
func firstDifference(t *testing.T, log pinned.Log, snapshotInterval int) string {
	t.Helper()
	wantsSnapshot := func(i int) bool { return (len(log.Entries)-1-i)%snapshotInterval == 0 }
	got, err := pinned.Replay(log.Entries, wantsSnapshot)
	if err != nil {
		t.Fatal(err)
	}

	want := log.Hashes
	for i, data := range log.Entries {
		var differing []string
		if got.Results[i] != want.Results[i] {
			differing = append(differing, "result")
		}
		if got.Events[i] != want.Events[i] {
			differing = append(differing, "events")
		}
		from, to := i*pinned.SnapshotHashBytes, (i+1)*pinned.SnapshotHashBytes
		if wantsSnapshot(i) && !bytes.Equal(got.Snapshots[from:to], want.Snapshots[from:to]) {
			differing = append(differing, "snapshot")
		}
		if len(differing) > 0 {
			return fmt.Sprintf("entry %d differs from the release in %v:%s", i+1, differing, describeEntry(t, data))
		}
	}
	return ""
}

func describeEntry(t *testing.T, data []byte) string {
	t.Helper()
	var text string
	for _, encoded := range splitEntry(t, data) {
		env, command, err := fsm.Decode(encoded)
		if err != nil {
			t.Fatal(err)
		}
		text += fmt.Sprintf("\n%T at %d: %.300s", command, env.Millis, fmt.Sprintf("%+v", command))
	}
	return text
}
