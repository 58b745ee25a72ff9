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

// DirectLauncher is implemented by launchers that can run a command without a wrapper. For such a launch, publishing it
// executes the command. All methods return when their context is done.
type DirectLauncher interface {
	// Execute runs the job's command at most once on each of the launch's machines, and starts nothing after the
	// deadline. It returns the machines that it certainly did not reach. It may be called again for those machines with
	// the same launch ID.
	Execute(
		ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, deadline time.Time,
	) (unreached []string, err error)
	// Returned returns the results that have arrived from the launch's machines so far. Output beyond the job's limit
	// may be omitted.
	Returned(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job) ([]saltpeter.DirectResult, error)
	// Running returns the machines that report that they are still running the command. An error means that no machine
	// could be queried.
	Running(ctx context.Context, launch *saltpeter.Launch, machines []string) ([]string, error)
	// Stop asks the machines to stop the command. A hard stop is the second attempt, and must end the command
	// immediately.
	Stop(ctx context.Context, launch *saltpeter.Launch, machines []string, hard bool) error
}

const (
	// maxLeadershipProofAge is how long after proposing a launch this node may still publish its command. The commit of
	// the launch proves that the node was the leader at that time.
	maxLeadershipProofAge = 2 * time.Second
	// assumeResultDelay is how long to wait for a result after a timeout or kill before the result is assumed.
	assumeResultDelay = 30 * time.Second
	// minResultPollInterval is the initial interval between polls for results.
	minResultPollInterval = 200 * time.Millisecond
	// maxResultPollInterval caps the growing interval between polls for results while targets are unfinished.
	maxResultPollInterval = 2 * time.Second
	// lateResultPollInterval is the interval between polls once all targets have a result, but some results are only
	// assumed.
	lateResultPollInterval = 30 * time.Second
	// lateResultPollPeriod is how long polling continues for results that could replace the assumed results.
	lateResultPollPeriod = 15 * time.Minute
	// maxRunningCheckInterval is the longest time between checks of whether the command is still running.
	maxRunningCheckInterval = 15 * time.Second
)

// directLauncherFor returns the launcher that runs job without a wrapper. It returns nil if the job uses a wrapper, or
// if the configured launcher does not support direct execution.
func (l *leadership) directLauncherFor(job *saltpeter.Job) DirectLauncher {
	if job.UseWrapper {
		return nil
	}
	launcher, _ := l.launcherFor(l.state.View().Settings()).(DirectLauncher)
	return launcher
}

// directRun tracks one launch in which Salt runs the command directly, without a wrapper. Tracking lasts until all
// targets have a result, and a while longer if a result is only assumed. A launch inherited from an earlier leader is
// only polled for results, and is never published.
type directRun struct {
	leader *leadership
	launch *saltpeter.Launch
	job    *saltpeter.Job
	batch  *watchedBatch
	// proposeEnds queues target outcomes for the run's driver to propose.
	proposeEnds func([]saltpeter.TargetEnd)
	// provedAt is the time when this node proposed the launch, whose commit proves that the node was the leader. It is
	// zero for an inherited launch, which must not be published.
	provedAt time.Time
	// startedAt is the time on the running clock when tracking began.
	startedAt time.Duration

	mu          sync.Mutex      // guards unpublished and publishedAt
	unpublished map[string]bool // machines that the launch has not reached yet
	publishedAt time.Duration   // when the launch last reached a machine, or was inherited

	// Only the goroutine that runs pollResults uses the following fields.
	kills       map[string]*killProgress // keyed by machine
	nextForceAt map[string]time.Duration // earliest time to propose each machine's assumed result again
}

// killProgress tracks the attempts to kill the command on one machine. Its times are on the running clock.
type killProgress struct {
	noticedAt    time.Duration // when the kill request was first seen
	softStopAt   time.Duration // when the machine was asked to stop the command, or never
	hardStopSent bool          // whether the machine was asked to stop the command immediately
}

// startDirectRun starts tracking a launch that has no wrapper. provedAt is the time when the launch was proposed, or
// zero if it was inherited from an earlier leader.
func (r *runDriver) startDirectRun(
	ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, provedAt time.Time,
) {
	batch := r.getOrAddWatchedBatch(launch.ID)
	r.leader.silence.markBatchWrapperless(batch)
	r.leader.silence.watch(batch, r.num, launch.Targets, launch.Machines, r.leader.clock.now())
	direct := &directRun{
		leader:      r.leader,
		launch:      launch,
		job:         job,
		batch:       batch,
		proposeEnds: r.ends.add,
		provedAt:    provedAt,
		startedAt:   r.leader.clock.now(),
		publishedAt: r.leader.clock.now(),
		unpublished: make(map[string]bool),
		kills:       make(map[string]*killProgress),
		nextForceAt: make(map[string]time.Duration),
	}
	if !provedAt.IsZero() {
		direct.unpublished = toSet(launch.Machines)
	}
	r.lastDirectLaunch = launch.ID
	r.leader.directRuns.Go(func() { direct.run(ctx) })
}

// launchWithoutWrappers launches the run's next batch so that Salt executes the command directly. The committed launch
// is itself the permission to start on its targets.
func (r *runDriver) launchWithoutWrappers(
	ctx context.Context, run *saltpeter.Run, job *saltpeter.Job,
) (stepResult, error) {
	provedAt := time.Now()
	launch, err := r.leader.state.ExecuteBatch(ctx, r.num, len(run.Batches))
	switch {
	case err != nil && saltpeter.CodeOf(err) == saltpeter.CodeConflict:
		// A node in the cluster is too old to support ExecuteBatch.
		ends := notStartedEnds(r.leader.state.View(), r.num, "launch: "+err.Error(), saltpeter.Waiting)
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, ends)
	case err != nil:
		return stepAgain, fmt.Errorf("launch batch %d: %w", len(run.Batches), err)
	case launch == nil:
		return r.nextStepAfterEmptyLaunch(run), nil
	}
	r.startDirectRun(ctx, launch, job, provedAt)
	return stepAgain, nil
}

// adoptInheritedDirectRun starts polling for the results of the run's newest batch, if that batch runs without a
// wrapper and is not tracked yet.
func (r *runDriver) adoptInheritedDirectRun(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) {
	newest := run.Batches[len(run.Batches)-1]
	if r.lastDirectLaunch == newest.Launch {
		return
	}
	r.lastDirectLaunch = newest.Launch
	launch := &saltpeter.Launch{ID: newest.Launch, Run: run.Num, RunID: run.ID, Job: run.Job}
	view := r.leader.state.View()
	for _, i := range newest.Targets {
		t, ok := view.Target(saltpeter.TargetRef{Run: run.Num, Target: i})
		if ok && t.Won && t.Nonce.IsExecutionNonce() {
			launch.Machines = append(launch.Machines, t.Machine)
			launch.Targets = append(launch.Targets, i)
		}
	}
	if len(launch.Targets) > 0 {
		r.startDirectRun(ctx, launch, job, time.Time{})
	}
}

// run publishes the launch unless it was inherited, and polls its machines until no more results are expected.
func (d *directRun) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	if !d.provedAt.IsZero() {
		wg.Go(func() { d.publish(ctx) })
	}
	wg.Go(func() { d.pollRunningMachines(ctx) })
	d.pollResults(ctx)
}

var errLauncherNeedsWrapper = errors.New("the configured launcher can't run commands without a wrapper")

func (d *directRun) launcher() (DirectLauncher, error) {
	if launcher := d.leader.directLauncherFor(d.job); launcher != nil {
		return launcher, nil
	}
	return nil, errLauncherNeedsWrapper
}

// publish executes the command on the launch's machines, and retries on machines that were certainly not reached until
// the start window ends. Before each retry, it commits the launch again to prove that this node is still the leader.
func (d *directRun) publish(ctx context.Context) {
	provedAt := d.provedAt
	for attempt := 1; ; attempt++ {
		err := d.publishOnce(ctx, provedAt)
		d.declineKilledTargets(ctx)
		remaining := d.unpublishedLaunch(false)
		if ctx.Err() != nil || len(remaining.Targets) == 0 {
			return
		}
		if d.leader.clock.now() >= d.startedAt+d.leader.state.View().Settings().StartWindow {
			d.declineTargets(ctx, remaining, saltpeter.Update{Text: "launch failed: " + truncatedErrorText(err)})
			return
		}
		d.leader.log.Log(ctx, failureLogLevel(attempt), "failed to publish launch",
			"run", d.launch.RunID, "launch", d.launch.ID.String(), "err", err)
		sleep.For(ctx, retryDelay(attempt, d.launch.Run))
		// These machines are silent only because the launch has not reached them.
		d.recordContact(remaining.Machines)
		provedAt = time.Now()
		if _, err := d.leader.state.ExecuteBatch(ctx, d.launch.Run, d.batchNumber()); err != nil {
			// Either the run is gone, or this node is no longer the leader. The next leader only polls for results.
			return
		}
		d.declineTargetsInMaintenance(ctx)
	}
}

// batchNumber returns the index of the launch among the run's batches, or 0 if it is not found.
func (d *directRun) batchNumber() int {
	run, ok := d.leader.state.View().Run(d.launch.Run)
	if !ok {
		return 0
	}
	for i := range run.Batches {
		if run.Batches[i].Launch == d.launch.ID {
			return i
		}
	}
	return 0
}

// publishOnce makes one attempt to execute the command on the unfinished targets that were not reached yet.
func (d *directRun) publishOnce(ctx context.Context, provedAt time.Time) error {
	launch := d.unpublishedLaunch(false)
	if len(launch.Targets) == 0 {
		return nil
	}
	launcher, err := d.launcher()
	if err != nil {
		return err
	}
	unreached, err := launcher.Execute(ctx, launch, d.job, provedAt.Add(maxLeadershipProofAge))
	d.leader.silence.recordPublish(d.batch, nil, d.leader.clock.now(), err)
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(unreached) < len(launch.Machines) {
		d.publishedAt = d.leader.clock.now()
	}
	d.unpublished = toSet(unreached)
	if err == nil && len(unreached) > 0 {
		err = errors.New("no master reaches the machine")
	}
	return err
}

// lastPublishedAt returns the time on the running clock when the launch last reached a machine.
func (d *directRun) lastPublishedAt() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.publishedAt
}

// unpublishedLaunch narrows the launch to the unfinished targets that it has not reached yet. With beingKilled true, it
// keeps only the targets that are being killed. With false, it keeps only the others.
func (d *directRun) unpublishedLaunch(beingKilled bool) *saltpeter.Launch {
	unfinished := d.unfinishedTargets()
	d.mu.Lock()
	defer d.mu.Unlock()
	excluded := func(t saltpeter.Target) bool { return !d.unpublished[t.Machine] || t.Killing != beingKilled }
	return d.narrowLaunchTo(slices.DeleteFunc(unfinished, excluded))
}

// narrowLaunchTo returns a copy of the launch that contains only the given targets.
func (d *directRun) narrowLaunchTo(targets []saltpeter.Target) *saltpeter.Launch {
	part := *d.launch
	part.Machines = nil
	part.Targets = nil
	part.AllMatched = false
	for i := range targets {
		part.Machines = append(part.Machines, targets[i].Machine)
		part.Targets = append(part.Targets, targets[i].Ref.Target)
	}
	return &part
}

// declineTargets records that the command will never start on the given targets, which the launch has not reached.
func (d *directRun) declineTargets(ctx context.Context, remaining *saltpeter.Launch, update saltpeter.Update) {
	update.Kind = saltpeter.UpdateDeclined
	var reports []saltpeter.Report
	for _, i := range remaining.Targets {
		reports = append(reports, d.newReport(i, update))
	}
	d.proposeReports(ctx, reports)
}

// declineKilledTargets records that the command will never start on targets that were killed before the launch reached
// them.
func (d *directRun) declineKilledTargets(ctx context.Context) {
	d.declineTargets(ctx, d.unpublishedLaunch(true), saltpeter.Update{
		Cause: saltpeter.EndKill, Text: "killed before it was started",
	})
}

// declineTargetsInMaintenance gives up on the machines that entered maintenance before the launch reached them. The
// launch is never published to those machines, even if recording their outcome fails. The caller has just committed an
// entry, so the view is up to date.
func (d *directRun) declineTargetsInMaintenance(ctx context.Context) {
	view := d.leader.state.View()
	now := d.leader.options.Wall().UnixMilli()
	remaining := d.unpublishedLaunch(false)
	var reports []saltpeter.Report
	d.mu.Lock()
	for i, machine := range remaining.Machines {
		if reason := view.KeptFrom(machine, now); reason != "" {
			declined := saltpeter.Update{Kind: saltpeter.UpdateDeclined, Text: reason}
			reports = append(reports, d.newReport(remaining.Targets[i], declined))
			delete(d.unpublished, machine)
		}
	}
	d.mu.Unlock()
	d.proposeReports(ctx, reports)
}

func (d *directRun) newReport(target uint32, updates ...saltpeter.Update) saltpeter.Report {
	return saltpeter.Report{
		Ref:     saltpeter.TargetRef{Run: d.launch.Run, Target: target},
		Nonce:   saltpeter.ExecutionNonce(d.launch.ID),
		Updates: updates,
	}
}

// proposeReports records reports in the replicated state. It only logs errors, because anything that was not recorded
// is found and reported again later.
func (d *directRun) proposeReports(ctx context.Context, reports []saltpeter.Report) {
	if len(reports) == 0 {
		return
	}
	if err := d.leader.state.Report(ctx, reports); err != nil && ctx.Err() == nil {
		d.leader.log.Warn("can't record the results", "run", d.launch.RunID, "launch", d.launch.ID.String(), "err", err)
	}
}

// targetsAwaitingResult returns the launch's targets that have no confirmed result yet and that pass the given filter.
func (d *directRun) targetsAwaitingResult(keep func(*saltpeter.Target) bool) (targets []saltpeter.Target) {
	view := d.leader.state.View()
	nonce := saltpeter.ExecutionNonce(d.launch.ID)
	for _, i := range d.launch.Targets {
		t, ok := view.Target(saltpeter.TargetRef{Run: d.launch.Run, Target: i})
		if ok && t.Won && t.Nonce == nonce && keep(&t) {
			targets = append(targets, t)
		}
	}
	return targets
}

func (d *directRun) unfinishedTargets() []saltpeter.Target {
	return d.targetsAwaitingResult(func(t *saltpeter.Target) bool { return !t.State.Final() })
}

// recordContact records a sign of life for the launch's targets on the given machines.
func (d *directRun) recordContact(machines []string) {
	now := d.leader.clock.now()
	alive := toSet(machines)
	for i, machine := range d.launch.Machines {
		if alive[machine] {
			d.leader.silence.recordContact(saltpeter.TargetRef{Run: d.launch.Run, Target: d.launch.Targets[i]}, now)
		}
	}
}

// pollRunningMachines periodically asks the machines whether they are still running the command. A positive response
// counts as a heartbeat, and the first one marks the target as started.
//
// A failed query normally counts as a heartbeat for all machines. It does not if the launcher now requires a wrapper,
// because the run would then never end.
func (d *directRun) pollRunningMachines(ctx context.Context) {
	for ctx.Err() == nil {
		interval := min(d.leader.state.View().Settings().LostAfter/4, maxRunningCheckInterval)
		sleep.For(ctx, interval)
		unfinished := d.unfinishedTargets()
		if len(unfinished) == 0 || ctx.Err() != nil {
			continue
		}
		names := make([]string, len(unfinished))
		for i := range unfinished {
			names[i] = unfinished[i].Machine
		}
		running, err := d.queryRunning(ctx, interval, names)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			d.recordContact(running)
			d.proposeReports(ctx, d.startedReports(unfinished, running))
		} else if !errors.Is(err, errLauncherNeedsWrapper) {
			d.recordContact(names)
		}
	}
}

func (d *directRun) queryRunning(ctx context.Context, timeout time.Duration, machines []string) ([]string, error) {
	launcher, err := d.launcher()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return launcher.Running(ctx, d.launch, machines)
}

// startedReports returns an UpdateStarted report for each target that is running but not yet recorded as started.
func (d *directRun) startedReports(unfinished []saltpeter.Target, running []string) (reports []saltpeter.Report) {
	isRunning := toSet(running)
	for _, t := range unfinished {
		if isRunning[t.Machine] && t.State == saltpeter.Granted {
			reports = append(reports, d.newReport(t.Ref.Target, saltpeter.Update{Kind: saltpeter.UpdateStarted}))
		}
	}
	return reports
}
