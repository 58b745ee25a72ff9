package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// StandbyWrappers gives access to the cluster's standby wrappers. A standby wrapper is started in advance, stays
// connected to a node and waits for launches. This saves the time that the launcher needs to start a wrapper. Like any
// wrapper, it must still ask for permission to start each command.
type StandbyWrappers interface {
	// Waits reports whether a standby (pre-started) wrapper is connected from the machine. Only wrappers with the given
	// place count; see [Prestarter.Place].
	Waits(machine, place string) bool
	// Hand sends a launch to the standby (pre-started) wrappers of the launch's machines. It returns the indexes of the
	// targets to which the launch was certainly not sent.
	Hand(ctx context.Context, place string, launch *saltpeter.Launch, run saltpeter.LaunchedRun) (undelivered []uint32)
}

// Prestarter is implemented by launchers that can start standby wrappers before a job is due.
type Prestarter interface {
	// Place returns the job's place: a key, usually the wrapper's path, that says which standby (pre-started) wrappers
	// can run the job. Jobs with the same place share their wrappers. Place returns "" if the job can't use any.
	Place(job *saltpeter.Job) string
	// Summon starts a standby wrapper on each of the machines. The wrappers connect at different times within spread.
	// Success does not guarantee that a wrapper will connect.
	Summon(ctx context.Context, job *saltpeter.Job, machines []string, spread time.Duration) error
	// Judged reports whether the job's target expression depends on Salt grains or pillar, which each machine must
	// check itself. If so, a machine's standby wrapper is used only after [Prestarter.Judge] has confirmed the match.
	Judged(job *saltpeter.Job) bool
	// Judge asks the machines whether their own Salt grains or pillar data match the job's target expression. It
	// returns the machines that match.
	Judge(ctx context.Context, job *saltpeter.Job, machines []string) (confirmed []string, err error)
}

// standbyLauncherFor returns the launcher that starts standby (pre-started) wrappers for the job, and the result of its
// [Prestarter.Place]. It returns nil and "" if the job can't use standby wrappers.
func (l *leaderTermState) standbyLauncherFor(settings *saltpeter.Settings, job *saltpeter.Job) (Prestarter, string) {
	if l.options.Waiters == nil || !settings.AllowsStandby() {
		return nil, ""
	}
	// Standby wrappers only get launches that start immediately, so jobs with a start delay (splay) can't use them.
	if !job.UseWrapper || job.Splay > 0 {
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

// sendToStandbyWrappers sends a launch to those of its machines that have a standby (pre-started) wrapper. It returns
// the launch split in two: the machines that it was sent to, and the rest. A half without machines is nil.
func (p *launchPublisher) sendToStandbyWrappers(
	ctx context.Context, launch *saltpeter.Launch,
) (dispatched, rest *saltpeter.Launch) {
	leader := p.controller.leader
	view := leader.state.View()
	settings := view.Settings()
	prestarter, wrapperPath := leader.standbyLauncherFor(settings, p.job)
	run, ok := view.Run(launch.Run)
	if wrapperPath == "" || !ok {
		return nil, launch
	}

	// If the job selects machines by Salt grains or pillar, only machines that have confirmed the match are eligible.
	eligible := launch
	var restTargets []uint32
	if prestarter.Judged(p.job) {
		eligible, restTargets = p.keepConfirmedMachines(view, run, launch)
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
		Heartbeat:    run.HeartbeatInterval(),
		StartWindow:  settings.StartWindow,
	})
	restTargets = append(restTargets, undelivered...)
	return splitLaunch(launch, restTargets)
}

// keepConfirmedMachines returns a copy of a launch with only the machines whose own Salt grains or pillar are known to
// match the job. It also returns the target indexes of the other machines.
func (p *launchPublisher) keepConfirmedMachines(
	view View, run *saltpeter.Run, launch *saltpeter.Launch,
) (kept *saltpeter.Launch, otherTargets []uint32) {
	prefetcher := p.controller.leader.prefetcher
	confirmed := prefetcher.machinesWithConfirmedMatch(p.job)
	if confirmed == nil && prefetcher.isMinionMatchCheckFailing(p.job) {
		// The machines can't be asked, so rely on the job's last run.
		confirmed = machinesThatCompletedLastRun(view, run)
	}

	kept = filterLaunch(launch, func(uint32) bool { return false }) // a copy without machines
	for i, machine := range launch.Machines {
		if confirmed[machine] {
			kept.Machines = append(kept.Machines, machine)
			kept.Targets = append(kept.Targets, launch.Targets[i])
		} else {
			otherTargets = append(otherTargets, launch.Targets[i])
		}
	}
	return kept, otherTargets
}

// splitLaunch splits a launch in two: rest gets the targets in restTargets, and dispatched gets all others. A half
// without targets is nil. It may reorder restTargets.
func splitLaunch(launch *saltpeter.Launch, restTargets []uint32) (dispatched, rest *saltpeter.Launch) {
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

	// AllMatched lets the launcher send to the job's whole target expression, which includes the dispatched machines.
	// Allow that only if they are the minority.
	rest.AllMatched = rest.AllMatched && len(rest.Targets) > len(dispatched.Targets)
	return dispatched, rest
}

// machinesThatCompletedLastRun returns the machines that succeeded, failed or timed out in the job's last run.
// Their Salt grains or pillar data must have matched the job at that time.
func machinesThatCompletedLastRun(view View, run *saltpeter.Run) map[string]bool {
	last := recentRunWithSameJobSpec(view, run)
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

// sendLaunchesToNewStandbys sends a machine's pending launches to its standby (pre-started) wrapper as soon as that
// wrapper connects. It runs until ctx is done.
//
// This helps when the launcher can't reach the machine. It also recovers launches that were lost because the wrapper
// was connected to a node that failed.
func (l *leaderTermState) sendLaunchesToNewStandbys(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	l.newStandbys.consume(ctx, func(machines []string) {
		for publisher, targets := range l.silence.uncontactedTargetsByPublisher(machines) {
			slices.Sort(targets)
			inTargets := func(target uint32) bool {
				_, ok := slices.BinarySearch(targets, target)
				return ok
			}
			part := publisher.keepTargetsAwaitingWrapper(filterLaunch(publisher.launch, inTargets))
			if part != nil {
				wg.Go(func() { publisher.sendToStandbyWrappers(ctx, part) })
			}
		}
	})
}
