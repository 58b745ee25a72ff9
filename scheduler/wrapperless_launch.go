package scheduler

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// A job with "use_wrapper: false" has Salt run its command directly. No wrapper connects to the cluster, so the leader
// does the wrapper's work itself. It sends the command (wrapperless_send.go), checks that the command is still running
// (wrapperless_heartbeat.go), collects the results (wrapperless_results.go), and handles kills and timeouts
// (wrapperless_stop.go).
//
// Salt's word for sending a command is "publish". A target is one machine's part in a run.

// WrapperlessLauncher is the part of a [Launcher] that runs a job's command on a machine directly, without a wrapper.
type WrapperlessLauncher interface {
	// CanExecute reports whether the launcher supports this. If it doesn't, every job gets a wrapper.
	CanExecute() bool
	// RefreshRoutes finds out how to reach each machine now, if there are several ways.
	RefreshRoutes(ctx context.Context, machines []string)
	// Execute runs the job's command at most once on each of the launch's machines, and starts nothing after the
	// deadline. It returns the machines that certainly did not receive the command. The caller may retry those machines
	// with the same launch ID.
	Execute(
		ctx context.Context, launch *model.Launch, job *model.Job, deadline time.Time,
	) (unreached []string, err error)
	// FetchResults returns the results that have arrived from the launch's machines so far. Output beyond the job's
	// limit may be omitted.
	FetchResults(ctx context.Context, launch *model.Launch, job *model.Job) ([]model.WrapperlessResult, error)
	// FindRunning asks the machines whether the command is still running, and returns those that say yes. An error
	// means that no machine could be asked.
	FindRunning(ctx context.Context, launch *model.Launch, machines []string) ([]string, error)
	// Stop asks the machines to stop the command. If hard is true, the command must be ended immediately. The scheduler
	// sets hard only after a first request has not worked.
	Stop(ctx context.Context, launch *model.Launch, machines []string, hard bool) error
}

// wrapperlessLaunch tracks a command that Salt runs directly on one batch of machines, without a wrapper process. It
// polls until every machine has a result. If a machine is overdue, the leader assumes a result, and keeps polling for
// the real result for a while.
//
// After a change of leader, the new leader only polls for results. It never sends the command again.
type wrapperlessLaunch struct {
	leader *leaderTermState
	launch *model.Launch
	job    *model.Job
	batch  *watchedLaunchBatch // the launch's entry in leader.silence, which detects machines that stop responding
	// proposeEnds queues target outcomes for the run's controller to propose.
	proposeEnds func([]model.TargetEnd)
	// proposedAt is the time when this node proposed the launch to the Raft log. It is zero if an earlier leader
	// proposed the launch, in which case the command must not be sent.
	proposedAt time.Time
	// startedAt is the time on the activeTimeClock when tracking began.
	startedAt time.Duration
	// rulings holds the rulings on the suspects, from before the launch.
	rulings       map[string]targeting.Ruling
	settling      sync.WaitGroup // the goroutines of settleDeclines
	hasHadSuspect *atomic.Bool   // the run controller's

	mu          sync.Mutex      // guards unpublished, publishedAt, publishDelays and declined
	unpublished map[string]bool // machines that have not received the command yet
	publishedAt time.Duration   // when a machine last received the command; initially the start of tracking
	// publishDelays holds, for each machine, how long retries have delayed sending the command.
	publishDelays map[string]time.Duration
	// declined holds the ruling on each machine whose own data doesn't match, or nil until there is one.
	declined map[string]*targeting.Ruling

	// Only the goroutine that runs pollResults uses the following fields.
	kills        map[string]*killAttemptState // keyed by machine
	nextAssumeAt map[string]time.Duration     // earliest time to propose each machine's assumed result again
}

// maxLocationAge is how long a run relies on the result of RefreshRoutes. A run with resources launches its machines in
// many small steps, and must not ping all that wait at each of them.
const maxLocationAge = 10 * time.Second

// locateNextBatch prepares the launcher for a command that can be sent only once. It comes before the launch is
// committed, because a leader that died in between would leave the machines lost.
func (r *runController) locateNextBatch(ctx context.Context, run *model.Run, job *model.Job) {
	view := r.leader.state.View()
	launcher := r.leader.launcherFor(view.Settings())
	if launcher == nil || (job.Batch.Size == 0 && time.Since(r.locatedAt) < maxLocationAge) {
		return
	}
	var machines []string
	size := job.Batch.SizeFor(run.Counts.Total())
	const firstTarget = 0
	view.TargetsOf(run.Num, firstTarget, func(t model.Target) bool {
		if t.State == model.Waiting {
			machines = append(machines, t.Machine)
		}
		return len(machines) < size
	})
	launcher.RefreshRoutes(ctx, machines)
	r.locatedAt = time.Now()
}

// launchWithoutWrappers launches the run's next batch of machines, and has Salt execute the command on them directly.
func (r *runController) launchWithoutWrappers(
	ctx context.Context, run *model.Run, job *model.Job,
) (controllerStepResult, error) {
	r.locateNextBatch(ctx, run, job)
	rulings := r.settleWaitingTargets(ctx, job)
	if isLate, _ := r.leader.isTooLateToStart(r.leader.state.View(), r.num); isLate {
		return stepAgain, nil
	}

	// There is no wrapper to ask for permission to start, so the launch's log entry serves as that permission.
	// ExecuteBatch only commits the entry, and sends nothing to the machines.
	proposedAt := time.Now()
	nextBatch := len(run.Batches)
	launch, err := r.leader.state.ExecuteBatch(ctx, r.num, nextBatch)
	switch {
	case err != nil:
		return stepAgain, fmt.Errorf("launch batch %d: %w", nextBatch, err)
	case launch == nil: // no machines are left to launch
		return r.nextStepAfterEmptyLaunch(run), nil
	}
	r.trackWrapperlessLaunch(ctx, launch, job, proposedAt, rulings)
	return stepAgain, nil
}

// adoptWrapperlessLaunch resumes polling for the results of the run's newest batch, which an earlier leader launched.
func (r *runController) adoptWrapperlessLaunch(ctx context.Context, run *model.Run, job *model.Job) {
	newest := run.Batches[len(run.Batches)-1]
	alreadyHandled := r.lastWrapperless == newest.Launch
	if alreadyHandled {
		return
	}
	r.lastWrapperless = newest.Launch

	// Rebuild the launch from the replicated state.
	launch := &model.Launch{ID: newest.Launch, Run: run.Num, RunID: run.ID, Job: run.Job}
	view := r.leader.state.View()
	for _, i := range newest.Targets {
		t, ok := view.Target(model.TargetRef{Run: run.Num, Target: i})
		// HasGrantHolder is true from the permission to start until the final result. The nonce identifies who has the
		// permission.
		awaitsResult := ok && t.HasGrantHolder
		if awaitsResult && t.Nonce.IsWrapperless() {
			launch.Machines = append(launch.Machines, t.Machine)
			launch.Targets = append(launch.Targets, i)
		}
	}
	if len(launch.Targets) > 0 {
		var proposedAt time.Time // zero, because an earlier leader proposed the launch
		r.trackWrapperlessLaunch(ctx, launch, job, proposedAt, nil)
	}
}

// trackWrapperlessLaunch starts a goroutine that runs a wrapperlessLaunch. proposedAt is when this node proposed the
// launch, or zero if an earlier leader did.
func (r *runController) trackWrapperlessLaunch(
	ctx context.Context, launch *model.Launch, job *model.Job, proposedAt time.Time,
	rulings map[string]targeting.Ruling,
) {
	batch := r.getOrAddWatchedBatch(launch.ID)
	r.leader.silence.markBatchWrapperless(batch)
	r.leader.silence.watchTargets(batch, r.num, launch.Targets, launch.Machines, r.leader.clock.now())

	tracked := &wrapperlessLaunch{
		hasHadSuspect: &r.hasHadSuspect,
		leader:        r.leader,
		launch:        launch,
		job:           job,
		batch:         batch,
		proposeEnds:   r.ends.add,
		proposedAt:    proposedAt,
		startedAt:     r.leader.clock.now(),
		publishedAt:   r.leader.clock.now(),
		rulings:       rulings,
		declined:      make(map[string]*targeting.Ruling),
		unpublished:   make(map[string]bool),
		kills:         make(map[string]*killAttemptState),
		nextAssumeAt:  make(map[string]time.Duration),
		publishDelays: make(map[string]time.Duration),
	}
	if tracked.proposedByThisLeader() {
		tracked.unpublished = sets.Of(launch.Machines)
	}

	r.lastWrapperless = launch.ID // keeps adoptWrapperlessLaunch from tracking it again
	r.leader.wrapperlessLaunches.Go(func() { tracked.run(ctx) })
}

func (w *wrapperlessLaunch) proposedByThisLeader() bool { return !w.proposedAt.IsZero() }

// run sends the command to the machines, and polls them until no more results are expected. If an earlier leader
// launched the command, this method only polls.
func (w *wrapperlessLaunch) run(ctx context.Context) {
	defer w.settling.Wait()
	untilResults, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel() // runs before wg.Wait

	if w.proposedByThisLeader() {
		wg.Go(func() { w.executeWithRetry(untilResults) })
	}
	wg.Go(func() { w.pollRunningMachines(untilResults) })
	w.pollResults(ctx)
}

// wrapperlessLauncherFor returns the launcher that runs job without a wrapper. It returns nil if the job uses a
// wrapper, or if the configured launcher does not support direct execution.
func (l *leaderTermState) wrapperlessLauncherFor(job *model.Job) WrapperlessLauncher {
	if job.UseWrapper {
		return nil
	}
	launcher := l.launcherFor(l.state.View().Settings())
	if launcher == nil || !launcher.CanExecute() {
		return nil
	}
	return launcher
}

var errLauncherNeedsWrapper = errors.New("the configured launcher can't run commands without a wrapper")

func (w *wrapperlessLaunch) launcher() (WrapperlessLauncher, error) {
	if launcher := w.leader.wrapperlessLauncherFor(w.job); launcher != nil {
		return launcher, nil
	}
	return nil, errLauncherNeedsWrapper
}

// narrowLaunchTo returns a copy of the launch that contains only the given targets.
func (w *wrapperlessLaunch) narrowLaunchTo(targets []model.Target) *model.Launch {
	part := *w.launch
	part.Machines = nil
	part.Targets = nil
	part.AllMatched = false // the launcher must list the machines, and not send to the job's target expression
	for i := range targets {
		part.Machines = append(part.Machines, targets[i].Machine)
		part.Targets = append(part.Targets, targets[i].Ref.Target)
	}
	return &part
}

func (w *wrapperlessLaunch) newReport(target uint32, updates ...model.Update) model.Report {
	return model.Report{
		Ref:     model.TargetRef{Run: w.launch.Run, Target: target},
		Nonce:   model.WrapperlessNonce(w.launch.ID),
		Updates: updates,
	}
}

// commitTargetReports records reports in the replicated state. A failure is only logged, because a later poll finds and
// reports the same facts again.
func (w *wrapperlessLaunch) commitTargetReports(ctx context.Context, reports []model.Report) {
	if len(reports) == 0 {
		return
	}
	if err := w.leader.state.Report(ctx, reports); err != nil && ctx.Err() == nil {
		w.leader.log.Warn("can't record the results", "run", w.launch.RunID, "launch", w.launch.ID.String(), "err", err)
	}
}

// targetsAllowedToStart returns the launch's targets that have permission to start and have sent no final result. It
// includes only those for which keep returns true.
func (w *wrapperlessLaunch) targetsAllowedToStart(keep func(*model.Target) bool) (targets []model.Target) {
	view := w.leader.state.View()
	nonce := model.WrapperlessNonce(w.launch.ID)
	for _, i := range w.launch.Targets {
		t, ok := view.Target(model.TargetRef{Run: w.launch.Run, Target: i})
		// The nonce identifies who has the permission. HasGrantHolder becomes false when the final result arrives.
		holdsPermission := ok && t.HasGrantHolder && t.Nonce == nonce
		if holdsPermission && keep(&t) {
			targets = append(targets, t)
		}
	}
	return targets
}

func (w *wrapperlessLaunch) unfinishedTargets() []model.Target {
	return w.targetsAllowedToStart(func(t *model.Target) bool { return !t.State.Final() })
}
