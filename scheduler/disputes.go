package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Salt's copies of a machine's data may disagree about a job's targets. A machine for which they might is a suspect. It
// gets neither a launch nor a grant until the launcher has made a ruling, while the other machines go ahead. See
// saltclient/DESIGN.md.

const (
	// rulingPollInterval is how often the wrapper of a suspect asks to start.
	rulingPollInterval = 500 * time.Millisecond
	// maxDeclines is how often a target may decline its launch, and still get it again.
	maxDeclines = 3
	// The time between two polls for declines grows from minDeclinePollInterval to maxDeclinePollInterval.
	minDeclinePollInterval = time.Second
	maxDeclinePollInterval = 4 * time.Second
)

// DisputeSettler is the part of a [Launcher] that makes a ruling if the copies of a machine's data disagree about
// a job's targets. Its contexts must last as long as the leader's term, because other callers share the work.
type DisputeSettler interface {
	// MatchesByMinionData reports whether the job's targets depend on such data. The other methods require that.
	MatchesByMinionData(job *model.Job) bool
	// FindSuspects returns those of the machines that must not start the job before RuleOnSuspects allows it. It knows
	// only what earlier matches have shown, and doesn't block.
	FindSuspects(job *model.Job, machines []string) []string
	// RuleOnSuspects calls report for each machine as soon as it has a ruling, possibly from several goroutines at
	// once. It returns when all machines have one, or when ctx is done.
	RuleOnSuspects(
		ctx context.Context, job *model.Job, machines []string, cause targeting.Suspicion,
		report func(string, targeting.Ruling),
	)
	// SearchForUnmatchedSuspects reports whether it has found suspects that no match has shown. The next match includes
	// them. It returns at once while all masters work, and otherwise may take seconds.
	SearchForUnmatchedSuspects(ctx context.Context, job *model.Job) (hasFound bool)
	// PrepareRulings prepares the rulings that the job's next run will need.
	PrepareRulings(ctx context.Context, job *model.Job)
}

// suspectGroup is a part of a launch that awaits its rulings.
type suspectGroup struct {
	publisher *launchPublisher
	part      *model.Launch
	cause     targeting.Suspicion
}

// disputeSettlerFor returns nil if the job can have no disputes.
func (l *leaderTermState) disputeSettlerFor(job *model.Job) DisputeSettler {
	launcher := l.launcherFor(l.state.View().Settings())
	if launcher == nil || !launcher.MatchesByMinionData(job) {
		return nil
	}
	return launcher
}

// settleAhead finds the suspects of a task's jobs, and gets their rulings before the jobs are due.
func (p *targetPrefetcher) settleAhead(
	ctx context.Context, settler DisputeSettler, task targetPrefetchTask, job *model.Job,
) {
	if settler.SearchForUnmatchedSuspects(ctx, job) {
		task.queuedAt = time.Now()
		p.queryLauncher(ctx, &task, job)
	}
	settler.PrepareRulings(ctx, job)
}

// resolveUnprepared asks the launcher for the machines of a run that has no prefetched list.
func (l *leaderTermState) resolveUnprepared(
	ctx context.Context, settings *model.Settings, job *model.Job, subset []string, needUp bool,
) ([]model.ResolvedMachine, error) {
	if settler := l.disputeSettlerFor(job); settler != nil {
		settler.SearchForUnmatchedSuspects(ctx, job)
	}
	return l.resolveMachinesViaLauncher(ctx, settings, job, subset, needUp)
}

// findSuspectsOfInheritedRun matches the job if the run has machines to launch, because only a match shows this leader
// the suspects. It reports whether it has done so.
func (r *runController) findSuspectsOfInheritedRun(ctx context.Context, run *model.Run, job *model.Job) bool {
	if run.Counts[model.Waiting]+run.Counts[model.Launched] == 0 || r.leader.disputeSettlerFor(job) == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, minResolveTimeout)
	defer cancel()
	var noSubset []string
	// Without a match, only the minions check the targets.
	_, _ = r.leader.resolveMachinesViaLauncher(ctx, r.leader.state.View().Settings(), job, noSubset, withoutUpCheck)
	return true
}

func (l *leaderTermState) findSuspects(job *model.Job, machines []string) []string {
	if settler := l.disputeSettlerFor(job); settler != nil {
		return settler.FindSuspects(job, machines)
	}
	return nil
}

// HasHadSuspect reports whether a run has had to wait for a ruling.
func (s *Scheduler) HasHadSuspect(run uint64) bool {
	l := s.current.Load()
	if l == nil {
		return false
	}
	controller := l.controllers.find(run)
	return controller != nil && controller.hasHadSuspect.Load()
}

// awaitRulings returns the rulings on the suspects among the machines.
func (r *runController) awaitRulings(
	ctx context.Context, job *model.Job, machines []string,
) map[string]targeting.Ruling {
	settler := r.leader.disputeSettlerFor(job)
	suspects := r.leader.findSuspects(job, machines)
	if settler == nil || len(suspects) == 0 {
		return nil
	}
	r.hasHadSuspect.Store(true)
	rulings := make(map[string]targeting.Ruling)
	var mu sync.Mutex // guards rulings
	add := func(machine string, ruling targeting.Ruling) {
		mu.Lock()
		defer mu.Unlock()
		rulings[machine] = ruling
	}
	settler.RuleOnSuspects(ctx, job, suspects, targeting.FoundByMatch, add)
	return rulings
}

// hasSoleMachineLeft waits for the ruling if a run's only machine is a suspect. Its successor may match by then.
func (r *runController) hasSoleMachineLeft(
	ctx context.Context, job *model.Job, machines []model.ResolvedMachine,
) bool {
	names := namesOfMatched(machines)
	return len(names) == 1 && r.awaitRulings(ctx, job, names)[names[0]].State == model.Unmatched
}

// settleCandidates is for a run that picks its machines or has batches, in which a suspect would take another
// machine's place. It removes the machines that have left. Disputed ones count as up if the run needs them, so that
// their launch reports the dispute.
func (r *runController) settleCandidates(
	ctx context.Context, job *model.Job, machines []model.ResolvedMachine, picksMachines bool,
) []model.ResolvedMachine {
	var upNames, downNames []string
	for _, m := range machines {
		if m.Up {
			upNames = append(upNames, m.Machine)
		} else {
			downNames = append(downNames, m.Machine)
		}
	}
	// A suspect that seems down may only be refused by its own master. Asking it takes long if it is really down.
	if picksMachines && len(upNames)-len(r.leader.findSuspects(job, upNames)) >= job.NumberOfTargets {
		downNames = nil
	}
	rulings := r.awaitRulings(ctx, job, append(upNames, downNames...))

	var kept, disputed []model.ResolvedMachine
	up := 0
	for _, m := range machines {
		switch ruling, isSuspect := rulings[m.Machine]; {
		case ruling.State == model.Unmatched:
		case ruling.State == model.NotStarted:
			disputed = append(disputed, model.ResolvedMachine{Machine: m.Machine, Up: true})
		default:
			m.Up = m.Up || (isSuspect && !ruling.IsSilent)
			kept = append(kept, m)
			if m.Up {
				up++
			}
		}
	}
	if picksMachines {
		disputed = disputed[:min(max(job.NumberOfTargets-up, 0), len(disputed))]
	}
	return append(kept, disputed...)
}

// holdSuspects must be called before anything can deliver the launch.
func (p *launchPublisher) holdSuspects() {
	if p.settler == nil {
		return
	}
	suspects := p.settler.FindSuspects(p.job, p.launch.Machines)

	tracker := p.controller.leader.silence
	tracker.mu.Lock()
	defer tracker.mu.Unlock()
	isSuspect := sets.Of(suspects)
	p.holdForRulingLocked(slices.DeleteFunc(slices.Clone(p.batch.targets), func(t *watchedTarget) bool {
		return !isSuspect[t.machine.name] || t.wrapperSeen
	}), targeting.FoundByMatch)
}

// holdForRulingLocked requires the silenceTracker's lock.
func (p *launchPublisher) holdForRulingLocked(targets []*watchedTarget, cause targeting.Suspicion) {
	leader := p.controller.leader
	part := emptyPartOf(p.launch)
	for _, target := range targets {
		if target.wait != awaitsRuling {
			target.setWait(awaitsRuling, leader.clock.now())
			target.addTo(part)
		}
	}
	if len(part.Targets) > 0 {
		p.controller.hasHadSuspect.Store(true)
		leader.suspects.add([]suspectGroup{{p, part, cause}})
	}
}

// needsRulingBeforeGrant reports whether a wrapper must wait. Its machine is checked once more if the minion has
// reloaded its data, or was only too slow for the last question.
func (l *leaderTermState) needsRulingBeforeGrant(req *model.GrantRequest) bool {
	l.silence.mu.Lock()
	defer l.silence.mu.Unlock()
	target := l.silence.targets[req.Ref]
	if target == nil || target.batch.publisher == nil {
		return req.MinionReloaded // this leader is still taking the run over
	}
	switch p := target.batch.publisher; {
	case p.settler == nil || target.isRechecked || target.wait == awaitsRuling:
	case req.MinionReloaded:
		target.isRechecked = true
		p.holdForRulingLocked([]*watchedTarget{target}, targeting.Reloaded)
	case target.lastRuling.IsGuess:
		target.isRechecked = true
		p.holdForRulingLocked([]*watchedTarget{target}, targeting.FoundByMatch)
	}
	return target.wait == awaitsRuling
}

// watchForDeclines polls for the returns of minions that have started no wrapper, until ctx is done. A decline would
// otherwise show only before the next repeat of the launch, up to 20 s later.
func (p *launchPublisher) watchForDeclines(ctx context.Context) {
	leader := p.controller.leader
	start := time.Now()
	for sleep.For(ctx, clamp(time.Since(start)/2, minDeclinePollInterval, maxDeclinePollInterval)) {
		var machines []string
		leader.silence.eachTarget(p.launch, func(t *watchedTarget) {
			if t.reachedAt != never && !t.wrapperSeen && t.wait == notWaiting && t.failReason == "" {
				machines = append(machines, t.machine.name)
			}
		})
		if len(machines) > 0 {
			leader.fetchRefusals(ctx, map[model.LaunchID][]string{p.launch.ID: machines})
		}
	}
}

// settleSuspects gets the rulings on the targets in l.suspects and carries them out, until ctx is done.
func (l *leaderTermState) settleSuspects(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	l.suspects.consume(ctx, func(groups []suspectGroup) {
		for _, group := range groups {
			p := group.publisher
			apply := func(machine string, ruling targeting.Ruling) {
				p.queuePart(ctx, &wg, p.applyRuling(machine, ruling, group.cause))
			}
			wg.Go(func() { p.settler.RuleOnSuspects(ctx, p.job, group.part.Machines, group.cause, apply) })
		}
	})
}

// applyRuling ends the machine's target, or its wait. In the second case, it returns the machine's part of the launch.
func (p *launchPublisher) applyRuling(
	machine string, ruling targeting.Ruling, cause targeting.Suspicion,
) *model.Launch {
	tracker, now := p.controller.leader.silence, p.controller.leader.clock.now()
	tracker.mu.Lock()
	defer tracker.mu.Unlock()
	key := launchMachineKey{p.launch.ID, machine}
	target := tracker.byLaunch[key]
	if target == nil {
		return nil
	}
	startWindow := p.controller.leader.state.View().Settings().StartWindow
	if cause == targeting.Reloaded && ruling.IsSilent && now < target.splayEnd+startWindow {
		target.isRechecked = false // its master may be restarting, so the wrapper's next request asks again
		target.setWait(notWaiting, now)
		return nil
	}
	if cause == targeting.Declined {
		target.declines++
	}
	if target.declines > maxDeclines && ruling.State == model.Launched {
		ruling = declinedInError(machine)
	}
	if ruling.State != model.Launched {
		tracker.failTargetLocked(key, ruling.State, ruling.Text, now)
		return nil
	}

	target.setWait(notWaiting, now)
	target.lastRuling = ruling
	target.isPublished = false
	target.reachedAt = never
	if target.wrapperSeen {
		return nil
	}
	part := emptyPartOf(p.launch)
	target.addTo(part)
	return part
}

// declinedInError is the ruling on a machine that matches, but can't get its launch again.
func declinedInError(machine string) targeting.Ruling {
	text := machine + " declined because of its old grains or pillar, but matches now: start the job there again"
	return targeting.Ruling{State: model.NotStarted, Text: text}
}
