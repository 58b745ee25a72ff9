package saltclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/syscollective/saltpeter/internal/model"
)

// Before a run starts, the node asks the masters which minions match the job's target expression. Masters can know
// different minions, so the result is the union of their answers.
//
// A slow or failing master must neither hold up the run nor make its machines disappear. So the node waits only briefly
// after the first answer, and uses each missing master's last answer to the same expression.
//
// Each connection caches these answers in lastMatches. An expression has no entry there if the master was not asked
// yet. If it was asked but has never answered, the entry is nil.

// matchTimeout is how long a master may take to match an expression. To match grains or pillar, the master must scan
// the data of all its minions.
const matchTimeout = 20 * time.Second

// mergedTargetMatch combines the minions that an expression matches on each master. It is shared between callers, and
// must not be modified.
type mergedTargetMatch struct {
	all    []string                       // union of all matches, sorted
	byConn map[*masterConnection][]string // matches of each master
	// answers holds the replies of the masters that have answered this time. The others' matches are remembered.
	answers map[*masterConnection]MatchResult
}

// isComplete reports whether every master that understands the expression has answered.
func (m mergedTargetMatch) isComplete() bool {
	return len(m.answers) > 0 && len(m.answers) == len(m.byConn)
}

// currentMinions returns the matches of the masters that have answered this time. It may have duplicates.
func (m mergedTargetMatch) currentMinions() (minions []string) {
	for _, answer := range m.answers {
		minions = append(minions, answer.Minions...)
	}
	return minions
}

// minionsOnWorkingMasters returns the set of minions that matched on at least one working Salt master.
func (m mergedTargetMatch) minionsOnWorkingMasters() map[string]bool {
	known := make(map[string]bool, len(m.all))
	for c, ids := range m.byConn {
		if c.isWorking() {
			for _, id := range ids {
				known[id] = true
			}
		}
	}
	return known
}

// matchTarget returns the minions that e matches on any master. Concurrent calls for the same expression share one
// result.
func (m *Masters) matchTarget(ctx context.Context, e TargetExpression) (mergedTargetMatch, error) {
	// A run includes every listed ID, even one whose Salt key no master has, so no master needs to be queried.
	if e.Type == "list" && m.HasMasters() {
		listedIDs := sortUnique(slices.Clone(e.Text))
		merged := mergedTargetMatch{all: listedIDs, byConn: make(map[*masterConnection][]string)}
		for _, c := range m.allConnections() { // any master may have their keys
			merged.byConn[c] = listedIDs
		}
		return merged, nil
	}
	return resolveWithSingleflight(ctx, &m.matchGroup, e, e.cacheKey(), m.matchOnAllMasters)
}

// matchOnAllMasters asks all masters which minions match e, and combines their answers. key is e's cache key.
func (m *Masters) matchOnAllMasters(ctx context.Context, e TargetExpression, key string) (mergedTargetMatch, error) {
	merged := mergedTargetMatch{
		byConn:  make(map[*masterConnection][]string),
		answers: make(map[*masterConnection]MatchResult),
	}
	useLastMatches := func(c *masterConnection) {
		last, wasAsked := c.lastMatches.lookup(key)
		merged.byConn[c] = last
		if !wasAsked {
			c.lastMatches.store(key, nil)
			m.opts.Logger.Warn(
				"salt master never answered a target match: new machines that only it knows are missing from runs",
				"master", c.getMaster().Name(), "targets", key)
		}
	}
	conns := m.connectionsHealthyFirst()
	if len(conns) == 0 {
		return merged, errNoMaster
	}

	toQuery, skipped, grace := selectMastersForMatch(conns, key)
	answers, failures, err := resolveOnMasters(ctx, toQuery, grace, e, (*masterConnection).resolveAndCacheMatch)
	if err != nil {
		return merged, err
	}
	failures = append(failures, skipped...)
	for _, answer := range answers {
		if answer.value.isKeyless {
			useLastMatches(answer.conn)
			continue
		}
		merged.byConn[answer.conn] = answer.value.Minions
		merged.answers[answer.conn] = answer.value
	}
	if hasNodegroup(e.minionDataMatchTerms()) && len(merged.answers) > 0 {
		terms := merged.commonExpansion()
		disagrees := func(r masterReply[MatchResult]) bool { return r.conn.expandsDifferently(key, terms) }
		// If the masters have agreed so far, a missing one has merely not been asked since a redefinition.
		if agreed, _ := m.expansions.lookup(key); agreed == nil && slices.ContainsFunc(failures, disagrees) {
			terms = nil
		}
		m.expansions.store(key, terms)
	}

	// Failures are tolerated only if at least one master has answered.
	if len(answers) > 0 {
		// Ignore masters that reject the expression: a nodegroup may be defined on only some of them.
		failures = slices.DeleteFunc(failures, rejectsExpression)

		// For a master that failed, use its last answer. Otherwise, the machines that only this master knows would be
		// dropped from runs while it restarts.
		for _, failure := range failures {
			useLastMatches(failure.conn)
		}
	}

	for _, ids := range merged.byConn {
		merged.all = append(merged.all, ids...)
	}
	if len(merged.all) == 0 {
		return merged, errorForEmptyMatch(failures)
	}
	merged.all = sortUnique(merged.all)
	return merged, nil
}

// rejectsExpression reports whether a master replied that it does not understand the target expression.
func rejectsExpression(reply masterReply[MatchResult]) bool {
	return errors.Is(reply.err, ErrInvalidExpression)
}

// errorForEmptyMatch decides whether finding no minions is an error. It returns an error if any master failed, because
// that master might have had matching minions.
func errorForEmptyMatch(failures []masterReply[MatchResult]) error {
	err := joinReplyErrors(failures)
	if err == nil {
		return nil
	}
	for _, failure := range failures {
		if !rejectsExpression(failure) {
			return err
		}
	}
	// Every failure is a rejection, so the expression itself is invalid.
	return model.Errorf(model.CodeInvalid, "%w", err)
}

// resolveOnMasters calls resolve for all connections concurrently, and separates the answers from the failures. After
// the first answer, it waits no longer than grace for the others. err is set only if ctx has ended.
func resolveOnMasters(
	ctx context.Context, connections []*masterConnection, grace time.Duration, e TargetExpression,
	resolve func(*masterConnection, context.Context, TargetExpression) (MatchResult, error),
) (answers, failures []masterReply[MatchResult], err error) {
	call := func(ctx context.Context, c *masterConnection) (MatchResult, error) { return resolve(c, ctx, e) }
	for _, reply := range fanOutToConnections(ctx, connections, grace, call) {
		if reply.err != nil {
			failures = append(failures, reply)
		} else {
			answers = append(answers, reply)
		}
	}
	if len(failures) > 0 && ctx.Err() != nil {
		return nil, nil, fmt.Errorf("match %s: %w", e.Type, ctx.Err())
	}
	return answers, failures, nil
}

// resolveTarget returns the minions that e matches on this master.
func (c *masterConnection) resolveTarget(ctx context.Context, e TargetExpression) (MatchResult, error) {
	return queryMaster(ctx, c, matchTimeout, func(ctx context.Context, m Master) (MatchResult, error) {
		return m.Resolve(ctx, e)
	})
}

// resolveAndCacheMatch asks this master which minions match the expression, and caches the answer. Concurrent calls for
// the same expression share one request.
//
// The request continues even if all callers stop waiting, so that a slow master's answer is available for the next run.
func (c *masterConnection) resolveAndCacheMatch(ctx context.Context, e TargetExpression) (MatchResult, error) {
	resolve := func(ctx context.Context, e TargetExpression, key string) (MatchResult, error) {
		found, err := c.resolveTarget(ctx, e)
		if err == nil && len(found.Minions) == 0 && c.mayHaveLostKeys(ctx) {
			return MatchResult{isKeyless: true}, nil
		}
		// An expression that a master rejects matches no minion on that master.
		if err == nil || errors.Is(err, ErrInvalidExpression) {
			if hasNodegroup(e.minionDataMatchTerms()) {
				var terms []string
				if err == nil {
					terms = append([]string{}, found.Expanded...)
				}
				c.expansions.store(key, terms)
			}
			// Store a non-nil slice even for an empty match, because nil means that the master never answered.
			c.lastMatches.store(key, append([]string{}, found.Minions...))
		}
		return found, err
	}
	return resolveWithSingleflight(ctx, &c.matchGroup, e, e.cacheKey(), resolve)
}

func joinReplyErrors(failures []masterReply[MatchResult]) error {
	errs := make([]error, len(failures))
	for i, failure := range failures {
		errs[i] = failure.err
	}
	return errors.Join(errs...)
}

// selectMastersForMatch chooses which Salt masters to ask when resolving a target expression. The key argument is the
// expression's cache key. In conns, the working masters must come first.
//
// The skipped result holds an error for each master that is left out. The grace result is how long to wait for slow
// masters after the first answer.
func selectMastersForMatch(
	conns []*masterConnection, key string,
) (toQuery []*masterConnection, skipped []masterReply[MatchResult], grace time.Duration) {
	grace = slowMasterMatchWait
	anyWorking := conns[0].isWorking()
	for _, c := range conns {
		lastMatch, askedBefore := c.lastMatches.lookup(key)
		masterErr := c.state().Err // nil if the master works

		// Skip a failing master while another one works. But ask every master at least once about each expression.
		if masterErr != nil && askedBefore && anyWorking {
			skipped = append(skipped, masterReply[MatchResult]{conn: c, err: masterErr})
			continue
		}
		toQuery = append(toQuery, c)

		// Wait longer for a working master that has no cached answer to fall back on.
		if masterErr == nil && lastMatch == nil {
			grace = uncachedMasterMatchWait
		}
	}
	return toQuery, skipped, grace
}

// commonExpansion returns the terms to which all masters expand the expression's nodegroups, or nil.
func (m mergedTargetMatch) commonExpansion() (terms []string) {
	for _, answer := range m.answers {
		if len(answer.Expanded) == 0 || (terms != nil && !slices.Equal(terms, answer.Expanded)) {
			return nil
		}
		terms = answer.Expanded
	}
	return terms
}

// expandsDifferently reports whether the master's last match of an expression expanded it to other terms, or to none.
func (c *masterConnection) expandsDifferently(key string, terms []string) bool {
	own, _ := c.expansions.lookup(key)
	return own != nil && !slices.Equal(own, terms)
}

// mustExpandItself reports whether to send p.unexpanded instead of p, because the master may define the nodegroups
// differently.
func (c *masterConnection) mustExpandItself(ctx context.Context, p *Publication) bool {
	if p.unexpanded == nil {
		return false
	}
	key := p.unexpanded.Target.cacheKey()
	if _, hasAnswered := c.expansions.lookup(key); !hasAnswered { // it may have returned since the match
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, _ = c.resolveAndCacheMatch(ctx, p.unexpanded.Target)
	}
	_, hasAnswered := c.expansions.lookup(key)
	return !hasAnswered || c.expandsDifferently(key, p.Target.Text)
}

// expand replaces e's nodegroups as its last match did, so that minions can check it.
func (m *Masters) expand(e TargetExpression) TargetExpression {
	if !hasNodegroup(e.minionDataMatchTerms()) {
		return e
	}
	if terms, _ := m.expansions.lookup(e.cacheKey()); terms != nil {
		return TargetExpression{Type: "compound", Text: terms}
	}
	return e
}

// withExpandedTargets returns the job as its minions should check it.
func (m *Masters) withExpandedTargets(ctx context.Context, job *model.Job) *model.Job {
	e := jobTargetExpression(job)
	if hasNodegroup(e.minionDataMatchTerms()) {
		if _, isKnown := m.expansions.lookup(e.cacheKey()); !isKnown { // an earlier leader has matched the run
			_, _ = m.matchTarget(ctx, e) // if this fails, the master expands the launch's target
		}
	}
	expanded, e := *job, m.expand(e)
	expanded.TargetType = e.Type
	expanded.Targets = e.Text
	return &expanded
}

// resolveWithSingleflight lets concurrent callers with the same key share one call of the resolve function. That
// call continues even if the caller that started it is canceled.
func resolveWithSingleflight[T any](
	ctx context.Context, group *singleflight.Group, e TargetExpression, key string,
	resolve func(ctx context.Context, e TargetExpression, key string) (T, error),
) (T, error) {
	result := group.DoChan(key, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), matchTimeout)
		defer cancel()
		return resolve(ctx, e, key)
	})
	select {
	case res := <-result:
		found, _ := res.Val.(T)
		return found, res.Err
	case <-ctx.Done():
		var zero T
		return zero, fmt.Errorf("match %s: %w", e.Type, ctx.Err())
	}
}
