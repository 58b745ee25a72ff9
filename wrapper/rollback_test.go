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
			spec.TickKey = step.slot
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

func TestRestoredClusterSharesSlotsWithItsOrigin(t *testing.T) {
	base := t.TempDir()
	memoryOf := func(cluster string) runfiles.StartedRuns {
		return runfiles.StartedRuns(base + "/" + cluster + "/m1/started")
	}
	run := func(origin, slot string) (hasRun bool) {
		synctest.Test(t, func(t *testing.T) {
			spec := defaultSpec()
			spec.OriginCluster = origin
			spec.TickKey = slot
			spec.Epoch = 7
			f := newSessionFixture(t, 1, printThenExit("ran", time.Second, 0), spec)
			f.deps.startedRuns = memoryOf(testCluster)
			f.start(t)
			f.waitForExit(t, time.Minute)
			hasRun = string(f.firstTarget().out) == "ran"
		})
		return hasRun
	}

	if !run("old", "dawn") || memoryOf("old").ClaimSlot("dawn", 1) {
		t.Error("the copy was first, but didn't get the slot alone")
	}
	if !memoryOf("old").ClaimSlot("noon", 1) || run("old", "noon") {
		t.Error("the original was first, but didn't get the slot alone")
	}
	if !run(testCluster, "noon") {
		t.Error("an unrelated cluster didn't get a slot of its own")
	}
}
