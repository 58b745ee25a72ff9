package scheduler

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A launch is a request to start a run on a batch of machines. Normally the launcher (Salt) carries it out by starting
// a wrapper on each machine, which takes time. A standby wrapper saves that time: it is started in advance, stays
// connected to a node and waits for launches. Like any wrapper, it must ask for permission to start each command.
//
// A target is one machine in one run. It is identified by its index in the run.

// StandbyWrappers gives access to the wrappers that were started in advance and are waiting for launches. The place
// argument of its methods is a result of [StandbyLauncher.StandbyKey], usually the path of the wrapper binary.
type StandbyWrappers interface {
	// HasStandby reports whether a standby wrapper on the given machine is connected and waiting for work.
	HasStandby(machine, place string) bool
	// AwaitFirstReports waits briefly if this node has just become the leader, and may not know all wrappers yet.
	AwaitFirstReports(ctx context.Context)
	// Deliver sends a launch to the wrappers that are already waiting on its machines. It returns the indexes of the
	// targets that definitely did not receive the launch.
	Deliver(ctx context.Context, place string, launch *model.Launch, run model.LaunchedRun) (undelivered []uint32)
	// Renew keeps the wrappers that wait on the machines from exiting as idle during the next three minutes.
	Renew(ctx context.Context, place string, machines []string)
}

// StandbyLauncher is the part of a [Launcher] that starts standby wrappers before a job is due.
type StandbyLauncher interface {
	// StandbyKey returns the key of the standby wrappers that can run the job, or "" if the job can't use one. A
	// standby wrapper is a process that waits on a machine for jobs to run.
	//
	// The key is usually the wrapper's path. Jobs with the same key share wrappers.
	StandbyKey(job *model.Job) string
	// StartStandby starts a wrapper on each of the machines ahead of time, to wait for the job. The wrappers connect at
	// different times within the given duration. A nil error does not guarantee that any wrapper will connect.
	StartStandby(ctx context.Context, job *model.Job, machines []string, spread time.Duration) error
	// NeedsMatchConfirmation reports whether [StandbyLauncher.ConfirmMatch] must be called before the job can use a
	// pre-started wrapper. This is necessary if the job selects machines by Salt grains or pillar data, because each
	// machine must check that data itself.
	NeedsMatchConfirmation(job *model.Job) bool
	// ConfirmMatch asks the machines whether their own Salt grains or pillar data match the job's target expression. It
	// calls onConfirmed for each machine that matches, as it replies, so that a silent machine holds up no other.
	ConfirmMatch(ctx context.Context, job *model.Job, machines []string, onConfirmed func(machine string)) error
}

// standbyLauncherFor returns the launcher that can start standby wrappers for the job, and the path of the wrapper
// binary. It returns nil and "" if the job can't use standby wrappers.
func (l *leaderTermState) standbyLauncherFor(settings *model.Settings, job *model.Job) (StandbyLauncher, string) {
	standbys := l.options.Standbys
	if standbys == nil || !settings.AllowsStandby() {
		return nil, ""
	}
	// Standby wrappers only get launches that start immediately, so jobs with a start delay (splay) can't use them.
	if !job.UseWrapper || job.Splay > 0 {
		return nil, ""
	}
	launcher := l.launcherFor(settings)
	if launcher == nil {
		return nil, ""
	}
	if wrapperPath := launcher.StandbyKey(job); wrapperPath != "" {
		return launcher, wrapperPath
	}
	return nil, ""
}

// splitByStandby splits a launch, which may be nil, into the machines that a standby wrapper can serve and the rest. A
// part with no machines is nil.
func (p *launchPublisher) splitByStandby(
	ctx context.Context, launch *model.Launch,
) (withStandby, rest *model.Launch) {
	leader := p.controller.leader
	view := leader.state.View()
	launcher, wrapperPath := leader.standbyLauncherFor(view.Settings(), p.job)
	run, ok := view.Run(p.launch.Run)
	if launch == nil || launcher == nil || !ok {
		return nil, launch
	}
	lacksStandby := func(machine string) bool { return !leader.options.Standbys.HasStandby(machine, wrapperPath) }
	if slices.ContainsFunc(launch.Machines, lacksStandby) {
		leader.options.Standbys.AwaitFirstReports(ctx)
	}

	// If the job selects machines by Salt grains or pillar, only machines that have confirmed the match are eligible.
	needsConfirmation := launcher.NeedsMatchConfirmation(p.job)
	var confirmed map[string]bool
	if needsConfirmation {
		confirmed = p.findConfirmedMachines(view, run, launch)
	}

	var restTargets []uint32
	for i, machine := range launch.Machines {
		if lacksStandby(machine) || (needsConfirmation && !confirmed[machine]) {
			restTargets = append(restTargets, launch.Targets[i]) // the two lists are parallel
		}
	}
	return splitLaunch(launch, restTargets)
}

// findConfirmedMachines returns the machines of a launch that count as matching. Older evidence is enough for those
// that Salt has just failed to reach.
func (p *launchPublisher) findConfirmedMachines(
	view View, run *model.Run, launch *model.Launch,
) map[string]bool {
	leader := p.controller.leader
	confirmed, unknown := leader.prefetcher.machinesWithConfirmedMatch(p.job, launch.Machines, false)
	if unreached := slices.Collect(maps.Keys(leader.silence.publishFailures(launch))); len(unreached) > 0 {
		older, moreUnknown := leader.prefetcher.machinesWithConfirmedMatch(p.job, unreached, true)
		maps.Copy(confirmed, older)
		unknown = append(unknown, moreUnknown...)
	}
	if len(unknown) > 0 {
		hasRun := machinesThatCompletedLastRun(view, run)
		for _, machine := range unknown {
			confirmed[machine] = hasRun[machine]
		}
	}
	return confirmed
}

// handToStandbyWrappers sends a launch at once. It returns the targets that definitely did not receive it.
func (p *launchPublisher) handToStandbyWrappers(ctx context.Context, launch *model.Launch) (undelivered []uint32) {
	leader := p.controller.leader
	view := leader.state.View()
	_, wrapperPath := leader.standbyLauncherFor(view.Settings(), p.job)
	run, ok := view.Run(launch.Run)
	if !ok {
		return nil
	}
	return leader.options.Standbys.Deliver(ctx, wrapperPath, launch, model.LaunchedRun{
		Ref:          model.TargetRef{Run: launch.Run},
		Run:          launch.RunID,
		Job:          launch.Job,
		Lockfile:     p.job.Lockfile,
		AllowOverlap: p.job.AllowOverlap,
		State:        model.Launched,
		Heartbeat:    run.HeartbeatInterval(),
		StartWindow:  view.Settings().StartWindow,
	})
}

// splitLaunch splits a launch into two. The second one gets restTargets, and the first one gets all other targets. A
// result is nil if it would have no targets. splitLaunch may reorder restTargets.
func splitLaunch(launch *model.Launch, restTargets []uint32) (dispatched, rest *model.Launch) {
	if len(restTargets) == len(launch.Targets) {
		return nil, launch
	}
	if len(restTargets) == 0 {
		return launch, nil
	}

	inRest := isOneOfTargets(restTargets)
	dispatched = filterLaunch(launch, func(target uint32) bool { return !inRest(target) })
	rest = filterLaunch(launch, inRest)
	return dispatched, rest
}

// isOneOfTargets returns a function that reports whether the given slice contains a target. isOneOfTargets sorts the
// slice in place.
func isOneOfTargets(targets []uint32) func(target uint32) bool {
	slices.Sort(targets)
	return func(target uint32) bool {
		_, found := slices.BinarySearch(targets, target)
		return found
	}
}

// machinesThatCompletedLastRun returns the machines that succeeded, failed or timed out in the job's last run. These
// machines ran the command, so they are known to have matched the job's target expression at that time.
func machinesThatCompletedLastRun(view View, run *model.Run) map[string]bool {
	last := recentRunWithSameJobSpec(view, run)
	if last == nil {
		return nil
	}
	ran := make(map[string]bool)
	const firstTarget = 0
	view.TargetsOf(last.Num, firstTarget, func(t model.Target) bool {
		if t.State == model.OK || t.State == model.Failed || t.State == model.TimedOut {
			ran[t.Machine] = true
		}
		return true
	})
	return ran
}

// sendLaunchesToNewStandbys watches for new connections from standby wrappers, and sends each wrapper the pending
// launches of its machine. It runs until ctx is done.
//
// This lets a job start even if the launcher can't reach the machine, or if an earlier launch was lost when a node
// failed.
func (l *leaderTermState) sendLaunchesToNewStandbys(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	l.newStandbys.consume(ctx, func(machines []string) {
		// l.silence tracks the launched targets whose wrappers have not made contact.
		for publisher, part := range l.silence.uncontactedTargetsByPublisher(machines) {
			withStandby, unconfirmed := publisher.splitByStandby(ctx, publisher.keepTargetsAwaitingWrapper(part))
			publisher.queueForStandbys(ctx, &wg, withStandby)
			publisher.requestConfirmations(unconfirmed)
		}
	})
}
