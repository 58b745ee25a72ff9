package saltclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/syscollective/saltpeter"
)

// matchTimeout is how long a master may take to match an expression. To match grains or pillar, the master must scan
// the data of all its minions.
const matchTimeout = 20 * time.Second

// apiTimeout returns the timeout of a salt-api call that evaluates e, or 0 for the default timeout.
func (e Expression) apiTimeout() time.Duration {
	if e.minionDataTerms() == nil {
		return 0
	}
	return matchTimeout
}

// cacheKey returns a string that identifies e.
func (e Expression) cacheKey() string { return e.Type + " " + strings.Join(e.Text, ",") }

// combinedMatch holds the minions that an expression matches on all masters. It is shared between callers, and must not
// be modified.
type combinedMatch struct {
	all    []string                 // union of all matches, sorted
	byConn map[*connection][]string // matches of each master
}

// minionsOnWorkingMasters returns the set of minions that are matched by a master that is currently working.
func (m combinedMatch) minionsOnWorkingMasters() map[string]bool {
	known := make(map[string]bool, len(m.all))
	for c, ids := range m.byConn {
		if c.failureRank() == 0 {
			for _, id := range ids {
				known[id] = true
			}
		}
	}
	return known
}

// match returns the minions that e matches on any master. Concurrent calls for the same expression share one result.
func (m *Masters) match(ctx context.Context, e Expression) (combinedMatch, error) {
	// A run includes every listed ID, even one without a key, so no master needs to be queried.
	if e.Type == "list" && m.HasMasters() {
		found := combinedMatch{all: sortUnique(slices.Clone(e.Text)), byConn: make(map[*connection][]string)}
		for _, c := range m.allConnections() { // any master may have their keys
			found.byConn[c] = found.all
		}
		return found, nil
	}
	return deduplicateMatch(ctx, &m.matchGroup, e, m.matchOnAllMasters)
}

// deduplicateMatch lets concurrent callers with the same expression share one call of the resolve function. That call
// continues even if the caller that started it is canceled.
func deduplicateMatch[T any](
	ctx context.Context, group *singleflight.Group, e Expression,
	resolve func(ctx context.Context, e Expression, key string) (T, error),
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

// matchOnAllMasters resolves e on the masters and combines the results. For a master that does not respond, it uses
// that master's last match. This keeps the machines that only one master knows in their runs while that master
// restarts.
func (m *Masters) matchOnAllMasters(ctx context.Context, e Expression, key string) (combinedMatch, error) {
	found := combinedMatch{byConn: make(map[*connection][]string)}
	conns := m.rankedConnections()
	if len(conns) == 0 {
		return found, errNoMaster
	}
	toQuery, skipped, grace := selectMastersForMatch(conns, key)
	replies, failures, err := collectMatches(ctx, toQuery, grace, e, (*connection).refreshCachedMatch)
	if err != nil {
		return found, err
	}
	failures = append(failures, skipped...)
	for _, reply := range replies {
		found.byConn[reply.conn] = reply.value.Minions
	}
	isRejection := func(reply masterReply[MatchResult]) bool { return errors.Is(reply.err, ErrExpression) }
	if len(replies) > 0 {
		// Ignore masters that reject the expression: a nodegroup may be defined on only some of them.
		failures = slices.DeleteFunc(failures, isRejection)
		for _, failure := range failures {
			found.byConn[failure.conn] = m.lastKnownMatch(failure.conn, key)
		}
	}
	for _, ids := range found.byConn {
		found.all = append(found.all, ids...)
	}
	// An empty match is an error if a master failed, because that master might match some machines.
	if len(found.all) == 0 {
		err := joinReplyErrors(failures)
		onlyRejections := !slices.ContainsFunc(failures,
			func(f masterReply[MatchResult]) bool { return !isRejection(f) })
		if err != nil && onlyRejections {
			err = saltpeter.Errorf(saltpeter.CodeInvalid, "%w", err)
		}
		return found, err
	}
	found.all = sortUnique(found.all)
	return found, nil
}

// collectMatches resolves e on all connections concurrently, and separates the successful replies from the failures.
func collectMatches(
	ctx context.Context, connections []*connection, grace time.Duration, e Expression,
	resolve func(*connection, context.Context, Expression) (MatchResult, error),
) (replies, failures []masterReply[MatchResult], err error) {
	call := func(ctx context.Context, c *connection) (MatchResult, error) { return resolve(c, ctx, e) }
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

// resolve returns the minions that e matches on this master.
func (c *connection) resolve(ctx context.Context, e Expression) (MatchResult, error) {
	return queryMaster(ctx, c, matchTimeout, func(ctx context.Context, m Master) (MatchResult, error) {
		return m.Resolve(ctx, e)
	})
}

// refreshCachedMatch returns the minions that an expression matches on this master, and stores them in c.lastMatches.
// The request continues after its callers stop waiting, so that the result of a slow master is available for the next
// run.
func (c *connection) refreshCachedMatch(ctx context.Context, e Expression) (MatchResult, error) {
	return deduplicateMatch(ctx, &c.matchGroup, e,
		func(ctx context.Context, e Expression, key string) (MatchResult, error) {
			found, err := c.resolve(ctx, e)
			// An expression that a master rejects matches no minion on that master.
			if err == nil || errors.Is(err, ErrExpression) {
				// Store a non-nil slice even for an empty match, because nil means that the master never responded.
				c.lastMatches.store(key, append([]string{}, found.Minions...))
			}
			return found, err
		})
}

func joinReplyErrors(failures []masterReply[MatchResult]) error {
	errs := make([]error, len(failures))
	for i, failure := range failures {
		errs[i] = failure.err
	}
	return errors.Join(errs...)
}

// selectMastersForMatch chooses the masters to query for the expression with the given cache key. It skips a failing
// master that was queried for this expression before, provided that another master works.
//
// It also returns how long to wait for the other masters after the first response. The wait is longer if a working
// master has never responded for this expression.
func selectMastersForMatch(
	conns []*connection, key string,
) (toQuery []*connection, skipped []masterReply[MatchResult], grace time.Duration) {
	grace = slowMasterMatchWait
	anyWorking := conns[0].failureRank() == 0
	for _, c := range conns {
		last, cached := c.lastMatches.lookup(key)
		err := c.state().Err
		if err != nil && cached && anyWorking {
			skipped = append(skipped, masterReply[MatchResult]{conn: c, err: err})
			continue
		}
		toQuery = append(toQuery, c)
		if err == nil && last == nil {
			grace = uncachedMasterMatchWait
		}
	}
	return toQuery, skipped, grace
}

// lastKnownMatch returns a master's most recent match for the expression with the given cache key. If there is none, it
// logs a warning once.
func (m *Masters) lastKnownMatch(c *connection, key string) []string {
	last, cached := c.lastMatches.lookup(key)
	if !cached {
		c.lastMatches.store(key, nil)
		m.opts.Logger.Warn(
			"salt master never answered a target match: machines that only it knows are missing from runs",
			"master", c.getMaster().Name(), "targets", key)
	}
	return last
}

// maxMatchCacheSize is the size at which a matchCache starts a new generation and drops the previous one.
const maxMatchCacheSize = 200_000

// matchCache holds a master's most recent match for each expression. It keeps two generations of entries to bound its
// size.
type matchCache struct {
	mu                sync.Mutex          // guards the fields below
	current, previous map[string][]string // a nil slice means that the master was queried but never responded
	size              int                 // number of expressions and minion IDs in current
}

func (c *matchCache) store(key string, ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil || c.size >= maxMatchCacheSize {
		c.previous = c.current
		c.current = make(map[string][]string)
		c.size = 0
	}
	old, exists := c.current[key]
	if !exists {
		c.size++
	}
	c.size += len(ids) - len(old)
	c.current[key] = ids
}

// lookup returns the cached match for an expression's key, and whether there is an entry. An entry with nil IDs means
// that the master was queried but never responded.
func (c *matchCache) lookup(key string) (ids []string, cached bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ids, cached = c.current[key]
	if !cached {
		ids, cached = c.previous[key]
	}
	return ids, cached
}
