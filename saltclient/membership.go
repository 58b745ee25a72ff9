package saltclient

import (
	"context"
	"slices"
	"sync"
	"time"
)

// A master's match doesn't distinguish "no" from "no data". This file corrects the matches, so that missing data
// makes no machine join or leave a job. The members of an expression are the machines of its last run, which every
// leader knows.
//
// A minion without cached data is asked by launching on it: it checks the expression itself (see minion_match.go).

const (
	// newcomerWait is how long a run waits for minions without cached data to answer a ping. A minion that was silent
	// is not waited for during silentNewcomerMemory, and is pinged again after silentNewcomerPause.
	newcomerWait         = 2 * time.Second
	silentNewcomerPause  = time.Minute
	silentNewcomerMemory = time.Hour
)

// minionsWithData matches the minions whose data a master has. Some versions of Salt match the others with any term
// about grains, and some with none. No minion has the ID "/".
var minionsWithData = TargetExpression{Type: "compound", Text: []string{"G@id:* and not G@id:/"}}

// findMachines returns the machines of a job with the targets e.
func (m *Masters) findMachines(ctx context.Context, e TargetExpression) (mergedTargetMatch, error) {
	if m.opts.LastRun == nil || e.Type == "list" {
		return m.matchTarget(ctx, e)
	}
	return resolveWithSingleflight(ctx, &m.memberGroup, e, m.correctMatch)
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
	case err != nil || slices.EqualFunc(withKey, found.all, hasID):
		return matches, masterErrs, nil //nolint:nilerr // masterErrs names the masters that failed
	case len(found.all) == 0:
		return nil, masterErrs, nil
	default:
		return m.MatchMinions(ctx, TargetExpression{Type: "list", Text: found.all})
	}
}

// correctMatch matches e on the masters, and then decides about the minions that they know too little of.
func (m *Masters) correctMatch(ctx context.Context, e TargetExpression, key string) (mergedTargetMatch, error) {
	found, unknown, err := m.matchWithCachedData(ctx, e)
	if err != nil {
		return found, err
	}
	members, unmatched := m.opts.LastRun(e)
	missing := machinesExcept(members, slices.Concat(found.all, unknown))
	newcomers := machinesExcept(unknown, members)
	facts, _, lookupErr := m.lookUpMinions(ctx, e, slices.Concat(missing, newcomers))

	kept := machinesAmong(members, unknown)
	var asked []string
	names := e.listedNames()
	for _, id := range missing {
		switch f := facts[id]; {
		case f.accepted == 0:
			if lookupErr != nil || f.isPending || slices.Contains(names, id) {
				kept = append(kept, id)
			}
		case f.uncached == f.accepted:
			kept = append(kept, id)
		case f.uncached > 0 && e.termsCheckableByMinion() != nil:
			asked = append(asked, id) // the master that still has data may not have seen the minion for a long time
		}
	}

	// A master with minion_data_cache off has lost nothing. It matches every minion, and leaves the rest to them.
	uncached := slices.DeleteFunc(slices.Clone(newcomers), func(id string) bool { return facts[id].uncached == 0 })
	for _, matched := range found.byConn {
		kept = append(kept, machinesAmong(machinesExcept(newcomers, uncached), matched)...)
	}

	// A minion that has declined needn't be asked again, because a change of its data would fill the cache.
	declined, _ := m.declined.lookup(key)
	declined = machinesAmong(uncached, slices.Concat(declined, unmatched))
	m.declined.store(key, declined)
	asked = append(asked, machinesExcept(uncached, declined)...)

	found.all = sortUnique(slices.Concat(found.all, kept, m.findAnsweringMinions(ctx, asked)))
	return found, nil
}

// matchWithCachedData is like matchTarget, but found.all omits the matches that a master made without having the
// minion's data. unknown lists the minions that e might match, and whose data no master has.
func (m *Masters) matchWithCachedData(
	ctx context.Context, e TargetExpression,
) (found mergedTargetMatch, unknown []string, err error) {
	if !slices.ContainsFunc(e.termsCheckableByMinion(), isDataTerm) {
		found, err = m.matchTarget(ctx, e)
		return found, nil, err
	}

	var candidates, known mergedTargetMatch
	var candidatesErr, knownErr error
	var wg sync.WaitGroup
	wg.Go(func() { candidates, candidatesErr = m.matchTarget(ctx, e.withoutDataTerms(bestCase)) })
	wg.Go(func() { known, knownErr = m.matchTarget(ctx, minionsWithData) })
	found, err = m.matchTarget(ctx, e)
	wg.Wait()
	if err != nil || candidatesErr != nil || knownErr != nil {
		return found, nil, err
	}

	var certain, decided []string
	for c, matched := range found.byConn {
		withData := machinesExcept(known.byConn[c], found.noPillar[c])
		decided = append(decided, withData...)
		if !found.isRemembered[c] && !known.isRemembered[c] {
			matched = machinesAmong(matched, withData)
		}
		certain = append(certain, matched...)
	}
	unknown = machinesExcept(candidates.all, slices.Concat(decided, certain))
	if len(unknown) > 0 && e.Type == "compound" { // some may match by their ID alone
		byID, _ := m.matchTarget(ctx, e.withoutDataTerms(worstCase))
		certain = append(certain, byID.all...)
	}
	found.all = sortUnique(certain)
	return found, machinesExcept(unknown, found.all), nil
}

// findAnsweringMinions returns those of the minions that are up, and can therefore check the targets of a launch.
func (m *Masters) findAnsweringMinions(ctx context.Context, minions []string) []string {
	now := time.Now()
	var awaited, retried []string
	for _, id := range minions {
		if !m.history.missedPingSince(id, now.Add(-silentNewcomerMemory)) {
			awaited = append(awaited, id)
		} else if !m.history.missedPingSince(id, now.Add(-silentNewcomerPause)) {
			retried = append(retried, id)
		}
	}

	var up []string
	if len(awaited) > 0 {
		ctx, cancel := context.WithTimeout(ctx, newcomerWait)
		defer cancel()
		up, _ = m.ping(ctx, awaited, pingOptions{isUrgent: true})
	}
	silent := slices.Concat(retried, machinesExcept(awaited, up))
	m.history.recordMissedPings(silent, nil)
	for _, id := range silent {
		m.unlocated.Store(id, nil) // if it answers later, it takes part in the next run
	}
	return up
}
