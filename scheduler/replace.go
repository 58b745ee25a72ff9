package scheduler

import (
	"context"
	"fmt"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// ApplyConfigBeforeLead activates a configuration that was changed while the cluster had no leader. It must be called
// before [Scheduler.Lead] in the same term. The newSchedule callback returns a job's schedule in the new configuration,
// or false if the job was deleted.
//
// Scheduled times may have passed while there was no leader. For jobs that were deleted or rescheduled, they are
// recorded as skipped. For all other jobs, Lead handles them later, using the new job definition.
func (s *Scheduler) ApplyConfigBeforeLead(
	ctx context.Context, term uint64, candidate PendingConfig, newSchedule func(job string) (saltpeter.Schedule, bool),
) error {
	state := s.options.State(term)
	now := s.options.Wall()
	logBadSchedule := func(job string, err error) { s.options.Logger.Error("compile schedule", "job", job, "err", err) }
	p := newTickPlanner()
	state.View().Jobs("", func(status saltpeter.JobStatus) bool {
		if schedule, exists := newSchedule(status.Job.Name); !exists || schedule != status.Job.Schedule {
			p.loadJobIfChanged(status, logBadSchedule)
		}
		return true
	})
	for {
		claims := p.planClaims(now, saltpeter.SkipChanged)
		if len(claims) == 0 {
			break
		}
		results, err := state.Claim(ctx, claims)
		if err != nil {
			return fmt.Errorf("skip %d scheduled times: %w", len(claims), err)
		}
		if p.applyClaimResults(state.View(), claims, results, logBadSchedule) {
			sleep.For(ctx, replanDelay)
		}
	}
	if err := state.ApplyConfig(ctx, candidate, now); err != nil {
		return err
	}
	return endRunsOfDeletedJobs(ctx, state, func(job string) bool {
		_, exists := newSchedule(job)
		return exists
	})
}

// endRunsOfDeletedJobs cancels the work that has not started yet, such as later batches, in every run whose job was
// deleted. Commands that are already running may finish.
func endRunsOfDeletedJobs(ctx context.Context, state ReplicatedState, exists func(job string) bool) (err error) {
	const reason = "the job was deleted while there was no leader"
	view := state.View()
	view.Unfinished(func(run *saltpeter.Run) bool {
		if exists(run.Job) || run.Cause == saltpeter.CauseExec {
			return true
		}
		if run.State == saltpeter.RunClaimed {
			err = state.EndRun(ctx, run.Num, saltpeter.RunNoTargets, reason)
		} else if ends := buildNotStartedOutcomes(view, run.Num, reason, saltpeter.Waiting,
			saltpeter.Launched); len(ends) > 0 {
			err = state.EndTargets(ctx, run.Num, ends)
		}
		return err == nil
	})
	return err
}
