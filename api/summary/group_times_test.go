package summary

import (
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestMachineThatWasNeverLaunchedHasNoDuration(t *testing.T) {
	for _, state := range []model.TargetState{model.NotStarted, model.Killed} {
		var group api.MachineGroup
		addMachineToGroup(&group, &model.Target{State: state, EndedMillis: 1_800_000_000_000})
		if group.MinMillis != 0 || group.MaxMillis != 0 {
			t.Errorf("%v: durations = %d to %d ms, want none", state, group.MinMillis, group.MaxMillis)
		}
	}
}

func TestMergedGroupHasEarliestStartAndShortestSilence(t *testing.T) {
	newGroup := func(millis int64) *machineGroup {
		return &machineGroup{Started: api.Time(millis), SilentMillis: millis}
	}
	for _, tc := range []struct{ first, second, want int64 }{{2, 1, 1}, {1, 2, 1}, {0, 2, 2}, {2, 0, 2}, {0, 0, 0}} {
		group := newGroup(tc.first)
		group.merge(newGroup(tc.second))
		if int64(group.Started) != tc.want || group.SilentMillis != tc.want {
			t.Errorf("%+v: started = %d, silent = %d", tc, group.Started, group.SilentMillis)
		}
	}
}
