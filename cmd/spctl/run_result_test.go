package main

import (
	"maps"
	"testing"

	"github.com/syscollective/saltpeter/api"
)

func TestFormatRunResult(t *testing.T) {
	type counts = map[string]int
	for _, test := range []struct {
		state  string
		counts counts
		want   string
	}{
		{"ok", counts{"counted": 3, "ok": 3, "maintenance": 2}, "ok on 3 of 5, 2 skipped"},
		{"ok", counts{"counted": 1, "ok": 1, "overlap": 1, "unmatched": 1}, "ok on 1 of 3, 2 skipped"},
		{"ok", counts{"counted": 3, "ok": 3}, "ok on 3"},
		{"running", counts{"started": 1, "maintenance": 2}, "running, 0 of 3 done, 2 skipped"},
		{"ok", counts{"counted": 40, "ok": 38, "failed": 2}, "ok on 38 of 40"},
		{"ok", counts{"counted": 2, "ok": 2, "unreachable": 1, "ignored": 1}, "ok on 2"},
		{"failed", counts{"counted": 3, "failed": 3}, "failed on 3 of 3"},
		{"failed", counts{"counted": 40, "ok": 38, "failed": 1, "lost": 1}, "failed on 2 of 40"},
		{"failed", counts{"counted": 3, "failed": 1, "not-started": 2}, "failed on 1 of 3, 2 not started"},
		{"failed", counts{"counted": 9, "ok": 2, "failed": 1, "not-started": 6}, "failed on 1 of 9, 6 not started"},
		{"failed", counts{"counted": 3, "ok": 2, "not-started": 1}, "failed with 1 of 3 not started"},
		{"killed", counts{"counted": 3, "ok": 1, "killed": 2}, "killed on 2 of 3"},
		{"killed", counts{"counted": 3, "failed": 1, "killed": 2}, "killed on 2 of 3, 1 failed"},
		{"failed", counts{"counted": 2, "ok": 1, "killed": 1, "maintenance": 1}, "failed on 1 of 3, 1 skipped"},
		{"killed", counts{}, "killed"},
		{"running", counts{"counted": 1, "failed": 1, "started": 1, "waiting": 1}, "running, 1 of 3 done"},
		{"running", counts{"started": 1}, "running"},
		{"no-targets", counts{"maintenance": 2}, "no-targets"},
	} {
		for key, count := range maps.Clone(test.counts) {
			if key != "counted" && key != "ignored" {
				test.counts["total"] += count
			}
		}
		if got := formatRunResult(&api.Run{State: test.state, Counts: test.counts}); got != test.want {
			t.Errorf("%s %v: got %q, want %q", test.state, test.counts, got, test.want)
		}
	}
}
