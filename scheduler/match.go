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
)

// matchMachines returns the machines that the run's job matches. A scheduled run uses the prefetched result if
// possible, so that it does not wait for the launcher. If the launcher is not responding, it falls back to the machines
// of the job's last run, provided that some of them have a standby wrapper.
func (r *runDriver) matchMachines(
	ctx context.Context, settings *saltpeter.Settings, run *saltpeter.Run, job *saltpeter.Job, needUp bool,
) ([]saltpeter.ResolvedMachine, error) {
	if run.Tick == 0 || len(run.Machines) > 0 {
		return r.leader.resolveWithLauncher(ctx, settings, job, run.Machines, needUp)
	}
	matched, ok, unresponsive := r.leader.prefetcher.cachedTargets(job)
	if ok && (!needUp || r.allHaveStandby(settings, job, matched)) {
		return normalizeMachines(matched, false), nil
	}
	if last := r.lastRunMachines(settings, run, job); unresponsive && len(last) > 0 {
		r.leader.log.Debug("the launcher is silent: targets are those of the last run",
			"run", run.ID, "machines", len(last))
		return last, nil
	}
	matched, err := r.leader.resolveWithLauncher(ctx, settings, job, nil, needUp)
	if last := r.lastRunMachines(settings, run, job); err != nil && !isPermanentError(err) && len(last) > 0 {
		r.leader.log.Warn("targets can't be matched: using those of the last run",
			"run", run.ID, "machines", len(last), "err", err)
		return last, nil
	}
	return matched, err
}

// allHaveStandby reports whether every matched machine has a standby wrapper for job, which proves that the machines
// are up. It returns false if the machines must check their own grains or pillar.
func (r *runDriver) allHaveStandby(
	settings *saltpeter.Settings, job *saltpeter.Job, matched []saltpeter.ResolvedMachine,
) bool {
	prestarter, wrapperPath := r.leader.prestarterFor(settings, job)
	lacksStandby := func(m saltpeter.ResolvedMachine) bool {
		return !r.leader.options.Waiters.Waits(m.Machine, wrapperPath)
	}
	return wrapperPath != "" && !prestarter.Judged(job) && !slices.ContainsFunc(matched, lacksStandby)
}

// recentRunWithSameDefinition returns the job's last finished run as a hint of which machines the job matches. It
// returns nil if that run used another job definition than the given run, or is more than maxFallbackAge older.
func recentRunWithSameDefinition(view View, run *saltpeter.Run) *saltpeter.Run {
	status, ok := view.Job(run.Job)
	last := status.LastEnd
	if !ok || last == nil || last.Digest != run.Digest ||
		run.ClaimedMillis-last.ClaimedMillis > maxFallbackAge.Milliseconds() {
		return nil
	}
	return last
}

// lastRunMachines returns the machines of the job's last run, for use when the launcher is unavailable. It returns nil
// unless at least one of them has a standby wrapper. The list lacks newly added machines, so it is used only for
// maxFallbackAge.
func (r *runDriver) lastRunMachines(
	settings *saltpeter.Settings, run *saltpeter.Run, job *saltpeter.Job,
) []saltpeter.ResolvedMachine {
	view := r.leader.state.View()
	last := recentRunWithSameDefinition(view, run)
	_, wrapperPath := r.leader.prestarterFor(settings, job)
	if wrapperPath == "" || last == nil || len(last.Machines) > 0 || job.NumberOfTargets > 0 {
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

// resolveWithLauncher asks the launcher once which machines a job matches. It uses a timeout, so that a hanging query
// leaves time for a retry.
func (l *leadership) resolveWithLauncher(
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
	return normalizeMachines(matched, needUp), nil
}

// normalizeMachines removes duplicates, because a machine can appear in a run only once. Unless needUp is set, it also
// marks all machines as up.
func normalizeMachines(matched []saltpeter.ResolvedMachine, needUp bool) []saltpeter.ResolvedMachine {
	seen := make(map[string]bool, len(matched))
	unique := make([]saltpeter.ResolvedMachine, 0, len(matched))
	for _, m := range matched {
		if !seen[m.Machine] {
			seen[m.Machine] = true
			m.Up = m.Up || !needUp
			unique = append(unique, m)
		}
	}
	return unique
}

// isPermanentError reports whether the launcher rejected a request as invalid, so that retrying would not help.
func isPermanentError(err error) bool { return saltpeter.CodeOf(err) == saltpeter.CodeInvalid }
