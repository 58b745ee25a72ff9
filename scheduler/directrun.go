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

// DirectLauncher is what the scheduler needs of a launcher that can have a command executed without a wrapper: there publishing is
// executing. Every call ends when its context does.
type DirectLauncher interface {
	// Execute has the job's command executed on the launch's machines, at most once on each, and not begun after until. It gives
	// the machines that it certainly did not reach, with what failed; for those it may be called again with the same id.
	Execute(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, until time.Time) (unreached []string, err error)
	// Returned gives what came back so far from the launch's machines. Output beyond the job's limit may be left out.
	Returned(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job) ([]saltpeter.Returned, error)
	// Running gives those of the machines that say that they still execute it. An error means that nobody could be asked.
	Running(ctx context.Context, launch *saltpeter.Launch, machines []string) ([]string, error)
	// Stop has machines end it: hard is the second try.
	Stop(ctx context.Context, launch *saltpeter.Launch, machines []string, hard bool) error
}

const (
	// freshness is how old the proof that this node leads may be when a command is published: the commit of its launch.
	freshness = 2 * time.Second
	// forceAfter is how long after a timeout or a kill the outcome is assumed.
	forceAfter = 30 * time.Second
	// What came back is looked for after lookSoon, then less and less often, and after the end every lookLate for lateFor.
	lookSoon, lookRarest = 200 * time.Millisecond, 2 * time.Second
	lookLate, lateFor    = 30 * time.Second, 15 * time.Minute
	// askRarest is the longest pause between two questions whether the command still runs.
	askRarest = 15 * time.Second
)

// directLauncherOf gives what executes a job's command without a wrapper, nil where a wrapper is to do it.
func (l *leadership) directLauncherOf(job *saltpeter.Job) DirectLauncher {
	if job.UseWrapper {
		return nil
	}
	x, _ := l.launcherOf(l.state.View().Settings()).(DirectLauncher)
	return x
}

// directRun follows one launch of which publishing is executing, until all its targets have an outcome, and for a while after that where it is
// assumed. What a predecessor launched is looked for, and never published.
type directRun struct {
	l      *leadership
	launch *saltpeter.Launch
	job    *saltpeter.Job
	batch  *batch
	end    func([]saltpeter.TargetEnd) // has outcomes proposed
	proved time.Time                   // when the commit was asked for that proves this leadership; zero: only look
	began  time.Duration               // running time

	mu        sync.Mutex      // guards the following
	waiting   map[string]bool // machines that were not published to
	published time.Duration   // when one was last published to, or when the launch was found

	// What follows belongs to the goroutine that looks.
	kills  map[string]*kill         // by machine
	forced map[string]time.Duration // when an outcome was proposed
}

// kill is what was done about one on a machine.
type kill struct {
	known time.Duration // when it was
	soft  time.Duration // when the machine was told to end the command, or never
	hard  bool          // it was told to end it at once
}

// execute begins to follow a launch; proved is when the commit was asked for that made it, zero for one that was found.
func (r *runDriver) execute(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, proved time.Time) {
	b := r.batchOf(launch.ID)
	b.direct = true
	r.l.silence.watch(b, r.num, launch.Targets, launch.Machines, r.l.clock.now())
	d := &directRun{
		l: r.l, launch: launch, job: job, batch: b, end: r.ends.add, proved: proved, began: r.l.clock.now(), published: r.l.clock.now(),
		waiting: make(map[string]bool), kills: make(map[string]*kill), forced: make(map[string]time.Duration),
	}
	if !proved.IsZero() {
		d.waiting = setOf(launch.Machines)
	}
	r.followed = launch.ID
	r.l.directRuns.Go(func() { d.follow(ctx) })
}

// launchDirect launches the next batch by a command that counts as its grant.
func (r *runDriver) launchDirect(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) (after, error) {
	proved := time.Now()
	launch, err := r.l.state.ExecuteBatch(ctx, r.num, len(run.Batches))
	switch {
	case err != nil && saltpeter.CodeOf(err) == saltpeter.CodeConflict: // a node is too old for it
		return again, r.l.state.EndTargets(ctx, r.num, endUnstarted(r.l.state.View(), r.num, "launch: "+err.Error(), saltpeter.Waiting))
	case err != nil:
		return again, fmt.Errorf("launch batch %d: %w", len(run.Batches), err)
	case launch == nil:
		return r.nothingLeft(run), nil
	}
	r.execute(ctx, launch, job, proved)
	return again, nil
}

// followDirect begins to look for what came back of the newest batch, if publishing it was executing and nobody does.
func (r *runDriver) followDirect(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) {
	newest := run.Batches[len(run.Batches)-1]
	if r.followed == newest.Launch {
		return
	}
	r.followed = newest.Launch
	launch := &saltpeter.Launch{ID: newest.Launch, Run: run.Num, RunID: run.ID, Job: run.Job}
	v := r.l.state.View()
	for _, i := range newest.Targets {
		t, ok := v.Target(saltpeter.TargetRef{Run: run.Num, Target: i})
		if ok && t.Won && t.Nonce.OfExecution() {
			launch.Machines, launch.Targets = append(launch.Machines, t.Machine), append(launch.Targets, i)
		}
	}
	if len(launch.Targets) > 0 {
		r.execute(ctx, launch, job, time.Time{})
	}
}

func (d *directRun) follow(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	if !d.proved.IsZero() {
		wg.Go(func() { d.publish(ctx) })
	}
	wg.Go(func() { d.askRunning(ctx) })
	d.look(ctx)
}

var errNotDirect = errors.New("the configured launcher can't run commands without a wrapper")

func (d *directRun) launcher() (DirectLauncher, error) {
	if x := d.l.directLauncherOf(d.job); x != nil {
		return x, nil
	}
	return nil, errNotDirect
}

// publish has the command executed. It is tried again only for machines that it certainly did not reach, after another commit that proves
// that this node leads; who is not reached within the start window never is.
func (d *directRun) publish(ctx context.Context) {
	proved := d.proved
	for n := 1; ; n++ {
		err := d.publishOnce(ctx, proved)
		d.declineKilled(ctx)
		left := d.unpublished(false)
		if ctx.Err() != nil || len(left.Targets) == 0 {
			return
		}
		if d.l.clock.now() >= d.began+d.l.state.View().Settings().StartWindow {
			d.decline(ctx, left, saltpeter.Update{Text: "launch failed: " + reasonOf(err)})
			return
		}
		d.l.log.Log(ctx, levelOf(n), "publish", "run", d.launch.RunID, "launch", d.launch.ID.String(), "err", err)
		sleep.For(ctx, backOff(n, d.launch.Run))
		d.contact(left.Machines) // they are silent because nothing was published
		proved = time.Now()
		if _, err := d.l.state.ExecuteBatch(ctx, d.launch.Run, d.number()); err != nil {
			return // it leads no more, or the run is gone: whoever leads only looks
		}
		d.declineKept(ctx)
	}
}

// number gives the batch's number.
func (d *directRun) number() int {
	run, ok := d.l.state.View().Run(d.launch.Run)
	for i := 0; ok && i < len(run.Batches); i++ {
		if run.Batches[i].Launch == d.launch.ID {
			return i
		}
	}
	return 0
}

// publishOnce publishes to those that are open and were not published to.
func (d *directRun) publishOnce(ctx context.Context, proved time.Time) error {
	launch := d.unpublished(false)
	if len(launch.Targets) == 0 {
		return nil
	}
	x, err := d.launcher()
	if err != nil {
		return err
	}
	unreached, err := x.Execute(ctx, launch, d.job, proved.Add(freshness))
	d.l.silence.published(d.batch, nil, d.l.clock.now(), err)
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(unreached) < len(launch.Machines) {
		d.published = d.l.clock.now()
	}
	d.waiting = setOf(unreached)
	if err == nil && len(unreached) > 0 {
		err = errors.New("no master reaches the machine")
	}
	return err
}

// lastPublished gives when a machine was last published to.
func (d *directRun) lastPublished() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.published
}

// unpublished gives the launch for the open targets that were not published to, those that are to be killed or the others.
func (d *directRun) unpublished(killing bool) *saltpeter.Launch {
	open := d.open()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.launchOf(slices.DeleteFunc(open, func(t saltpeter.Target) bool { return !d.waiting[t.Machine] || t.Killing != killing }))
}

// launchOf gives the launch for some of its targets.
func (d *directRun) launchOf(targets []saltpeter.Target) *saltpeter.Launch {
	part := *d.launch
	part.Machines, part.Targets, part.AllMatched = nil, nil, false
	for i := range targets {
		part.Machines, part.Targets = append(part.Machines, targets[i].Machine), append(part.Targets, targets[i].Ref.Target)
	}
	return &part
}

// decline tells of machines that nothing was published to, and nothing ever will.
func (d *directRun) decline(ctx context.Context, left *saltpeter.Launch, why saltpeter.Update) {
	why.Kind = saltpeter.UpdateDeclined
	var reports []saltpeter.Report
	for _, i := range left.Targets {
		reports = append(reports, d.reportOf(i, why))
	}
	d.report(ctx, reports)
}

// declineKilled tells of machines that are to be killed before anything was published to them.
func (d *directRun) declineKilled(ctx context.Context) {
	d.decline(ctx, d.unpublished(true), saltpeter.Update{Cause: saltpeter.EndKill, Text: "killed before it was started"})
}

// declineKept tells of machines that have come under maintenance since the launch was granted, and publishes nothing to them whatever
// becomes of that. Another commit has just shown what there is.
func (d *directRun) declineKept(ctx context.Context) {
	v, now := d.l.state.View(), d.l.options.Wall().UnixMilli()
	left := d.unpublished(false)
	var reports []saltpeter.Report
	d.mu.Lock()
	for i, m := range left.Machines {
		if why := v.KeptFrom(m, now); why != "" {
			reports = append(reports, d.reportOf(left.Targets[i], saltpeter.Update{Kind: saltpeter.UpdateDeclined, Text: why}))
			delete(d.waiting, m)
		}
	}
	d.mu.Unlock()
	d.report(ctx, reports)
}

func (d *directRun) reportOf(target uint32, updates ...saltpeter.Update) saltpeter.Report {
	return saltpeter.Report{Ref: saltpeter.TargetRef{Run: d.launch.Run, Target: target}, Nonce: saltpeter.ExecutionNonce(d.launch.ID), Updates: updates}
}

// report brings reports into the replicated state. What does not get there is found and told again.
func (d *directRun) report(ctx context.Context, reports []saltpeter.Report) {
	if len(reports) == 0 {
		return
	}
	if err := d.l.state.Report(ctx, reports); err != nil && ctx.Err() == nil {
		d.l.log.Warn("can't record the results", "run", d.launch.RunID, "launch", d.launch.ID.String(), "err", err)
	}
}

// targets gives the launch's targets that a filter takes, of those whose outcome is still to be told.
func (d *directRun) targets(take func(*saltpeter.Target) bool) (out []saltpeter.Target) {
	v, nonce := d.l.state.View(), saltpeter.ExecutionNonce(d.launch.ID)
	for _, i := range d.launch.Targets {
		t, ok := v.Target(saltpeter.TargetRef{Run: d.launch.Run, Target: i})
		if ok && t.Won && t.Nonce == nonce && take(&t) {
			out = append(out, t)
		}
	}
	return out
}

func (d *directRun) open() []saltpeter.Target {
	return d.targets(func(t *saltpeter.Target) bool { return !t.State.Final() })
}

// contact notes that machines are alive.
func (d *directRun) contact(machines []string) {
	now, reported := d.l.clock.now(), setOf(machines)
	for i, m := range d.launch.Machines {
		if reported[m] {
			d.l.silence.contact(saltpeter.TargetRef{Run: d.launch.Run, Target: d.launch.Targets[i]}, now)
		}
	}
}

// askRunning asks the machines again and again whether they still run the command: an answer counts as a heartbeat, and the first one says
// that it was started. Where nobody can be asked, nobody is silent, unless that is for good: then the run would never end.
func (d *directRun) askRunning(ctx context.Context) {
	for ctx.Err() == nil {
		pause := min(d.l.state.View().Settings().LostAfter/4, askRarest)
		sleep.For(ctx, pause)
		open := d.open()
		if len(open) == 0 || ctx.Err() != nil {
			continue
		}
		names := make([]string, len(open))
		for i := range open {
			names[i] = open[i].Machine
		}
		running, err := d.running(ctx, pause, names)
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, errNotDirect):
		case err != nil:
			d.contact(names)
		default:
			d.contact(running)
			d.report(ctx, d.started(open, running))
		}
	}
}

func (d *directRun) running(ctx context.Context, limit time.Duration, machines []string) ([]string, error) {
	x, err := d.launcher()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return x.Running(ctx, d.launch, machines)
}

// started tells that the command runs where that is not known yet.
func (d *directRun) started(open []saltpeter.Target, running []string) (reports []saltpeter.Report) {
	runs := setOf(running)
	for _, t := range open {
		if runs[t.Machine] && t.State == saltpeter.Granted {
			reports = append(reports, d.reportOf(t.Ref.Target, saltpeter.Update{Kind: saltpeter.UpdateStarted}))
		}
	}
	return reports
}
