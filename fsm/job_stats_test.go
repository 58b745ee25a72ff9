package fsm

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// finishAfter ends the launched machines with the given exit codes after some seconds, and returns the end time.
func (h *harness) finishAfter(seconds int64, launch *model.Launch, codes ...int) (endMillis int64) {
	h.t.Helper()
	h.now += seconds * 1000
	h.endTargets(launch, codes...)
	return h.now
}

// assertJobStats checks the last success and last duration of job j.
func (h *harness) assertJobStats(after string, successMillis, durationSeconds int64) {
	h.t.Helper()
	got := h.jobStatus("j")
	if got.LastSuccessMillis != successMillis || got.LastDurationMillis != durationSeconds*1000 {
		h.t.Errorf("after %s: last success %d and duration %d ms, want %d and %d s",
			after, got.LastSuccessMillis, got.LastDurationMillis, successMillis, durationSeconds)
	}
}

func TestJobStatsWithRunsOnSomeMachines(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	h.finishAfter(1, h.launchManually("j", []string{"m1"}), 0)
	h.assertJobStats("a trial on one machine", 0, 0)
	success := h.finishAfter(10, h.launchManually("j", nil, "m1", "m2", "m3"), 0, 0, 0)
	h.assertJobStats("a success", success, 10)
	h.finishAfter(20, h.launchManually("j", nil, "m1", "m2", "m3"), 0, 1, 1)
	h.assertJobStats("a failure", success, 20)
	h.finishAfter(1, h.launchManually("j", []string{"m2"}), 0)
	h.assertJobStats("a fix of one failed machine", success, 20)
	fixed := h.finishAfter(1, h.launchManually("j", []string{"m3"}), 0)
	h.assertJobStats("a fix of the last failed machine", fixed, 20)
}

func TestJobStatsIgnoreRunThatSkipsHangingMachine(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.OverlapScope = model.OverlapMachine
	h.configure(model.DefaultSettings(), j)
	h.finishAfter(1, h.launchManually("j", nil, "m1", "hanging"), 0)
	h.finishAfter(1, h.launchManually("j", nil, "m1", "hanging"), 0)
	h.assertJobStats("a run that skipped a busy machine", 0, 0)
}

func TestJobStatsWithRetries(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.Retry = model.Retry{Times: 2, Delay: time.Second}
	h.configure(model.DefaultSettings(), j)
	retry := func(failed *model.Launch) *model.Launch {
		h.now += 1000
		_, launch := h.launchRetry(failed.Run)
		return launch
	}
	first := h.launchManually("j", nil, "m1", "m2")
	h.finishAfter(2, first, 1, 1)
	second := retry(first)
	h.finishAfter(30, second, 0, 1)
	h.assertJobStats("a retry on all machines", 0, 30)
	success := h.finishAfter(5, retry(second), 0)
	h.assertJobStats("a retry on one machine", success, 30)
}

func TestJobStatsIgnoreKilledAndEmptyRuns(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	success := h.finishAfter(10, h.launchManually("j", nil, "m1", "m2"), 0, 0)
	killed := h.launchManually("j", nil, "m1", "m2")
	h.finishAfter(2, killed, 0)
	mustAccept(t, h.apply(&Kill{Run: killed.Run}))
	h.assertJobStats("a killed run", success, 10)
	h.finishAfter(3, h.launchManually("j", nil, "m1", "m2"), asUnreachable, asUnreachable)
	h.assertJobStats("a run that reached no machine", success, 10)
	h.finishAfter(60, h.launchManually("j", nil, "m1", "m3"), 0, asLost)
	h.assertJobStats("a run that lost a machine", success, 10)
	empty := h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "empty"}}).(RunStarted)
	mustAccept(t, h.applyAsLeader(&EndRun{Run: empty.Run, State: model.RunNoTargets}))
	h.assertJobStats("a run without machines", success, 10)
}

// A late success is dated at the end of its run, and never replaces a newer success.
func TestJobStatsWithLateResults(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	older := h.launchManually("j", nil, "m1")
	h.finishAfter(10, older, asLost)
	newer := h.launchManually("j", nil, "m1")
	newerEnd := h.finishAfter(20, newer, asLost)
	h.finishAfter(30, h.launchManually("j", nil, "m1"), 1)
	h.report(targetRef(newer, 0), 1, resultUpdate(1, 0))
	h.assertJobStats("a late success", newerEnd, 30)
	h.report(targetRef(older, 0), 1, resultUpdate(1, 0))
	h.assertJobStats("an older late success", newerEnd, 30)
}

func TestJobStatsWhileFailedMachineIsBusy(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.OverlapScope = model.OverlapMachine
	h.configure(model.DefaultSettings(), j)
	h.finishAfter(10, h.launchManually("j", nil, "m1", "m2"), 0, 1)
	hanging := h.launchManually("j", nil, "m1", "m2")
	h.requestGrant(hanging, 1, 2)
	h.endTargets(hanging, 0)
	h.finishAfter(5, h.launchManually("j", nil, "m1", "m2"), 0)
	h.assertJobStats("a success on the other machine", 0, 10)
}

func TestJobStatsOutliveRuns(t *testing.T) {
	h := newHarnessWithRules(t, noRules)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryRuns = 2 }), testJob("j"))
	mustAccept(t, h.apply(NewestRules())) // after the limit is set, so that it applies without a delay
	full := h.launchManually("j", nil, "m1", "m2")
	success := h.finishAfter(10, full, 0, 0)
	h.finishAfter(1, h.launchManually("j", []string{"m2"}), 1)
	for range 5 {
		h.finishAfter(1, h.launchManually("j", []string{"m1"}), 0)
	}
	h.now += hourMillis
	h.apply(&Retain{})
	if _, ok := h.store.View().Run(full.Run); ok {
		t.Fatal("retention kept the full run")
	}
	h.assertJobStats("retention", success, 10)
}

// The values are computed from the history when the cluster upgrades, and when it restores a backup from before the
// upgrade. A restore keeps a success that is newer than the backup.
func TestJobStatsAfterUpgradeAndRestore(t *testing.T) {
	h := newHarnessWithRules(t, &Rules4{})
	h.configure(model.DefaultSettings(), testJob("j"))
	success := h.finishAfter(10, h.launchManually("j", nil, "m1", "m2"), 0, 0)
	h.finishAfter(20, h.launchManually("j", nil, "m1", "m2"), 0, 1)
	h.finishAfter(1, h.launchManually("j", []string{"m1"}), 0)
	h.assertJobStats("runs under the old rules", 0, 0)
	parts := h.takeBackup(false)
	mustAccept(t, h.apply(&Rules5{}))
	h.assertJobStats("the upgrade", success, 20)
	success = h.finishAfter(30, h.launchManually("j", nil, "m1", "m2"), 0, 0)
	mustAccept(t, h.restore("r", parts))
	h.assertJobStats("the restore", success, 20)
}
