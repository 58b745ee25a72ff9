package scheduler

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// runDriver advances one run that is unfinished, or that has a reconnected target. Its goroutine takes one step at a
// time, and derives each step from the replicated state.
type runDriver struct {
	leader *leadership
	num    uint64
	// firstSeen is the time on the running clock when this leader first saw the run.
	firstSeen time.Duration
	// ends holds the target outcomes to propose. Its wake channel also signals that the run has changed.
	ends *inbox[saltpeter.TargetEnd]

	errorDelay        time.Duration // current backoff after a failed step
	resolveFailures   int           // consecutive failures to resolve the targets
	watchingInherited bool          // whether targets launched by earlier leaders are being watched
	batches           []*watchedBatch
	publisher         *publisher         // publishes the newest batch
	lastDirectLaunch  saltpeter.LaunchID // newest launch that was checked for direct execution
}

func newRunDriver(l *leadership, num uint64) *runDriver {
	return &runDriver{leader: l, num: num, firstSeen: l.clock.now(), ends: newInbox[saltpeter.TargetEnd]()}
}

// stepResult specifies what a run driver does after a step.
type stepResult int

const (
	stepAgain stepResult = iota // take the next step immediately
	stepIdle                    // wait for the replicated state to change
	stepDone                    // stop, because the run needs no more work
)

// drive takes steps until the run needs no more work or ctx is done.
func (r *runDriver) drive(ctx context.Context) {
	defer r.cleanUp()
	for ctx.Err() == nil {
		next, err := r.step(ctx)
		switch {
		case err != nil:
			r.backOffAfterError(ctx, err)
		case next == stepDone:
			return
		case next == stepIdle:
			r.errorDelay = 0
			select {
			case <-ctx.Done():
			case <-r.ends.wake:
			case <-r.startDeadlineTimer():
			case <-r.splayTimer():
			}
		}
	}
}

// cleanUp stops the run's publisher and stops watching its targets.
func (r *runDriver) cleanUp() {
	r.publisher.stop()
	for _, batch := range r.batches {
		r.leader.silence.unwatchBatch(batch)
	}
}

// backOffAfterError logs a failed step and sleeps, longer after each consecutive failure. Such a failure means that
// something is wrong with this run, and the backoff keeps it from slowing down other runs.
func (r *runDriver) backOffAfterError(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	if _, ok := r.leader.state.View().Run(r.num); !ok {
		// A backup without this run was restored in the meantime. The next step ends the driver.
		return
	}
	// CodeNoLeader affects all runs and means that the leadership is about to end, so it is not logged.
	if saltpeter.CodeOf(err) != saltpeter.CodeNoLeader {
		r.leader.log.Error("drive run", "run", r.num, "err", err)
	}
	r.errorDelay = min(max(2*r.errorDelay, sweepInterval), 30*time.Second)
	sleep.For(ctx, r.errorDelay)
}

// step performs the next action that the run's replicated state calls for.
func (r *runDriver) step(ctx context.Context) (stepResult, error) {
	view := r.leader.state.View()
	run, ok := view.Run(r.num)
	if !ok || !needsDriver(run) {
		return stepDone, nil
	}
	if run.State.Final() {
		return r.stepFinished(ctx)
	}
	job, ok := view.Definition(run.Digest)
	if !ok {
		return stepIdle, fmt.Errorf("definition %s of run %s is not in the replicated state", run.Digest, run.ID)
	}
	deadline, reason := view.StartBy(r.num)
	late := deadline != 0 && r.leader.options.Wall().UnixMilli() >= deadline
	if run.State == saltpeter.RunClaimed {
		if view.Held(r.num) == nil {
			return r.resolveTargets(ctx, run, job)
		}
		if late {
			err := r.leader.state.EndRun(ctx, r.num, saltpeter.RunLaunchFailed, reason)
			return stepAgain, r.checkLeftClaimed(err)
		}
		return stepIdle, nil
	}
	if !r.watchingInherited {
		r.watchInherited(view)
		for _, batch := range r.batches {
			r.setSplayDeadlines(batch, job)
		}
	}
	if ends := r.ends.drain(); len(ends) > 0 {
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, ends)
	}
	counts := &run.Counts
	if late && counts[saltpeter.Waiting] > 0 {
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, notStartedEnds(view, r.num, reason, saltpeter.Waiting))
	}
	switch {
	case counts[saltpeter.Launched] > 0:
		return r.ensurePublished(ctx, run, job)
	case run.Splay != nil:
		r.publisher.stop()
		splayDue := run.Splay.NextMillis != 0 && run.Splay.NextMillis <= r.leader.options.Wall().UnixMilli()
		if splayDue || view.FindsPlace(r.num) {
			return r.launchNextBatch(ctx, run, job)
		}
		return stepIdle, nil
	case counts[saltpeter.Granted]+counts[saltpeter.Started] > 0:
		r.publisher.stop() // every wrapper of the batch has connected
		r.adoptDirectRun(ctx, run, job)
		if len(view.UsesOf(r.num)) > 0 && view.FindsPlace(r.num) {
			return r.launchNextBatch(ctx, run, job)
		}
		return stepIdle, nil
	case counts[saltpeter.Waiting] > 0 && len(view.UsesOf(r.num)) > 0 && !view.FindsPlace(r.num):
		return stepIdle, nil
	case counts[saltpeter.Waiting] > 0 && r.leader.directLauncherFor(job) != nil:
		return r.launchDirect(ctx, run, job)
	case counts[saltpeter.Waiting] > 0:
		return r.launchNextBatch(ctx, run, job)
	default:
		return stepIdle, nil
	}
}

// startDeadlineTimer returns a channel that fires when the run's start_within deadline passes. It returns nil if there
// is no deadline, or if nothing is waiting to start.
func (r *runDriver) startDeadlineTimer() <-chan time.Time {
	view := r.leader.state.View()
	deadline, _ := view.StartBy(r.num)
	run, ok := view.Run(r.num)
	if deadline == 0 || !ok {
		return nil
	}
	if run.State != saltpeter.RunClaimed && run.Counts[saltpeter.Waiting] == 0 {
		return nil
	}
	return time.After(max(time.UnixMilli(deadline).Sub(r.leader.options.Wall()), sweepInterval))
}

// splayTimer returns a channel that fires when the splay delay of the run's next machine ends. It returns nil if there
// is no such machine, or if a launched target is still waiting for its grant.
func (r *runDriver) splayTimer() <-chan time.Time {
	run, ok := r.leader.state.View().Run(r.num)
	if !ok || run.Splay == nil || run.Splay.NextMillis == 0 || run.Counts[saltpeter.Launched] > 0 {
		return nil
	}
	return time.After(max(time.UnixMilli(run.Splay.NextMillis).Sub(r.leader.options.Wall()), minSplayDelay))
}

// minSplayDelay keeps a driver from spinning if the leader's clock is ahead of the times in its log entries.
const minSplayDelay = 20 * time.Millisecond

// notStartedEnds returns a NotStarted outcome for each of the run's targets that is in one of the given states.
func notStartedEnds(
	view View, run uint64, reason string, states ...saltpeter.TargetState,
) (ends []saltpeter.TargetEnd) {
	view.TargetsOf(run, 0, func(t saltpeter.Target) bool {
		if slices.Contains(states, t.State) {
			ends = append(ends, saltpeter.TargetEnd{
				Target: t.Ref.Target, From: t.State, State: saltpeter.NotStarted, Text: reason,
			})
		}
		return true
	})
	return ends
}

// stepFinished is the step for a finished run that has reconnected targets. It only proposes outcomes for those that
// went silent again.
func (r *runDriver) stepFinished(ctx context.Context) (stepResult, error) {
	r.publisher.stop()
	if ends := r.ends.drain(); len(ends) > 0 {
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, ends)
	}
	return stepIdle, nil
}

// watchInherited starts watching the targets that were already in progress when this leader took over the run.
func (r *runDriver) watchInherited(view View) {
	r.watchingInherited = true
	launches := make(map[saltpeter.LaunchID]*saltpeter.Launch)
	view.TargetsOf(r.num, 0, func(t saltpeter.Target) bool {
		if t.State != saltpeter.Waiting && !t.State.Final() {
			launch := launches[t.Launch]
			if launch == nil {
				launch = new(saltpeter.Launch)
				launches[t.Launch] = launch
			}
			launch.Targets = append(launch.Targets, t.Ref.Target)
			launch.Machines = append(launch.Machines, t.Machine)
		}
		return true
	})
	now := r.leader.clock.now()
	for id, launch := range launches {
		batch := &watchedBatch{launch: id, startedAt: now}
		r.batches = append(r.batches, batch)
		r.leader.silence.watch(batch, r.num, launch.Targets, launch.Machines, now)
	}
}

// setSplayDeadlines passes the splay delays of a batch's machines to the silence tracker. It does nothing if the job
// has no splay, or if the run launches each machine only after its delay.
func (r *runDriver) setSplayDeadlines(batch *watchedBatch, job *saltpeter.Job) {
	run, ok := r.leader.state.View().Run(r.num)
	if job.Splay == 0 || !ok || run.Splay != nil {
		return
	}
	for _, launched := range run.Batches {
		if launched.Launch == batch.launch {
			elapsed := r.leader.options.Wall().Sub(time.UnixMilli(launched.Millis))
			remainingDelay := func(machine string) time.Duration { return job.Moment(machine) - elapsed }
			r.leader.silence.setSplayDelays(batch, r.leader.clock.now(), remainingDelay)
		}
	}
}

// launchNextBatch commits the launch of the run's next batch and starts publishing it.
func (r *runDriver) launchNextBatch(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) (stepResult, error) {
	r.publisher.stop()
	launch, err := r.leader.state.LaunchBatch(ctx, r.num, len(run.Batches))
	if err != nil {
		return stepAgain, fmt.Errorf("launch batch %d: %w", len(run.Batches), err)
	}
	if launch == nil {
		return r.afterEmptyLaunch(run), nil
	}
	r.startPublishing(ctx, launch, job)
	return stepAgain, nil
}

// afterEmptyLaunch returns the step result for a launch that had no machines left. If applying the launch ended some
// targets, the driver continues immediately. If the run's counts have not changed, the driver waits.
func (r *runDriver) afterEmptyLaunch(before *saltpeter.Run) stepResult {
	if current, ok := r.leader.state.View().Run(r.num); ok && current.Counts == before.Counts {
		return stepIdle
	}
	return stepAgain
}

// ensurePublished starts publishing the run's newest batch, unless this driver has already done so.
func (r *runDriver) ensurePublished(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) (stepResult, error) {
	newest := len(run.Batches) - 1
	if newest < 0 || (r.publisher != nil && r.publisher.launch.ID == run.Batches[newest].Launch) {
		return stepIdle, nil
	}
	launch, err := r.leader.state.LaunchBatch(ctx, r.num, newest)
	if err != nil {
		return stepAgain, fmt.Errorf("launch batch %d again: %w", newest, err)
	}
	if launch != nil {
		r.startPublishing(ctx, launch, job)
	}
	return stepIdle, nil
}

// startPublishing watches the targets of a launch and publishes it in the background. It stops the previous publisher.
func (r *runDriver) startPublishing(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job) {
	batch := r.batchFor(launch.ID)
	r.leader.silence.watch(batch, r.num, launch.Targets, launch.Machines, batch.startedAt)
	r.setSplayDeadlines(batch, job)
	r.publisher.stop()
	r.publisher = &publisher{driver: r, launch: launch, job: job, batch: batch}
	r.leader.silence.setPublisher(batch, r.publisher)
	r.publisher.start(ctx)
}

// batchFor returns the watched batch for a launch, creating it if necessary.
func (r *runDriver) batchFor(id saltpeter.LaunchID) *watchedBatch {
	for _, batch := range r.batches {
		if batch.launch == id {
			return batch
		}
	}
	batch := &watchedBatch{launch: id, startedAt: r.leader.clock.now()}
	r.batches = append(r.batches, batch)
	return batch
}

// resolveTargets gets the run's machines from the launcher and records them as targets. It ends the run if no machine
// matches, or if the launcher keeps failing.
func (r *runDriver) resolveTargets(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) (stepResult, error) {
	settings := r.leader.state.View().Settings()
	picksSubset := (job.NumberOfTargets > 0 && len(run.Machines) == 0) || job.Batch.Size > 0
	machines, err := r.matchMachines(ctx, settings, run, job, picksSubset)
	if current, ok := r.leader.state.View().Run(r.num); !ok || current.State != saltpeter.RunClaimed {
		return stepAgain, nil // the run was killed in the meantime
	}
	retryTimeLeft := r.firstSeen + settings.ResolveRetry - r.leader.clock.now()
	// Even a permanent error is retried once, because the master may have been reloading its files.
	retryable := r.resolveFailures == 0 || !isPermanentError(err)
	switch {
	case ctx.Err() != nil:
		return stepDone, nil //nolint:nilerr // losing the leadership is not an error of the run
	case err != nil && retryTimeLeft > 0 && retryable:
		r.resolveFailures++
		r.leader.log.Log(ctx, failureLogLevel(r.resolveFailures), "resolve targets", "run", run.ID, "err", err)
		sleep.For(ctx, min(retryDelay(r.resolveFailures, r.num), retryTimeLeft))
		return stepAgain, nil
	case err != nil:
		err = r.leader.state.EndRun(ctx, r.num, saltpeter.RunLaunchFailed, "resolve targets: "+errorText(err))
		return stepAgain, r.checkLeftClaimed(err)
	case len(machines) == 0:
		err = r.leader.state.EndRun(ctx, r.num, saltpeter.RunNoTargets, noMatchText(run, job))
		return stepAgain, r.checkLeftClaimed(err)
	}
	switch {
	case len(run.Machines) > 0:
		// Keep the requested order. A retry lists the failed machines before the machines that never had a turn.
		sortByNameOrder(machines, run.Machines)
	case picksSubset || (mayEndEarly(job) && len(r.leader.state.View().UsesOf(r.num)) > 0):
		// Shuffle, so that the same machines don't miss their turn every time.
		rand.Shuffle(len(machines), func(i, j int) { machines[i], machines[j] = machines[j], machines[i] })
	}
	r.watchingInherited = true // nothing has been launched, so nothing is inherited
	err = r.leader.state.SetTargets(ctx, r.num, machines)
	if err == nil && job.Queue == saltpeter.QueueReplace {
		// If the list was only used to kill an earlier run's commands, the run stays claimed and is resolved again.
		return stepAgain, nil
	}
	return stepAgain, r.checkLeftClaimed(err)
}

// mayEndEarly reports whether a run of job can end before all its machines have had a turn.
func mayEndEarly(job *saltpeter.Job) bool {
	return job.Queue == saltpeter.QueueReplace || job.StartWithin > 0
}

// sortByNameOrder sorts machines into the order in which they appear in names.
func sortByNameOrder(machines []saltpeter.Resolved, names []string) {
	position := make(map[string]int, len(names))
	for i, name := range names {
		position[name] = i
	}
	slices.SortStableFunc(machines, func(a, b saltpeter.Resolved) int {
		return position[a.Machine] - position[b.Machine]
	})
}

// isPermanentError reports whether the launcher rejected a request as invalid, so that retrying would not help.
func isPermanentError(err error) bool { return saltpeter.CodeOf(err) == saltpeter.CodeInvalid }

// checkLeftClaimed checks the result of a proposal that should have moved the run out of RunClaimed. It returns an
// error if the run is still claimed, so that the driver does not query the launcher in a tight loop.
//
// A run that is waiting for another run may stay claimed. This can happen when a lost machine reconnects during the
// proposal.
func (r *runDriver) checkLeftClaimed(err error) error {
	view := r.leader.state.View()
	blocked := view.Held(r.num) != nil
	expectedConflict := blocked && saltpeter.CodeOf(err) == saltpeter.CodeConflict
	if err != nil && !expectedConflict {
		return err
	}
	if current, ok := view.Run(r.num); ok && current.State == saltpeter.RunClaimed && !blocked {
		return errors.New("run is still without targets after they were set")
	}
	return nil
}

// matchMachines returns the machines that the run's job matches. A scheduled run uses the prefetched result if
// possible, so that it does not wait for the launcher. If the launcher is not responding, it falls back to the machines
// of the job's last run, provided that some of them have a standby wrapper.
func (r *runDriver) matchMachines(
	ctx context.Context, settings *saltpeter.Settings, run *saltpeter.Run, job *saltpeter.Job, needUp bool,
) ([]saltpeter.Resolved, error) {
	if run.Tick == 0 || len(run.Machines) > 0 {
		return r.leader.queryLauncher(ctx, settings, job, run.Machines, needUp)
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
	matched, err := r.leader.queryLauncher(ctx, settings, job, nil, needUp)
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
	settings *saltpeter.Settings, job *saltpeter.Job, matched []saltpeter.Resolved,
) bool {
	prestarter, wrapperPath := r.leader.prestarterFor(settings, job)
	lacksStandby := func(m saltpeter.Resolved) bool { return !r.leader.options.Waiters.Waits(m.Machine, wrapperPath) }
	return wrapperPath != "" && !prestarter.Judged(job) && !slices.ContainsFunc(matched, lacksStandby)
}

// recentRun returns the job's last finished run if that run still indicates which machines the job matches. It must
// have the same definition as run, and be at most maxFallbackAge older. Otherwise the result is nil.
func recentRun(view View, run *saltpeter.Run) *saltpeter.Run {
	status, ok := view.Job(run.Job)
	last := status.LastEnd
	if !ok || last == nil || last.Digest != run.Digest ||
		run.ClaimedMillis-last.ClaimedMillis > maxFallbackAge.Milliseconds() {
		return nil
	}
	return last
}

// lastRunMachines returns the machines of the job's last run, if at least one of them has a standby wrapper. The list
// lacks machines that were added since, so it is used only for maxFallbackAge.
func (r *runDriver) lastRunMachines(
	settings *saltpeter.Settings, run *saltpeter.Run, job *saltpeter.Job,
) []saltpeter.Resolved {
	view := r.leader.state.View()
	last := recentRun(view, run)
	_, wrapperPath := r.leader.prestarterFor(settings, job)
	if wrapperPath == "" || last == nil || len(last.Machines) > 0 || job.NumberOfTargets > 0 {
		return nil
	}
	var matched []saltpeter.Resolved
	anyStandby := false
	view.TargetsOf(last.Num, 0, func(t saltpeter.Target) bool {
		if t.State != saltpeter.Unmatched {
			matched = append(matched, saltpeter.Resolved{Machine: t.Machine, Up: true})
			anyStandby = anyStandby || r.leader.options.Waiters.Waits(t.Machine, wrapperPath)
		}
		return true
	})
	if !anyStandby {
		return nil
	}
	return matched
}

const (
	// pingSlack is extra time, in addition to the ping timeout, for a query that also checks which machines are up.
	pingSlack = time.Second
	// minResolveTimeout is the minimum timeout for one query to the launcher, however short resolve_retry is. With a
	// resolve_retry of 0, the launcher is queried once.
	minResolveTimeout = 5 * time.Second
	// maxLocalResolves limits concurrent queries to a launcher that resolves targets on this host. Thousands of
	// concurrent queries would starve everything else of CPU.
	maxLocalResolves = 2
)

// queryLauncher asks the launcher once which machines job matches. It uses a timeout, so that a hanging query leaves
// time for a retry.
func (l *leadership) queryLauncher(
	ctx context.Context, settings *saltpeter.Settings, job *saltpeter.Job, subset []string, needUp bool,
) ([]saltpeter.Resolved, error) {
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
		timeout += settings.PingTimeout + pingSlack // the ping starts only after the machines are matched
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
func normalizeMachines(matched []saltpeter.Resolved, needUp bool) []saltpeter.Resolved {
	seen := make(map[string]bool, len(matched))
	unique := make([]saltpeter.Resolved, 0, len(matched))
	for _, m := range matched {
		if !seen[m.Machine] {
			seen[m.Machine] = true
			m.Up = m.Up || !needUp
			unique = append(unique, m)
		}
	}
	return unique
}

const (
	// maxExpressionBytes limits how much of a target expression is quoted in a run's text. An expression can list
	// thousands of machines, and the text is stored with every run.
	maxExpressionBytes = 200
	// maxReasonBytes limits how much of a launcher's error is stored. Each Salt master repeats an invalid expression in
	// its error, so the full text may not fit in a log entry.
	maxReasonBytes = 1000
)

// truncate shortens text to at most maxBytes of valid UTF-8, and appends an ellipsis if it was too long.
func truncate(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBytes], "") + "…"
}

// errorText returns err's message, truncated so that it can be stored in the replicated state.
func errorText(err error) string { return truncate(err.Error(), maxReasonBytes) }

// noMatchText returns the explanation for a run whose job matched no machines.
func noMatchText(run *saltpeter.Run, job *saltpeter.Job) string {
	expression := truncate(strings.Join(job.Targets, ","), maxExpressionBytes)
	if len(run.Machines) > 0 {
		requested := truncate(strings.Join(run.Machines, ","), maxExpressionBytes)
		return fmt.Sprintf("%s %q matches none of the machines asked for: %s", job.TargetType, expression, requested)
	}
	return fmt.Sprintf("no machine matches %s %q", job.TargetType, expression)
}

// retryDelay returns how long to wait after the nth consecutive failure. The delay grows from 250-500 ms to 4-8 s. It
// differs between runs, so that thousands of runs that failed together don't retry together.
func retryDelay(n int, run uint64) time.Duration {
	base := sweepInterval << min(n-1, 4)
	jitter := (run*2654435761 + uint64(n)*40503) % 1024
	return base + base*time.Duration(jitter)/1024
}

// failureLogLevel returns the log level for the nth consecutive failure. Only the first failure is a warning, because
// repeats would flood the log when a launcher is down for thousands of runs.
func failureLogLevel(n int) slog.Level {
	if n > 1 {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}
