package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
)

const (
	// resolvePingMargin is extra time, in addition to the ping timeout, for a query that also checks which machines are
	// up.
	resolvePingMargin = time.Second
	// minResolveTimeout is the minimum timeout for one query to the launcher, however short resolve_retry is. With a
	// resolve_retry of 0, the launcher is queried once.
	minResolveTimeout = 5 * time.Second
	// maxLocalResolves limits concurrent queries to a launcher that resolves targets on this host. Thousands of
	// concurrent queries would starve everything else of CPU.
	maxLocalResolves = 2
	// assumeAllUp is the value of a needUp argument that treats every machine as up, without checking.
	assumeAllUp = false
)

// matchMachines returns the machines that match the job's target expression. If needUp is true, the result also tells
// which of them are up.
func (r *runController) matchMachines(
	ctx context.Context, settings *saltpeter.Settings, run *saltpeter.Run, job *saltpeter.Job, needUp bool,
) ([]saltpeter.ResolvedMachine, error) {
	isScheduledOnAllMachines := run.Tick != 0 && len(run.Machines) == 0
	if !isScheduledOnAllMachines {
		return r.leader.resolveMachinesViaLauncher(ctx, settings, job, run.Machines, needUp)
	}

	// Prefer the prefetched list, to avoid waiting for the launcher. That list doesn't tell which machines are up.
	matched, isCached, launcherDown := r.leader.prefetcher.cachedTargets(settings, job)
	if isCached && (!needUp || r.allHaveStandbyWrapper(settings, job, matched)) {
		return dedupeResolvedMachines(matched, assumeAllUp), nil
	}

	// Don't wait for a launcher that is known to be down, if the last run's machines can be used instead.
	if launcherDown {
		if last := r.fallbackMachinesFromLastRun(settings, run, job); len(last) > 0 {
			r.leader.log.Debug("the launcher is not responding: using the last run's targets",
				"run", run.ID, "machines", len(last))
			return last, nil
		}
	}

	// Ask the launcher. After a temporary failure, try the last run's machines.
	var noSubset []string
	matched, err := r.leader.resolveMachinesViaLauncher(ctx, settings, job, noSubset, needUp)
	if err == nil || isPermanentError(err) {
		return matched, err
	}
	if last := r.fallbackMachinesFromLastRun(settings, run, job); len(last) > 0 {
		r.leader.log.Warn("targets can't be matched: using the last run's targets",
			"run", run.ID, "machines", len(last), "err", err)
		return last, nil
	}
	return matched, err
}

// allHaveStandbyWrapper reports whether every matched machine has a usable standby (pre-started) wrapper for the job.
// Such a wrapper proves that its machine is up.
func (r *runController) allHaveStandbyWrapper(
	settings *saltpeter.Settings, job *saltpeter.Job, matched []saltpeter.ResolvedMachine,
) bool {
	prestarter, wrapperPath := r.leader.standbyLauncherFor(settings, job)
	if wrapperPath == "" {
		return false
	}
	if prestarter.Judged(job) {
		// The job selects machines by Salt grains or pillar, so each machine must confirm the match itself.
		return false
	}
	lacksStandby := func(m saltpeter.ResolvedMachine) bool {
		return !r.leader.options.Waiters.Waits(m.Machine, wrapperPath)
	}
	return !slices.ContainsFunc(matched, lacksStandby)
}

// fallbackMachinesFromLastRun returns the machines of the job's last run, for use while the launcher is unavailable. It
// returns nil if none of them has a standby (pre-started) wrapper. It also returns nil if the last run is older than
// maxFallbackAge, because such an old list may lack newly added machines.
func (r *runController) fallbackMachinesFromLastRun(
	settings *saltpeter.Settings, run *saltpeter.Run, job *saltpeter.Job,
) []saltpeter.ResolvedMachine {
	view := r.leader.state.View()
	last := recentRunWithSameJobSpec(view, run)
	_, wrapperPath := r.leader.standbyLauncherFor(settings, job)
	if wrapperPath == "" || last == nil {
		return nil
	}
	lastRanOnSubset := len(last.Machines) > 0 || job.NumberOfTargets > 0
	if lastRanOnSubset {
		return nil
	}

	var matched []saltpeter.ResolvedMachine
	anyStandby := false
	view.TargetsOf(last.Num, 0, func(t saltpeter.Target) bool {
		if t.State != saltpeter.Unmatched {
			matched = append(matched, saltpeter.ResolvedMachine{Machine: t.Machine, Up: true})
			anyStandby = anyStandby || r.leader.options.Waiters.Waits(t.Machine, wrapperPath)
		}
		return true
	})
	if !anyStandby {
		return nil
	}
	return matched
}

// recentRunWithSameJobSpec returns the last finished run of the same job, as a hint of which machines the job matches.
// It returns nil if the job's definition differs between the two runs, or if they are more than maxFallbackAge apart.
func recentRunWithSameJobSpec(view View, run *saltpeter.Run) *saltpeter.Run {
	status, ok := view.Job(run.Job)
	last := status.LastEnd
	if !ok || last == nil {
		return nil
	}
	jobChanged := last.Digest != run.Digest
	// An old run may lack machines that were added since.
	tooOld := run.ClaimedMillis-last.ClaimedMillis > maxFallbackAge.Milliseconds()
	if jobChanged || tooOld {
		return nil
	}
	return last
}

// resolveMachinesViaLauncher asks the launcher once which machines a job matches. It uses a timeout, so that a hanging
// query leaves time for a retry.
func (l *leaderTermState) resolveMachinesViaLauncher(
	ctx context.Context, settings *saltpeter.Settings, job *saltpeter.Job, subset []string, needUp bool,
) ([]saltpeter.ResolvedMachine, error) {
	launcher := l.launcherFor(settings)
	if launcher == nil {
		return nil, errNoLauncher
	}
	if launcher.Certain() {
		select {
		case l.localResolves <- struct{}{}:
			defer func() { <-l.localResolves }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	timeout := max(settings.ResolveRetry/3, minResolveTimeout)
	if needUp {
		timeout += settings.PingTimeout + resolvePingMargin // the ping starts only after the machines are matched
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	matched, err := launcher.Resolve(ctx, *job, subset, needUp)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil {
		return nil, fmt.Errorf("no answer within %s", timeout)
	}
	if err != nil {
		return nil, err
	}
	return dedupeResolvedMachines(matched, needUp), nil
}

// dedupeResolvedMachines removes duplicate machines, because a machine can appear in a run only once. If needUp is
// false, liveness doesn't matter, and every machine is marked as up.
func dedupeResolvedMachines(matched []saltpeter.ResolvedMachine, needUp bool) []saltpeter.ResolvedMachine {
	seen := make(map[string]bool, len(matched))
	unique := make([]saltpeter.ResolvedMachine, 0, len(matched))
	for _, m := range matched {
		if !seen[m.Machine] {
			seen[m.Machine] = true
			if !needUp {
				m.Up = true
			}
			unique = append(unique, m)
		}
	}
	return unique
}

// isPermanentError reports whether the launcher rejected a request as invalid, so that retrying would not help.
func isPermanentError(err error) bool { return saltpeter.CodeOf(err) == saltpeter.CodeInvalid }
