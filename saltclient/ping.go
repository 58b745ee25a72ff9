package saltclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	// pingFallbackDelay is the wait before an unanswered ping is repeated through all masters. The first attempt uses
	// only each machine's preferred master.
	pingFallbackDelay = 2 * time.Second
	// pingIdleTimeout is the longest wait for the next reply when a run pings its machines. After that, the remaining
	// machines count as down. Even a minion on a busy host replies faster.
	pingIdleTimeout = 5 * time.Second
	// pingTimeout is the longest time that a run waits for ping replies. It does not include the time to match the
	// target.
	pingTimeout = 15 * time.Second
)

// Ping returns the machines that reply to a ping. It pings each machine through its preferred master first, and through
// all masters if there is no reply within pingFallbackDelay. It returns when all machines have replied or at ctx's
// deadline. An error means that no master could send the ping.
func (m *Masters) Ping(ctx context.Context, machines []string) ([]string, error) {
	return m.pingAndRecordMissedReplies(ctx, machines, nil)
}

// pingAndRecordMissedReplies pings machines and records in the launch history which of them did not reply.
func (m *Masters) pingAndRecordMissedReplies(
	ctx context.Context, machines []string, answered func(machine string),
) ([]string, error) {
	up, err := m.ping(ctx, machines, TargetExpression{}, 0, answered)
	if err == nil {
		m.history.recordPing(machines, up)
	}
	return up, err
}

// PingEach is like Ping, but calls answered for each machine as it replies. It implements scheduler.StreamingPinger.
func (m *Masters) PingEach(ctx context.Context, machines []string, answered func(machine string)) error {
	_, err := m.pingAndRecordMissedReplies(ctx, machines, answered)
	return err
}

// findUpMachines pings the given machines, and returns those that are up. neededCount is how many machines the job
// needs, or 0 for all.
//
// Some machines can't be pinged, because all their masters are failing. If too few machines are up, these machines fill
// the gap and are reported as up too. The run then waits for a master to recover.
func (m *Masters) findUpMachines(
	ctx context.Context, machines []string, filter TargetExpression, found mergedTargetMatch, neededCount int,
) (map[string]bool, error) {
	if neededCount == 0 && filter.minionDataMatchTerms() != nil {
		// A machine whose own data does not match must not count as down. It reports the mismatch at launch.
		filter = TargetExpression{}
	}
	start := time.Now()
	pingCtx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	answered, err := m.ping(pingCtx, machines, filter, pingIdleTimeout, nil)
	if err != nil {
		return nil, err
	}
	// A machine that had no time to reply must not count as down.
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		return nil, fmt.Errorf("ping minions: %w", context.DeadlineExceeded)
	}
	up := stringSet(answered)
	reachable := found.minionsOnWorkingMasters()
	// A busy minion replies late, but a recent wrapper connection for another launch also proves that it is up.
	for _, id := range machines {
		if m.history.wrapperSeenSince(id, start.Add(-pingIdleTimeout)) {
			up[id] = true
		}
	}
	for _, id := range machines {
		if !reachable[id] && (neededCount == 0 || len(up) < neededCount) {
			up[id] = true
		}
	}
	return up, nil
}

// ping returns the machines that reply to a ping. The last three arguments are optional:
//   - filter restricts the ping to matching machines.
//   - idleTimeout limits the wait between two replies. It starts over when the ping is retried through all masters.
//   - onReply is called once for each machine that replies.
func (m *Masters) ping(
	ctx context.Context,
	machines []string,
	filter TargetExpression,
	idleTimeout time.Duration,
	onReply func(machine string),
) ([]string, error) {
	conns := m.connectionsHealthyFirst()
	if len(conns) == 0 {
		return nil, errNoMaster
	}
	ctx, cancel := context.WithCancel(ctx)
	collector := &pingCollector{
		up:          make(map[string]bool, len(machines)),
		total:       len(machines),
		filter:      filter,
		idleTimeout: idleTimeout,
		onReply:     onReply,
		cancel:      cancel,
	}
	var wg sync.WaitGroup
	for c, group := range groupMachinesByConnection(m.preferredMasterLookup(conns), conns, 0, machines) {
		wg.Go(func() { collector.pingViaMaster(ctx, c, group) })
	}
	if len(conns) > 1 {
		wg.Go(func() {
			if !sleep.For(ctx, pingFallbackDelay) {
				return
			}
			unanswered := collector.unanswered(machines)
			collector.resetIdleTimer() // machines that are only reached now get as much time as the others had
			for _, c := range conns {
				wg.Go(func() { collector.pingViaMaster(ctx, c, unanswered) })
			}
		})
	}
	wg.Wait()
	cancel()
	return collector.respondingMachines(machines)
}

// pingCollector collects the replies to one ping, which may use several masters.
type pingCollector struct {
	total       int
	filter      TargetExpression // expression that the machines must match; ignored if its Type is empty
	idleTimeout time.Duration
	onReply     func(machine string) // may be nil
	cancel      context.CancelFunc

	mu        sync.Mutex // guards the fields below
	up        map[string]bool
	idleTimer *time.Timer // calls cancel after idleTimeout; nil until the first reply
	// sent is true once a master has completed the ping or delivered a reply.
	sent bool
	errs []error
}

// pingViaMaster pings machines through one master. Missing replies are not an error, because machines may be down.
func (p *pingCollector) pingViaMaster(ctx context.Context, c *masterConnection, machines []string) {
	timeout := masterCallTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	ping := Ping{Minions: machines, By: p.filter, Most: 2*len(machines) > p.total, Quiet: p.idleTimeout}
	err := c.ping(ctx, timeout, ping, p.handleReply)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.sent = true
	} else {
		p.errs = append(p.errs, err)
	}
}

func (p *pingCollector) handleReply(machine string) {
	if p.recordReply(machine) && p.onReply != nil {
		p.onReply(machine)
	}
}

// recordReply marks machine as up, and reports whether this is its first reply.
func (p *pingCollector) recordReply(machine string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent = true
	if p.up[machine] {
		return false
	}
	p.up[machine] = true
	if len(p.up) == p.total {
		p.cancel()
		return true
	}
	if p.idleTimeout == 0 {
		return true
	}
	if p.idleTimer == nil {
		p.idleTimer = time.AfterFunc(p.idleTimeout, p.cancel)
	} else {
		p.idleTimer.Reset(p.idleTimeout)
	}
	return true
}

// resetIdleTimer restarts the timer that ends the ping when no more replies arrive. It does nothing if the timer has
// not started, or if all machines have replied.
func (p *pingCollector) resetIdleTimer() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.idleTimer != nil && len(p.up) < p.total {
		p.idleTimer.Reset(p.idleTimeout)
	}
}

func (p *pingCollector) unanswered(machines []string) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return p.up[m] })
}

func (p *pingCollector) respondingMachines(machines []string) ([]string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.idleTimer != nil {
		p.idleTimer.Stop()
	}
	if !p.sent {
		return nil, errors.Join(p.errs...)
	}
	return slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !p.up[m] }), nil
}

// collectPingReplies pings through a single master and returns the minions that replied. It returns when all have
// replied, when no further reply has arrived within the [Ping.Quiet] duration, or when ctx is done.
func collectPingReplies(ctx context.Context, m Master, ping Ping) ([]string, error) {
	pingCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	collector := &pingCollector{
		up: make(map[string]bool, len(ping.Minions)), total: len(ping.Minions), idleTimeout: ping.Quiet, cancel: cancel,
	}
	err := m.Ping(pingCtx, ping, collector.handleReply)
	if pingCtx.Err() != nil && ctx.Err() == nil { // the collector ended the ping, which is not an error
		err = nil
	}
	up, _ := collector.respondingMachines(ping.Minions) // err already shows whether the ping was sent
	return up, err
}
