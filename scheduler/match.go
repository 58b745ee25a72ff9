package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
)

// A run begins by finding the machines that its job's target expression matches. The launcher (usually Salt) knows the
// answer, but asking it is slow. Scheduled runs therefore prefer a list that was prefetched. They can even run while
// the launcher is down, by using the last run's machines and their standby wrappers. A standby wrapper is started in
// advance and stays connected.

const (
	// resolvePingMargin is extra time for a query that finds a job's machines and then pings them. It is added to the
	// ping timeout.
	resolvePingMargin = time.Second
	// minResolveTimeout is the shortest timeout for asking the launcher which machines a job matches. It applies even
	// if the resolve_retry setting is 0, in which case the launcher is asked only once.
	minResolveTimeout = 5 * time.Second
	// maxLocalResolves limits how many jobs can look up their machines at the same time. It applies only if the lookup
	// runs on this host instead of in Salt. Thousands of concurrent lookups would use up the CPU.
	maxLocalResolves = 2
	// withoutUpCheck is a value for the needUp argument. It means that all machines are assumed to be up, without a
	// check.
	withoutUpCheck = false
)

// matchMachines returns the machines that match the job's target expression. If needUp is true, the result also tells
// which of them are up.
func (r *runController) matchMachines(
	ctx context.Context, settings *model.Settings, run *model.Run, job *model.Job, needUp bool,
) ([]model.ResolvedMachine, error) {
	isScheduled := run.Tick != 0 // Tick is the scheduled time
	subset := run.Machines       // empty unless the run is limited to named machines
	if !isScheduled || len(subset) > 0 {
		return r.leader.resolveUnprepared(ctx, settings, job, subset, needUp)
	}

	// Prefer the prefetched list, to avoid waiting for the launcher. That list doesn't tell which machines are up.
	matched, isCached, launcherDown := r.leader.prefetcher.cachedTargets(settings, job)
	if isCached && !needUp && r.leader.disputeSettlerFor(job) != nil {
		matched = r.leader.prefetcher.matchAgain(ctx, settings, job, matched) // a role may have moved since
		// If all of them may have left, waiting for their successors delays no other machine.
		isCached = len(matched) == 0 || len(r.leader.findSuspects(job, namesOfMatched(matched))) < len(matched)
	}
	if isCached && (!needUp || r.allHaveStandbyWrapper(settings, job, matched)) {
		return dedupeResolvedMachines(matched, withoutUpCheck), nil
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
	matched, err := r.leader.resolveUnprepared(ctx, settings, job, noSubset, needUp)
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
	settings *model.Settings, job *model.Job, matched []model.ResolvedMachine,
) bool {
	launcher, wrapperPath := r.leader.standbyLauncherFor(settings, job)
	if wrapperPath == "" { // the job can't use standby wrappers
		return false
	}
	if selectsByGrainsOrPillar := launcher.NeedsMatchConfirmation(job); selectsByGrainsOrPillar {
		return false // each machine must confirm the match itself
	}
	lacksStandby := func(m model.ResolvedMachine) bool {
		isConnected := r.leader.options.Standbys.HasStandby(m.Machine, wrapperPath)
		return !isConnected
	}
	return !slices.ContainsFunc(matched, lacksStandby)
}

// fallbackMachinesFromLastRun returns the machines from the job's last run. The caller uses this list when the launcher
// is unavailable and can't look up the job's machines.
//
// The result is nil if the last run is not a reliable guide. It is also nil if none of the machines has a wrapper
// process waiting for jobs.
func (r *runController) fallbackMachinesFromLastRun(
	settings *model.Settings, run *model.Run, job *model.Job,
) []model.ResolvedMachine {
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

	var matched []model.ResolvedMachine
	anyStandby := false
	const firstIndex = 0
	view.TargetsOf(last.Num, firstIndex, func(t model.Target) bool {
		if targeting.IsMember(&t) {
			matched = append(matched, model.ResolvedMachine{Machine: t.Machine, Up: true})
			anyStandby = anyStandby || r.leader.options.Standbys.HasStandby(t.Machine, wrapperPath)
		}
		return true
	})
	// Without the launcher, only machines with a standby wrapper can be reached.
	if !anyStandby {
		return nil
	}
	return matched
}

// recentRunWithSameJobSpec returns the last finished run of the same job as the given run. The caller can use it to
// guess which machines the job targets. The result is nil if there is no recent finished run, or if the job's
// definition has changed.
func recentRunWithSameJobSpec(view View, run *model.Run) *model.Run {
	status, ok := view.Job(run.Job)
	// status.LastEnd is only the second choice. While the job is failing, it is the newest failed run, which may be old
	// or cover only some machines.
	last := cmp.Or(recentRunOnAllMachines(view, run), status.StatusRun)
	if !ok || last == nil {
		return nil
	}
	jobChanged := last.Digest != run.Digest
	if jobChanged || isTooOldForFallback(last, run) {
		return nil
	}
	return last
}

// recentRunOnAllMachines returns the job's newest finished run before run that was not limited to named machines. It
// returns nil if there is no such run within maxFallbackAge.
func recentRunOnAllMachines(view View, run *model.Run) (found *model.Run) {
	view.RunsOfJob(run.Job, run.Num, func(earlier *model.Run) bool {
		if isTooOldForFallback(earlier, run) {
			return false
		}
		if earlier.State.Final() && len(earlier.Machines) == 0 {
			found = earlier
		}
		return found == nil
	})
	return found
}

// isTooOldForFallback reports whether two runs are too far apart for the later one to reuse the earlier one's list of
// machines. An old list may be missing new machines.
func isTooOldForFallback(earlier, run *model.Run) bool {
	return run.ClaimedMillis-earlier.ClaimedMillis > maxFallbackAge.Milliseconds()
}

// resolveMachinesViaLauncher asks the launcher which machines match a job's targets. It does not retry.
// [Launcher.Resolve] explains the subset and needUp arguments.
func (l *leaderTermState) resolveMachinesViaLauncher(
	ctx context.Context, settings *model.Settings, job *model.Job, subset []string, needUp bool,
) ([]model.ResolvedMachine, error) {
	launcher := l.launcherFor(settings)
	if launcher == nil {
		return nil, errNoLauncher
	}

	// A launcher that guarantees delivery works on this host, so its queries use this node's CPU. The localResolves
	// semaphore limits them to maxLocalResolves at a time.
	if guaranteesDelivery := launcher.IsPublishReliable(); guaranteesDelivery {
		select {
		case l.localResolves <- struct{}{}:
			defer func() { <-l.localResolves }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}

	// ResolveRetry is the time for all attempts together. Use a third, so that a hanging query leaves time to retry.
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
// false, it also marks every machine as up.
func dedupeResolvedMachines(matched []model.ResolvedMachine, needUp bool) []model.ResolvedMachine {
	seen := make(map[string]bool, len(matched))
	unique := make([]model.ResolvedMachine, 0, len(matched))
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
func isPermanentError(err error) bool { return model.CodeOf(err) == model.CodeInvalid }

func namesOfMatched(machines []model.ResolvedMachine) []string {
	names := make([]string, len(machines))
	for i, m := range machines {
		names[i] = m.Machine
	}
	return names
}
