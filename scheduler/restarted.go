package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// Where a wrapper was granted the start and has been silent for a while, its machine may have been restarted: then the command is gone for
// certain, and need not be taken for lost. A new boot id proves it. Any wrapper that comes from the machine tells that. As none may come by itself,
// the launch is published again to machines that answer a ping: it starts nothing twice.

const (
	// restartText is the outcome of a command whose machine was restarted.
	restartText = "the machine was restarted while the command ran"
	// A machine is asked for the first time once its wrapper is silent, then in pauses of a quarter of that silence within these bounds.
	askOften, askRarely = 10 * time.Second, 2 * time.Minute
	// doubtFor is how long after a run's end it is still looked for a restart of the machines that it lost.
	doubtFor = time.Hour
	// quietAtLeast is the silence after which a wrapper may be gone, however short lost_after is.
	quietAtLeast = 5 * time.Second
	// askAtOnce is how many machines are asked at a time.
	askAtOnce = 500
)

// suspect is a target whose wrapper is silent after it was granted the start.
type suspect struct {
	target saltpeter.Target
	boot   string        // with which its machine came since; empty = none did
	asked  time.Duration // or never
	began  time.Duration
}

// restarts looks for machines that were restarted while a command ran there.
type restarts struct {
	l    *leadership
	wake chan struct{} // capacity 1

	mu     sync.Mutex // guards doubts
	doubts map[saltpeter.TargetRef]*suspect
}

func newRestarts(l *leadership) *restarts {
	return &restarts{l: l, wake: make(chan struct{}, 1), doubts: make(map[saltpeter.TargetRef]*suspect)}
}

// heard takes a sign of a launch's wrapper, and reports whether it is none of life: that launch was granted to a wrapper that is silent.
func (r *restarts) heard(s *saltpeter.WrapperInfo) (strange bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.doubts {
		if d.target.Machine != s.Machine {
			continue
		}
		strange = strange || d.target.Launch == s.Launch
		if d.boot != s.BootID {
			d.boot = s.BootID
			sleep.Wake(r.wake)
		}
	}
	return strange
}

func (r *restarts) has(ref saltpeter.TargetRef) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.doubts[ref] != nil
}

// watch looks for restarts until ctx ends.
func (r *restarts) watch(ctx context.Context) {
	var asks sync.WaitGroup
	defer asks.Wait()
	busy := make(chan struct{}, 1) // one round of questions at a time: machines that are down take as long as a ping may
	tick := time.NewTicker(askOften / 2)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-r.wake:
		}
		v := r.l.state.View()
		if !v.EndsRestarted() {
			continue
		}
		ends := r.look(v, r.l.clock.now())
		for run, list := range ends {
			if err := r.l.state.EndTargets(ctx, run, list); err != nil && ctx.Err() == nil {
				r.l.log.Warn("can't record yet that a command ended when its machine restarted", "run", run, "err", err)
			}
		}
		select {
		case busy <- struct{}{}:
			asks.Go(func() {
				defer func() { <-busy }()
				r.ask(ctx, v, r.due(r.l.clock.now()))
			})
		default:
		}
	}
}

// look brings the doubts up to date, and gives the ends of those that are over, by run.
func (r *restarts) look(v View, now time.Duration) map[uint64][]saltpeter.TargetEnd {
	found := make(map[saltpeter.TargetRef]saltpeter.Target)
	take := func(t saltpeter.Target) {
		if t.Won && t.BootID != "" && !t.TwoHosts && !t.Back && (t.State == saltpeter.Granted || t.State == saltpeter.Started || t.State == saltpeter.Lost) {
			found[t.Ref] = t
		}
	}
	for _, ref := range r.l.silence.quiet(now, func(run uint64) time.Duration {
		if known, ok := v.Run(run); ok {
			return max(saltpeter.GrantLimit(known.LostAfter()), 3*known.Heartbeat())
		}
		return 0
	}) {
		if t, ok := v.Target(ref); ok {
			take(t)
		}
	}
	since := r.l.options.Wall().Add(-doubtFor).UnixMilli()
	v.Doubtful(since, func(run *saltpeter.Run) bool {
		v.TargetsOf(run.Num, 0, func(t saltpeter.Target) bool {
			if t.Presumed {
				take(t)
			}
			return true
		})
		return true
	})
	ends := make(map[uint64][]saltpeter.TargetEnd)
	r.mu.Lock()
	defer r.mu.Unlock()
	for ref := range r.doubts {
		if _, still := found[ref]; !still {
			delete(r.doubts, ref)
		}
	}
	for ref, t := range found {
		d := r.doubts[ref]
		if d == nil {
			d = &suspect{asked: never, began: now}
			r.doubts[ref] = d
		}
		if d.target = t; d.boot != "" && d.boot != t.BootID {
			ends[ref.Run] = append(ends[ref.Run], saltpeter.TargetEnd{Target: ref.Target, From: t.State, State: saltpeter.Failed, Text: restartText})
		}
	}
	return ends
}

// due gives the targets whose machines are to be asked now, and notes that they are.
func (r *restarts) due(now time.Duration) (list []saltpeter.Target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.doubts {
		if pause := min(max((now-d.began)/4, askOften), askRarely); len(list) < askAtOnce && (d.asked == never || now >= d.asked+pause) {
			d.asked = now
			list = append(list, d.target)
		}
	}
	return list
}

// ask has a wrapper come from each machine that is up.
func (r *restarts) ask(ctx context.Context, v View, list []saltpeter.Target) {
	set := v.Settings()
	launcher := r.l.launcherOf(set)
	if len(list) == 0 || launcher == nil {
		return
	}
	var machines []string
	for _, t := range list {
		machines = append(machines, t.Machine)
	}
	slices.Sort(machines)
	limit, cancel := context.WithTimeout(ctx, set.PingTimeout)
	answered, err := launcher.Ping(limit, slices.Compact(machines))
	cancel()
	if err != nil {
		return // asked again
	}
	up := setOf(answered)
	launches := make(map[saltpeter.LaunchID]*saltpeter.Launch)
	for _, t := range list {
		run, ok := v.Run(t.Ref.Run)
		if !up[t.Machine] || !ok {
			continue
		}
		l := launches[t.Launch]
		if l == nil {
			l = &saltpeter.Launch{ID: t.Launch, Run: run.Num, RunID: run.ID, Job: run.Job}
			launches[t.Launch] = l
		}
		l.Machines, l.Targets = append(l.Machines, t.Machine), append(l.Targets, t.Ref.Target)
	}
	for _, l := range launches {
		run, _ := v.Run(l.Run)
		if job, ok := v.Definition(run.Digest); ok && ctx.Err() == nil {
			limit, cancel := context.WithTimeout(ctx, set.StartWindow/3)
			err := launcher.Publish(limit, l, job, set.StartWindow)
			cancel()
			r.l.log.Debug("machines with a silent wrapper are asked whether they were restarted", "run", l.RunID, "machines", len(l.Machines), "err", err)
		}
	}
}
