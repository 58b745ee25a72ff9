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
		key  string
		runs bool
	}{{"a", true}, {"b", true}, {"a", false}, {"", true}, {"", true}} {
		synctest.Test(t, func(t *testing.T) {
			spec := defaultSpec()
			spec.StartKey = step.key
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
