package summary

import (
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

func TestMachineThatWasNeverLaunchedHasNoDuration(t *testing.T) {
	for _, state := range []saltpeter.TargetState{saltpeter.NotStarted, saltpeter.Killed} {
		var group api.MachineGroup
		addMachineToGroup(&group, &saltpeter.Target{State: state, EndedMillis: 1_800_000_000_000})
		if group.MinMillis != 0 || group.MaxMillis != 0 {
			t.Errorf("%v: durations = %d to %d ms, want none", state, group.MinMillis, group.MaxMillis)
		}
	}
}
