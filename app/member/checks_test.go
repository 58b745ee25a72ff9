package member

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestProblemOutlastsOnlyShortGaps(t *testing.T) {
	alert := model.Alert{Kind: model.AlertDisk, Name: "n1"}
	broken := api.Health{Checks: []api.Check{{Level: api.LevelFail, Alert: &alert}, {Level: api.LevelWarn}}}
	var admin ClusterAdmin
	observe := func(second int64, result api.Health) int64 {
		admin.checked.Store(admin.lastCheck().next(result, time.Unix(second, 0)))
		return admin.CauseSince(alert).Unix()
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

func TestMissingReserveIsTimedForEachNode(t *testing.T) {
	var admin ClusterAdmin
	var result api.Health
	for second, name := range []string{"n1", "n2"} {
		members := []api.ClusterMember{{Name: name, State: "unreachable"}}
		result = health.CheckCluster(&api.Cluster{Leader: "n3", Voters: 3, Members: members}, nil, nil)
		admin.checked.Store(admin.lastCheck().next(result, time.Unix(int64(second), 0)))
	}

	alerts := health.AlertsOf(result.Checks)
	i := slices.IndexFunc(alerts, func(a model.Alert) bool { return a.Kind == model.AlertQuorum })
	var got []int64
	for _, cause := range health.CausesOf(alerts[i]) {
		got = append(got, admin.CauseSince(cause).Unix())
	}
	if !slices.Equal(got, []int64{0, 1}) {
		t.Errorf("the causes began at %v, want 0 for the alert and 1 for n2", got)
	}
}
