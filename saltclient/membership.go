package saltclient

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/optional"
	"github.com/syscollective/saltpeter/internal/sets"
)

// This file decides which machines a job has. DESIGN.md explains the table. minion_facts.go gathers what the masters
// know, and minion_questions.go asks the minions.

// verdict is one source's answer to whether a machine matches.
type verdict uint8

const (
	unknown verdict = iota
	yes
	no
)

// machineFacts is what is known about one machine and one job.
type machineFacts struct {
	isMember   bool    // it was part of the job's last run
	wasMember  bool    // the same, but the targets have been edited since
	isKeyGone  bool    // on every master
	isListed   bool    // the expression spells out its name
	usesPillar bool    // the expression does
	id         verdict // if the ID alone settles the match
	cache      verdict // of the masters that have usable data
	minion     verdict

	// mayBeRetired is set if the targets before an edit were a pattern of IDs, and their last run didn't reach it.
	mayBeRetired bool
}

type decision uint8

const (
	excluded decision = iota
	included
	held // it stays a member, but runs nothing
)

// decide takes the first case that fits. A cache alone removes no member, but a minion can't overrule the masters'
// pillar.
func (f machineFacts) decide() decision {
	// An edit usually removes machines on purpose, so a cached no is trusted unless the minion disagrees.
	staysAfterEdit := f.minion == yes || (f.cache == unknown && !f.mayBeRetired)
	isMember := f.isMember || (f.wasMember && staysAfterEdit)
	switch {
	case f.isKeyGone && !f.isListed:
		return excluded
	case f.id == yes:
		return included
	case f.id == no, f.minion == no:
		return excluded
	case f.cache == yes:
		return included
	case isMember && f.cache == no && f.usesPillar:
		return held
	case isMember:
		return included
	case f.cache == unknown && f.minion == yes:
		return included
	default:
		return excluded
	}
}

// needsAnswer reports whether to ask the minion. The others that are included check the targets at their launch.
func (f machineFacts) needsAnswer() bool {
	mayLeave := (f.isMember || f.wasMember) && f.cache == no
	mayJoin := !f.isMember && f.cache == unknown
	return f.id == unknown && (mayLeave || mayJoin)
}

// describeConflict says what a person must do about a machine that stays in its job, or returns "".
func (f machineFacts) describeConflict(machine string) string {
	problem := optional.HoldPrefix
	switch {
	case f.decide() == held:
	case f.id == unknown && f.cache == no:
		problem = "the masters' data for it doesn't match the targets"
	default:
		return ""
	}
	return fmt.Sprintf("%s: run salt %[2]s saltutil.refresh_pillar; "+
		"to retire it, stop its minion and run salt-key -d %[2]s", problem, shellQuote(machine))
}

// jobMachines holds the decisions about one job. It is shared between callers, and must not be modified.
type jobMachines struct {
	all         []string // included or held, sorted
	facts       map[string]machineFacts
	withoutData map[string]verdict // the answers of the excluded minions on which no master has usable data
	keys        mergedTargetMatch  // says which masters know each machine
}

// Members returns the machines of the job's last run, if they can affect [Masters.Resolve].
func (m *Masters) Members(job *saltpeter.Job) (members optional.Members) {
	switch {
	case m.opts.LastRun == nil || job.TargetType == "list":
	case m.opts.Members != nil:
		members = m.opts.Members(job)
	default:
		members.Current, _ = m.opts.LastRun(jobTargetExpression(job))
	}
	return members
}

func (m *Masters) findMachines(ctx context.Context, job *saltpeter.Job) (jobMachines, error) {
	e := jobTargetExpression(job)
	if m.opts.LastRun == nil || e.Type == "list" {
		found, err := m.matchTarget(ctx, e)
		return jobMachines{all: found.all, keys: found}, err
	}

	members := m.Members(job)
	found, err := m.decideMachinesShared(ctx, e, members)
	// A job that picks its machines needs members only if it would have too few.
	if len(found.all) < job.NumberOfTargets && len(machinesExcept(members.Picked, found.all)) > 0 {
		members.Current = sortUnique(slices.Concat(members.Current, members.Picked))
		return m.decideMachinesShared(ctx, e, members)
	}
	return found, err
}

// decideMachinesShared lets concurrent callers with the same targets and members share one decision.
func (m *Masters) decideMachinesShared(
	ctx context.Context, e TargetExpression, members optional.Members,
) (jobMachines, error) {
	decide := func(ctx context.Context, e TargetExpression, _ string) (jobMachines, error) {
		return m.decideMachines(ctx, e, members)
	}
	return resolveWithSingleflight(ctx, &m.memberGroup, e, fmt.Sprint(members.Key(), e.cacheKey()), decide)
}

func (m *Masters) decideMachines(
	ctx context.Context, e TargetExpression, members optional.Members,
) (out jobMachines, err error) {
	found, err := m.matchTarget(ctx, e)
	if err != nil && len(found.answers) == 0 {
		return out, err
	}
	out.facts, out.keys = m.gatherFacts(ctx, e, members, found)

	out.withoutData = make(map[string]verdict)
	for machine, f := range out.facts {
		if f.decide() == excluded {
			delete(out.facts, machine)
			if f.needsAnswer() && f.cache == unknown {
				out.withoutData[machine] = f.minion
			}
		}
	}
	out.all = slices.Sorted(maps.Keys(out.facts))
	if len(out.all) == 0 && (err != nil || (len(found.all) > 0 && !found.isComplete())) {
		return out, cmp.Or(err, fmt.Errorf("%w: the masters that answer match no machine", ErrUnreachable))
	}
	return out, nil
}

// findUnchecked returns the excluded machines that might match: they are silent, or their pillar is broken.
func (m *Masters) findUnchecked(ctx context.Context, e TargetExpression, found jobMachines) []string {
	if e = m.expand(e); len(found.withoutData) == 0 || !m.canAsk(e) {
		return nil
	}
	var broken mergedTargetMatch
	if e.needsCachedPillar() {
		terms := append(strings.Fields(hasDataTerms+" and"), e.ifRepaired()...)
		broken, _ = m.matchTarget(ctx, TargetExpression{Type: "compound", Text: terms})
	}
	isBroken := sets.Of(broken.all)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(found.withoutData)),
		func(id string) bool { return found.withoutData[id] == no && !isBroken[id] })
}

// MayHold reports whether the job's targets may be about pillar, so that [Masters.Resolve] can hold machines.
func (m *Masters) MayHold(job *saltpeter.Job) bool {
	terms := m.expand(jobTargetExpression(job)).minionDataMatchTerms()
	return hasPillarTerm(terms) || hasNodegroup(terms)
}

// MatchLikeRun is like [Masters.MatchMinions], but returns the machines that a run would have now.
func (m *Masters) MatchLikeRun(ctx context.Context, e TargetExpression) ([]MinionMatch, []error, error) {
	matches, _, masterErrs, err := m.ExplainMatch(ctx, &saltpeter.Job{TargetType: e.Type, Targets: e.Text})
	return matches, masterErrs, err
}

// ExplainMatch returns the machines that a run of the job would have now, and those that are left out for lack of data.
func (m *Masters) ExplainMatch(
	ctx context.Context, job *saltpeter.Job,
) (matches []MinionMatch, unchecked []string, masterErrs []error, err error) {
	e := jobTargetExpression(job)
	matches, masterErrs, err = m.MatchMinions(ctx, e)
	if err != nil || e.Type == "list" {
		return matches, nil, masterErrs, err
	}
	found, err := m.findMachines(ctx, job)
	hasID := func(match MinionMatch, id string) bool { return match.Machine == id }
	withKey := slices.DeleteFunc(slices.Clone(matches), func(match MinionMatch) bool { return len(match.Masters) == 0 })
	switch {
	case err != nil:
		return matches, nil, masterErrs, nil //nolint:nilerr // masterErrs names the masters that failed
	case slices.EqualFunc(withKey, found.all, hasID):
	case len(found.all) == 0:
		matches = nil
	default:
		matches, masterErrs, err = m.MatchMinions(ctx, TargetExpression{Type: "list", Text: found.all})
	}
	for i, match := range matches {
		f := found.facts[match.Machine]
		matches[i].Conflict = f.describeConflict(match.Machine)
		matches[i].LacksData = (f.isMember || f.wasMember) && f.id == unknown && f.cache == unknown
	}
	return matches, m.findUnchecked(ctx, e, found), masterErrs, err
}
