package sim

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// These events show that the checks of this file had something to check.
const (
	eventExcluded          = "excluded-by-masters"
	eventKept              = "kept-without-data"
	eventRoleMoved         = "role-moved"
	eventRanWithoutWrapper = "ran-without-wrapper"
)

// matchLeadTime is how long before a run its targets may be matched. docs/salt.md: "a scheduled run uses one that is up
// to 30 seconds old". The match itself takes a moment too.
const matchLeadTime = 35 * time.Second

// isDispute reports whether a target's text says that Salt's copies have kept it from starting.
func isDispute(text string) bool {
	return strings.HasPrefix(text, "Salt disagrees") || strings.Contains(text, "declined because of its old")
}

// roleRun is a run of a job that targets a role, on all of the job's machines.
type roleRun struct {
	id, targets string
	claimedAt   time.Time
	matchedAt   time.Time
	byMachine   map[string]*targetHistory

	picksMachines bool
}

// has reports whether a machine belongs to the run. An unmatched one doesn't, see docs/states.md: "the machine turned
// out not to be one of the job's targets".
func (r *roleRun) has(machine string) bool {
	return r.byMachine[machine] != nil && r.byMachine[machine].latest.State != model.Unmatched
}

// roleIn returns the role that a copy of a machine's data has for the run's targets.
func (r *roleRun) roleIn(data *salttest.Data) string {
	switch {
	case data == nil:
		return lostCopy
	case strings.Contains(r.targets, "I@"):
		return cmp.Or(data.Pillar["role"], brokenPillar)
	default:
		return data.Grains["role"]
	}
}

// roleCopies holds the values that the copies of a machine's role have had during a period.
type roleCopies struct {
	cached, own, masters []string
	sources              []string // brokenPillar if they are unclear
	// compiled is true if a master of the minion has had the role from the sources all along.
	compiled bool
	wasDown  bool
}

func (s *fakeSalt) copiesDuring(r *roleRun, machine string, from, to time.Time) (c roleCopies) {
	s.mu.Lock()
	defer s.mu.Unlock()
	facts := s.facts[machine]
	c.compiled = true
	for i, fact := range facts {
		if fact.at.After(to) || (i+1 < len(facts) && facts[i+1].at.Before(from)) {
			continue
		}
		for _, data := range fact.cached {
			c.cached = append(c.cached, r.roleIn(data))
		}
		for _, data := range fact.own {
			c.own = append(c.own, r.roleIn(&data))
		}
		if fact.isUnclear {
			fact.role = brokenPillar
		}
		c.sources = append(c.sources, fact.role)
		c.compiled = c.compiled && slices.ContainsFunc(fact.masters, func(master string) bool {
			return r.roleIn(fact.cached[master]) == fact.role
		})
		c.masters = append(c.masters, strings.Join(fact.masters, " "))
		c.wasDown = c.wasDown || fact.isDown
	}
	return c
}

func isAll(values []string, want string) bool {
	return !slices.ContainsFunc(values, func(value string) bool { return value != want })
}

// didAllMastersAnswer reports whether no master failed during a period, and no node that might have asked one.
func (s *fakeSalt) didAllMastersAnswer(from, to time.Time) bool {
	hasFailed := func(m *saltMaster) bool { return m.outages.overlaps(from, to) }
	return !slices.ContainsFunc(s.masters, hasFailed) && !s.lookupFailures.overlaps(from, to) &&
		!s.w.faultPeriods.overlaps(from, to)
}

// roleRunsByJob returns the runs that have got their machines, oldest first.
func (w *world) roleRunsByJob(view *fsm.View) map[string][]*roleRun {
	byJob := map[string][]*roleRun{}
	for _, target := range w.commits.targetHistories() {
		run, _ := view.Run(target.ref.Run)
		job, _ := view.Definition(run.Digest)
		if job.TargetType != "compound" || len(run.Machines) > 0 {
			continue
		}
		runs := byJob[run.Job]
		if len(runs) == 0 || runs[len(runs)-1].id != run.ID {
			runs = append(runs, &roleRun{
				id: run.ID, targets: strings.Join(job.Targets, " "), byMachine: map[string]*targetHistory{},
				claimedAt: time.UnixMilli(run.ClaimedMillis), matchedAt: target.changes[0].at,
				picksMachines: job.NumberOfTargets > 0,
			})
		}
		runs[len(runs)-1].byMachine[target.machine] = target
		byJob[run.Job] = runs
	}
	return byJob
}

// possibleLastRuns returns the runs that may have been the job's most recent while run was being matched. That is
// normally one, but runs that wait for a master get their machines in any order. An empty run stands for none.
func possibleLastRuns(runs []*roleRun, run *roleRun) []*roleRun {
	last := []*roleRun{{}}
	for _, other := range runs {
		switch {
		case other == run, other.matchedAt.After(run.matchedAt):
		case other.matchedAt.Before(run.claimedAt):
			last[0] = other
		default:
			last = append(last, other)
		}
	}
	return last
}

// executedTargets returns the targets whose commands have really run, with or without a wrapper.
func (w *world) executedTargets() map[targetKey]bool {
	hasRun := map[targetKey]bool{}
	for key := range w.executionsByTarget() {
		hasRun[key] = true
	}
	w.salt.mu.Lock()
	for _, c := range w.salt.commands {
		hasRun[targetKey{c.run, c.machine}] = true
	}
	w.salt.mu.Unlock()
	return hasRun
}

// checkTargets compares the machines of each run with what the masters and minions knew, and with their sources.
func (w *world) checkTargets(view *fsm.View) {
	hasRun := w.executedTargets()
	for _, runs := range w.roleRunsByJob(view) {
		for _, run := range runs {
			last := possibleLastRuns(runs, run)
			for _, machine := range w.plan.machines {
				hasMachine := func(r *roleRun) bool { return r.has(machine) }
				w.checkExcludedMachine(run, machine, slices.ContainsFunc(last, hasMachine))
				differs := func(r *roleRun) bool { return r.targets != run.targets || !r.has(machine) }
				if !slices.ContainsFunc(last, differs) {
					w.checkFormerMember(last[0], run, machine)
				}
				w.checkHolder(run, machine, hasRun[targetKey{run.id, machine}])
				if run.byMachine[machine] != nil {
					w.checkResultOfMember(run, run.byMachine[machine], hasRun[targetKey{run.id, machine}])
				}
			}
		}
	}
}

// mayMatchNoMachine reports whether each machine's role had changed, or was lost or broken, when the run was matched.
// saltclient/DESIGN.md: "a master with usable data refuses it"
func (w *world) mayMatchNoMachine(view *fsm.View, run *model.Run) bool {
	job, _ := view.Definition(run.Digest)
	role := &roleRun{targets: strings.Join(job.Targets, " ")}
	from := time.UnixMilli(run.ClaimedMillis).Add(-matchLeadTime)
	// saltclient/DESIGN.md: "Lost data, a failed lookup, and for pillar targets a pillar with _errors are unusable."
	if job.TargetType == "compound" && w.salt.lookupFailures.overlaps(from, time.UnixMilli(run.EndedMillis)) {
		return true
	}
	machines := w.plan.machines
	if len(run.Machines) > 0 {
		machines = run.Machines
	}
	return job.TargetType == "compound" && !slices.ContainsFunc(machines, func(machine string) bool {
		copies := w.salt.copiesDuring(role, machine, from, time.UnixMilli(run.EndedMillis))
		return isAll(copies.own, wantedRole) && isAll(copies.cached, wantedRole)
	})
}

// checkExcludedMachine checks that, while all masters answer and no refusal is in doubt, no run includes a machine that
// has usable data, all of which excludes it.
func (w *world) checkExcludedMachine(run *roleRun, machine string, wasMember bool) {
	from := run.matchedAt.Add(-matchLeadTime)
	copies := w.salt.copiesDuring(run, machine, from, run.matchedAt)
	// saltclient/DESIGN.md: "A refusal is in doubt if the machine was in the last run, and either a master is down or
	// the minion's own master lacks its data."
	isRefused := isAll(copies.cached, otherRole)
	if !wasMember {
		now := w.salt.copiesDuring(run, machine, run.matchedAt, run.matchedAt)
		isRefused = slices.Contains(now.cached, otherRole) && !slices.Contains(copies.cached, wantedRole) &&
			len(copies.masters) == 1
	}
	if !isRefused || !w.salt.didAllMastersAnswer(from, run.matchedAt) {
		return
	}
	w.history.countEvent(eventExcluded)
	if run.has(machine) {
		w.history.failf("targets", "%s has %s, although the masters' copies are %v", run.id, machine, copies.cached)
	}
}

// checkHolder checks that a role's holder runs the command or is reported, and that no other machine runs it.
// docs/salt.md: "A change counts once Salt has compiled it for that machine"
func (w *world) checkHolder(run *roleRun, machine string, hasRun bool) {
	from, to := run.claimedAt.Add(-matchLeadTime), run.endOf(machine)
	copies := w.salt.copiesDuring(run, machine, from, to)
	role := copies.sources[0]
	isUnchanged := isAll(copies.sources, role) && role != brokenPillar && copies.compiled && !copies.wasDown
	if !isUnchanged || !w.salt.didAllMastersAnswer(from, to) || w.plan.salt.hasRandomFaults() {
		return
	}
	if role != w.salt.firstRole(machine) {
		w.history.countEvent(eventRoleMoved)
	}

	isReported := run.has(machine) || run.picksMachines
	if (role == otherRole && hasRun) || (role == wantedRole && !isReported) {
		w.history.failf("targets", "%s has the role %s, and its command for %s ran: %t", machine, role, run.id, hasRun)
	}
}

// checkFormerMember checks that a machine that has its role doesn't drop out because a master died or lost its cache.
func (w *world) checkFormerMember(last, run *roleRun, machine string) {
	from := last.matchedAt.Add(-matchLeadTime)
	copies := w.salt.copiesDuring(run, machine, from, run.endOf(machine))
	// docs/salt.md: "If all those masters refuse the machine, it leaves the job."
	if slices.Contains(copies.own, otherRole) || slices.Contains(copies.cached, otherRole) {
		return
	}
	if !isAll(copies.cached, wantedRole) || !w.salt.didAllMastersAnswer(from, run.matchedAt) {
		w.history.countEvent(eventKept)
	}
	if !run.has(machine) {
		w.history.failf("targets", "%s has dropped out after %s, although it has its role; the masters' copies are %v",
			machine, last.id, copies.cached)
	}
}

// endOf returns when a machine's result last changed, or when the run got its machines if it lacks that machine.
func (r *roleRun) endOf(machine string) time.Time {
	if target := r.byMachine[machine]; target != nil {
		return target.changes[len(target.changes)-1].at
	}
	return r.matchedAt
}

// checkResultOfMember checks that a command runs only where the minion's own data allows it, and that one failed master
// costs no start on a healthy machine that also listens to the other.
func (w *world) checkResultOfMember(run *roleRun, target *targetHistory, hasRun bool) {
	from, to := run.matchedAt.Add(-matchLeadTime), run.endOf(target.machine)
	copies := w.salt.copiesDuring(run, target.machine, from, to)
	state := target.latest.State

	// docs/salt.md: "While a machine's masters fail, Saltpeter relies on its last check or run."
	if hasRun && !slices.Contains(copies.own, wantedRole) && w.salt.didAllMastersAnswer(from, to) {
		w.history.failf("targets", "%s ran on %s, whose own copies are %v", run.id, target.machine, copies.own)
	}

	isReachable := slices.ContainsFunc(w.salt.masters, func(m *saltMaster) bool {
		isUnused := func(masters string) bool { return !strings.Contains(masters, m.Name()) }
		return !m.outages.overlaps(from, to) && !slices.ContainsFunc(copies.masters, isUnused)
	})
	isHealthy := isReachable && isAll(copies.own, wantedRole) && !copies.wasDown
	isCalm := !w.plan.salt.hasRandomFaults() && !w.faultPeriods.overlaps(from, to)
	if isHealthy && isCalm && (state == model.NotStarted || state == model.Unreachable) {
		w.history.failf("targets", "%s on %s is %s, although a master could reach it: %s",
			run.id, target.machine, state, target.latest.Text)
	}
}

// checkCommandsWithoutWrapper checks G1, G3 and G4 for the commands that Salt has run itself. It doesn't compare a
// result that is lost, killed or timed out.
// docs/salt.md: "Output arrives only at the end. It is lost on a timeout"
// docs/salt.md: "If it is off, it ends as lost"
// docs/salt.md: "Kills and timeouts are assumed to have worked after 30 s."
func (w *world) checkCommandsWithoutWrapper(n *node) {
	w.salt.mu.Lock()
	defer w.salt.mu.Unlock()
	commands := map[targetKey]*saltCommand{}
	histories := w.historiesByTarget()
	for _, c := range w.salt.commands {
		key := targetKey{c.run, c.machine}
		if commands[key] != nil || histories[key] == nil || c.startedAt.Before(histories[key].changes[0].at) {
			w.history.failf("G1", "%s on %s was executed twice, or without a run", c.run, c.machine)
		}
		commands[key] = c
		w.history.countEvent(eventRanWithoutWrapper)
	}

	for key, target := range histories {
		command, recorded := commands[key], target.latest
		switch {
		case w.plan.usesWrapper(target.job):
		case recorded.State == model.NotStarted, recorded.State == model.Unreachable,
			recorded.State.IsSkipped():
			if command != nil {
				w.history.failf("G4", "%s on %s is %s, but was executed", key.run, key.machine, recorded.State)
			}
		case recorded.State == model.Failed && strings.Contains(readOutput(n, target), "its pillar has errors"):
			// saltclient/DESIGN.md: "If its pillar has errors, the machine is not-started (failed without the wrapper)"
			if command != nil {
				w.history.failf("G4", "%s on %s was refused, but was executed", key.run, key.machine)
			}
		case recorded.State == model.OK, recorded.State == model.Failed:
			output := readOutput(n, target)
			if command == nil || command.result == nil || command.result.Code != recorded.Code ||
				strings.TrimSpace(output) != command.result.Stdout {
				w.history.failf("G4", "%s on %s is %s with code %d and output %q, but did this: %+v",
					key.run, key.machine, recorded.State, recorded.Code, output, command)
			}
		}
	}
}

func readOutput(n *node, target *targetHistory) string {
	var output strings.Builder
	key := outlog.Key{Run: target.ref.Run, Target: target.ref.Target}
	_ = n.proc.Load().state.Output().Frames(key, 0, func(frame outlog.Frame) bool { // the callers compare it
		output.Write(frame.Data)
		return true
	})
	return output.String()
}
