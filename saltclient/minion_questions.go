package saltclient

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// newcomerWait is how long a match waits for a minion's ping, and shortageWait is how long it waits if its
	// job would otherwise have too few machines.
	newcomerWait = 2 * time.Second
	shortageWait = 5 * time.Second
	// answerWait is how long a minion that is up may take to answer the question.
	answerWait = 10 * time.Second
	// A minion that was silent is not waited for during answerMemory, and is pinged again after questionPause.
	answerMemory  = time.Hour
	questionPause = time.Minute

	// matchFunction is the Salt function with which a minion checks an expression against its own data.
	matchFunction = "match.compound"
)

// addMinionAnswers asks the minions whose answers can change the decision.
func (m *Masters) addMinionAnswers(ctx context.Context, e TargetExpression, facts map[string]machineFacts) {
	newcomers := selectMachines(facts, machineFacts.needsAnswer)

	// A newcomer's no lasts, because a change of its data would fill the cache.
	key := fmt.Sprint(time.Now().Truncate(m.refusalPeriod()), e.cacheKey())
	known, _ := m.refusals.lookup(key)
	known = slices.DeleteFunc(slices.Clone(known), func(id string) bool { return facts[id].cache != unknown })
	joining, refusing := m.askMinions(ctx, e, machinesExcept(newcomers, known), newcomerWait)
	known = append(known, refusing...)
	m.refusals.store(key, known)

	set := func(machines []string, v verdict) {
		for _, machine := range machines {
			f := facts[machine]
			f.minion = v
			facts[machine] = f
		}
	}
	set(joining, yes)
	set(machinesAmong(known, newcomers), no)
}

// refusalPeriod is short if a master has minion_data_cache off, because nothing then shows that a role has changed.
func (m *Masters) refusalPeriod() time.Duration {
	// The health may come from another node, and released nodes send this fact only as a note.
	hasNoCache := func(c *masterConnection) bool { return strings.Contains(c.state().Health.Warnings, noDataCacheNote) }
	if slices.ContainsFunc(m.lastListedConnections(), hasNoCache) {
		return questionPause
	}
	return answerMemory
}

// canAsk reports whether minions can be sent e as a question. Through salt-api, that takes cmd.run_all, which sites
// that launch through Saltpeter's Salt module may forbid.
func (m *Masters) canAsk(e TargetExpression) bool {
	mayRunCommands := m.CombinesLaunches() || !m.usesAPI()
	return e.termsCheckableByMinion() != nil && m.opts.NewSaltJobID != nil && mayRunCommands
}

func (m *Masters) usesAPI() bool {
	return slices.ContainsFunc(m.opts.Masters(), func(master Master) bool {
		_, ok := master.(*API)
		return ok
	})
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
		ctx, cancel := context.WithTimeout(ctx, masterCallTimeout) // a minion that doesn't match never replies
		defer cancel()
		matching, _ = m.ping(ctx, up, pingOptions{filter: m.pingFilter(e), isUrgent: true, idleTimeout: newcomerWait})
		return matching, nil
	}

	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	replies, _ := m.QueryMinions(ctx, m.matchQuestion(e, up), up)
	for minion, reply := range replies {
		if matches, err := parseAnswer(reply.Return); matches {
			matching = append(matching, minion)
		} else if err == nil {
			others = append(others, minion)
		}
	}
	m.history.recordMissedPings(up, slices.Concat(matching, others))
	return matching, others
}

// matchQuestion returns the Salt job that asks minions whether they match e. It requires canAsk.
func (m *Masters) matchQuestion(e TargetExpression, minions []string) Publication {
	kwargs := map[string]any{"tgt": e.termsCheckableByMinion()}
	return Publication{ID: m.opts.NewSaltJobID(minions), Function: matchFunction, Kwargs: kwargs}
}

// parseAnswer reads a minion's reply to that question.
func parseAnswer(r Return) (bool, error) { return strconv.ParseBool(strings.TrimSpace(r.Stdout)) }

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

// askUnconfirmed returns those of the machines that match e, although they missed a ping with that filter, and those
// that say that they don't. A master without a match in its cache publishes no such ping.
func (m *Masters) askUnconfirmed(
	ctx context.Context, e TargetExpression, machines []string, pingWait time.Duration,
) (matching, others []string) {
	if e = m.expand(e); !m.canAsk(e) || ctx.Err() != nil {
		return nil, nil
	}
	return m.askMinions(ctx, e, machines, pingWait)
}
