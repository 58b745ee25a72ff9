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

// Limits restricts the load on each master. A zero field selects the default.
type Limits struct {
	// Publishes is the maximum number of publishes per second. The default of 200 is twice the capacity of a master
	// with two cores.
	Publishes float64
	// Bytes is the maximum number of bytes per second sent to minions. The default of 1 GiB fills a 10 Gbit/s link.
	Bytes int
	// InFlight is the maximum number of concurrent publishes. The same limit applies separately to other requests. The
	// default is 8.
	InFlight int
}

func (limits Limits) withDefaults() Limits {
	return Limits{
		Publishes: cmp.Or(limits.Publishes, 200),
		Bytes:     cmp.Or(limits.Bytes, 1<<30),
		InFlight:  cmp.Or(limits.InFlight, 8),
	}
}

// MasterState is the status of a master as shown to operators.
type MasterState struct {
	Name     string
	Health   Health    // from the last successful health check; zero before the first
	Failing  string    // text of Err; empty if the master works
	Err      error     // wraps one of this package's error classes; nil if the master works
	Unasked  bool      // the master has neither succeeded nor failed yet
	Silent   bool      // the master works, but no minion replies through it; only the leader checks this
	NewKey   bool      // the master's own key has changed since a minion last replied
	Since    time.Time // when the master last started or stopped failing
	Waiting  int       // number of calls that are waiting because of Limits
	InFlight int
}

// masterConnection tracks the state of one master and enforces its Limits.
type masterConnection struct {
	publishSlots chan struct{} // semaphore for publishes
	// querySlots is the semaphore for all other requests. It is separate so that the key lookups of a thousand wrappers
	// don't delay a launch.
	querySlots     chan struct{}
	publishLimiter *rate.Limiter
	byteLimiter    *rate.Limiter
	keys           keyCache // used only if the master is a bulkKeyReader

	lastMatches targetMatchCache
	matchGroup  singleflight.Group // deduplicates concurrent matches of one expression

	batcher launchBatcher

	// waitingCalls is the number of calls now waiting because of Limits. waitedNanos is the total wait of all calls.
	waitingCalls, waitedNanos atomic.Int64

	mu            sync.Mutex // guards the fields below
	master        Master
	isOnlyMaster  bool
	failing       chan struct{} // closed while the master is failing
	health        Health
	failureCount  int // consecutive failures
	err           error
	stateSince    time.Time
	loggedFailing bool // the last log message reported the master as failing
	fingerprints  keyFingerprintCache
	reachability  minionReachability
	contacted     bool // a success or a failure has been recorded
	counts        callMetrics
}

// callMetrics holds the totals for a connection's metrics.
type callMetrics struct {
	publishes, failedPublishes float64
	queries, failedQueries     float64 // all calls other than publishes
	publishedBytes             float64
}

func newMasterConnection(limits Limits) *masterConnection {
	c := &masterConnection{
		publishSlots:   make(chan struct{}, limits.InFlight),
		querySlots:     make(chan struct{}, limits.InFlight),
		stateSince:     time.Now(),
		publishLimiter: rate.NewLimiter(rate.Limit(limits.Publishes), max(1, int(limits.Publishes/2))),
		byteLimiter:    rate.NewLimiter(rate.Limit(limits.Bytes), limits.Bytes),
		failing:        make(chan struct{}),
	}
	c.keys.read = c.readKeys
	return c
}

func (c *masterConnection) getMaster() Master {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.master
}

func (c *masterConnection) setMaster(m Master, isOnlyMaster bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.master, c.isOnlyMaster = m, isOnlyMaster
}

// queryMaster runs a query against a connection's master, subject to the connection's load limits and the given
// timeout. It may return a partial result together with an error.
func queryMaster[T any](
	ctx context.Context, c *masterConnection, timeout time.Duration, query func(context.Context, Master) (T, error),
) (result T, err error) {
	if err := c.waitForLoadLimits(ctx, c.querySlots, 0); err != nil {
		return result, err
	}
	defer func() { <-c.querySlots }()
	err = c.callAndTrackHealth(ctx, timeout, 0, func(ctx context.Context) (err error) {
		result, err = query(ctx, c.getMaster())
		return err
	})
	return result, err
}

// publishDeadlineMargin is the time reserved for the master to respond to a publish. A Salt job is not sent if its
// deadline is closer than this. A healthy master needs less.
const publishDeadlineMargin = 100 * time.Millisecond

// grainsTargetPublishTimeout is the timeout for publishing a Salt job that selects minions by grains or pillar. This is
// slow, because the master scans the data of all minions. The value still leaves time to try another master in the same
// launch attempt.
const grainsTargetPublishTimeout = 15 * time.Second

// publish publishes a Salt job through this master, after waiting for the load limits to allow it. It sends nothing if
// too little time is then left before the job's deadline.
func (c *masterConnection) publish(ctx context.Context, p *Publication) (minions []string, err error) {
	size, waitCtx := p.size(), ctx
	if !p.Deadline.IsZero() {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithDeadline(ctx, p.Deadline.Add(-publishDeadlineMargin))
		defer cancel()
	}
	if err := c.waitForLoadLimits(waitCtx, c.publishSlots, c.estimateBroadcastBytes(p)); err != nil {
		return nil, err
	}
	defer func() { <-c.publishSlots }()
	timeout := masterCallTimeout
	if p.Target.minionDataMatchTerms() != nil {
		timeout = grainsTargetPublishTimeout
	}
	err = c.callAndTrackHealth(ctx, timeout, size, func(ctx context.Context) (err error) {
		minions, err = c.getMaster().Publish(ctx, p)
		return err
	})
	return minions, err
}

// ping pings minions until they reply or the timeout passes. Pings don't count toward the limit on concurrent
// publishes. A ping to a machine that is down waits for a long time, so a few such pings would otherwise block every
// launch.
func (c *masterConnection) ping(
	ctx context.Context, timeout time.Duration, ping Ping, answered func(machine string),
) error {
	size, broadcastSize := 0, 0
	for _, target := range ping.splitIntoSaltTargets() {
		p := &Publication{Target: target}
		size += p.size()
		broadcastSize += c.estimateBroadcastBytes(p)
	}
	if err := c.waitForLoadLimits(ctx, nil, broadcastSize); err != nil {
		return err
	}
	onReply := func(machine string) {
		c.recordMinionReply()
		answered(machine)
	}
	return c.callAndTrackHealth(ctx, timeout, size, func(ctx context.Context) error {
		return c.getMaster().Ping(ctx, ping, onReply)
	})
}

// callAndTrackHealth runs f with a timeout, and updates the master's health from the result. publishedBytes is the size
// of the Salt job that f publishes, or 0 if it publishes none.
//
// After a failure, only a successful publish or health check marks the master as healthy again. Other calls prove
// nothing, because many are served from files even if the master is down.
func (c *masterConnection) callAndTrackHealth(
	ctx context.Context, timeout time.Duration, publishedBytes int, f func(context.Context) error,
) error {
	callCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := f(callCtx)
	c.countCall(publishedBytes, err)
	if indicatesHealthyMaster(err) && publishedBytes > 0 {
		c.recordSuccess()
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, context.DeadlineExceeded) && callCtx.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w within %s", ErrOutcomeUnknown, timeout)
	}
	err = fmt.Errorf("%s: %w", c.getMaster().Name(), err)
	if indicatesHealthyMaster(err) {
		return err
	}
	if ctx.Err() != nil {
		return err // the caller gave up, so the error is not the master's fault
	}
	if publishedBytes == 0 && errors.Is(err, ErrDenied) {
		return err // a master that denies a query may still allow publishes
	}
	c.recordFailure(err)
	return err
}

// estimateBroadcastBytes estimates the total number of bytes that the master sends to minions when it publishes p.
// Normally, all of its minions receive p, even those that don't match the target. If the target is a list and Salt's
// zmq_filtering option is on, only the listed minions do.
func (c *masterConnection) estimateBroadcastBytes(p *Publication) int {
	health := c.state().Health
	receivers := health.Minions
	if health.Filtered && p.Target.Type == "list" {
		receivers = len(p.Target.Text)
	}
	return p.size() * max(1, receivers)
}

// waitForLoadLimits blocks until the connection's load limits allow another call, and records the wait for metrics. Its
// error wraps ErrUnreachable.
func (c *masterConnection) waitForLoadLimits(ctx context.Context, slots chan struct{}, broadcastSize int) error {
	start := time.Now()
	c.waitingCalls.Add(1)
	err := c.acquireCallQuota(ctx, slots, broadcastSize)
	c.waitingCalls.Add(-1)
	c.waitedNanos.Add(int64(time.Since(start)))
	if err != nil {
		return fmt.Errorf("%w: wait for %s: %w", ErrUnreachable, c.getMaster().Name(), err)
	}
	return nil
}

// acquireCallQuota blocks until the master's load limits allow another call. It waits for the rate limiters if
// broadcastSize is positive. It then takes a slot in the semaphore, unless the semaphore is nil.
func (c *masterConnection) acquireCallQuota(
	ctx context.Context, semaphore chan struct{}, broadcastSize int,
) error {
	var failing <-chan struct{} // nil for queries, which are served from files even if the master is down
	if broadcastSize > 0 {
		failing = c.masterFailedChan()
		if err := c.publishLimiter.Wait(ctx); err != nil {
			return err
		}
		if err := c.byteLimiter.WaitN(ctx, min(broadcastSize, c.byteLimiter.Burst())); err != nil {
			return err
		}
	}
	if semaphore == nil {
		return nil
	}
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-failing:
		return errMasterFailed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// errMasterFailed is returned when a master starts failing while a publish is waiting for a slot.
var errMasterFailed = errors.New("the master started failing while the request was queued")

// masterFailedChan returns a channel that is closed when the master starts failing, so that waiting callers can switch
// to another master. It returns nil if the master is already failing, or if there is no other master.
func (c *masterConnection) masterFailedChan() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isOnlyMaster || c.failureCount > 0 {
		return nil
	}
	return c.failing
}

// indicatesHealthyMaster reports whether err is nil or an error that a healthy master can return.
func indicatesHealthyMaster(err error) bool {
	return err == nil || errors.Is(err, ErrNoKey) || errors.Is(err, ErrExpression)
}

// countCall updates the metrics for one call. publishedBytes is 0 unless the call was a publish.
func (c *masterConnection) countCall(publishedBytes int, err error) {
	failed := 0.0
	if !indicatesHealthyMaster(err) {
		failed = 1
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if publishedBytes == 0 {
		c.counts.queries++
		c.counts.failedQueries += failed
		return
	}
	c.counts.publishes++
	c.counts.failedPublishes += failed
	c.counts.publishedBytes += float64(publishedBytes)
}

func (c *masterConnection) recordSuccess() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failureCount > 0 {
		c.stateSince = time.Now()
		c.failing = make(chan struct{})
	}
	c.failureCount = 0
	c.err = nil
	c.contacted = true
}

// recordFailure marks the master as failing with err.
func (c *masterConnection) recordFailure(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failureCount == 0 {
		c.stateSince = time.Now()
		close(c.failing)
	}
	c.failureCount++
	c.err, c.contacted = err, true
}

// updateLastLoggedHealth stores whether the master is failing, and reports whether the stored value changed. This lets
// the caller log each change of health only once.
func (c *masterConnection) updateLastLoggedHealth(failing bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	changed := failing != c.loggedFailing
	c.loggedFailing = failing
	return changed
}

// recordHealthCheck updates the master's state from the result of a health check.
func (c *masterConnection) recordHealthCheck(health Health, err error) {
	if err != nil {
		c.recordFailure(fmt.Errorf("%s: %w", c.getMaster().Name(), err))
		return
	}
	c.recordSuccess()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.health = health
}

// healthSortKey returns 0 if the master works and 1 if it is failing. It is the sort key for connections.
func (c *masterConnection) healthSortKey() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return min(c.failureCount, 1)
}

func (c *masterConnection) state() MasterState {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := MasterState{
		Name:     c.master.Name(),
		Health:   c.health,
		Since:    c.stateSince,
		Waiting:  int(c.waitingCalls.Load()),
		InFlight: len(c.publishSlots) + len(c.querySlots),
		Unasked:  !c.contacted,
	}
	if c.err != nil {
		state.Failing = c.err.Error()
		state.Err = c.err
	} else {
		state.Silent = c.reachability.allMinionsUnreachable()
		state.NewKey = c.reachability.masterKeyChanged
	}
	return state
}
