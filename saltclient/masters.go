package saltclient

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter"
	"golang.org/x/sync/singleflight"
)

const (
	// listLimit is how many machines go into one list; more are several lists under one id, or the original expression.
	listLimit = 200
	// callLimit is how long one master is waited for before another is asked. A living one answers within 50 ms.
	callLimit = 5 * time.Second
	// matchGrace is how much longer than the first the other masters may take to match an expression.
	matchGrace = 2 * time.Second
	// firstGrace is the same where it is not known whom one that works has matched before: machines that it alone knows would be missing.
	firstGrace = 4 * time.Second
	// checkEvery is how often each master is asked how it is.
	checkEvery = 10 * time.Second
)

// Options are what Masters are made of. Masters, Publication and Logger are required.
type Options struct {
	// Masters gives the connections that there are, the preferred first. It is asked often and must be quick; names tell them apart.
	Masters func() []Master
	// Publication makes what starts the wrappers of a launch on its machines; window is their start window. Its target and
	// id are filled in here.
	Publication func(launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration) (*Publication, error)
	// Waiting makes what has wrappers wait for a job's launches; they connect within spread. It is needed by Ring alone.
	Waiting func(job *saltpeter.Job, spread time.Duration) (*Publication, error)
	// Together says that launches which come at once may be put together; nil = they may not.
	Together func() bool
	// QuestionID draws an id for a question to machines, which no launch ever has. It is needed where Salt alone runs commands.
	QuestionID func(machines []string) saltpeter.LaunchID
	// Leads reports whether this node leads: then it listens whether minions hear the masters. Nil = never.
	Leads      func() bool
	Limits     Limits
	Logger     *slog.Logger
	Registerer prometheus.Registerer // nil = no metrics; they are there while Run runs
}

// Masters launches through several Salt masters: those of this host, endpoints, other nodes' ones. The first that works does
// it; a machine that only another one reaches is found by a second publish, and remembered.
//
// Run owns the goroutine that asks each how it is. All other methods may be called at any time.
type Masters struct {
	o Options

	mu          sync.Mutex // guards connections
	connections map[string]*connection

	history  launchHistory
	matching singleflight.Group // by expression
}

// NewMasters makes Masters.
func NewMasters(o Options) *Masters {
	o.Limits = o.Limits.orDefault()
	return &Masters{o: o, connections: make(map[string]*connection), history: newLaunchHistory()}
}

// Run asks every master how it is, again and again, until ctx ends.
func (m *Masters) Run(ctx context.Context) error {
	if r := m.o.Registerer; r != nil {
		all := collector{m}
		if err := r.Register(all); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
		defer r.Unregister(all)
	}
	var beside sync.WaitGroup
	defer beside.Wait()
	beside.Go(func() { m.watchKeys(ctx) })
	beside.Go(func() { m.listen(ctx) })
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		m.check(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

func (m *Masters) check(ctx context.Context) {
	m.each(func(c *connection) {
		ctx, cancel := context.WithTimeout(ctx, callLimit)
		defer cancel()
		c.checked(c.get().Health(ctx))
		if s := c.state(); c.healthChanged(s.Err != nil) {
			if s.Err != nil {
				m.o.Logger.Warn("salt master is failing", "master", s.Name, "err", s.Err)
			} else {
				m.o.Logger.Info("salt master works again", "master", s.Name)
			}
		}
	})
}

// States tells how the masters are, the preferred first.
func (m *Masters) States() []MasterState {
	all := m.all()
	out := make([]MasterState, len(all))
	for i, c := range all {
		out[i] = c.state()
	}
	return out
}

// Some reports whether there is any master to launch through, working or not.
func (m *Masters) Some() bool { return len(m.o.Masters()) > 0 }

// all gives the connections in the order of preference, and forgets those that are gone.
func (m *Masters) all() []*connection {
	masters := m.o.Masters()
	m.mu.Lock()
	defer m.mu.Unlock()
	now := make(map[string]*connection, len(masters))
	out := make([]*connection, 0, len(masters))
	for _, master := range masters {
		name := master.Name()
		if now[name] != nil {
			continue
		}
		c := m.connections[name]
		if c == nil {
			c = newConnection(m.o.Limits)
		}
		c.set(master, len(masters) == 1)
		now[name] = c
		out = append(out, c)
	}
	m.connections = now
	return out
}

// order gives the connections, those that failed lately last.
func (m *Masters) order() []*connection {
	all := m.all()
	slices.SortStableFunc(all, func(a, b *connection) int { return cmp.Compare(a.failures(), b.failures()) })
	return all
}

var errNoMaster = fmt.Errorf("%w: no Salt master is known: no node runs on one, and no endpoint is given", ErrUnreachable)

// Resolve gives the machines that a job's expression matches on any master, of subset if that is not empty; ids of a list
// that no master has a key of are among them, down. Only with needUp it is asked who is up.
func (m *Masters) Resolve(ctx context.Context, job saltpeter.Job, subset []string, needUp bool) ([]saltpeter.Resolved, error) {
	found, err := m.match(ctx, expressionOf(&job))
	if err != nil {
		return nil, err
	}
	machines, number := slices.Clone(found.all), job.NumberOfTargets
	if len(subset) > 0 {
		machines, number = slices.DeleteFunc(machines, func(id string) bool { return !slices.Contains(subset, id) }), 0
	}
	var up map[string]bool
	if needUp && len(machines) > 0 {
		if up, err = m.whoIsUp(ctx, machines, expressionOf(&job), found, number); err != nil {
			return nil, err
		}
	}
	out := make([]saltpeter.Resolved, len(machines))
	for i, id := range machines {
		out[i] = saltpeter.Resolved{Machine: id, Up: up[id]}
	}
	return out, nil
}

func sorted(ids []string) []string {
	slices.Sort(ids)
	return slices.Compact(ids)
}
