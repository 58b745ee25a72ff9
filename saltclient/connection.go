package saltclient

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"
)

// A masterConnection wraps one Master, and is the way to publish, ping or query through it. Each of these calls first
// waits for the master's load limits (see connection_limits.go). Its outcome then updates the master's health (see
// connection_health.go), which decides which masters are tried first.

// masterConnection tracks the state of one master and enforces its Limits.
type masterConnection struct {
	publishSlots chan struct{} // semaphore for publishes
	// querySlots is the semaphore for queries. It is separate so that the key lookups of a thousand wrappers don't
	// delay a launch.
	querySlots     chan struct{}
	publishLimiter *rate.Limiter // limits publishes per second
	byteLimiter    *rate.Limiter // limits the bytes per second that the master sends to minions
	keys           keyCache      // used only if the master is a bulkKeyReader

	lastMatches targetMatchCache
	// expansions holds the last MatchResult.Expanded of each expression with nodegroups, or nil if it was rejected.
	expansions targetMatchCache
	matchGroup singleflight.Group // deduplicates concurrent matches of one expression

	batcher launchBatcher

	// waitingCalls is the number of calls now waiting because of Limits. waitedNanos is the total wait of all calls.
	waitingCalls, waitedNanos atomic.Int64

	mu            sync.Mutex // guards the fields below
	master        Master
	isOnlyMaster  bool          // there is no other master to switch to
	failing       chan struct{} // closed while the master is failing
	health        Health        // result of the last successful health check
	failureCount  int           // consecutive failures
	err           error         // the last failure; nil while the master works
	stateSince    time.Time     // when the master last started or stopped failing
	loggedFailing bool          // the last log message reported the master as failing
	fingerprints  keyFingerprintCache
	reachability  minionReachability
	contacted     bool // a success or a failure has been recorded
	counts        callMetrics
	keylessSince  time.Time // since when the master has had no accepted keys, or zero
}

func newMasterConnection(limits Limits) *masterConnection {
	publishBurst := max(1, int(limits.PublishesPerSecond/2)) // half a second's worth
	c := &masterConnection{
		publishSlots:   make(chan struct{}, limits.InFlight),
		querySlots:     make(chan struct{}, limits.InFlight),
		stateSince:     time.Now(),
		publishLimiter: rate.NewLimiter(rate.Limit(limits.PublishesPerSecond), publishBurst),
		byteLimiter:    rate.NewLimiter(rate.Limit(limits.BytesPerSecond), limits.BytesPerSecond),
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
	const publishedBytes = 0 // a query sends nothing to minions
	if err := c.waitForLoadLimits(ctx, c.querySlots, publishedBytes); err != nil {
		return result, err
	}
	defer func() { <-c.querySlots }() // release the slot that waitForLoadLimits took

	err = c.callAndTrackHealth(ctx, timeout, publishedBytes, func(ctx context.Context) (err error) {
		result, err = query(ctx, c.getMaster())
		return err
	})
	return result, err
}

// publishDeadlineMargin is the time reserved for the master to respond when a Salt job is published. A job is not
// published if its deadline is closer than this. A healthy master responds faster.
const publishDeadlineMargin = 100 * time.Millisecond

// grainsTargetPublishTimeout is the timeout for publishing a Salt job that selects minions by grains or pillar.
// Publishing such a job is slow, because the master scans the data of all minions. The timeout is still short enough
// that the caller can try another master.
const grainsTargetPublishTimeout = 15 * time.Second

// publish sends a Salt job through this master once the load limits allow it, and returns the minions that the master
// expects to run the job. It sends nothing if the job's deadline is too close by then.
func (c *masterConnection) publish(ctx context.Context, p *Publication) (minions []string, err error) {
	size := p.size() // for one minion; the load limits count the broadcast to all of them

	// Stop waiting shortly before the job's deadline, to leave the master time to respond.
	waitCtx := ctx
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
	if p.Target.dependsOnMinionData() {
		timeout = grainsTargetPublishTimeout
	}
	err = c.callAndTrackHealth(ctx, timeout, size, func(ctx context.Context) (err error) {
		minions, err = c.getMaster().Publish(ctx, p)
		return err
	})
	return minions, err
}

// ping pings minions through this master, and calls answered for each one that replies. It returns when all have
// replied or the timeout has passed.
func (c *masterConnection) ping(
	ctx context.Context, timeout time.Duration, ping Ping, answered func(machine string),
) error {
	size, broadcastSize := 0, 0
	for _, target := range ping.splitIntoSaltTargets() {
		p := &Publication{Target: target}
		size += p.size()
		broadcastSize += c.estimateBroadcastBytes(p)
	}

	// Pings don't count toward the limit on concurrent publishes. A ping to a machine that is down waits for a long
	// time, so a few such pings would block every launch.
	var noSlots chan struct{}
	if err := c.waitForLoadLimits(ctx, noSlots, broadcastSize); err != nil {
		return err
	}

	var hasReply atomic.Bool
	onReply := func(machine string) {
		hasReply.Store(true)
		c.recordMinionReply()
		answered(machine)
	}
	err := c.callAndTrackHealth(ctx, timeout, size, func(ctx context.Context) error {
		return c.getMaster().Ping(ctx, ping, onReply)
	})
	if callerStoppedWaiting := hasReply.Load() && ctx.Err() != nil; callerStoppedWaiting {
		err = nil
	}
	return err
}
