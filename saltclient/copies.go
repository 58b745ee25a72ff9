package saltclient

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model/targeting"
)

// This file reads what Salt's copies of a machine's data say about one target expression.

// busyAnswerWait replaces answerWait for many minions, and for those that are known to be up. A slow master looks like
// silent minions.
const busyAnswerWait = 30 * time.Second

// verdicts holds one answer for each master, by its name. It is unknown if a lookup has failed.
type verdicts map[string]verdict

func (v verdicts) has(want verdict) bool {
	for _, answer := range v {
		if answer == want {
			return true
		}
	}
	return false
}

// contradicts reports whether a master has an answer that it didn't have before.
func (v verdicts) contradicts(earlier verdicts) bool {
	for master, answer := range v {
		if answer != unknown && answer != earlier[master] {
			return true
		}
	}
	return false
}

func (v verdicts) String() string {
	var parts []string
	for _, master := range slices.Sorted(maps.Keys(v)) {
		parts = append(parts, "the master "+master+" says "+v[master].String())
	}
	return strings.Join(parts, ", ")
}

// copies holds the answers about one machine.
type copies struct {
	minion verdicts // for each master through which it answers
	caches verdicts // lacks the masters without usable data
}

func (c copies) cachesOfItsMasters() verdicts {
	caches := maps.Clone(c.caches)
	maps.DeleteFunc(caches, func(master string, _ verdict) bool { return c.minion[master] == unknown })
	return caches
}

// cacheLookups holds what each master's cache says about all machines, by the master's name.
type cacheLookups map[string]cacheLookup

type cacheLookup struct {
	usable, matched []string // sorted
	hasFailed       bool
}

func (l cacheLookups) about(machine string) verdicts {
	answers := make(verdicts, len(l))
	for master, lookup := range l {
		if _, isUsable := slices.BinarySearch(lookup.usable, machine); isUsable {
			_, matches := slices.BinarySearch(lookup.matched, machine)
			answers[master] = verdictOf(matches)
		} else if lookup.hasFailed {
			answers[master] = unknown
		}
	}
	return answers
}

// lacksAnyRefusal reports whether a master that has said no is missing now.
func (l cacheLookups) lacksAnyRefusal(earlier verdicts) bool {
	for master, answer := range earlier {
		if _, hasAnswered := l[master]; answer == no && !hasAnswered {
			return true
		}
	}
	return false
}

// readCopies sets the copies of the inquiries. A minion that has fallen silent keeps its earlier answers. The caches
// are read last, because a refresh changes them first. enough is as in a survey. It returns how many minions replied.
func (m *Masters) readCopies(ctx context.Context, e TargetExpression, inquiries []*inquiry, enough int) int {
	var replies map[string]map[string]Return
	if m.canAsk(e) {
		s := m.newInquirySurvey(e, inquiries)
		s.enough = enough
		replies = m.collectReplies(ctx, s)
	}
	lookups := m.awaitNewLookups(ctx, e)

	for _, q := range inquiries {
		q.copies.caches = lookups.about(q.machine)
		answers := make(verdicts)
		for master, reply := range replies[q.machine] {
			if matches, err := parseAnswer(reply); err == nil {
				answers[master] = verdictOf(matches)
			}
		}
		if len(answers) == 0 {
			continue
		}
		q.copies.minion = answers
		for _, master := range slices.Sorted(maps.Keys(answers)) {
			if answers[master] == yes || !answers.has(yes) { // a launch needs a master whose pillar matches
				m.history.recordPingReply(q.machine, master)
			}
		}
	}
	return len(replies)
}

func (m *Masters) newInquirySurvey(e TargetExpression, inquiries []*inquiry) survey {
	first := inquiries[0]
	s := survey{maxWait: answerWait, isAskedOnce: first.isAskedOnce}
	for _, q := range inquiries {
		s.machines = append(s.machines, q.machine)
	}
	if len(inquiries) > maxSmallPingSize || first.cause != targeting.FoundByMatch || len(first.copies.minion) > 0 {
		s.maxWait = busyAnswerWait
	}

	s.Publication = m.matchQuestion(e, s.machines)
	if terms := e.termsCheckableByMinion(); hasPillarTerm(terms) { // a broken pillar is no refusal
		s.Kwargs["tgt"] = slices.Concat([]string{"("}, terms, []string{")", "or", pillarErrorsTerm})
	}
	return s
}

// awaitNewLookups shares only lookups that begin after the call, because an earlier one may have missed a renewal.
func (m *Masters) awaitNewLookups(ctx context.Context, e TargetExpression) cacheLookups {
	type result struct {
		startedAt time.Time
		lookups   cacheLookups
	}
	for calledAt := time.Now(); ; {
		shared, _, _ := m.lookupGroup.Do(e.cacheKey(), func() (any, error) {
			return result{time.Now(), m.lookUpCaches(ctx, e)}, nil
		})
		if r := shared.(result); !r.startedAt.Before(calledAt) {
			return r.lookups
		}
	}
}

// lookUpCaches looks for usable data first, because lost data that returned after the match would look like a refusal.
func (m *Masters) lookUpCaches(ctx context.Context, e TargetExpression) cacheLookups {
	lookUp := func(ctx context.Context, c *masterConnection) (cacheLookup, error) {
		usable, err := c.resolveTarget(ctx, e.withUsableData())
		if err != nil {
			return cacheLookup{}, err
		}
		matched, err := c.resolveTarget(ctx, e)
		return cacheLookup{usable: usable.minionsWithUsableData(), matched: matched.Minions}, err
	}
	conns := slices.DeleteFunc(m.allConnections(), func(c *masterConnection) bool { return !c.isWorking() })

	lookups := make(cacheLookups)
	for _, reply := range fanOutToConnections(ctx, conns, uncachedMasterMatchWait, lookUp) {
		if reply.err != nil {
			reply.value = cacheLookup{hasFailed: !errors.Is(reply.err, ErrInvalidExpression)}
		}
		lookups[reply.conn.getMaster().Name()] = reply.value
	}
	return lookups
}
