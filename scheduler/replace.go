package scheduler

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// ApplyConfigBeforeLead activates a configuration that was changed while the cluster had no leader. Call it before
// [Scheduler.Lead], in the same Raft term. The newSchedule callback must return a job's new schedule, or false if the
// job was deleted.
//
// If a deleted or rescheduled job was due while there was no leader, those runs are skipped. Lead handles the overdue
// runs of all other jobs.
func (s *Scheduler) ApplyConfigBeforeLead(
	ctx context.Context, term uint64, candidate PendingConfig, newSchedule func(job string) (model.Schedule, bool),
) error {
	state := s.options.State(term)
	now := s.options.WallClock()
	isChanged := func(job *model.Job) bool {
		schedule, exists := newSchedule(job.Name)
		return !exists || schedule != job.Schedule
	}
	if err := s.skipOverdueTicks(ctx, state, now, model.SkipChanged, isChanged); err != nil {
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

// SkipBeforeRecovery records the overdue starts of all jobs, which a recovery is about to drop.
func (s *Scheduler) SkipBeforeRecovery(ctx context.Context, term uint64) error {
	all := func(*model.Job) bool { return true }
	return s.skipOverdueTicks(ctx, s.options.State(term), s.options.WallClock(), model.SkipRecovered, all)
}

// skipOverdueTicks records each overdue scheduled time of the selected jobs as skipped.
func (s *Scheduler) skipOverdueTicks(
	ctx context.Context, state ReplicatedState, now time.Time, reason model.SkipReason,
	isSelected func(*model.Job) bool,
) error {
	logBadSchedule := func(job string, err error) { s.options.Logger.Error("compile schedule", "job", job, "err", err) }

	planner := newTickPlanner()
	state.View().Jobs("", func(status model.JobStatus) bool {
		if isSelected(status.Job) {
			planner.loadJobIfChanged(status, logBadSchedule)
		}
		return true
	})

	// Commit claims (requests to skip ticks) until no overdue tick is left. Given a skip reason, planClaims skips every
	// overdue tick, but one call may not cover them all.
	for {
		claims := planner.planClaims(now, reason)
		if len(claims) == 0 {
			return nil
		}
		if reason == model.SkipRecovered { // they may have started, so none counts as missed
			for i := range claims {
				claims[i].Skip = reason
			}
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
	view.UnfinishedRuns(func(run *model.Run) bool {
		// A run of "spctl exec" has no job in the configuration, but was not deleted.
		if exists(run.Job) || run.Cause == model.CauseExec {
			return true
		}
		if run.State == model.RunClaimed { // the run has no targets yet
			err = state.EndRun(ctx, run.Num, model.RunNoTargets, reason)
			return err == nil
		}
		// End the targets that are still Waiting or Launched as NotStarted.
		ends := buildNotStartedOutcomes(view, run.Num, reason, model.Waiting, model.Launched)
		if len(ends) > 0 {
			err = state.EndTargets(ctx, run.Num, ends)
		}
		return err == nil
	})
	return err
}
