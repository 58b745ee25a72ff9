package member

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

func TestProblemOutlastsOnlyShortGaps(t *testing.T) {
	alert := saltpeter.Alert{Kind: saltpeter.AlertDisk, Name: "n1"}
	broken := api.Health{Checks: []api.Check{{Level: api.LevelFail, Alert: &alert}, {Level: api.LevelWarn}}}
	var admin ClusterAdmin
	observe := func(second int64, result api.Health) int64 {
		admin.checked.Store(admin.lastCheck().next(result, time.Unix(second, 0)))
		return admin.ProblemSince(alert).Unix()
	}

	observe(100, broken)
	observe(110, api.Health{})
	afterShortGap := observe(112, broken)
	observe(130, api.Health{})
	afterLongGap := observe(132, broken)

	if afterShortGap != 100 || afterLongGap != 132 || len(admin.FailedChecks()) != 1 {
		t.Errorf("the problem began at %d and %d, want 100 and 132; failed: %+v",
			afterShortGap, afterLongGap, admin.FailedChecks())
	}
}
