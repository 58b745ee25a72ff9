package scheduler

import (
	"context"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// stoppedSlack is how much longer a ping may take than the running clock counted. One that took more was interrupted: this process
// was stopped, and missing answers prove nothing.
const stoppedSlack = 2 * time.Second

// watch advances the running clock and acts on silence until ctx ends.
func (l *leadership) watch(ctx context.Context) {
	var pings sync.WaitGroup
	defer pings.Wait()
	ticker := time.NewTicker(beatEvery)
	defer ticker.Stop()
	var seen map[uint64]*saltpeter.Run
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		v, now := l.state.View(), l.clock.advance()
		seen = l.watchBacks(v, seen, now)
		f := l.silence.sweep(v, now)
		for run, ends := range f.ends {
			l.driver.end(run, ends)
		}
		if len(f.ping) > 0 {
			pings.Go(func() { l.ping(ctx, f.ping) })
		}
	}
}

// watchBacks watches the winners that came back after an outcome that rests on silence: who falls silent again would block
// a job without overlap for ever. A run is gone through when it has changed since it was seen, so that one with 10,000
// targets costs something at most once a beat. It gives what is seen now.
func (l *leadership) watchBacks(v View, seen map[uint64]*saltpeter.Run, now time.Duration) map[uint64]*saltpeter.Run {
	var found map[uint64]*saltpeter.Run
	v.Backs(func(r *saltpeter.Run) bool {
		if found == nil {
			found = make(map[uint64]*saltpeter.Run)
		}
		found[r.Num] = r
		if seen[r.Num] == r {
			return true
		}
		v.TargetsOf(r.Num, 0, func(t saltpeter.Target) bool {
			if t.Back {
				l.silence.watchBack(&t, now)
			}
			return true
		})
		return true
	})
	return found
}

// ping asks machines whether they are there, and notes who answered.
func (l *leadership) ping(ctx context.Context, machines []string) {
	set := l.state.View().Settings()
	launcher := l.launcherOf(set)
	h := &pingRound{l: l, silent: setOf(machines), came: make(chan string, len(machines))}
	var g sync.WaitGroup
	defer g.Wait()
	g.Go(func() { h.askWhy(ctx) })
	defer close(h.came)
	began, real := l.clock.now(), time.Now()
	err := errNoLauncher
	if launcher != nil {
		ctx, cancel := context.WithTimeout(ctx, set.PingTimeout)
		defer cancel()
		err = h.listen(ctx, launcher, machines)
	}
	now := l.clock.now()
	if err != nil && ctx.Err() == nil {
		l.log.Warn("ping failed", "machines", len(machines), "err", err)
	}
	l.silence.pinged(h.unheard(machines), nil, err == nil && time.Since(real)-(now-began) <= stoppedSlack, now)
}

// askWhy asks what machines said that are up and whose wrappers are silent, once for each launch.
func (l *leadership) askWhy(ctx context.Context, which func() []*watchedTarget) {
	set := l.state.View().Settings()
	informer, ok := l.launcherOf(set).(LaunchErrorSource)
	if !ok {
		return
	}
	unreported := l.silence.unreported(which)
	ctx, cancel := context.WithTimeout(ctx, set.SilenceToPing)
	defer cancel()
	var g sync.WaitGroup
	for launch, machines := range unreported {
		g.Go(func() { l.silence.refused(launch, informer.Refused(ctx, launch, machines), l.clock.now()) })
	}
	g.Wait()
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}
