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
	// Waits reports whether a standby wrapper on the given machine is connected and waiting for work. A standby wrapper
	// is one that was started in advance. The place argument is usually the path of the wrapper binary; see
	// [Prestarter.Place].
	Waits(machine, place string) bool
	// Hand asks standby (pre-started) wrappers to run a job on their machines. It returns the indexes of the targets
	// that definitely did not get the request.
	Hand(ctx context.Context, place string, launch *saltpeter.Launch, run saltpeter.LaunchedRun) (undelivered []uint32)
}

// Prestarter is implemented by launchers that can start standby wrappers before a job is due.
type Prestarter interface {
	// Place returns a key that says which pre-started wrappers can run the job. The key is usually the wrapper's path,
	// and jobs with the same key share wrappers. Place returns "" if the job can't use a pre-started wrapper.
	Place(job *saltpeter.Job) string
	// Summon starts a standby (pre-started) wrapper on each of the machines. The wrappers stagger their connections
	// over the duration given by the spread argument. A nil error does not guarantee that any wrapper will connect.
	Summon(ctx context.Context, job *saltpeter.Job, machines []string, spread time.Duration) error
	// Judged reports whether the job needs a call to [Prestarter.Judge] before it can use a pre-started wrapper. This
	// is the case if the job selects machines by Salt grains or pillar data, because each machine must check that data
	// itself.
	Judged(job *saltpeter.Job) bool
	// Judge asks the machines whether their own Salt grains or pillar data match the job's target expression. It
	// returns the machines that match.
	Judge(ctx context.Context, job *saltpeter.Job, machines []string) (confirmed []string, err error)
}

// standbyLauncherFor returns the launcher that can start the job's wrappers in advance, and the path of the wrapper
// binary. It returns nil and "" if the job can't use such wrappers.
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

// sendToStandbyWrappers sends a launch to the machines on which a wrapper is already running and waiting for work. It
// returns one launch for the machines that it reached, and another for the remaining machines. Either launch is nil if
// it would have no machines.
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
		eligible, restTargets = p.filterByConfirmedMatch(view, run, launch)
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

// filterByConfirmedMatch returns a copy of the launch with only the machines that are known to match the job, based on
// their own Salt grains or pillar data. It also returns the target indexes of all the other machines.
func (p *launchPublisher) filterByConfirmedMatch(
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

// splitLaunch splits a launch into two. The second one gets restTargets, and the first one gets all other targets. A
// result is nil if it would have no targets. splitLaunch may reorder restTargets.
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

// machinesThatCompletedLastRun returns the machines that succeeded, failed or timed out in the job's last run. These
// machines ran the command, so they are known to have matched the job's target at that time.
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

// sendLaunchesToNewStandbys watches for new connections from standby wrappers, and sends each wrapper the pending
// launches of its machine. A standby wrapper is one that was started in advance. The method runs until ctx is done.
//
// This lets a job start even if the launcher can't reach the machine, or if an earlier launch was lost when a node
// failed.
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
