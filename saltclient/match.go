package saltclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/syscollective/saltpeter"
)

// Before a run starts, the node asks the masters which minions match the job's target expression. Masters can know
// different minions, so the result is the union of their answers.
//
// A slow or failing master must neither hold up the run nor make its machines disappear. So the node waits only briefly
// after the first answer, and uses each missing master's last answer to the same expression.

// matchTimeout is how long a master may take to match an expression. To match grains or pillar, the master must scan
// the data of all its minions.
const matchTimeout = 20 * time.Second

// mergedTargetMatch combines the minions that an expression matches on each master. It is shared between callers, and
// must not be modified.
type mergedTargetMatch struct {
	all    []string                       // union of all matches, sorted
	byConn map[*masterConnection][]string // matches of each master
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
	// A run includes every listed ID, even one without a key, so no master needs to be queried.
	if e.Type == "list" && m.HasMasters() {
		found := mergedTargetMatch{all: sortUnique(slices.Clone(e.Text)), byConn: make(map[*masterConnection][]string)}
		for _, c := range m.allConnections() { // any master may have their keys
			found.byConn[c] = found.all
		}
		return found, nil
	}
	return resolveWithSingleflight(ctx, &m.matchGroup, e, m.matchOnAllMasters)
}

// matchOnAllMasters asks all masters which minions match e, and combines their answers. key is e's cache key.
func (m *Masters) matchOnAllMasters(ctx context.Context, e TargetExpression, key string) (mergedTargetMatch, error) {
	found := mergedTargetMatch{byConn: make(map[*masterConnection][]string)}
	conns := m.connectionsHealthyFirst()
	if len(conns) == 0 {
		return found, errNoMaster
	}

	toQuery, skipped, grace := selectMastersForMatch(conns, key)
	replies, failures, err := resolveOnMasters(ctx, toQuery, grace, e, (*masterConnection).resolveAndCacheMatch)
	if err != nil {
		return found, err
	}
	failures = append(failures, skipped...)
	for _, reply := range replies {
		found.byConn[reply.conn] = reply.value.Minions
	}

	if len(replies) > 0 {
		// Ignore masters that reject the expression: a nodegroup may be defined on only some of them.
		failures = slices.DeleteFunc(failures, rejectsExpression)

		// For a master that failed, use its last result. Otherwise, the machines that only this master knows would be
		// dropped from runs while it restarts.
		for _, failure := range failures {
			found.byConn[failure.conn] = m.lastMatchedMinions(failure.conn, key)
		}
	}

	for _, ids := range found.byConn {
		found.all = append(found.all, ids...)
	}
	if len(found.all) == 0 {
		return found, errorForEmptyMatch(failures)
	}
	found.all = sortUnique(found.all)
	return found, nil
}

// rejectsExpression reports whether a master replied that it does not understand the target expression.
func rejectsExpression(reply masterReply[MatchResult]) bool {
	return errors.Is(reply.err, ErrExpression)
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
	return saltpeter.Errorf(saltpeter.CodeInvalid, "%w", err)
}

// resolveOnMasters calls resolve for all connections concurrently, and separates the successful replies from the
// failures. After the first success, it waits no longer than grace for the others.
func resolveOnMasters(
	ctx context.Context, connections []*masterConnection, grace time.Duration, e TargetExpression,
	resolve func(*masterConnection, context.Context, TargetExpression) (MatchResult, error),
) (replies, failures []masterReply[MatchResult], err error) {
	call := func(ctx context.Context, c *masterConnection) (MatchResult, error) { return resolve(c, ctx, e) }
	for _, reply := range fanOutToConnections(ctx, connections, grace, call) {
		if reply.err != nil {
			failures = append(failures, reply)
		} else {
			replies = append(replies, reply)
		}
	}
	if len(failures) > 0 && ctx.Err() != nil {
		return nil, nil, fmt.Errorf("match %s: %w", e.Type, ctx.Err())
	}
	return replies, failures, nil
}

// resolveTarget returns the minions that e matches on this master.
func (c *masterConnection) resolveTarget(ctx context.Context, e TargetExpression) (MatchResult, error) {
	return queryMaster(ctx, c, matchTimeout, func(ctx context.Context, m Master) (MatchResult, error) {
		return m.Resolve(ctx, e)
	})
}

// resolveAndCacheMatch returns the minions that an expression matches on this master, and caches the result. The
// request continues even if its callers stop waiting, so that a slow master's result is available for the next run.
func (c *masterConnection) resolveAndCacheMatch(ctx context.Context, e TargetExpression) (MatchResult, error) {
	resolve := func(ctx context.Context, e TargetExpression, key string) (MatchResult, error) {
		found, err := c.resolveTarget(ctx, e)
		// An expression that a master rejects matches no minion on that master.
		if err == nil || errors.Is(err, ErrExpression) {
			// Store a non-nil slice even for an empty match, because nil means that the master never responded.
			c.lastMatches.store(key, append([]string{}, found.Minions...))
		}
		return found, err
	}
	return resolveWithSingleflight(ctx, &c.matchGroup, e, resolve)
}

func joinReplyErrors(failures []masterReply[MatchResult]) error {
	errs := make([]error, len(failures))
	for i, failure := range failures {
		errs[i] = failure.err
	}
	return errors.Join(errs...)
}

// selectMastersForMatch chooses which masters to ask for the minions that match an expression. key is the expression's
// cache key, and conns must list the working masters first.
//
// It also returns the errors of the masters that it skips, and how long to wait for slow masters after the first
// response.
func selectMastersForMatch(
	conns []*masterConnection, key string,
) (toQuery []*masterConnection, skipped []masterReply[MatchResult], grace time.Duration) {
	grace = slowMasterMatchWait
	anyWorking := conns[0].isWorking()
	for _, c := range conns {
		lastMatch, askedBefore := c.lastMatches.lookup(key)
		err := c.state().Err

		// Skip a failing master while another one works. But ask every master at least once about each expression.
		if err != nil && askedBefore && anyWorking {
			skipped = append(skipped, masterReply[MatchResult]{conn: c, err: err})
			continue
		}
		toQuery = append(toQuery, c)

		// Wait longer for a working master that has no cached result to fall back on.
		if err == nil && lastMatch == nil {
			grace = uncachedMasterMatchWait
		}
	}
	return toQuery, skipped, grace
}

// lastMatchedMinions returns the minions that a master last matched for the expression with the given cache key. It
// returns nil if the master has never answered for that expression.
func (m *Masters) lastMatchedMinions(c *masterConnection, key string) []string {
	last, cached := c.lastMatches.lookup(key)
	if !cached {
		// The nil entry ensures that the warning is logged only once.
		c.lastMatches.store(key, nil)
		m.opts.Logger.Warn(
			"salt master never answered a target match: machines that only it knows are missing from runs",
			"master", c.getMaster().Name(), "targets", key)
	}
	return last
}

// resolveWithSingleflight lets concurrent callers with the same expression share one call of the resolve function. That
// call continues even if the caller that started it is canceled.
func resolveWithSingleflight[T any](
	ctx context.Context, group *singleflight.Group, e TargetExpression,
	resolve func(ctx context.Context, e TargetExpression, key string) (T, error),
) (T, error) {
	key := e.cacheKey()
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
