package saltclient

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/optional"
)

const (
	// newcomerWait and memberWait are how long a match waits for a minion's ping.
	newcomerWait = 2 * time.Second
	memberWait   = 5 * time.Second
	// answerWait is how long a minion that is up may take to answer the question.
	answerWait = 10 * time.Second
	// A minion that was silent is not waited for during answerMemory, and is pinged again after questionPause.
	answerMemory  = time.Hour
	questionPause = time.Minute

	// matchFunction is the Salt function with which a minion checks an expression against its own data.
	matchFunction = "match.compound"
)

// addMinionAnswers asks the minions whose answers can change the decision. matched holds the masters' matches, and
// formerKey identifies the members from before an edit.
func (m *Masters) addMinionAnswers(
	ctx context.Context, e TargetExpression, facts map[string]machineFacts, matched []string,
	formerKey optional.MembersKey,
) {
	canAsk := m.canAsk(e)
	pingWait := newcomerWait
	var members, formerMembers, newcomers []string
	for machine, f := range facts {
		if !f.needsAnswer() {
			continue
		}
		if f.cache == no { // silence would remove the machine or fail its run, so old silence must not count
			m.history.forgetMissedPingBefore(machine, time.Now().Add(-questionPause))
		}
		switch {
		case f.isMember:
			members = append(members, machine)
		case f.wasMember && f.cache == unknown:
			formerMembers = append(formerMembers, machine)
		case f.cache == unknown:
			newcomers = append(newcomers, machine)
		case canAsk: // with a cached no, a former member has to say yes like a newcomer
			newcomers = append(newcomers, machine)
			pingWait = memberWait
		}
	}
	set := func(machines []string, v verdict) {
		for _, machine := range machines {
			f := facts[machine]
			f.minion = v
			facts[machine] = f
		}
	}

	// A newcomer's no lasts, because a change of its data would fill the cache.
	key := fmt.Sprint(time.Now().Truncate(m.refusalPeriod()), formerKey, e.cacheKey())
	known, _ := m.refusals.lookup(key)
	isOutdated := func(id string) bool { return facts[id].cache != unknown && !facts[id].needsAnswer() }
	known = slices.DeleteFunc(slices.Clone(known), isOutdated)
	refused := machinesAmong(known, newcomers)
	var joining, refusing []string
	var wg sync.WaitGroup
	wg.Go(func() { joining, refusing = m.askMinions(ctx, e, machinesExcept(newcomers, refused), pingWait) })

	var staying, leaving []string
	if canAsk {
		staying, leaving = m.askMinions(ctx, e.orBrokenPillar(), slices.Concat(members, formerMembers), memberWait)
	} else {
		// No minion can say no. The cache is final, and so is the silence of a minion that is up and gets the ping.
		up := m.findAnsweringMinions(ctx, machinesAmong(formerMembers, matched), memberWait)
		staying, _ = m.askMinions(ctx, e, up, memberWait)
		leaving = slices.Concat(members, machinesExcept(up, staying))
	}
	wg.Wait()
	m.refusals.store(key, slices.Concat(known, refusing))
	set(slices.Concat(joining, staying), yes)
	set(slices.Concat(refused, refusing, leaving), no)
}

// refusalPeriod is short if a master has minion_data_cache off, because nothing then shows that a role has changed.
func (m *Masters) refusalPeriod() time.Duration {
	hasNoCache := func(c *masterConnection) bool { return strings.Contains(c.state().Health.Notes, noDataCacheNote) }
	if slices.ContainsFunc(m.lastListedConnections(), hasNoCache) {
		return questionPause
	}
	return answerMemory
}

// canAsk reports whether minions can be sent e as a question. Through salt-api, that takes cmd.run_all, which sites
// that launch through Saltpeter's Salt module may forbid.
func (m *Masters) canAsk(e TargetExpression) bool {
	isAPI := func(master Master) bool {
		_, ok := master.(*API)
		return ok
	}
	mayRunCommands := m.Gathers() || !slices.ContainsFunc(m.opts.Masters(), isAPI)
	return e.termsCheckableByMinion() != nil && m.opts.QuestionID != nil && mayRunCommands
}

// askMinions returns the minions that say that e matches their own data, and those that say that it doesn't. Each has
// pingWait to show that it is up, unless it has just shown that: a busy minion would miss the ping.
func (m *Masters) askMinions(
	ctx context.Context, e TargetExpression, minions []string, pingWait time.Duration,
) (matching, others []string) {
	up := m.history.machinesUpSince(minions, time.Now().Add(-questionPause))
	up = append(up, m.findAnsweringMinions(ctx, machinesExcept(minions, up), pingWait)...)
	if len(up) == 0 {
		return nil, nil
	}
	if !m.canAsk(e) {
		ctx, cancel := context.WithTimeout(ctx, memberWait) // a minion that doesn't match never replies
		defer cancel()
		matching, _ = m.ping(ctx, up, pingOptions{filter: m.pingFilter(e), isUrgent: true, idleTimeout: newcomerWait})
		return matching, nil
	}

	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	replies, _ := m.QueryMinions(ctx, Publication{
		ID: m.opts.QuestionID(up), Function: matchFunction, Kwargs: map[string]any{"tgt": e.termsCheckableByMinion()},
	}, up)
	for minion, reply := range replies {
		if matches, err := strconv.ParseBool(strings.TrimSpace(reply.Stdout)); matches {
			matching = append(matching, minion)
		} else if err == nil {
			others = append(others, minion)
		}
	}
	m.history.recordMissedPings(up, slices.Concat(matching, others))
	return matching, others
}

// findAnsweringMinions returns those of the minions that are up. Silent ones delay only one call.
func (m *Masters) findAnsweringMinions(ctx context.Context, minions []string, wait time.Duration) []string {
	now := time.Now()
	var awaited, retried []string
	for _, id := range minions {
		if !m.history.missedPingSince(id, now.Add(-answerMemory)) {
			awaited = append(awaited, id)
		} else if !m.history.missedPingSince(id, now.Add(-questionPause)) {
			retried = append(retried, id)
		}
	}

	var up []string
	if len(awaited) > 0 {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		up, _ = m.ping(ctx, awaited, pingOptions{isUrgent: true})
	}
	silent := slices.Concat(retried, machinesExcept(awaited, up))
	m.history.recordMissedPings(silent, nil)
	for _, id := range silent {
		m.unlocated.Store(id, nil) // if it answers later, it is asked for the next run
	}
	return up
}

// pingFilter returns a filter for the minions that certainly match e. If e negates a pillar term, those with a broken
// pillar are left to askUnconfirmed.
func (m *Masters) pingFilter(e TargetExpression) TargetExpression {
	if terms := m.expand(e).minionDataMatchTerms(); slices.Equal(terms, distrustBrokenPillar(terms)) {
		return e
	}
	terms := slices.Concat([]string{"("}, e.minionDataMatchTerms(), []string{")", "and", "not", pillarErrorsTerm})
	return TargetExpression{Type: "compound", Text: terms}
}

// askUnconfirmed returns those of the machines that match e, although they missed a ping with that filter. A master
// without a match in its cache publishes no such ping.
func (m *Masters) askUnconfirmed(
	ctx context.Context, e TargetExpression, machines []string, pingWait time.Duration,
) (matching []string) {
	if e = m.expand(e); m.canAsk(e) && ctx.Err() == nil {
		matching, _ = m.askMinions(ctx, e, machines, pingWait)
	}
	return matching
}
