package saltclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"
)

// Limits bound what one master is given to do at a time. A zero value means the default.
type Limits struct {
	Publishes float64 // per second; default 200: twice of what one master of two cores can do
	Bytes     int     // that go to minions, per second; default 1 GiB: what a link of 10 Gbit/s carries
	InFlight  int     // publishes at a time, and as many other questions; default 8
}

func (l Limits) orDefault() Limits {
	return Limits{Publishes: cmp.Or(l.Publishes, 200), Bytes: cmp.Or(l.Bytes, 1<<30), InFlight: cmp.Or(l.InFlight, 8)}
}

// MasterState is how a master is, for people.
type MasterState struct {
	Name     string
	Health   Health    // of the last answer; zero before the first
	Failing  string    // why it doesn't work; empty = it does
	Err      error     // that it fails with, one of the classes; nil where it works
	Unasked  bool      // nothing is known of it yet
	Silent   bool      // it works, and no minion answers through it; only the leader knows that
	NewKey   bool      // since then it has had another key of its own
	Since    time.Time // since when it is so
	Waiting  int       // calls that wait for its limits
	InFlight int
}

// connection is what is known of the connection to one master, and what keeps it within its limits.
type connection struct {
	slots chan struct{} // of what publishes
	reads chan struct{} // of what doesn't: a thousand wrappers' keys don't hold up a launch
	rate  *rate.Limiter
	bytes *rate.Limiter
	keys  keyring // of a keyReader

	matched  memory
	matching singleflight.Group // by expression

	gathering gathering // of launches

	waiting, waited atomic.Int64 // calls that wait for the limits now; nanoseconds that all have waited

	mu      sync.Mutex // guards the following
	master  Master
	alone   bool          // there is no other
	broken  chan struct{} // closed while it fails
	health  Health
	fails   int // in a row
	err     error
	since   time.Time
	told    bool // that it fails
	marks   keyMarks
	hearing hearing
	asked   bool // it has answered, or failed to
	counts  counts
}

// counts are since the connection is known.
type counts struct {
	publishes, failedPublishes float64
	asks, failedAsks           float64 // what is no publish
	bytes                      float64 // of publishes
}

func newConnection(l Limits) *connection {
	c := &connection{
		slots: make(chan struct{}, l.InFlight), reads: make(chan struct{}, l.InFlight), since: time.Now(),
		rate:  rate.NewLimiter(rate.Limit(l.Publishes), max(1, int(l.Publishes/2))),
		bytes: rate.NewLimiter(rate.Limit(l.Bytes), l.Bytes), broken: make(chan struct{}),
	}
	c.keys.read = c.readKeys
	return c
}

func (c *connection) get() Master {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.master
}

func (c *connection) set(m Master, alone bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.master, c.alone = m, alone
}

// askMaster asks a connection's master a question, within its limits and for at most limit. An error may come with a part of the answer.
func askMaster[T any](ctx context.Context, c *connection, limit time.Duration, question func(context.Context, Master) (T, error)) (answer T, err error) {
	if err := c.enter(ctx, c.reads, 0); err != nil {
		return answer, err
	}
	defer func() { <-c.reads }()
	err = c.call(ctx, limit, 0, func(ctx context.Context) (err error) {
		answer, err = question(ctx, c.get())
		return err
	})
	return answer, err
}

// publishTime is how much must be left until a publication's deadline: a living master answers in less.
const publishTime = 100 * time.Millisecond

// dataPublishLimit is how long a publish may take whose target has the master go through the data of all its minions. It leaves an attempt
// time for another master.
const dataPublishLimit = 15 * time.Second

// publish publishes, within the master's limits. What they hold up until it is too late is not begun.
func (c *connection) publish(ctx context.Context, p *Publication) (minions []string, err error) {
	size, early := p.size(), ctx
	if !p.Deadline.IsZero() {
		var cancel context.CancelFunc
		early, cancel = context.WithDeadline(ctx, p.Deadline.Add(-publishTime))
		defer cancel()
	}
	if err := c.enter(early, c.slots, c.weight(p)); err != nil {
		return nil, err
	}
	defer func() { <-c.slots }()
	limit := callLimit
	if p.Target.dataWords() != nil {
		limit = dataPublishLimit
	}
	err = c.call(ctx, limit, size, func(ctx context.Context) (err error) {
		minions, err = c.get().Publish(ctx, p)
		return err
	})
	return minions, err
}

// ping pings for at most limit. It takes no slot: it waits for machines and not for the master, and a few that are down would
// hold up every launch.
func (c *connection) ping(ctx context.Context, limit time.Duration, q Ping, answered func(machine string)) error {
	size, weight := 0, 0
	for _, target := range q.targets() {
		p := &Publication{Target: target}
		size, weight = size+p.size(), weight+c.weight(p)
	}
	if err := c.enter(ctx, nil, weight); err != nil {
		return err
	}
	heard := func(machine string) {
		c.hears()
		answered(machine)
	}
	return c.call(ctx, limit, size, func(ctx context.Context) error { return c.get().Ping(ctx, q, heard) })
}

// call has f use the master for at most limit; size > 0 says that it publishes so many bytes. Errors that say something about
// the master are remembered until it publishes again or says itself that it is well: much else comes from files, which outlive it.
func (c *connection) call(ctx context.Context, limit time.Duration, size int, f func(context.Context) error) error {
	call, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := f(call)
	c.count(size, err)
	if sound(err) && size > 0 {
		c.worked()
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, context.DeadlineExceeded) && call.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w within %s", ErrOutcomeUnknown, limit)
	}
	err = fmt.Errorf("%s: %w", c.get().Name(), err)
	switch {
	case sound(err):
	case ctx.Err() != nil: // who asked has gone: it says nothing about the master
	case size == 0 && errors.Is(err, ErrDenied): // it may publish all the same
	default:
		c.failed(err)
	}
	return err
}

// weight gives how many bytes of a publish go to minions: the whole of it to each, or to each that it is for where the master looks at that.
func (c *connection) weight(p *Publication) int {
	h := c.state().Health
	receivers := h.Minions
	if h.Filtered && p.Target.Type == "list" {
		receivers = len(p.Target.Text)
	}
	return p.size() * max(1, receivers)
}

// enter waits for the limits of what sends so many bytes to minions, if any, and takes one of slots, if there are any.
func (c *connection) enter(ctx context.Context, slots chan struct{}, weight int) error {
	began := time.Now()
	c.waiting.Add(1)
	err := c.admit(ctx, slots, weight)
	c.waiting.Add(-1)
	c.waited.Add(int64(time.Since(began)))
	if err != nil {
		return fmt.Errorf("%w: wait for %s: %w", ErrUnreachable, c.get().Name(), err)
	}
	return nil
}

func (c *connection) admit(ctx context.Context, slots chan struct{}, weight int) error {
	var broken <-chan struct{} // questions are answered from files, which outlive a master
	if weight > 0 {
		broken = c.breaks()
		if err := c.rate.Wait(ctx); err != nil {
			return err
		}
		if err := c.bytes.WaitN(ctx, min(weight, c.bytes.Burst())); err != nil {
			return err
		}
	}
	if slots == nil {
		return nil
	}
	select {
	case slots <- struct{}{}:
		return nil
	case <-broken:
		return errBroken
	case <-ctx.Done():
		return ctx.Err()
	}
}

// errBroken says that a master began to fail while something waited for it.
var errBroken = errors.New("it fails since")

// breaks gives what is closed when the master begins to fail, so that nobody waits for it whom another one serves. It is nil where there is none,
// or where the master is tried although it fails.
func (c *connection) breaks() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.alone || c.fails > 0 {
		return nil
	}
	return c.broken
}

// sound reports whether an answer says nothing bad of the master.
func sound(err error) bool {
	return err == nil || errors.Is(err, ErrNoKey) || errors.Is(err, ErrExpression)
}

// count counts a call.
func (c *connection) count(size int, err error) {
	failed := 0.0
	if !sound(err) {
		failed = 1
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if size == 0 {
		c.counts.asks++
		c.counts.failedAsks += failed
		return
	}
	c.counts.publishes++
	c.counts.failedPublishes += failed
	c.counts.bytes += float64(size)
}

func (c *connection) worked() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fails > 0 {
		c.since, c.broken = time.Now(), make(chan struct{})
	}
	c.fails, c.err, c.asked = 0, nil, true
}

// failed takes down an error.
func (c *connection) failed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fails == 0 {
		c.since = time.Now()
		close(c.broken)
	}
	c.fails++
	c.err, c.asked = err, true
}

// healthChanged notes what people are told of the master, and reports whether that has changed: whoever found out first, a check or a launch.
func (c *connection) healthChanged(fails bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	changed := fails != c.told
	c.told = fails
	return changed
}

// checked takes an answer about the master's health.
func (c *connection) checked(h Health, err error) {
	if err != nil {
		c.failed(fmt.Errorf("%s: %w", c.get().Name(), err))
		return
	}
	c.worked()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.health = h
}

// failures ranks connections: 0 works, 1 doesn't.
func (c *connection) failures() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return min(c.fails, 1)
}

func (c *connection) state() MasterState {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := MasterState{Name: c.master.Name(), Health: c.health, Since: c.since, Waiting: int(c.waiting.Load()), InFlight: len(c.slots) + len(c.reads), Unasked: !c.asked}
	if c.err != nil {
		s.Failing, s.Err = c.err.Error(), c.err
	} else {
		s.Silent, s.NewKey = c.hearing.silent(), c.hearing.newKey
	}
	return s
}
