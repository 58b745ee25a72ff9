package sim

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
)

// runsOfJob returns the job's runs from a random running node, newest first.
func (w *world) runsOfJob(name string) (runs []*model.Run) {
	w.operator.randomRunningNode().proc.Load().state.View().RunsOfJob(name, 0, func(r *model.Run) bool {
		runs = append(runs, r)
		return true
	})
	return runs
}

// The leader crashes after a run has failed, and the next leader crashes just before the retry is due. The retry must
// still start, exactly once.
func TestRetrySurvivesLeaderCrashes(t *testing.T) {
	flaky := manualJob("flaky", commandScript{duration: time.Second, outputBytes: 100, exitCode: 3, onSIGTERM: "exit"},
		"retry: {times: 1, delay: 15s}")
	runScenario(t, 3, []testJob{flaky}, func(t *testing.T, w *world) {
		if w.startAndWaitForExec("flaky") == nil {
			return
		}
		var due time.Time
		w.waitFor(20*time.Second, "the first run to fail", func() bool {
			// Each call reads from a random node, so a second call might return older data.
			runs := w.runsOfJob("flaky")
			if len(runs) == 0 || !runs[0].HasRetry() {
				return false
			}
			due = time.UnixMilli(runs[0].Attempt.RetryMillis)
			return true
		})
		first := w.lastLeader.Load()
		first.kill(false)
		w.sleep(time.Until(due) - 50*time.Millisecond)
		second := w.lastLeader.Load()
		second.kill(false)
		first.start()
		w.waitFor(30*time.Second, "the retry to fail", func() bool {
			runs := w.runsOfJob("flaky")
			return len(runs) == 2 && runs[0].State == model.RunFailed && runs[0].Cause == model.CauseRetry &&
				!runs[0].HasRetry()
		})
		second.start()
	})
}

// While a start waits for the previous run, the job is edited, maintenance begins and the leader crashes. When the
// previous run ends, the queued start must keep its tick and use the new definition. If the maintenance is still
// active, the command must not run, and the run must record the reason.
func TestQueuedStartSurvivesLeaderCrash(t *testing.T) {
	for name, maintenanceEnds := range map[string]bool{"lifted": true, "goes on": false} {
		t.Run(name, func(t *testing.T) {
			slow := manualJob("slow", commandScript{duration: 100 * time.Second, outputBytes: 100, onSIGTERM: "exit"})
			slow.queue = model.QueueWait
			runScenario(t, 3, []testJob{slow}, func(t *testing.T, w *world) {
				if w.startAndWaitForExec("slow") == nil {
					return
				}
				w.waitFor(70*time.Second, "the start that waits", func() bool { return len(w.runsOfJob("slow")) == 2 })
				// This edit makes the job exit with code 1.
				w.files.editAndWrite(event{choice1: 2 + 64, choice2: 1})
				w.sleep(5 * time.Second)
				w.operator.startMaintenance("job", "slow", client.WindowOptions{})
				w.lastLeader.Load().kill(false)
				w.sleep(5 * time.Second)
				if maintenanceEnds {
					w.waitFor(20*time.Second, "the end of the maintenance",
						func() bool { return w.operator.endMaintenance("job", "slow") })
				}
				w.waitFor(3*time.Minute, "the end of the start that waited", func() bool {
					runs := w.runsOfJob("slow")
					queued := runs[len(runs)-2]
					if !queued.State.Final() {
						return false
					}
					ran := queued.State == model.RunFailed
					skippedWithReason := queued.State == model.RunNoTargets && queued.Text != ""
					if queued.Tick%60 != 59 || maintenanceEnds != ran || (!maintenanceEnds && !skippedWithReason) {
						w.history.failf("wait", "the start that waited is %+v", queued)
					}
					return true
				})
			})
		})
	}
}
