package scheduler

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// ApplyConfigBeforeLead activates a configuration that was changed while the cluster had no leader. Call it before
// [Scheduler.Lead], in the same Raft term. The newSchedule callback must return a job's new schedule, or false if the
// job was deleted.
//
// If a deleted or rescheduled job was due while there was no leader, those runs are skipped. Lead handles the overdue
// runs of all other jobs.
func (s *Scheduler) ApplyConfigBeforeLead(
	ctx context.Context, term uint64, candidate PendingConfig, newSchedule func(job string) (saltpeter.Schedule, bool),
) error {
	state := s.options.State(term)
	now := s.options.Wall()
	if err := s.skipMissedTicksOfChangedJobs(ctx, state, now, newSchedule); err != nil {
		return err
	}
	if err := state.ApplyConfig(ctx, candidate, now); err != nil {
		return err
	}
	return endRunsOfDeletedJobs(ctx, state, func(job string) bool {
		_, exists := newSchedule(job)
		return exists
	})
}

// skipMissedTicksOfChangedJobs handles the jobs that a new configuration deletes or reschedules. It records each of
// their overdue scheduled times as skipped.
func (s *Scheduler) skipMissedTicksOfChangedJobs(
	ctx context.Context, state ReplicatedState, now time.Time, newSchedule func(job string) (saltpeter.Schedule, bool),
) error {
	logBadSchedule := func(job string, err error) { s.options.Logger.Error("compile schedule", "job", job, "err", err) }

	// Load only the deleted and rescheduled jobs into a temporary planner.
	planner := newTickPlanner()
	state.View().Jobs("", func(status saltpeter.JobStatus) bool {
		schedule, exists := newSchedule(status.Job.Name)
		if !exists || schedule != status.Job.Schedule {
			planner.loadJobIfChanged(status, logBadSchedule)
		}
		return true
	})

	// Commit claims (requests to skip ticks) until no overdue tick is left. Given a skip reason, planClaims skips every
	// overdue tick, but one call may not cover them all.
	for {
		claims := planner.planClaims(now, saltpeter.SkipChanged)
		if len(claims) == 0 {
			return nil
		}
		results, err := state.Claim(ctx, claims)
		if err != nil {
			return fmt.Errorf("skip %d scheduled times: %w", len(claims), err)
		}
		anyRejected := planner.applyClaimResults(state.View(), claims, results, logBadSchedule)
		if anyRejected {
			sleep.For(ctx, replanDelay)
		}
	}
}

// endRunsOfDeletedJobs cancels everything that has not started yet in the runs of deleted jobs. Commands that are
// already running may finish.
func endRunsOfDeletedJobs(ctx context.Context, state ReplicatedState, exists func(job string) bool) (err error) {
	const reason = "the job was deleted while there was no leader"
	view := state.View()
	view.Unfinished(func(run *saltpeter.Run) bool {
		// A run of "spctl exec" has no job in the configuration, but was not deleted.
		if exists(run.Job) || run.Cause == saltpeter.CauseExec {
			return true
		}
		if run.State == saltpeter.RunClaimed { // the run has no targets yet
			err = state.EndRun(ctx, run.Num, saltpeter.RunNoTargets, reason)
			return err == nil
		}
		// End the targets that are still Waiting or Launched as NotStarted.
		ends := buildNotStartedOutcomes(view, run.Num, reason, saltpeter.Waiting, saltpeter.Launched)
		if len(ends) > 0 {
			err = state.EndTargets(ctx, run.Num, ends)
		}
		return err == nil
	})
	return err
}
