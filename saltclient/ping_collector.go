package saltclient

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// pingCollector collects the replies to one ping, which may use several masters. It ends the ping once all machines
// have replied, or once the idle timeout has passed since the last reply.
type pingCollector struct {
	pingOptions
	total   int                   // number of machines that are pinged
	cancel  context.CancelFunc    // ends the ping on all masters
	history *launchRoutingHistory // needed only by pingViaMaster

	mu        sync.Mutex      // guards the fields below
	up        map[string]bool // machines that have replied
	repliedAt time.Time       // when the last of them did
	idleTimer *time.Timer     // calls cancel after idleTimeout; nil until the first reply
	// sent is true once a master has completed the ping.
	sent bool
	errs []error
}

// pingViaMaster pings machines through one master. Missing replies are not an error, because machines may be down.
func (p *pingCollector) pingViaMaster(ctx context.Context, c *masterConnection, machines []string) {
	timeout := masterCallTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}

	// For a majority of the machines, the master may target the filter expression instead of listing them.
	isMajority := 2*len(machines) > p.total
	ping := Ping{Minions: machines, Filter: p.filter, CoversMostMatches: isMajority, IdleTimeout: p.idleTimeout}
	err := c.ping(ctx, timeout, ping, func(machine string) {
		p.history.recordPingReply(machine, c.getMaster().Name())
		p.handleReply(machine)
	})

	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.sent = true
	} else {
		p.errs = append(p.errs, err)
	}
}

func (p *pingCollector) handleReply(machine string) {
	isFirst := p.recordReply(machine)
	if isFirst && p.onReply != nil {
		p.onReply(machine)
	}
}

// recordReply marks machine as up, and reports whether this is its first reply.
func (p *pingCollector) recordReply(machine string) (isFirst bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.up[machine] {
		return false
	}
	p.up[machine] = true
	p.repliedAt = time.Now()
	if len(p.up) == p.total {
		p.cancel()
		return true
	}

	// Start or restart the idle timer.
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

// isSaltBusy reports whether a reply has just arrived, or a large ping still awaits its first.
func (p *pingCollector) isSaltBusy() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	awaitsFirstReply := len(p.up) == 0 && len(p.errs) == 0
	return time.Since(p.repliedAt) < recentReplyAge || (awaitsFirstReply && p.total > maxSmallPingSize)
}

// unanswered returns the machines that have not replied yet.
func (p *pingCollector) unanswered(machines []string) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return p.up[m] })
}

// respondingMachines returns the machines that replied to the ping. If no master completed it, the others may be up
// too, and it also returns an error. It stops the idle timer.
func (p *pingCollector) respondingMachines(machines []string) ([]string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.idleTimer != nil {
		p.idleTimer.Stop()
	}
	up := slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !p.up[m] })
	if !p.sent {
		return up, errors.Join(p.errs...)
	}
	return up, nil
}
