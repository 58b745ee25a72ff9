package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// Waiters are the wrappers that wait on machines, connected to some node. What they are handed they still have to ask for: it saves the time
// that the launcher takes, and decides nothing.
type Waiters interface {
	// Waits reports whether one waits on a machine that takes the launches of a place.
	Waits(machine, place string) bool
	// Hand hands a launch to those on its machines, and gives the targets that certainly nobody was handed.
	Hand(ctx context.Context, place string, launch *saltpeter.Launch, run saltpeter.LaunchedRun) (left []uint32)
}

// Prestarter is a launcher that can have wrappers wait before there is anything to launch.
type Prestarter interface {
	// Place says which wrappers may be handed a job's launches: those that Summon started for a job of the same place. Empty = none.
	Place(job *saltpeter.Job) string
	// Summon has wrappers wait on machines. They connect within spread; whether one does is seen when it comes.
	Summon(ctx context.Context, job *saltpeter.Job, machines []string, spread time.Duration) error
	// Judged reports whether machines have to look at their own data to know whether a job's targets match. Only those that Judge gave are
	// handed its launches.
	Judged(job *saltpeter.Job) bool
	Judge(ctx context.Context, job *saltpeter.Job, machines []string) (fit []string, err error)
}

// takeUp is how long a wrapper that waits may take to ask for what it was handed before the launcher starts another. By its ask it is judged
// and not by the grant, since many grants at once take their time.
const takeUp = time.Second

// summonerFor gives what has wrappers wait for a job, and its place; nil where its launches go through the launcher alone.
func (l *leadership) summonerFor(set *saltpeter.Settings, job *saltpeter.Job) (Prestarter, string) {
	if l.options.Waiters == nil || !set.Waits() || !job.UseWrapper || job.Splay > 0 { // who waits is handed what starts at once
		return nil, ""
	}
	summoner, ok := l.launcherOf(set).(Prestarter)
	if !ok {
		return nil, ""
	}
	if place := summoner.Place(job); place != "" {
		return summoner, place
	}
	return nil, ""
}

// deliver hands a launch to the wrappers that wait on its machines. The launcher starts some on the others, and wherever nobody asks in time.
func (p *publish) deliver(ctx context.Context) {
	handed, rest := p.hand(ctx, p.launch)
	var g sync.WaitGroup
	defer g.Wait()
	if rest != nil {
		g.Go(func() { p.publish(ctx, rest) })
	}
	if handed == nil || !sleep.For(ctx, takeUp) {
		return
	}
	if late := p.missing(handed); late != nil {
		p.run.l.log.Debug("waiting wrappers did not ask", "run", p.launch.RunID, "machines", len(late.Machines))
		p.publish(ctx, late)
	}
}

// hand parts a launch into what was handed over and the rest; each is nil where it is nobody.
func (p *publish) hand(ctx context.Context, launch *saltpeter.Launch) (handed, rest *saltpeter.Launch) {
	l := p.run.l
	v := l.state.View()
	set := v.Settings()
	summoner, place := l.summonerFor(set, p.job)
	run, ok := v.Run(launch.Run)
	if place == "" || !ok {
		return nil, launch
	}
	to, left := launch, []uint32(nil)
	if summoner.Judged(p.job) {
		fit := l.foresight.fit(p.job)
		if fit == nil && l.foresight.unheard(p.job) {
			fit = ranLast(v, run)
		}
		to = only(launch, func(uint32) bool { return false })
		for i, machine := range launch.Machines {
			if fit[machine] {
				to.Machines, to.Targets = append(to.Machines, machine), append(to.Targets, launch.Targets[i])
			} else {
				left = append(left, launch.Targets[i])
			}
		}
	}
	if len(to.Targets) == 0 {
		return nil, launch
	}
	left = append(left, l.options.Waiters.Hand(ctx, place, to, saltpeter.LaunchedRun{
		Ref: saltpeter.TargetRef{Run: launch.Run}, Run: launch.RunID, Job: launch.Job, Lockfile: p.job.Lockfile, AllowOverlap: p.job.AllowOverlap,
		State: saltpeter.Launched, Heartbeat: run.Heartbeat(), StartWindow: set.StartWindow,
	})...)
	if len(left) == len(launch.Targets) {
		return nil, launch
	}
	if len(left) == 0 {
		return launch, nil
	}
	slices.Sort(left)
	isLeft := func(target uint32) bool { _, ok := slices.BinarySearch(left, target); return ok }
	handed, rest = only(launch, func(target uint32) bool { return !isLeft(target) }), only(launch, isLeft)
	// A launcher that publishes to the expression reaches all of them.
	rest.AllMatched = rest.AllMatched && len(rest.Targets) > len(handed.Targets)
	return handed, rest
}

// ranLast gives the machines on which the last run of a run's job ended by itself: their own data matched then.
func ranLast(v View, run *saltpeter.Run) map[string]bool {
	last := lastBefore(v, run)
	if last == nil {
		return nil
	}
	ran := make(map[string]bool)
	v.TargetsOf(last.Num, 0, func(t saltpeter.Target) bool {
		if t.State == saltpeter.OK || t.State == saltpeter.Failed || t.State == saltpeter.TimedOut {
			ran[t.Machine] = true
		}
		return true
	})
	return ran
}

// handLate hands to wrappers that come what was launched on their machines and nobody has asked for: it may have been lost with the node that
// they were connected to, or no launcher can bring it.
func (l *leadership) handLate(ctx context.Context) {
	var g sync.WaitGroup
	defer g.Wait()
	l.late.each(ctx, func(machines []string) {
		for p, targets := range l.silence.unasked(machines) {
			slices.Sort(targets)
			part := p.missing(only(p.launch, func(target uint32) bool { _, ok := slices.BinarySearch(targets, target); return ok }))
			if part != nil {
				g.Go(func() { p.hand(ctx, part) })
			}
		}
	})
}
