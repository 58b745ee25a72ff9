package saltclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// Masters are asked for what came back of a question after returnsSoon, then less and less often: behind salt-api each time
// costs the master a process.
const (
	returnsSoon   = 250 * time.Millisecond
	returnsRarest = 2 * time.Second
)

// answerLimit is how much of an answer to a question is taken, in bytes: a wrapper's answer on 64 gateways is a quarter of it.
const answerLimit = 64 << 10

// MinionMatch is one machine that an expression matches.
type MinionMatch struct {
	Machine string
	Masters []string // names of those that match it and have accepted its key, sorted; none has where it is empty
}

// Look gives the machines that an expression matches, by machine, each with the masters that say so, and why other masters
// say nothing. Nobody but the masters is asked. An error means that none could tell.
func (m *Masters) Look(ctx context.Context, e Expression) (seen []MinionMatch, failed []error, err error) {
	order := m.order()
	if len(order) == 0 {
		return nil, nil, errNoMaster
	}
	answers, silent, err := matches(ctx, order, matchGrace, e, (*connection).resolve)
	switch {
	case err != nil:
		return nil, nil, err
	case len(answers) == 0:
		return nil, nil, errorsOf(silent)
	}
	for _, s := range silent {
		failed = append(failed, s.err)
	}
	by := map[string][]string{}
	for _, a := range answers {
		for _, id := range a.answer.Missing {
			if _, listed := by[id]; !listed {
				by[id] = nil
			}
		}
		for _, id := range a.answer.Minions {
			by[id] = append(by[id], a.from.get().Name())
		}
	}
	for _, id := range slices.Sorted(maps.Keys(by)) {
		seen = append(seen, MinionMatch{Machine: id, Masters: sorted(by[id])})
	}
	return seen, failed, nil
}

// Examine asks every master anew how it is, and what each launch asks: a right to that may be missing where the master is well. With keys it
// asks for one, too, without which no wrapper can prove whose machine it is on.
func (m *Masters) Examine(ctx context.Context, keys bool) []MasterState {
	m.check(ctx)
	states := m.States()
	for _, a := range askAll(ctx, m.all(), callLimit, func(ctx context.Context, master Master) (struct{}, error) {
		_, err := master.Resolve(ctx, nobody)
		if err == nil {
			_, err = master.Returns(ctx, saltpeter.LaunchIDAt(time.Now()), nobody.Text, 1)
		}
		if err == nil && keys {
			_, err = readKeys(ctx, master, []string{"saltpeter-nobody"}) // that there is none is an answer
		}
		return struct{}{}, err
	}) {
		i := slices.IndexFunc(states, func(s MasterState) bool { return s.Name == a.from.get().Name() })
		if a.err != nil && i >= 0 && states[i].Err == nil {
			states[i].Failing, states[i].Err = a.err.Error(), a.err
		}
	}
	return states
}

// Accepted gives the keys that masters have accepted for machines, by machine and the masters' names, and why others could not tell.
// That a master has none is no failure.
func (m *Masters) Accepted(ctx context.Context, machines []string) (keys map[string]map[string][]byte, failed []error) {
	keys = make(map[string]map[string][]byte, len(machines))
	read := func(ctx context.Context, master Master) (map[string][]byte, error) {
		return readKeys(ctx, master, machines)
	}
	for _, a := range askAll(ctx, m.order(), matchGrace, read) {
		for machine, key := range a.answer {
			if keys[machine] == nil {
				keys[machine] = make(map[string][]byte)
			}
			keys[machine][a.from.get().Name()] = key
		}
		if a.err != nil {
			failed = append(failed, a.err)
		}
	}
	return keys, failed
}

// Refused gives what machines returned, as far as masters know, that started no wrapper for a launch.
func (m *Masters) Refused(ctx context.Context, launch saltpeter.LaunchID, machines []string) (said []saltpeter.Returned) {
	told := make(map[string]bool)
	note := func(r *Return) {
		if r != nil && (r.Code != 0 || r.Refused != "") && !told[r.Minion] {
			told[r.Minion] = true
			said = append(said, saltpeter.Returned{Machine: r.Minion, Declined: true, Unmatched: r.unmatched(), Text: r.Minion + " started no wrapper: " + r.complaint()})
		}
	}
	returned := func(id saltpeter.LaunchID, output int, take func(r *Return)) {
		for _, a := range askAll(ctx, m.order(), matchGrace, func(ctx context.Context, master Master) ([]Return, error) {
			return master.Returns(ctx, id, machines, output)
		}) {
			for i := range a.answer {
				take(&a.answer[i])
			}
		}
	}
	_, bundled := m.history.sent(launch)
	for _, id := range bundled {
		returned(id, bundleOutput, func(r *Return) { note(r.about(launch)) })
	}
	if len(said) == 0 { // it may have gone out alone
		returned(launch, maxText, note)
	}
	return said
}

// complaint is what a minion says of what it did not do. Where that names a command for people, it has the minion's id.
func (r *Return) complaint() string {
	text := oneLine(cmp.Or(r.Refused, r.Stderr+r.Stdout, fmt.Sprintf("exit code %d", r.Code)))
	return strings.ReplaceAll(text, "salt MINION ", "salt "+quote(r.Minion)+" ")
}

// each has f use all connections side by side.
func (m *Masters) each(f func(*connection)) {
	var g sync.WaitGroup
	for _, c := range m.all() {
		g.Go(func() { f(c) })
	}
	g.Wait()
}

// Reply is what a machine returned to a question.
type Reply struct {
	Return
	After time.Duration // since it was asked, as far as it was noticed
}

// Ask publishes a question to machines through every master, since each machine may listen to another one and does a job
// that it gets twice only once, and gives what they returned, by machine: when all have, or at ctx's deadline. Its error says that
// some were not asked.
func (m *Masters) Ask(ctx context.Context, p Publication, machines []string) (map[string]Reply, error) {
	p.Output = answerLimit
	lists := slices.Collect(slices.Chunk(machines, listLimit))
	a := asking{
		publication: p, lists: lists, published: make([]bool, len(lists)), began: time.Now(),
		silent: slices.Clone(machines), got: make(map[string]Reply, len(machines)),
	}
	a.ctx, a.end = context.WithCancel(ctx)
	defer a.end()
	m.each(a.through)
	if slices.Contains(a.published, false) {
		return nil, errors.Join(append(a.errs, errUntaken)...)
	}
	return a.got, nil
}

// errUntaken says that some machines could not be asked.
var errUntaken = errors.New("no master accepted the request")

// asking collects what machines return.
type asking struct {
	ctx         context.Context //nolint:containedctx // of one call; ends early when all have returned
	end         context.CancelFunc
	publication Publication
	lists       [][]string // of machines
	began       time.Time

	mu        sync.Mutex // guards the following
	silent    []string   // machines that have not returned
	got       map[string]Reply
	published []bool // which lists some master took
	errs      []error
}

// through asks through one master, and waits for the returns that come to it.
func (a *asking) through(c *connection) {
	var g sync.WaitGroup
	var took atomic.Bool
	for i := range a.lists { // side by side: each must get there, however little time there is
		g.Go(func() {
			if a.publish(c, i) {
				took.Store(true)
			}
		})
	}
	g.Wait()
	if !took.Load() {
		return
	}
	for wait := returnsSoon; sleep.For(a.ctx, wait); wait = min(2*wait, returnsRarest) {
		got, _ := askMaster(a.ctx, c, callLimit, func(ctx context.Context, m Master) ([]Return, error) {
			return m.Returns(ctx, a.publication.ID, a.wanted(), a.publication.Output)
		})
		a.addReturns(got) // after an error it is asked again
	}
}

// publish asks a list of machines through one master, and reports whether that took it.
func (a *asking) publish(c *connection, list int) bool {
	p := a.publication
	p.Target = Expression{Type: "list", Text: a.lists[list]}
	_, err := c.publish(a.ctx, &p)
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil {
		a.errs = append(a.errs, err)
	}
	took := err == nil || errors.Is(err, ErrOutcomeUnknown) // a doubtful one may have arrived: its returns tell
	a.published[list] = a.published[list] || took
	return took
}

func (a *asking) wanted() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.silent)
}

// addReturns notes returns, and ends the wait when all are there.
func (a *asking) addReturns(got []Return) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range got {
		if _, known := a.got[r.Minion]; !known {
			a.got[r.Minion] = Reply{r, time.Since(a.began)}
		}
	}
	a.silent = slices.DeleteFunc(a.silent, func(m string) bool { _, known := a.got[m]; return known })
	if len(a.silent) == 0 {
		a.end()
	}
}
