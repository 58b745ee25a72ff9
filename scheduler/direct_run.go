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
	// Execute runs the job's command at most once on each of the launch's machines, and does not begin after until. It
	// returns the machines that it certainly did not reach, and the error. It may be called again for those machines
	// with the same launch ID.
	Execute(
		ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, until time.Time,
	) (unreached []string, err error)
	// Returned returns the results that have arrived from the launch's machines so far. Output beyond the job's limit
	// may be omitted.
	Returned(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job) ([]saltpeter.DirectResult, error)
	// Running returns the machines that report that they are still running the command. An error means that no machine
	// could be queried.
	Running(ctx context.Context, launch *saltpeter.Launch, machines []string) ([]string, error)
	// Stop asks the machines to stop the command. If hard is set, this is the second attempt and the command must end
	// immediately.
	Stop(ctx context.Context, launch *saltpeter.Launch, machines []string, hard bool) error
}

const (
	// maxProofAge is how old the proof of leadership may be when a command is published. The proof is a successful
	// commit of the command's launch.
	maxProofAge = 2 * time.Second
	// forceEndDelay is how long to wait for a result after a timeout or kill before the result is assumed.
	forceEndDelay = 30 * time.Second
	// minPollInterval is the initial interval between polls for results.
	minPollInterval = 200 * time.Millisecond
	// maxPollInterval is the limit up to which the interval between polls grows while targets are unfinished.
	maxPollInterval = 2 * time.Second
	// latePollInterval is the interval between polls once all targets have a result, but some results are only assumed.
	latePollInterval = 30 * time.Second
	// latePollPeriod is how long polling continues for results that could replace the assumed results.
	latePollPeriod = 15 * time.Minute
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

// directRun tracks one launch that runs the command without a wrapper. It runs until all targets have a result, and for
// a while longer if a result is only assumed. A launch inherited from an earlier leader is only polled for results, and
// is never published.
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

	// Only the goroutine that runs pollReturns uses the following fields.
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
	batch := r.batchFor(launch.ID)
	r.leader.silence.markDirect(batch)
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

// launchDirect launches the next batch without wrappers. The committed launch counts as the grant for its targets.
func (r *runDriver) launchDirect(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) (stepResult, error) {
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
		return r.afterEmptyLaunch(run), nil
	}
	r.startDirectRun(ctx, launch, job, provedAt)
	return stepAgain, nil
}

// adoptDirectRun starts polling for the results of the newest batch, if that batch runs without a wrapper and is not
// tracked yet.
func (r *runDriver) adoptDirectRun(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) {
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
	wg.Go(func() { d.pollRunning(ctx) })
	d.pollReturns(ctx)
}

var errNotDirect = errors.New("the configured launcher can't run commands without a wrapper")

func (d *directRun) launcher() (DirectLauncher, error) {
	if launcher := d.leader.directLauncherFor(d.job); launcher != nil {
		return launcher, nil
	}
	return nil, errNotDirect
}

// publish executes the command on the launch's machines. It retries only on machines that were certainly not reached,
// and commits the launch again before each retry to prove that this node is still the leader. It stops trying at the
// end of the start window.
func (d *directRun) publish(ctx context.Context) {
	provedAt := d.provedAt
	for attempt := 1; ; attempt++ {
		err := d.publishOnce(ctx, provedAt)
		d.declineKilled(ctx)
		remaining := d.unpublishedLaunch(false)
		if ctx.Err() != nil || len(remaining.Targets) == 0 {
			return
		}
		if d.leader.clock.now() >= d.startedAt+d.leader.state.View().Settings().StartWindow {
			d.decline(ctx, remaining, saltpeter.Update{Text: "launch failed: " + errorText(err)})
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
		d.declineInMaintenance(ctx)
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
	unreached, err := launcher.Execute(ctx, launch, d.job, provedAt.Add(maxProofAge))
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

// unpublishedLaunch returns the part of the launch for unfinished targets that were not reached yet. If killing is set,
// it includes only the targets that are being killed, and otherwise only the rest.
func (d *directRun) unpublishedLaunch(killing bool) *saltpeter.Launch {
	unfinished := d.unfinishedTargets()
	d.mu.Lock()
	defer d.mu.Unlock()
	excluded := func(t saltpeter.Target) bool { return !d.unpublished[t.Machine] || t.Killing != killing }
	return d.launchFor(slices.DeleteFunc(unfinished, excluded))
}

// launchFor returns a copy of the launch that contains only the given targets.
func (d *directRun) launchFor(targets []saltpeter.Target) *saltpeter.Launch {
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

// decline reports the targets in remaining as declined, because the launch has not reached them and never will.
func (d *directRun) decline(ctx context.Context, remaining *saltpeter.Launch, update saltpeter.Update) {
	update.Kind = saltpeter.UpdateDeclined
	var reports []saltpeter.Report
	for _, i := range remaining.Targets {
		reports = append(reports, d.newReport(i, update))
	}
	d.proposeReports(ctx, reports)
}

// declineKilled declines the targets that were killed before the launch reached them.
func (d *directRun) declineKilled(ctx context.Context) {
	d.decline(ctx, d.unpublishedLaunch(true), saltpeter.Update{
		Cause: saltpeter.EndKill, Text: "killed before it was started",
	})
}

// declineInMaintenance declines the unpublished targets whose machines have entered maintenance since the launch. They
// are never published to, even if recording the decline fails. The caller has just committed an entry, so the view is
// up to date.
func (d *directRun) declineInMaintenance(ctx context.Context) {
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

// filterTargets returns the launch's targets that have no confirmed result yet and for which keep returns true.
func (d *directRun) filterTargets(keep func(*saltpeter.Target) bool) (targets []saltpeter.Target) {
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
	return d.filterTargets(func(t *saltpeter.Target) bool { return !t.State.Final() })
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

// pollRunning periodically asks the machines whether they are still running the command. A positive response counts as
// a heartbeat, and the first such response marks the target as started.
//
// If the query fails, all machines count as alive. The exception is a launcher that no longer supports direct
// execution, because the run would then never end.
func (d *directRun) pollRunning(ctx context.Context) {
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
		} else if !errors.Is(err, errNotDirect) {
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
