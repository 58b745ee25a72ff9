package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// StandbyWrappers provides access to the wrappers that were started in advance and wait for launches, on a connection
// to any node. A standby wrapper must still ask for permission to start each command. Using one only saves the time
// that the launcher would take.
type StandbyWrappers interface {
	// Waits reports whether a machine has a standby wrapper with the given key. See [Prestarter.Place].
	Waits(machine, place string) bool
	// Hand dispatches launch to the standby wrappers on its machines. It returns the indexes of the targets that it
	// certainly did not dispatch.
	Hand(ctx context.Context, place string, launch *saltpeter.Launch, run saltpeter.LaunchedRun) (undelivered []uint32)
}

// Prestarter is implemented by launchers that can start standby wrappers before a job is due.
type Prestarter interface {
	// Place returns a key, usually the wrapper's path, that determines which standby wrappers can run a job. Jobs with
	// the same key share standby wrappers. It returns "" if the job can't use standby wrappers.
	Place(job *saltpeter.Job) string
	// Summon starts standby wrappers on machines. The wrappers spread their connections over the given duration.
	// Success does not guarantee that a wrapper will connect.
	Summon(ctx context.Context, job *saltpeter.Job, machines []string, spread time.Duration) error
	// Judged reports whether machines must check their own grains or pillar to know if they match the job's targets. If
	// so, only machines confirmed by [Prestarter.Judge] get the job's launches through their standby wrappers.
	Judged(job *saltpeter.Job) bool
	// Judge returns the machines whose own grains or pillar match the job's targets.
	Judge(ctx context.Context, job *saltpeter.Job, machines []string) (confirmed []string, err error)
}

// standbyRequestTimeout is how long a standby wrapper may take to ask for permission to start, before the launcher
// starts another wrapper. The time to answer is not included, because many simultaneous answers can be slow.
const standbyRequestTimeout = time.Second

// prestarterFor returns the launcher that starts standby wrappers for job, and the job's [Prestarter.Place]. It returns
// nil and "" if job can't use standby wrappers.
func (l *leadership) prestarterFor(settings *saltpeter.Settings, job *saltpeter.Job) (Prestarter, string) {
	// Standby wrappers only get launches that start immediately, so jobs with a splay can't use them.
	if l.options.Waiters == nil || !settings.AllowsStandby() || !job.UseWrapper || job.Splay > 0 {
		return nil, ""
	}
	prestarter, ok := l.launcherFor(settings).(Prestarter)
	if !ok {
		return nil, ""
	}
	if wrapperPath := prestarter.Place(job); wrapperPath != "" {
		return prestarter, wrapperPath
	}
	return nil, ""
}

// deliver dispatches the launch to the standby wrappers on its machines. It publishes through the launcher to all other
// machines, and to machines whose standby wrapper does not request the grant in time.
func (p *publisher) deliver(ctx context.Context) {
	dispatched, rest := p.dispatchToStandby(ctx, p.launch)
	var wg sync.WaitGroup
	defer wg.Wait()
	if rest != nil {
		wg.Go(func() { p.publishWithRetry(ctx, rest) })
	}
	if dispatched == nil || !sleep.For(ctx, standbyRequestTimeout) {
		return
	}
	if late := p.narrowToUnreportedTargets(dispatched); late != nil {
		p.driver.leader.log.Debug("waiting wrappers did not ask", "run", p.launch.RunID, "machines", len(late.Machines))
		p.publishWithRetry(ctx, late)
	}
}

// dispatchToStandby sends a launch to the standby wrappers on its machines. It splits the launch into the machines that
// were served this way and the rest. Either result is nil if it has no machines.
func (p *publisher) dispatchToStandby(
	ctx context.Context, launch *saltpeter.Launch,
) (dispatched, rest *saltpeter.Launch) {
	leader := p.driver.leader
	view := leader.state.View()
	settings := view.Settings()
	prestarter, wrapperPath := leader.prestarterFor(settings, p.job)
	run, ok := view.Run(launch.Run)
	if wrapperPath == "" || !ok {
		return nil, launch
	}
	eligible := launch
	var restTargets []uint32
	if prestarter.Judged(p.job) {
		confirmed := leader.prefetcher.confirmedMachines(p.job)
		if confirmed == nil && leader.prefetcher.isMatchConfirmationUnavailable(p.job) {
			confirmed = machinesThatCompletedLastRun(view, run)
		}
		eligible = filterLaunch(launch, func(uint32) bool { return false })
		for i, machine := range launch.Machines {
			if confirmed[machine] {
				eligible.Machines = append(eligible.Machines, machine)
				eligible.Targets = append(eligible.Targets, launch.Targets[i])
			} else {
				restTargets = append(restTargets, launch.Targets[i])
			}
		}
	}
	if len(eligible.Targets) == 0 {
		return nil, launch
	}
	undelivered := leader.options.Waiters.Hand(ctx, wrapperPath, eligible, saltpeter.LaunchedRun{
		Ref:          saltpeter.TargetRef{Run: launch.Run},
		Run:          launch.RunID,
		Job:          launch.Job,
		Lockfile:     p.job.Lockfile,
		AllowOverlap: p.job.AllowOverlap,
		State:        saltpeter.Launched,
		Heartbeat:    run.Heartbeat(),
		StartWindow:  settings.StartWindow,
	})
	restTargets = append(restTargets, undelivered...)
	if len(restTargets) == len(launch.Targets) {
		return nil, launch
	}
	if len(restTargets) == 0 {
		return launch, nil
	}
	slices.Sort(restTargets)
	inRest := func(target uint32) bool {
		_, ok := slices.BinarySearch(restTargets, target)
		return ok
	}
	dispatched = filterLaunch(launch, func(target uint32) bool { return !inRest(target) })
	rest = filterLaunch(launch, inRest)
	// Publishing to the expression also reaches the dispatched machines, so allow it only if they are the minority.
	rest.AllMatched = rest.AllMatched && len(rest.Targets) > len(dispatched.Targets)
	return dispatched, rest
}

// machinesThatCompletedLastRun returns the machines on which the command of the job's last run succeeded, failed or
// timed out. Their own grains or pillar must have matched the job's targets during that run.
func machinesThatCompletedLastRun(view View, run *saltpeter.Run) map[string]bool {
	last := recentRunWithSameDefinition(view, run)
	if last == nil {
		return nil
	}
	ran := make(map[string]bool)
	view.TargetsOf(last.Num, 0, func(t saltpeter.Target) bool {
		if t.State == saltpeter.OK || t.State == saltpeter.Failed || t.State == saltpeter.TimedOut {
			ran[t.Machine] = true
		}
		return true
	})
	return ran
}

// dispatchToNewStandbys sends each newly connected standby wrapper the launches that are still waiting for a wrapper on
// its machine. Such a launch may have been lost with the node that the wrapper was connected to, or the launcher may be
// unable to deliver it. The method runs until ctx is done.
func (l *leadership) dispatchToNewStandbys(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	l.newStandbys.consume(ctx, func(machines []string) {
		for p, targets := range l.silence.unreportedTargetsByPublisher(machines) {
			slices.Sort(targets)
			inTargets := func(target uint32) bool {
				_, ok := slices.BinarySearch(targets, target)
				return ok
			}
			part := p.narrowToUnreportedTargets(filterLaunch(p.launch, inTargets))
			if part != nil {
				wg.Go(func() { p.dispatchToStandby(ctx, part) })
			}
		}
	})
}
