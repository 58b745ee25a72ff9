package summary_test

import (
	"testing"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestRunWithoutTargetsFailsOnlyIfNoneMatched(t *testing.T) {
	for name, test := range map[string]struct {
		run        model.Run
		wantFailed bool
	}{
		"no match":    {model.Run{}, true},
		"unmatched":   {model.Run{Counts: model.Counts{model.Unmatched: 1}}, true},
		"maintenance": {model.Run{Counts: model.Counts{model.InMaintenance: 1}}, false},
		"busy":        {model.Run{Counts: model.Counts{model.Overlapping: 1}}, false},
		"canceled":    {model.Run{EndReason: model.ReasonCanceled}, false},
	} {
		test.run.State = model.RunNoTargets
		run := summary.RunOf(&test.run)
		if run.CountsAsFailed() != test.wantFailed || run.WasSkipped() == test.wantFailed {
			t.Errorf("%s: failed = %t, skipped = %t", name, run.CountsAsFailed(), run.WasSkipped())
		}
	}
}
