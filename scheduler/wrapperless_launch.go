package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// DirectLauncher is implemented by launchers that can run a job's command on a machine directly, without starting a
// wrapper process. All methods return when their context is done.
type DirectLauncher interface {
	// Execute runs the job's command at most once on each of the launch's machines, and starts nothing after the
	// deadline. It returns the machines that it certainly did not reach. It may be called again for those machines with
	// the same launch ID.
	Execute(
		ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, deadline time.Time,
	) (unreached []string, err error)
	// Returned returns the results that have arrived from the launch's machines so far. Output beyond the job's limit
	// may be omitted.
	Returned(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job) ([]saltpeter.WrapperlessResult, error)
	// Running returns the machines that report that they are still running the command. An error means that no machine
	// could be queried.
	Running(ctx context.Context, launch *saltpeter.Launch, machines []string) ([]string, error)
	// Stop asks the machines to stop the command. A hard stop is the second attempt, and must end the command
	// immediately.
	Stop(ctx context.Context, launch *saltpeter.Launch, machines []string, hard bool) error
}

const (
	// maxLeadershipProofAge keeps a former leader from sending commands. Committing a launch proves that this node was
	// the leader when it proposed the launch. The command must be sent within this time of the proposal.
	maxLeadershipProofAge = 2 * time.Second
	// assumeResultDelay is how long to wait for a machine's result after a timeout or kill request. After that, the
	// leader assumes that the command timed out or was killed.
	assumeResultDelay = 30 * time.Second
	// minResultPollInterval is the initial interval between polls for results.
	minResultPollInterval = 200 * time.Millisecond
	// maxResultPollInterval caps the growing interval between polls for results while targets are unfinished.
	maxResultPollInterval = 2 * time.Second
	// lateResultPollInterval is the time between polls for overdue results. It applies once every target has an
	// outcome. A late result replaces the outcome that the leader had assumed.
	lateResultPollInterval = 30 * time.Second
	// lateResultPollPeriod is how long the leader keeps polling for overdue results after it has assumed their
	// outcomes.
	lateResultPollPeriod = 15 * time.Minute
	// maxRunningCheckInterval is the longest time between checks of whether the command is still running.
	maxRunningCheckInterval = 15 * time.Second
)

// wrapperlessLauncherFor returns the launcher that runs job without a wrapper. It returns nil if the job uses a
// wrapper, or if the configured launcher does not support direct execution.
func (l *leaderTermState) wrapperlessLauncherFor(job *saltpeter.Job) DirectLauncher {
	if job.UseWrapper {
		return nil
	}
	launcher, _ := l.launcherFor(l.state.View().Settings()).(DirectLauncher)
	return launcher
}

// wrapperlessLaunch tracks a command that Salt runs directly on one batch of machines, without a wrapper process.
//
// Tracking lasts until every machine has a result. An overdue result is replaced by an assumed one, but polling for the
// real result continues for a while.
//
// After a change of leader, the new leader only polls for results. It never sends the command again.
type wrapperlessLaunch struct {
	leader *leaderTermState
	launch *saltpeter.Launch
	job    *saltpeter.Job
	batch  *watchedLaunchBatch
	// proposeEnds queues target outcomes for the run's controller to propose.
	proposeEnds func([]saltpeter.TargetEnd)
	// proposedAt is the time when this node proposed the launch, whose commit proves that the node was the leader. It
	// is zero for an inherited launch, which must not be published.
	proposedAt time.Time
	// startedAt is the time on the activeTimeClock when tracking began.
	startedAt time.Duration

	mu          sync.Mutex      // guards unpublished, publishedAt and publishDelays
	unpublished map[string]bool // machines that the launch has not reached yet
	publishedAt time.Duration   // when the launch last reached a machine, or was inherited
	// publishDelays holds, for each machine, the time from the first attempt to publish to the latest one.
	publishDelays map[string]time.Duration

	// Only the goroutine that runs pollResults uses the following fields.
	kills       map[string]*killAttemptState // keyed by machine
	nextForceAt map[string]time.Duration     // earliest time to propose each machine's assumed result again
}

// killAttemptState tracks the attempts to kill the command on one machine. Its times are activeTimeClock readings.
type killAttemptState struct {
	noticedAt    time.Duration // when the kill request was first seen
	softStopAt   time.Duration // when the machine was asked to stop the command, or never
	hardStopSent bool          // whether the machine was asked to stop the command immediately
}

// trackWrapperlessLaunch starts a goroutine that follows a command that Salt executes without a wrapper process.
// proposedAt is when this node proposed the launch, or zero if an earlier leader did.
func (r *runController) trackWrapperlessLaunch(
	ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, proposedAt time.Time,
) {
	batch := r.getOrAddWatchedBatch(launch.ID)
	r.leader.silence.markBatchWrapperless(batch)
	r.leader.silence.watchTargets(batch, r.num, launch.Targets, launch.Machines, r.leader.clock.now())
	tracked := &wrapperlessLaunch{
		leader:      r.leader,
		launch:      launch,
		job:         job,
		batch:       batch,
		proposeEnds: r.ends.add,
		proposedAt:  proposedAt,
		startedAt:   r.leader.clock.now(),
		publishedAt: r.leader.clock.now(),
		unpublished: make(map[string]bool),
		kills:       make(map[string]*killAttemptState),
		nextForceAt: make(map[string]time.Duration),

		publishDelays: make(map[string]time.Duration),
	}
	if !proposedAt.IsZero() {
		tracked.unpublished = toSet(launch.Machines)
	}
	r.lastWrapperless = launch.ID
	r.leader.wrapperlessLaunches.Go(func() { tracked.run(ctx) })
}

// launchWithoutWrappers launches the run's next batch of machines by having Salt execute the command on them directly.
// It first commits the launch to the Raft log. That entry serves as the permission to start, because there is no
// wrapper to ask for one.
func (r *runController) launchWithoutWrappers(
	ctx context.Context, run *saltpeter.Run, job *saltpeter.Job,
) (controllerStepResult, error) {
	proposedAt := time.Now()
	launch, err := r.leader.state.ExecuteBatch(ctx, r.num, len(run.Batches))
	switch {
	case err != nil && saltpeter.CodeOf(err) == saltpeter.CodeConflict:
		// A node in the cluster is too old to support ExecuteBatch.
		ends := buildNotStartedOutcomes(r.leader.state.View(), r.num, "launch: "+err.Error(), saltpeter.Waiting)
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, ends)
	case err != nil:
		return stepAgain, fmt.Errorf("launch batch %d: %w", len(run.Batches), err)
	case launch == nil:
		return r.nextStepAfterEmptyLaunch(run), nil
	}
	r.trackWrapperlessLaunch(ctx, launch, job, proposedAt)
	return stepAgain, nil
}

// adoptWrapperlessLaunch takes over a batch that an earlier leader launched without wrappers, by polling for its
// results. It considers only the run's newest batch, and does nothing if that batch is already tracked.
func (r *runController) adoptWrapperlessLaunch(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) {
	newest := run.Batches[len(run.Batches)-1]
	if r.lastWrapperless == newest.Launch {
		return
	}
	r.lastWrapperless = newest.Launch
	launch := &saltpeter.Launch{ID: newest.Launch, Run: run.Num, RunID: run.ID, Job: run.Job}
	view := r.leader.state.View()
	for _, i := range newest.Targets {
		t, ok := view.Target(saltpeter.TargetRef{Run: run.Num, Target: i})
		if ok && t.Won && t.Nonce.IsWrapperless() {
			launch.Machines = append(launch.Machines, t.Machine)
			launch.Targets = append(launch.Targets, i)
		}
	}
	if len(launch.Targets) > 0 {
		r.trackWrapperlessLaunch(ctx, launch, job, time.Time{})
	}
}

// run sends the command to the machines, unless an earlier leader launched it. It then polls the machines until no more
// results are expected.
func (w *wrapperlessLaunch) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	if !w.proposedAt.IsZero() {
		wg.Go(func() { w.executeWithRetry(ctx) })
	}
	wg.Go(func() { w.pollRunningMachines(ctx) })
	w.pollResults(ctx)
}

var errLauncherNeedsWrapper = errors.New("the configured launcher can't run commands without a wrapper")

func (w *wrapperlessLaunch) launcher() (DirectLauncher, error) {
	if launcher := w.leader.wrapperlessLauncherFor(w.job); launcher != nil {
		return launcher, nil
	}
	return nil, errLauncherNeedsWrapper
}

// executeWithRetry executes the command on the launch's machines. Until the time allowed for starting (the start
// window) ends, it retries on machines that were certainly not reached. Before each retry, it commits the launch again
// to prove that this node is still the leader.
func (w *wrapperlessLaunch) executeWithRetry(ctx context.Context) {
	proposedAt := w.proposedAt
	for attempt := 1; ; attempt++ {
		err := w.executeOnce(ctx, proposedAt)
		w.markKilledTargetsNotStarted(ctx)
		remaining := w.copyWithUnreachedTargets(false)
		if ctx.Err() != nil || len(remaining.Targets) == 0 {
			return
		}
		if w.leader.clock.now() >= w.startedAt+w.leader.state.View().Settings().StartWindow {
			w.markTargetsNotStarted(ctx, remaining, saltpeter.Update{Text: "launch failed: " + truncatedErrorText(err)})
			return
		}
		w.leader.log.Log(ctx, failureLogLevel(attempt), "failed to publish launch",
			"run", w.launch.RunID, "launch", w.launch.ID.String(), "err", err)
		sleep.For(ctx, retryDelay(attempt, w.launch.Run))
		// These machines are silent only because the launch has not reached them.
		w.recordMachinesAlive(remaining.Machines)
		proposedAt = time.Now()
		if _, err := w.leader.state.ExecuteBatch(ctx, w.launch.Run, w.batchIndexInRun()); err != nil {
			// Either the run is gone, or this node is no longer the leader. The next leader only polls for results.
			return
		}
		w.skipTargetsInMaintenance(ctx)
	}
}

// batchIndexInRun returns the index of the launch among the run's batches, or 0 if it is not found.
func (w *wrapperlessLaunch) batchIndexInRun() int {
	run, ok := w.leader.state.View().Run(w.launch.Run)
	if !ok {
		return 0
	}
	for i := range run.Batches {
		if run.Batches[i].Launch == w.launch.ID {
			return i
		}
	}
	return 0
}

// executeOnce makes one attempt to execute the command on the unfinished targets that no earlier attempt has reached.
func (w *wrapperlessLaunch) executeOnce(ctx context.Context, proposedAt time.Time) error {
	launch := w.copyWithUnreachedTargets(false)
	if len(launch.Targets) == 0 {
		return nil
	}
	launcher, err := w.launcher()
	if err != nil {
		return err
	}
	w.recordPublishDelay(launch.Machines, proposedAt.Sub(w.proposedAt))
	unreached, err := launcher.Execute(ctx, launch, w.job, proposedAt.Add(maxLeadershipProofAge))
	w.leader.silence.recordPublishAttempt(w.batch, nil, w.leader.clock.now(), err)
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(unreached) < len(launch.Machines) {
		w.publishedAt = w.leader.clock.now()
	}
	w.unpublished = toSet(unreached)
	if err == nil && len(unreached) > 0 {
		err = errors.New("no master reaches the machine")
	}
	return err
}

// recordPublishDelay records how long retries have delayed the command for the given machines. The delay is measured
// from the first attempt to send the command. Call it before each attempt, because a result can arrive before the
// publish call returns.
func (w *wrapperlessLaunch) recordPublishDelay(machines []string, delay time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, machine := range machines {
		w.publishDelays[machine] = delay
	}
}

// newStartedUpdate returns a "command started" update for the given machine.
//
// If sending the command needed retries, the start time moves later by that delay. This keeps a Salt outage out of the
// command's duration. After a change of leader, the delay is unknown and counts as 0.
func (w *wrapperlessLaunch) newStartedUpdate(machine string) saltpeter.Update {
	w.mu.Lock()
	defer w.mu.Unlock()
	delayMillis := uint64(max(w.publishDelays[machine].Milliseconds(), 0))
	return saltpeter.Update{Kind: saltpeter.UpdateStarted, AtMillis: delayMillis}
}

// lastPublishedAt returns when the command was last delivered to a machine, as an activeTimeClock reading.
func (w *wrapperlessLaunch) lastPublishedAt() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.publishedAt
}

// copyWithUnreachedTargets returns a copy of the launch for the unfinished targets that have yet to receive the
// command. If beingKilled is true, it includes only targets with a pending kill request. If false, it excludes those
// targets.
func (w *wrapperlessLaunch) copyWithUnreachedTargets(beingKilled bool) *saltpeter.Launch {
	unfinished := w.unfinishedTargets()
	w.mu.Lock()
	defer w.mu.Unlock()
	excluded := func(t saltpeter.Target) bool { return !w.unpublished[t.Machine] || t.Killing != beingKilled }
	return w.narrowLaunchTo(slices.DeleteFunc(unfinished, excluded))
}

// narrowLaunchTo returns a copy of the launch that contains only the given targets.
func (w *wrapperlessLaunch) narrowLaunchTo(targets []saltpeter.Target) *saltpeter.Launch {
	part := *w.launch
	part.Machines = nil
	part.Targets = nil
	part.AllMatched = false
	for i := range targets {
		part.Machines = append(part.Machines, targets[i].Machine)
		part.Targets = append(part.Targets, targets[i].Ref.Target)
	}
	return &part
}

// markTargetsNotStarted records a "not started" outcome for every target of the given launch. The update argument
// supplies the details. The launch must list only machines that never received the command.
func (w *wrapperlessLaunch) markTargetsNotStarted(
	ctx context.Context, remaining *saltpeter.Launch, update saltpeter.Update,
) {
	update.Kind = saltpeter.UpdateDeclined
	var reports []saltpeter.Report
	for _, i := range remaining.Targets {
		reports = append(reports, w.newReport(i, update))
	}
	w.commitTargetReports(ctx, reports)
}

// markKilledTargetsNotStarted records a "not started" outcome for each target that was killed before the command
// reached its machine.
func (w *wrapperlessLaunch) markKilledTargetsNotStarted(ctx context.Context) {
	w.markTargetsNotStarted(ctx, w.copyWithUnreachedTargets(true), saltpeter.Update{
		Cause: saltpeter.EndKill, Text: "killed before it was started",
	})
}

// skipTargetsInMaintenance withholds the command from machines that have entered maintenance, and records them as "not
// started". The command is withheld even if recording fails. Machines that already have the command are unaffected.
//
// Call it only right after committing a Raft entry, so that the maintenance windows are up to date.
func (w *wrapperlessLaunch) skipTargetsInMaintenance(ctx context.Context) {
	view := w.leader.state.View()
	now := w.leader.options.Wall().UnixMilli()
	remaining := w.copyWithUnreachedTargets(false)
	var reports []saltpeter.Report
	w.mu.Lock()
	for i, machine := range remaining.Machines {
		if reason := view.KeptFrom(machine, now); reason != "" {
			declined := saltpeter.Update{Kind: saltpeter.UpdateDeclined, Text: reason}
			reports = append(reports, w.newReport(remaining.Targets[i], declined))
			delete(w.unpublished, machine)
		}
	}
	w.mu.Unlock()
	w.commitTargetReports(ctx, reports)
}

func (w *wrapperlessLaunch) newReport(target uint32, updates ...saltpeter.Update) saltpeter.Report {
	return saltpeter.Report{
		Ref:     saltpeter.TargetRef{Run: w.launch.Run, Target: target},
		Nonce:   saltpeter.WrapperlessNonce(w.launch.ID),
		Updates: updates,
	}
}

// commitTargetReports records reports in the replicated state. It only logs errors, because anything that was not
// recorded is found and reported again later.
func (w *wrapperlessLaunch) commitTargetReports(ctx context.Context, reports []saltpeter.Report) {
	if len(reports) == 0 {
		return
	}
	if err := w.leader.state.Report(ctx, reports); err != nil && ctx.Err() == nil {
		w.leader.log.Warn("can't record the results", "run", w.launch.RunID, "launch", w.launch.ID.String(), "err", err)
	}
}

// targetsAllowedToStart returns the targets that this launch has permission to start, filtered by the keep function.
func (w *wrapperlessLaunch) targetsAllowedToStart(keep func(*saltpeter.Target) bool) (targets []saltpeter.Target) {
	view := w.leader.state.View()
	nonce := saltpeter.WrapperlessNonce(w.launch.ID)
	for _, i := range w.launch.Targets {
		t, ok := view.Target(saltpeter.TargetRef{Run: w.launch.Run, Target: i})
		if ok && t.Won && t.Nonce == nonce && keep(&t) {
			targets = append(targets, t)
		}
	}
	return targets
}

func (w *wrapperlessLaunch) unfinishedTargets() []saltpeter.Target {
	return w.targetsAllowedToStart(func(t *saltpeter.Target) bool { return !t.State.Final() })
}

// recordMachinesAlive records a sign of life for the launch's targets on the given machines.
func (w *wrapperlessLaunch) recordMachinesAlive(machines []string) {
	now := w.leader.clock.now()
	alive := toSet(machines)
	for i, machine := range w.launch.Machines {
		if alive[machine] {
			w.leader.silence.recordContact(saltpeter.TargetRef{Run: w.launch.Run, Target: w.launch.Targets[i]}, now)
		}
	}
}

// pollRunningMachines periodically asks the machines whether the command is still running. Each "yes" counts as a
// heartbeat. A machine's first "yes" also marks its target as started.
func (w *wrapperlessLaunch) pollRunningMachines(ctx context.Context) {
	for ctx.Err() == nil {
		interval := min(w.leader.state.View().Settings().LostAfter/4, maxRunningCheckInterval)
		sleep.For(ctx, interval)
		unfinished := w.unfinishedTargets()
		if len(unfinished) == 0 || ctx.Err() != nil {
			continue
		}
		names := make([]string, len(unfinished))
		for i := range unfinished {
			names[i] = unfinished[i].Machine
		}
		running, err := w.queryMachinesStillRunning(ctx, interval, names)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			w.recordMachinesAlive(running)
			w.commitTargetReports(ctx, w.reportsForNewlyStarted(unfinished, running))
		} else if !errors.Is(err, errLauncherNeedsWrapper) {
			// A failed query says nothing about the machines, so it counts as a heartbeat for all of them.
			// errLauncherNeedsWrapper is excluded: that launcher can never make the query, so the run would never end.
			w.recordMachinesAlive(names)
		}
	}
}

func (w *wrapperlessLaunch) queryMachinesStillRunning(
	ctx context.Context, timeout time.Duration, machines []string,
) ([]string, error) {
	launcher, err := w.launcher()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return launcher.Running(ctx, w.launch, machines)
}

// reportsForNewlyStarted returns an UpdateStarted report for each target that is running but not yet recorded as
// started.
func (w *wrapperlessLaunch) reportsForNewlyStarted(
	unfinished []saltpeter.Target, running []string,
) (reports []saltpeter.Report) {
	isRunning := toSet(running)
	for _, t := range unfinished {
		if isRunning[t.Machine] && t.State == saltpeter.Granted {
			reports = append(reports, w.newReport(t.Ref.Target, w.newStartedUpdate(t.Machine)))
		}
	}
	return reports
}
