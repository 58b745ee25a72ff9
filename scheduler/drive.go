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

// runDriver is one run that is not finished, or of which a machine came back. Its goroutine takes one step at a time, and what the
// next step is follows from the replicated state.
type runDriver struct {
	l    *leadership
	num  uint64
	seen time.Duration               // running time at which this leadership saw the run first
	ends *inbox[saltpeter.TargetEnd] // outcomes to propose; its wake also says that the run changed

	pause    time.Duration // after the last error
	failures int           // of the launcher in a row
	watched  bool          // the targets of batches that others launched are watched
	batches  []*batch
	publish  *publish           // of the newest batch
	followed saltpeter.LaunchID // the newest launch that was looked at for an execution to follow
}

func newRunDriver(l *leadership, num uint64) *runDriver {
	return &runDriver{l: l, num: num, seen: l.clock.now(), ends: newInbox[saltpeter.TargetEnd]()}
}

// what comes after a step.
type after int

const (
	again after = iota // look at once
	idle               // look when the replicated state changed
	gone               // nothing is left to do
)

// drive takes the run's steps until the run is finished or ctx ends.
func (r *runDriver) drive(ctx context.Context) {
	defer r.finish()
	for ctx.Err() == nil {
		next, err := r.step(ctx)
		switch {
		case err != nil:
			r.refused(ctx, err)
		case next == gone:
			return
		case next == idle:
			r.pause = 0
			select {
			case <-ctx.Done():
			case <-r.ends.wake:
			case <-r.untilLate():
			case <-r.untilSplayDue():
			}
		}
	}
}

// finish ends what belongs to the run.
func (r *runDriver) finish() {
	r.publish.stop()
	for _, b := range r.batches {
		r.l.silence.forget(b)
	}
}

// refused waits after a proposal that failed although its outcome is known: something is wrong with this run, and the
// others must not suffer from it.
func (r *runDriver) refused(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	if _, ok := r.l.state.View().Run(r.num); !ok {
		return // a restored state, which lacks the run, came in between: the next step sees it
	}
	if saltpeter.CodeOf(err) != saltpeter.CodeNoLeader { // else the leadership is about to end, for all runs
		r.l.log.Error("drive run", "run", r.num, "err", err)
	}
	r.pause = min(max(2*r.pause, beatEvery), 30*time.Second)
	sleep.For(ctx, r.pause)
}

// step does the one thing that the replicated state asks for.
func (r *runDriver) step(ctx context.Context) (after, error) {
	v := r.l.state.View()
	run, ok := v.Run(r.num)
	if !ok || !toDrive(run) {
		return gone, nil
	}
	if run.State.Final() {
		return r.stepFinished(ctx)
	}
	job, ok := v.Definition(run.Digest)
	if !ok {
		return idle, fmt.Errorf("definition %s of run %s is not in the replicated state", run.Digest, run.ID)
	}
	by, why := v.StartBy(r.num)
	late := by != 0 && r.l.options.Wall().UnixMilli() >= by
	if run.State == saltpeter.RunClaimed {
		switch held := v.Held(r.num); {
		case held == nil:
			return r.resolve(ctx, run, job)
		case late:
			return again, r.unclaimed(r.l.state.EndRun(ctx, r.num, saltpeter.RunLaunchFailed, why))
		default:
			return idle, nil
		}
	}
	if !r.watched {
		r.watchInherited(v)
		for _, b := range r.batches {
			r.spread(b, job)
		}
	}
	if ends := r.ends.take(); len(ends) > 0 {
		return again, r.l.state.EndTargets(ctx, r.num, ends)
	}
	c := &run.Counts
	if late && c[saltpeter.Waiting] > 0 {
		return again, r.l.state.EndTargets(ctx, r.num, endUnstarted(v, r.num, why, saltpeter.Waiting))
	}
	switch {
	case c[saltpeter.Launched] > 0:
		return r.publishBatch(ctx, run, job)
	case run.Splay != nil:
		r.publish.stop()
		if next := run.Splay.NextMillis; next != 0 && next <= r.l.options.Wall().UnixMilli() || v.FindsPlace(r.num) {
			return r.launch(ctx, run, job)
		}
		return idle, nil
	case c[saltpeter.Granted]+c[saltpeter.Started] > 0:
		r.publish.stop() // each wrapper of the batch has come
		r.followDirect(ctx, run, job)
		if len(v.UsesOf(r.num)) > 0 && v.FindsPlace(r.num) {
			return r.launch(ctx, run, job)
		}
		return idle, nil
	case c[saltpeter.Waiting] > 0 && len(v.UsesOf(r.num)) > 0 && !v.FindsPlace(r.num):
		return idle, nil
	case c[saltpeter.Waiting] > 0 && r.l.directLauncherOf(job) != nil:
		return r.launchDirect(ctx, run, job)
	case c[saltpeter.Waiting] > 0:
		return r.launch(ctx, run, job)
	default:
		return idle, nil
	}
}

// untilLate fires at the time by which the run's machines must have started. It is nil if none is waiting.
func (r *runDriver) untilLate() <-chan time.Time {
	v := r.l.state.View()
	by, _ := v.StartBy(r.num)
	if run, ok := v.Run(r.num); by == 0 || !ok || run.State != saltpeter.RunClaimed && run.Counts[saltpeter.Waiting] == 0 {
		return nil
	}
	return time.After(max(time.UnixMilli(by).Sub(r.l.options.Wall()), beatEvery))
}

// untilSplayDue fires when the run's next machine has waited for its splay delay. It is nil if there is none, or if the
// last launch hasn't arrived yet.
func (r *runDriver) untilSplayDue() <-chan time.Time {
	run, ok := r.l.state.View().Run(r.num)
	if !ok || run.Splay == nil || run.Splay.NextMillis == 0 || run.Counts[saltpeter.Launched] > 0 {
		return nil
	}
	return time.After(max(time.UnixMilli(run.Splay.NextMillis).Sub(r.l.options.Wall()), minSplayWait))
}

// minSplayWait keeps a driver from spinning if the leader's clock is ahead of the times in its log entries.
const minSplayWait = 20 * time.Millisecond

// endUnstarted gives the ends of a run's machines in some states before the start.
func endUnstarted(v View, run uint64, why string, in ...saltpeter.TargetState) (ends []saltpeter.TargetEnd) {
	v.TargetsOf(run, 0, func(t saltpeter.Target) bool {
		if slices.Contains(in, t.State) {
			ends = append(ends, saltpeter.TargetEnd{Target: t.Ref.Target, From: t.State, State: saltpeter.NotStarted, Text: why})
		}
		return true
	})
	return ends
}

// stepFinished is the step for a finished run of which machines are back: only their silence is left to be proposed.
func (r *runDriver) stepFinished(ctx context.Context) (after, error) {
	r.publish.stop()
	if ends := r.ends.take(); len(ends) > 0 {
		return again, r.l.state.EndTargets(ctx, r.num, ends)
	}
	return idle, nil
}

// watchInherited begins to watch the targets that are in progress when this leadership comes to the run.
func (r *runDriver) watchInherited(v View) {
	r.watched = true
	found := make(map[saltpeter.LaunchID]*saltpeter.Launch)
	v.TargetsOf(r.num, 0, func(t saltpeter.Target) bool {
		if t.State != saltpeter.Waiting && !t.State.Final() {
			s := found[t.Launch]
			if s == nil {
				s = new(saltpeter.Launch)
				found[t.Launch] = s
			}
			s.Targets, s.Machines = append(s.Targets, t.Ref.Target), append(s.Machines, t.Machine)
		}
		return true
	})
	now := r.l.clock.now()
	for id, s := range found {
		b := &batch{launch: id, first: now}
		r.batches = append(r.batches, b)
		r.l.silence.watch(b, r.num, s.Targets, s.Machines, now)
	}
}

// spread tells when the machines of a launch are to start, where the job does not start them all at once.
func (r *runDriver) spread(b *batch, job *saltpeter.Job) {
	run, ok := r.l.state.View().Run(r.num)
	if job.Splay == 0 || !ok || run.Splay != nil {
		return
	}
	for _, launched := range run.Batches {
		if launched.Launch == b.launch {
			since := r.l.options.Wall().Sub(time.UnixMilli(launched.Millis))
			r.l.silence.spread(b, r.l.clock.now(), func(machine string) time.Duration { return job.Moment(machine) - since })
		}
	}
}

// launch has the next batch launched; it is published in the next step, as one is that was found launched.
func (r *runDriver) launch(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) (after, error) {
	r.publish.stop()
	launch, err := r.l.state.LaunchBatch(ctx, r.num, len(run.Batches))
	if err != nil {
		return again, fmt.Errorf("launch batch %d: %w", len(run.Batches), err)
	}
	if launch == nil {
		return r.nothingLeft(run), nil
	}
	r.begin(ctx, launch, job)
	return again, nil
}

// nothingLeft says what follows a launch that had no machine left: its apply has ended them, or changed nothing since before.
func (r *runDriver) nothingLeft(before *saltpeter.Run) after {
	if now, ok := r.l.state.View().Run(r.num); ok && now.Counts == before.Counts {
		return idle
	}
	return again
}

// publishBatch sees to it that the newest batch is published, or was.
func (r *runDriver) publishBatch(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) (after, error) {
	newest := len(run.Batches) - 1
	if newest < 0 || r.publish != nil && r.publish.launch.ID == run.Batches[newest].Launch {
		return idle, nil
	}
	launch, err := r.l.state.LaunchBatch(ctx, r.num, newest)
	if err != nil {
		return again, fmt.Errorf("launch batch %d again: %w", newest, err)
	}
	if launch != nil {
		r.begin(ctx, launch, job)
	}
	return idle, nil
}

// begin watches a launch and starts to publish it.
func (r *runDriver) begin(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job) {
	b := r.batchOf(launch.ID)
	r.l.silence.watch(b, r.num, launch.Targets, launch.Machines, b.first)
	r.spread(b, job)
	r.publish.stop()
	r.publish = &publish{run: r, launch: launch, job: job, batch: b}
	r.l.silence.bringer(b, r.publish)
	r.publish.start(ctx)
}

func (r *runDriver) batchOf(id saltpeter.LaunchID) *batch {
	for _, b := range r.batches {
		if b.launch == id {
			return b
		}
	}
	b := &batch{launch: id, first: r.l.clock.now()}
	r.batches = append(r.batches, b)
	return b
}

// resolve asks the launcher what the targets are, and brings them into the replicated state.
func (r *runDriver) resolve(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) (after, error) {
	set := r.l.state.View().Settings()
	some := job.NumberOfTargets > 0 && len(run.Machines) == 0 || job.Batch.Size > 0
	machines, err := r.match(ctx, set, run, job, some)
	if now, ok := r.l.state.View().Run(r.num); !ok || now.State != saltpeter.RunClaimed {
		return again, nil // killed meanwhile
	}
	left := r.seen + set.ResolveRetry - r.l.clock.now()
	switch {
	case ctx.Err() != nil:
		return gone, nil //nolint:nilerr // the end of the leadership is no error of the run
	case err != nil && left > 0 && (r.failures == 0 || !refusedForGood(err)): // a master may be reading its files anew: it is asked twice
		r.failures++
		r.l.log.Log(ctx, levelOf(r.failures), "resolve targets", "run", run.ID, "err", err)
		sleep.For(ctx, min(backOff(r.failures, r.num), left))
		return again, nil
	case err != nil:
		err = r.l.state.EndRun(ctx, r.num, saltpeter.RunLaunchFailed, "resolve targets: "+reasonOf(err))
		return again, r.unclaimed(err)
	case len(machines) == 0:
		return again, r.unclaimed(r.l.state.EndRun(ctx, r.num, saltpeter.RunNoTargets, matchedNothing(run, job)))
	}
	switch {
	case len(run.Machines) > 0: // as they were named: of a retry, those that failed come before those that had no turn
		inOrder(machines, run.Machines)
	case some || isCutShort(job) && len(r.l.state.View().UsesOf(r.num)) > 0: // not always the same ones miss their turn
		rand.Shuffle(len(machines), func(i, j int) { machines[i], machines[j] = machines[j], machines[i] })
	}
	r.watched = true // nothing is launched yet
	err = r.l.state.SetTargets(ctx, r.num, machines)
	if err == nil && job.Queue == saltpeter.QueueReplace {
		return again, nil // it stays claimed if the list was used to replace earlier commands, and is resolved again
	}
	return again, r.unclaimed(err)
}

// isCutShort reports whether a job's runs may end before all their machines have had a turn.
func isCutShort(job *saltpeter.Job) bool {
	return job.Queue == saltpeter.QueueReplace || job.StartWithin > 0
}

// inOrder sorts machines as their names are listed.
func inOrder(machines []saltpeter.Resolved, names []string) {
	place := make(map[string]int, len(names))
	for i, name := range names {
		place[name] = i
	}
	slices.SortStableFunc(machines, func(a, b saltpeter.Resolved) int { return place[a.Machine] - place[b.Machine] })
}

// refusedForGood reports whether a launcher does not understand what it is asked, so that asking again is no use.
func refusedForGood(err error) bool { return saltpeter.CodeOf(err) == saltpeter.CodeInvalid }

// unclaimed holds a proposal to having ended the state "claimed": the launcher must not be asked in a circle. A lost machine that is back may have the
// run wait again meanwhile.
func (r *runDriver) unclaimed(err error) error {
	v := r.l.state.View()
	held := v.Held(r.num) != nil
	if err != nil && !(held && saltpeter.CodeOf(err) == saltpeter.CodeConflict) {
		return err
	}
	if now, ok := v.Run(r.num); ok && now.State == saltpeter.RunClaimed && !held {
		return errors.New("run is still without targets after they were set")
	}
	return nil
}

// match gives whom a run's job matches. What is due is looked at before, so that no run waits for the launcher; while that is silent, the
// machines of the job's last run count where wrappers wait.
func (r *runDriver) match(ctx context.Context, set *saltpeter.Settings, run *saltpeter.Run, job *saltpeter.Job, needUp bool) ([]saltpeter.Resolved, error) {
	if run.Tick == 0 || len(run.Machines) > 0 {
		return r.l.ask(ctx, set, job, run.Machines, needUp)
	}
	found, ok, silent := r.l.foresight.recall(job)
	if ok && (!needUp || r.allWait(set, job, found)) {
		return candidates(found, false), nil
	}
	if last := r.last(set, run, job); silent && len(last) > 0 {
		r.l.log.Debug("the launcher is silent: targets are those of the last run", "run", run.ID, "machines", len(last))
		return last, nil
	}
	found, err := r.l.ask(ctx, set, job, nil, needUp)
	if last := r.last(set, run, job); err != nil && !refusedForGood(err) && len(last) > 0 {
		r.l.log.Warn("targets can't be matched: using those of the last run", "run", run.ID, "machines", len(last), "err", err)
		return last, nil
	}
	return found, err
}

// allWait reports whether wrappers wait on all machines: who waits is up.
func (r *runDriver) allWait(set *saltpeter.Settings, job *saltpeter.Job, found []saltpeter.Resolved) bool {
	summoner, place := r.l.summonerFor(set, job)
	return place != "" && !summoner.Judged(job) && !slices.ContainsFunc(found, func(f saltpeter.Resolved) bool { return !r.l.options.Waiters.Waits(f.Machine, place) })
}

// lastBefore gives the job's last run before this one, if that still tells whom the job matches.
func lastBefore(v View, run *saltpeter.Run) *saltpeter.Run {
	st, ok := v.Job(run.Job)
	last := st.LastEnd
	if !ok || last == nil || last.Digest != run.Digest || run.ClaimedMillis-last.ClaimedMillis > lastCounts.Milliseconds() {
		return nil
	}
	return last
}

// last gives the machines of the job's last run, if wrappers wait on some of them. Who came since is missing in it, so it counts for an hour.
func (r *runDriver) last(set *saltpeter.Settings, run *saltpeter.Run, job *saltpeter.Job) []saltpeter.Resolved {
	v := r.l.state.View()
	last := lastBefore(v, run)
	_, place := r.l.summonerFor(set, job)
	if place == "" || last == nil || len(last.Machines) > 0 || job.NumberOfTargets > 0 {
		return nil
	}
	var found []saltpeter.Resolved
	some := false
	v.TargetsOf(last.Num, 0, func(t saltpeter.Target) bool {
		if t.State != saltpeter.Unmatched {
			found = append(found, saltpeter.Resolved{Machine: t.Machine, Up: true})
			some = some || r.l.options.Waiters.Waits(t.Machine, place)
		}
		return true
	})
	if !some {
		return nil
	}
	return found
}

const (
	// pingSlack is what the answer to who is up may take beyond the ping itself.
	pingSlack = time.Second
	// leastAsk is what every question may take, however soon resolve_retry is over: with 0 it is asked once.
	leastAsk = 5 * time.Second
	// matches is how many questions a launcher is asked at a time that answers on this host: thousands at once would keep everything else from its cores.
	matches = 2
)

// ask bounds one question to the launcher, so that one that hangs leaves time for another.
func (l *leadership) ask(ctx context.Context, set *saltpeter.Settings, job *saltpeter.Job, subset []string, needUp bool) ([]saltpeter.Resolved, error) {
	launcher := l.launcherOf(set)
	if launcher == nil {
		return nil, errNoLauncher
	}
	if launcher.Certain() {
		select {
		case l.matching <- struct{}{}:
			defer func() { <-l.matching }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	limit := max(set.ResolveRetry/3, leastAsk)
	if needUp {
		limit += set.PingTimeout + pingSlack // the machines have to be matched before
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	found, err := launcher.Resolve(ctx, *job, subset, needUp)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil {
		return nil, fmt.Errorf("no answer within %s", limit)
	}
	if err != nil {
		return nil, err
	}
	return candidates(found, needUp), nil
}

// candidates drops machines that come twice: a machine is in a run once. Where nobody asked who is up, nobody is down.
func candidates(found []saltpeter.Resolved, needUp bool) []saltpeter.Resolved {
	seen := make(map[string]bool, len(found))
	kept := make([]saltpeter.Resolved, 0, len(found))
	for _, f := range found {
		if !seen[f.Machine] {
			seen[f.Machine] = true
			f.Up = f.Up || !needUp
			kept = append(kept, f)
		}
	}
	return kept
}

const (
	// maxQuoted is how much of an expression a run's text tells, in bytes: it may be a list of thousands of machines, and is kept with
	// each run.
	maxQuoted = 200
	// maxReason is the same for a launcher's error. Salt's repeats an expression that it can't evaluate, each master its own: an entry of
	// the log may not hold that.
	maxReason = 1000
)

func cut(text string, most int) string {
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "") + "…"
}

func reasonOf(err error) string { return cut(err.Error(), maxReason) }

func matchedNothing(run *saltpeter.Run, job *saltpeter.Job) string {
	expression := cut(strings.Join(job.Targets, ","), maxQuoted)
	if len(run.Machines) > 0 {
		return fmt.Sprintf("%s %q matches none of the machines asked for: %s", job.TargetType, expression, cut(strings.Join(run.Machines, ","), maxQuoted))
	}
	return fmt.Sprintf("no machine matches %s %q", job.TargetType, expression)
}

// backOff gives the wait after the nth failure in a row: from 250-500 ms to 4-8 s, different for each run, so that
// thousands that failed together do not come back together.
func backOff(n int, run uint64) time.Duration {
	d := beatEvery << min(n-1, 4)
	spread := (run*2654435761 + uint64(n)*40503) % 1024
	return d + d*time.Duration(spread)/1024
}

// levelOf gives the level for the nth failure in a row: the first says something new, and where a launcher is down for thousands of
// runs the others would bury it.
func levelOf(n int) slog.Level {
	if n > 1 {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}
