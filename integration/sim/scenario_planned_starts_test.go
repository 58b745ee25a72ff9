package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// deployJob returns a job on machine m1 that is never due. It allows overlap, so that nothing hides a second run.
func deployJob() testJob {
	job := manualJob("deploy", commandScript{duration: time.Second, onSIGTERM: "exit"},
		"allow_overlap: 'i know what i am doing!'")
	job.seconds = ""
	return job
}

// planDeploy plans a start of deployJob after the given delay. It repeats the request until it is acknowledged.
func (w *world) planDeploy(delay time.Duration) *plannedStart {
	p := w.operator.newPlannedStart("deploy", time.Now().Add(delay).Round(time.Second))
	w.waitFor(delay, "the start to be planned", func() bool { return w.operator.requestPlannedStart(p) })
	return p
}

// Of two starts that are planned for the same second, one is canceled. The leader fails just as it commits one of the
// commands involved, and the requests are repeated. Exactly the other start must run.
func TestPlannedStartRunsOnceDespiteLeaderFault(t *testing.T) {
	codes := map[string]fsm.Code{
		"plan": fsm.CodeStartRun, "cancel": fsm.CodeCancelPlannedStart, "start": fsm.CodeStartPlanned,
	}
	for step, code := range codes {
		for _, fault := range leaderFaults {
			t.Run(step+"/"+fault, func(t *testing.T) {
				runScenario(t, 3, []testJob{deployJob()}, func(t *testing.T, w *world) {
					w.interruptLeaderAfter(code, fault)
					kept := w.planDeploy(45 * time.Second)
					canceled := w.planDeploy(time.Until(kept.at))
					w.waitFor(time.Until(kept.at), "the cancellation",
						func() bool { return w.operator.cancelPlannedStart(canceled) })
					w.waitFor(time.Minute, "the command", func() bool { return w.countStarts("m1") > 0 })
					for _, p := range []*plannedStart{kept, canceled} {
						w.waitFor(time.Minute, "a repeated request",
							func() bool { return w.operator.requestPlannedStart(p) })
					}
					w.sleep(15 * time.Second) // the old leader is back by then
					runs := w.runsOfJob("deploy")
					if len(runs) != 1 || runs[0].ID != kept.id || w.countStarts("m1") != 1 {
						t.Errorf("got %d runs and %d commands, want only %s", len(runs), w.countStarts("m1"), kept.id)
					}
				})
			})
		}
	}
}

// Maintenance and an outage longer than misfire_grace each prevent a planned start. Both skips must be recorded. A
// third start, which is due near the end of the outage, must still run.
func TestPreventedPlannedStartsAreRecorded(t *testing.T) {
	runScenario(t, 3, []testJob{deployJob()}, func(t *testing.T, w *world) {
		inMaintenance := w.planDeploy(5 * time.Second)
		w.planDeploy(20 * time.Second)
		late := w.planDeploy(100 * time.Second)
		w.operator.startMaintenance("job", "deploy", client.WindowOptions{For: 10 * time.Second})
		w.sleep(time.Until(inMaintenance.at) + 10*time.Second)
		w.injectEvent(event{kind: "power-all", duration: 2 * time.Minute})
		w.waitFor(3*time.Minute, "the late start", func() bool { return w.countStarts("m1") > 0 })
		var reasons []model.SkipReason
		for _, skip := range w.lastLeader.Load().proc.Load().state.View().Skips("deploy") {
			reasons = append(reasons, skip.Reason)
		}
		want := []model.SkipReason{model.SkipMaintenance, model.SkipMissed}
		if !slices.Equal(reasons, want) {
			t.Errorf("skip reasons = %v, want %v", reasons, want)
		}
		if _, ran := w.executionsByTarget()[targetKey{late.id, "m1"}]; !ran || w.countStarts("m1") != 1 {
			t.Errorf("m1 started %d commands, want only that of %s", w.countStarts("m1"), late.id)
		}
	})
}
