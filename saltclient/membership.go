package saltclient

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter/internal/optional"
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

// machineFacts is what is known about one machine and one expression.
type machineFacts struct {
	isMember   bool    // it was part of the last run
	isKeyGone  bool    // on every master
	isListed   bool    // the expression spells out its name
	usesPillar bool    // the expression does
	id         verdict // if the ID alone settles the match
	cache      verdict // of the masters that have usable data
	minion     verdict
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
	switch {
	case f.isKeyGone && !f.isListed:
		return excluded
	case f.id == yes:
		return included
	case f.id == no, f.minion == no:
		return excluded
	case f.cache == yes:
		return included
	case f.isMember && f.cache == no && f.usesPillar:
		return held
	case f.isMember:
		return included
	case f.cache == unknown && f.minion == yes:
		return included
	default:
		return excluded
	}
}

// needsAnswer reports whether to ask the minion. The others that are included check the targets at their launch.
func (f machineFacts) needsAnswer() bool {
	return f.id == unknown && ((f.isMember && f.cache == no) || (!f.isMember && f.cache == unknown))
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
	return fmt.Sprintf("%s: run salt %[2]s saltutil.refresh_pillar, or retire it with salt-key -d %[2]s",
		problem, shellQuote(machine))
}

// jobMachines holds the decisions about one expression. It is shared between callers, and must not be modified.
type jobMachines struct {
	all   []string // included or held, sorted
	facts map[string]machineFacts
	keys  mergedTargetMatch // says which masters know each machine
}

// findMachines returns the machines of a job with the targets e.
func (m *Masters) findMachines(ctx context.Context, e TargetExpression) (jobMachines, error) {
	if m.opts.LastRun == nil || e.Type == "list" {
		found, err := m.matchTarget(ctx, e)
		return jobMachines{all: found.all, keys: found}, err
	}
	return resolveWithSingleflight(ctx, &m.memberGroup, e, m.decideMachines)
}

func (m *Masters) decideMachines(ctx context.Context, e TargetExpression, _ string) (out jobMachines, err error) {
	found, err := m.matchTarget(ctx, e)
	if err != nil && len(found.answers) == 0 {
		return out, err
	}
	out.facts, out.keys = m.gatherFacts(ctx, e, found)

	maps.DeleteFunc(out.facts, func(_ string, f machineFacts) bool { return f.decide() == excluded })
	out.all = slices.Sorted(maps.Keys(out.facts))
	if len(out.all) == 0 && (err != nil || (len(found.all) > 0 && !found.isComplete())) {
		return out, cmp.Or(err, fmt.Errorf("%w: the masters that answer match no machine", ErrUnreachable))
	}
	return out, nil
}

// MatchLikeRun is like [Masters.MatchMinions], but returns the machines that a run would have now.
func (m *Masters) MatchLikeRun(ctx context.Context, e TargetExpression) ([]MinionMatch, []error, error) {
	matches, masterErrs, err := m.MatchMinions(ctx, e)
	if err != nil || e.Type == "list" {
		return matches, masterErrs, err
	}
	found, err := m.findMachines(ctx, e)
	hasID := func(match MinionMatch, id string) bool { return match.Machine == id }
	withKey := slices.DeleteFunc(slices.Clone(matches), func(match MinionMatch) bool { return len(match.Masters) == 0 })
	switch {
	case err != nil:
		return matches, masterErrs, nil //nolint:nilerr // masterErrs names the masters that failed
	case slices.EqualFunc(withKey, found.all, hasID):
	case len(found.all) == 0:
		return nil, masterErrs, nil
	default:
		matches, masterErrs, err = m.MatchMinions(ctx, TargetExpression{Type: "list", Text: found.all})
	}
	for i, match := range matches {
		matches[i].Conflict = found.facts[match.Machine].describeConflict(match.Machine)
	}
	return matches, masterErrs, err
}
