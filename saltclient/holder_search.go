package saltclient

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A failover renews no cache. So while a master is down, a role's new holder may be known only to itself.

const (
	// searchInterval is the time between two searches for one expression, while minions may still be failing over.
	searchInterval = 30 * time.Second
	// failoverTime is how long that lasts. lateSearchInterval applies afterwards.
	failoverTime       = 10 * time.Minute
	lateSearchInterval = time.Hour
)

// SearchForUnmatchedSuspects makes suspects of the refused machines that say that they match, if a master that may have
// served them is down. Only those that match get a call. It implements scheduler.DisputeSettler.
func (m *Masters) SearchForUnmatchedSuspects(ctx context.Context, job *model.Job) (hasFound bool) {
	e := jobTargetExpression(job)
	failing := slices.DeleteFunc(slices.Clone(m.lastListedConnections()), (*masterConnection).isWorking)
	if len(failing) == 0 || !m.hasWorkingMaster() || !m.canAsk(m.expand(e)) {
		return false
	}
	shared, _, _ := m.searchGroup.Do(e.cacheKey(), func() (any, error) {
		return m.beginSearch(e, failing) && m.searchAmongMachinesOf(ctx, job, failing), nil
	})
	return shared.(bool)
}

// beginSearch reports whether a search is due, and if so records it.
func (m *Masters) beginSearch(e TargetExpression, failing []*masterConnection) bool {
	interval := lateSearchInterval
	hasJustFailed := func(c *masterConnection) bool { return time.Since(c.state().Since) < failoverTime }
	if slices.ContainsFunc(failing, hasJustFailed) {
		interval = searchInterval
	}
	m.disputes.mu.Lock()
	defer m.disputes.mu.Unlock()
	record := m.disputes.findOrAddLocked(e)
	if time.Since(record.searchedAt) < interval {
		return false
	}
	record.searchedAt = time.Now()
	return true
}

func (m *Masters) searchAmongMachinesOf(ctx context.Context, job *model.Job, failing []*masterConnection) bool {
	found, _ := m.findMachines(ctx, job) // it has facts even if no master matches a machine
	refused := selectMachines(found.facts, func(f machineFacts) bool { return f.id == unknown && f.cache == no })
	refused = slices.DeleteFunc(refused, func(machine string) bool {
		return !slices.ContainsFunc(failing, func(c *masterConnection) bool { return c.mayHaveKeyOf(machine) })
	})
	if len(refused) == 0 {
		return false
	}

	e := jobTargetExpression(job)
	var holders []string
	for machine, replies := range m.collectReplies(ctx, m.newSearchSurvey(m.expand(e), refused, found.facts)) {
		for _, reply := range replies {
			if matches, _ := parseAnswer(reply); matches {
				holders = append(holders, machine)
			}
		}
	}
	m.disputes.suspect(e, holders)
	return len(holders) > 0
}

// mayHaveKeyOf is true for every machine if this node has never seen the master's keys.
func (c *masterConnection) mayHaveKeyOf(machine string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, hasKey := c.fingerprints.ByMinion[machine]
	return hasKey || c.fingerprints.ByMinion == nil
}

// newSearchSurvey returns a question that reaches those of the machines that match e.
func (m *Masters) newSearchSurvey(e TargetExpression, machines []string, facts map[string]machineFacts) survey {
	// Every minion receives the whole target, so it names the machines or the others, whichever are fewer.
	terms := slices.Concat([]string{"(", "("}, e.termsCheckableByMinion(), []string{")"})
	others := machinesExcept(selectMachines(facts, func(machineFacts) bool { return true }), machines)
	if len(others) >= len(machines) {
		terms = slices.Concat(terms, []string{"and", "("}, compoundTermsForMinionIDs(machines), []string{")"})
	} else if len(others) > 0 {
		terms = slices.Concat(terms, []string{"and", "not", "("}, compoundTermsForMinionIDs(others), []string{")"})
	}

	// A master publishes nothing if its cache matches nobody, so the target also names one minion. Its reply shows how
	// long the others need.
	named := append(m.history.machinesUpSince(machines, time.Time{}), machines[0])[:1]
	p := m.matchQuestion(e, machines)
	p.Target = TargetExpression{
		Type: "compound", Text: slices.Concat(terms, []string{")", "or"}, compoundTermsForMinionIDs(named)),
	}
	return survey{Publication: p, machines: machines, maxWait: shortageWait, enough: 1}
}
