package wrapper

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/wrapper/internal/runfiles"
)

func TestMachineRefusesRunThatItHasStarted(t *testing.T) {
	memory := runfiles.StartedRuns(t.TempDir() + "/started")
	for _, step := range []struct {
		key, slot string
		epoch     uint64
		runs      bool
	}{
		{"a", "", 1, true}, {"b", "", 1, true}, {"a", "", 1, false}, {"", "", 1, true}, {"", "", 2, true},
		{"c", "noon", 2, true}, {"d", "noon", 1, false}, {"retry of c", "noon", 2, true}, {"e", "night", 1, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			spec := defaultSpec()
			spec.StartKey = step.key
			spec.Slot = step.slot
			spec.Epoch = step.epoch
			f := newSessionFixture(t, 1, printThenExit("ran", time.Second, 0), spec)
			f.deps.startedRuns = memory

			f.start(t)
			f.waitForExit(t, time.Minute)

			if got := f.firstTarget(); (string(got.out) == "ran") != step.runs || got.final.Repeated == step.runs {
				t.Errorf("%+v: output %q and final update %+v", step, got.out, got.final)
			}
		})
	}
}
