package crash

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// newCatchUpJob returns the job that tests catch-up runs. It is never due until missScheduledTime gives it a scheduled
// time.
func newCatchUpJob() *rig.Job {
	return &rig.Job{
		Name: jobCatchUp, Targets: "m1,m2", Machines: 2, OutputBytes: 200, AllowOverlap: true, CatchUp: true,
		Edited: true,
	}
}

// missScheduledTime makes a machine miss a run of jobCatchUp, so that it has to catch up. It schedules the job once on
// a machine that does not exist yet, and waits for that run to end. It then creates the machine, which the leader finds
// with its next ping.
func (ch *chain) missScheduledTime(ctx context.Context) error {
	job := ch.cluster.Job(jobCatchUp)
	machine := fmt.Sprintf("m%d", ch.cluster.MachineCount+1)
	job.Targets = "m1," + machine
	from := time.Now()
	var tick time.Time
	// On a busy host, the edit may become active only after the tick. Then try a later tick.
	for delay := 3 * time.Second; !time.Now().Before(tick); delay *= 2 {
		tick = time.Now().Add(delay).Truncate(time.Second)
		job.SingleTicks = append(job.SingleTicks, tick.Unix())
		if err := ch.activateCatchUpEdit(ctx); err != nil {
			return err
		}
	}
	err := ch.waitForCatchUpJob(ctx, "the run that misses "+machine, func(run rig.Run) bool {
		if run.Scheduled == nil || !run.Scheduled.Equal(tick) {
			return false
		}
		ch.missedRun = run.ID
		return true
	})
	if err != nil {
		return err
	}
	ch.history.RecordMinionOutage(machine, from, time.Now())
	ch.cluster.MachineCount++
	return ch.activateCatchUpEdit(ctx)
}

// activateCatchUpEdit writes the configuration with a new version of jobCatchUp, and waits until that is active.
func (ch *chain) activateCatchUpEdit(ctx context.Context) error {
	ch.cluster.EditVersion++
	if err := ch.cluster.WriteConfig(); err != nil {
		return err
	}
	if err := ch.cluster.ReloadConfig(ctx); err != nil {
		return err
	}
	return rig.Await(ctx, "the edit of "+jobCatchUp, func() error {
		var job struct {
			Command string `json:"command"`
		}
		err := ch.cluster.Get(ctx, "/jobs/"+jobCatchUp, &job)
		if err == nil && !strings.HasSuffix(job.Command, fmt.Sprintf(" edition-%d", ch.cluster.EditVersion)) {
			err = fmt.Errorf("its command is %s", job.Command)
		}
		return err
	})
}

// waitUntilCaughtUp waits until a catch-up run has successfully made up for the run that was missed in the last call of
// missScheduledTime.
func (ch *chain) waitUntilCaughtUp(ctx context.Context) error {
	return ch.waitForCatchUpJob(ctx, "a catch-up run of "+ch.missedRun,
		func(run rig.Run) bool { return run.Parent == ch.missedRun && run.State == "ok" })
}

// waitForCatchUpJob waits until all runs of jobCatchUp have ended, and isWanted accepts one of them.
func (ch *chain) waitForCatchUpJob(ctx context.Context, description string, isWanted func(rig.Run) bool) error {
	return rig.Await(ctx, description, func() error {
		runs, err := rig.List[rig.Run](ctx, ch.cluster, "/jobs/"+jobCatchUp+"/runs")
		isUnfinished := func(run rig.Run) bool { return run.Ended == nil }
		if slices.ContainsFunc(runs, isUnfinished) || !slices.ContainsFunc(runs, isWanted) {
			return errors.Join(err, fmt.Errorf("the job has the runs %+v", runs))
		}
		return nil
	})
}

// checkTriggeredStartsOccurred keeps test cases from passing without having tested anything. It returns a violation for
// each case about catching up if no catch-up run started a command. It does the same for each case about planned
// starts, unless one such start ran and one was canceled.
func checkTriggeredStartsOccurred(results []Result, evidence *rig.Evidence) (violations []rig.Violation) {
	ran, canceled := evidence.CountPlannedStarts()
	for _, result := range results {
		lacksCatchUp := result.trigger() == byCatchUp && evidence.CountCaughtUp() == 0
		lacksPlanned := result.trigger() == byPlannedStart && (ran == 0 || canceled == 0)
		if lacksCatchUp || lacksPlanned {
			text := fmt.Sprintf("%s left nothing to check: %s", result.Case, evidence.Summary())
			violations = append(violations, rig.Violation{Promise: "coverage", At: time.Now(), Text: text})
		}
	}
	return violations
}
