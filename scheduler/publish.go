package scheduler

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// publish brings one launch to its machines: until it got to each, the start window is over, or nobody is waited for.
type publish struct {
	run    *runDriver
	launch *saltpeter.Launch
	job    *saltpeter.Job
	batch  *batch
	cancel context.CancelFunc // nil if it was not started
	done   chan struct{}
}

func (p *publish) start(ctx context.Context) {
	ctx, p.cancel = context.WithCancel(ctx)
	p.done = make(chan struct{})
	go func() {
		defer close(p.done)
		p.deliver(ctx)
	}()
}

// stop ends the attempts and waits for that; there may be none.
func (p *publish) stop() {
	if p == nil || p.cancel == nil {
		return
	}
	p.cancel()
	<-p.done
}

// queue waits until a machine of the launch has room for it, but no longer than for half of the start window. A launcher that is certain starts the
// wrappers itself, in milliseconds.
func (p *publish) queue(ctx context.Context) {
	l := p.run.l
	for began := l.clock.now(); ctx.Err() == nil; {
		set, now := l.state.View().Settings(), l.clock.now()
		launcher := l.launcherOf(set)
		if g, ok := launcher.(BatchLauncher); ok && g.Gathers() {
			return
		}
		if launcher == nil || launcher.Certain() || now >= p.batch.first+set.StartWindow/2 || l.silence.admit(p.batch, now, set.SilenceToPing) {
			return
		}
		sleep.For(ctx, min(max((now-began)/8, 50*time.Millisecond), time.Second))
	}
}

// repeats are the pauses, in multiples of the silence that makes a machine be pinged, after which a launch that got through
// is published again for those that did not report, where the launcher can't be certain that they got it.
var repeats = [...]time.Duration{1, 2, 4}

// publish has the launcher start wrappers for a part of the launch, until all have reported or nobody waits for them.
func (p *publish) publish(ctx context.Context, part *saltpeter.Launch) {
	p.queue(ctx)
	l := p.run.l
	repeated := 0
	for n := 1; ctx.Err() == nil; n++ {
		set := l.state.View().Settings()
		now := l.clock.now()
		launch := p.missing(part)
		if launch == nil || now >= p.batch.first+set.StartWindow {
			return
		}
		if repeated > 0 {
			launch = p.idle(launch)
		}
		certain, err := p.publishOnce(ctx, set, launch)
		if ctx.Err() != nil {
			return
		}
		if l.silence.published(p.batch, part, l.clock.now(), err) {
			repeated = 0 // who is reached only now gets it again as often as the others
		}
		_, some := errors.AsType[saltpeter.Unreached](err)
		switch last := certain || repeated == len(repeats); {
		case (err == nil || some) && !last:
			sleep.For(ctx, repeats[repeated]*set.SilenceToPing)
			repeated++
			l.askWhy(ctx, func() []*watchedTarget { return p.batch.targets }) // a machine with much to do answers late
		case err == nil:
			return
		default:
			l.log.Log(ctx, levelOf(n), "publish", "run", launch.RunID, "launch", launch.ID.String(), "err", err)
			p.hand(ctx, launch) // it may be known by now that nobody can ask the machines whether their own data matches
			sleep.For(ctx, backOff(n, launch.Run))
		}
	}
}

// publishOnce makes one try. A third of the window bounds it, so that one that hangs leaves time for another.
func (p *publish) publishOnce(ctx context.Context, set *saltpeter.Settings, launch *saltpeter.Launch) (certain bool, err error) {
	launcher := p.run.l.launcherOf(set)
	switch {
	case launcher == nil:
		return false, errNoLauncher
	case len(launch.Machines) == 0:
		return launcher.Certain(), nil
	}
	limit := set.StartWindow / 3
	attempt, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = launcher.Publish(attempt, launch, p.job, set.StartWindow)
	if no, ok := errors.AsType[*saltpeter.Unstarted](err); ok {
		p.run.l.silence.failed(launch.ID, saltpeter.NotStarted, no.Why, p.run.l.clock.now())
		err = no.Rest
	}
	if no, ok := errors.AsType[Unknown](err); ok {
		p.run.l.silence.failed(launch.ID, saltpeter.Unreachable, no.Unknown(), p.run.l.clock.now())
		err = nil
	}
	if errors.Is(err, context.DeadlineExceeded) && attempt.Err() != nil {
		err = fmt.Errorf("no answer within %s", limit.Round(time.Millisecond))
	}
	return launcher.Certain(), err
}

// missing gives a part of the launch for the machines whose wrapper did not report, nil if there are none. It keeps its id.
func (p *publish) missing(part *saltpeter.Launch) *saltpeter.Launch {
	v, reported := p.run.l.state.View(), p.run.l.silence.reportedOf(p.batch)
	left := only(part, func(target uint32) bool {
		t, ok := v.Target(saltpeter.TargetRef{Run: p.launch.Run, Target: target})
		return ok && !reported[target] && t.State == saltpeter.Launched
	})
	if len(left.Targets) == 0 {
		return nil
	}
	return left
}

// idle gives the launch without the machines that have not come to it yet. They have it, and may start it twice if they get it again, which makes
// them later still. So the expression that matches them, too, must not be published to.
func (p *publish) idle(launch *saltpeter.Launch) *saltpeter.Launch {
	busy := p.run.l.silence.busy(p.batch, p.run.l.clock.now())
	left := only(launch, func(target uint32) bool { return !busy[target] })
	left.AllMatched = left.AllMatched && len(left.Targets) == len(launch.Targets)
	return left
}

// only gives a launch for some of its targets.
func only(launch *saltpeter.Launch, take func(target uint32) bool) *saltpeter.Launch {
	part := *launch
	part.Machines, part.Targets = nil, nil
	for i, target := range launch.Targets {
		if take(target) {
			part.Machines, part.Targets = append(part.Machines, launch.Machines[i]), append(part.Targets, target)
		}
	}
	return &part
}
