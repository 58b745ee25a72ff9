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

// matchLimit is how long a master may take to match an expression: grains and pillar are looked for in the data of all its minions.
const matchLimit = 20 * time.Second

// patience gives how long salt-api may take over an expression; 0 = as long as over anything.
func (e Expression) patience() time.Duration {
	if e.dataWords() == nil {
		return 0
	}
	return matchLimit
}

// key tells expressions apart.
func (e Expression) key() string { return e.Type + " " + strings.Join(e.Text, ",") }

// matched is whom masters match. It is shared, and not changed.
type matched struct {
	all []string                 // sorted
	by  map[*connection][]string // each of them
}

// working gives whom those match that work now.
func (f matched) working() map[string]bool {
	known := make(map[string]bool, len(f.all))
	for c, ids := range f.by {
		if c.failures() == 0 {
			for _, id := range ids {
				known[id] = true
			}
		}
	}
	return known
}

// match gives whom any master matches. All who want to know the same of an expression at a time share one answer.
func (m *Masters) match(ctx context.Context, e Expression) (matched, error) {
	if e.Type == "list" && m.Some() { // ids without a key are in a run as well, so there is nothing to ask
		found := matched{all: sorted(slices.Clone(e.Text)), by: make(map[*connection][]string)}
		for _, c := range m.all() { // any may have them
			found.by[c] = found.all
		}
		return found, nil
	}
	return shared(ctx, &m.matching, e, m.matchOnce)
}

// shared asks about an expression once for all who want to know the same at a time, whoever of them leaves.
func shared[T any](ctx context.Context, group *singleflight.Group, e Expression, ask func(ctx context.Context, e Expression, text string) (T, error)) (T, error) {
	text := e.key()
	answer := group.DoChan(text, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), matchLimit)
		defer cancel()
		return ask(ctx, e, text)
	})
	select {
	case a := <-answer:
		found, _ := a.Val.(T)
		return found, a.Err
	case <-ctx.Done():
		var none T
		return none, fmt.Errorf("match %s: %w", e.Type, ctx.Err())
	}
}

// matchOnce asks. A master that is silent matches whom it did last: machines that only it knows are not left out of a run because it is being
// restarted.
func (m *Masters) matchOnce(ctx context.Context, e Expression, text string) (matched, error) {
	found := matched{by: make(map[*connection][]string)}
	order := m.order()
	if len(order) == 0 {
		return found, errNoMaster
	}
	ask, failing, grace := worthAsking(order, text)
	answers, silent, err := matches(ctx, ask, grace, e, (*connection).match)
	if err != nil {
		return found, err
	}
	silent = append(silent, failing...)
	for _, a := range answers {
		found.by[a.from] = a.answer.Minions
	}
	if len(answers) > 0 {
		// A nodegroup may be known to some masters only.
		silent = slices.DeleteFunc(silent, func(s told[Matched]) bool { return errors.Is(s.err, ErrExpression) })
		for _, s := range silent {
			found.by[s.from] = m.lastMatched(s.from, text)
		}
	}
	for _, ids := range found.by {
		found.all = append(found.all, ids...)
	}
	if len(found.all) == 0 { // whom the silent ones match is not known
		err := errorsOf(silent)
		if err != nil && !slices.ContainsFunc(silent, func(s told[Matched]) bool { return !errors.Is(s.err, ErrExpression) }) {
			err = saltpeter.Errorf(saltpeter.CodeInvalid, "%w", err) // every master refuses it
		}
		return found, err
	}
	found.all = sorted(found.all)
	return found, nil
}

// matches asks all connections whom an expression matches, and parts those that answer from those that don't.
func matches(
	ctx context.Context, connections []*connection, grace time.Duration, e Expression, ask func(*connection, context.Context, Expression) (Matched, error),
) (answers, silent []told[Matched], err error) {
	for _, a := range fromAll(ctx, connections, grace, func(ctx context.Context, c *connection) (Matched, error) { return ask(c, ctx, e) }) {
		if a.err != nil {
			silent = append(silent, a)
		} else {
			answers = append(answers, a)
		}
	}
	if len(silent) > 0 && ctx.Err() != nil {
		return nil, nil, fmt.Errorf("match %s: %w", e.Type, ctx.Err())
	}
	return answers, silent, nil
}

// resolve asks a master whom an expression matches.
func (c *connection) resolve(ctx context.Context, e Expression) (Matched, error) {
	return askMaster(ctx, c, matchLimit, func(ctx context.Context, m Master) (Matched, error) { return m.Resolve(ctx, e) })
}

// match is resolve for runs: it keeps the answer. The question goes on when nobody waits for it any more, so that whom a slow master matches is
// known the next time.
func (c *connection) match(ctx context.Context, e Expression) (Matched, error) {
	return shared(ctx, &c.matching, e, func(ctx context.Context, e Expression, text string) (Matched, error) {
		found, err := c.resolve(ctx, e)
		if err == nil || errors.Is(err, ErrExpression) { // what a master doesn't understand matches nobody there
			c.matched.keep(text, append([]string{}, found.Minions...)) // not nil, even if it is nobody
		}
		return found, err
	})
}

func errorsOf(silent []told[Matched]) error {
	errs := make([]error, len(silent))
	for i, s := range silent {
		errs[i] = s.err
	}
	return errors.Join(errs...)
}

// worthAsking gives the connections to ask whom an expression matches, and how much longer than the first the others may take. One that fails is silent
// without being asked, where another works and it was asked before; one that works is waited for until it has answered once.
func worthAsking(order []*connection, text string) (ask []*connection, failing []told[Matched], grace time.Duration) {
	grace = matchGrace
	others := order[0].failures() == 0
	for _, c := range order {
		last, asked := c.matched.recall(text)
		err := c.state().Err
		if err != nil && asked && others {
			failing = append(failing, told[Matched]{from: c, err: err})
			continue
		}
		ask = append(ask, c)
		if err == nil && last == nil {
			grace = firstGrace
		}
	}
	return ask, failing, grace
}

// lastMatched gives whom a master matched when it last answered. That it never did is said once.
func (m *Masters) lastMatched(c *connection, text string) []string {
	last, asked := c.matched.recall(text)
	if !asked {
		c.matched.keep(text, nil)
		m.o.Logger.Warn("salt master never answered a target match: machines that only it knows are missing from runs", "master", c.get().Name(), "targets", text)
	}
	return last
}

// memoryLimit is how many ids a half of a memory holds before the other half is forgotten.
const memoryLimit = 200_000

// memory keeps whom a master matched last, by expression.
type memory struct {
	mu          sync.Mutex          // guards the following
	now, before map[string][]string // nil ids: it was asked and never answered
	size        int                 // of now
}

func (m *memory) keep(text string, ids []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.now == nil || m.size >= memoryLimit {
		m.now, m.before, m.size = make(map[string][]string), m.now, 0
	}
	old, again := m.now[text]
	if !again {
		m.size++
	}
	m.size += len(ids) - len(old)
	m.now[text] = ids
}

// recall also says whether the master was ever asked.
func (m *memory) recall(text string) (ids []string, asked bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if ids, asked = m.now[text]; !asked {
		ids, asked = m.before[text]
	}
	return ids, asked
}
