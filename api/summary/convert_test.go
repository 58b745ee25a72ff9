package summary_test

import (
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/summary"
)

func TestRunWithoutTargetsFailsOnlyIfNoneMatched(t *testing.T) {
	for name, test := range map[string]struct {
		run        saltpeter.Run
		wantFailed bool
	}{
		"no match":    {saltpeter.Run{}, true},
		"unmatched":   {saltpeter.Run{Counts: saltpeter.Counts{saltpeter.Unmatched: 1}}, true},
		"maintenance": {saltpeter.Run{Counts: saltpeter.Counts{saltpeter.InMaintenance: 1}}, false},
		"busy":        {saltpeter.Run{Counts: saltpeter.Counts{saltpeter.Overlapping: 1}}, false},
		"canceled":    {saltpeter.Run{EndReason: saltpeter.ReasonCanceled}, false},
	} {
		test.run.State = saltpeter.RunNoTargets
		run := summary.RunOf(&test.run)
		if run.CountsAsFailed() != test.wantFailed || run.WasSkipped() == test.wantFailed {
			t.Errorf("%s: failed = %t, skipped = %t", name, run.CountsAsFailed(), run.WasSkipped())
		}
	}
}
