package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	clockCheckInterval = 2 * time.Second
	// remainingClocksTimeout is how long to wait for the other nodes' clock readings once a majority has responded. It
	// is short, so that a node that is down does not delay a new leader.
	remainingClocksTimeout = 50 * time.Millisecond
	// clockAgreementTimeout is how long a new leader waits for a majority to agree on the time. After that, it trusts
	// its own clock.
	clockAgreementTimeout = 5 * time.Second
	// clockAgreementPollInterval is how often a new leader compares clocks while it waits for a majority to agree.
	clockAgreementPollInterval = 500 * time.Millisecond
)

// errClocksDisagree means that enough voters responded, but no majority of them agrees on the time.
var errClocksDisagree = errors.New("no majority of the nodes agrees on the time")

// ClockSkewMonitor compares this node's wall clock with those of the other voters. If this node's clock is wrong, it
// transfers leadership to another node.
type ClockSkewMonitor struct {
	Voters Voters
	Log    *slog.Logger

	problem atomic.Pointer[string] // set while this node remains the leader although its clock is off
}

// Problem returns a warning if this node keeps leading with a clock that may be wrong, and "" otherwise. This happens
// when a leadership transfer fails, or when no majority agrees on the time.
func (c *ClockSkewMonitor) Problem() string {
	if reason := c.problem.Load(); reason != nil {
		return *reason
	}
	return ""
}

// Agreed returns how far this node's clock is ahead of the voters' median. alone is true if this node is the only
// voter. Agreed implements scheduler.ClockComparer.
//
// It fails if no majority agrees on the time, or if this node's clock has a known problem (see
// [ClockSkewMonitor.Problem]).
func (c *ClockSkewMonitor) Agreed(ctx context.Context) (ahead time.Duration, alone bool, err error) {
	others := c.Voters.otherVoters()
	if len(others) == 0 {
		return 0, true, nil
	}
	if reason := c.Problem(); reason != "" {
		return 0, false, errors.New(reason)
	}
	offsets := c.queryClockOffsets(ctx, others, func(map[string]time.Duration) bool { return false })
	ahead, err = offsetFromMedian(append(slices.Collect(maps.Values(offsets)), 0), len(others)+1)
	return ahead, false, err
}

// Offset returns how far this node's clock is ahead of the median of all responding voters, including this node. Unlike
// [ClockSkewMonitor.Agreed], it works even if no majority agrees on the time. ok is false if no other voter responds.
func (c *ClockSkewMonitor) Offset(ctx context.Context) (ahead time.Duration, ok bool) {
	offsets := c.queryClockOffsets(ctx, c.Voters.otherVoters(), func(map[string]time.Duration) bool { return false })
	return -medianOf(append(slices.Collect(maps.Values(offsets)), 0)), len(offsets) > 0
}

// medianOf sorts offsets, which must not be empty, and returns their median.
func medianOf(offsets []time.Duration) time.Duration {
	slices.Sort(offsets)
	return (offsets[(len(offsets)-1)/2] + offsets[len(offsets)/2]) / 2
}

// queryClockOffsets returns how far each other voter's clock is ahead of this node's, by node ID. It returns early once
// the hasEnough callback returns true. After a majority has responded, it waits at most remainingClocksTimeout for the
// rest.
func (c *ClockSkewMonitor) queryClockOffsets(
	ctx context.Context, others []cluster.Member, hasEnough func(map[string]time.Duration) bool,
) map[string]time.Duration {
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	type response struct {
		id string
		Report
	}
	responses := make(chan response, len(others))
	for _, m := range others {
		wg.Go(func() { responses <- response{m.ID, c.Voters.Reports.Query(ctx, m)} })
	}
	offsets := map[string]time.Duration{}
	var deadline <-chan time.Time
	for range others {
		select {
		case resp := <-responses:
			if resp.OK {
				offsets[resp.id] = resp.Ahead
			}
		case <-deadline:
			return offsets
		}
		if hasEnough(offsets) {
			return offsets
		}
		if deadline == nil && len(offsets)+1 > (len(others)+1)/2 {
			deadline = time.After(remainingClocksTimeout)
		}
	}
	return offsets
}

// offsetFromMedian returns how far this node's clock is ahead of the voters' median. Each given offset is a voter's
// clock minus this node's, and the list must include a zero for this node.
//
// It returns errClocksDisagree unless a majority of the voters is close to the median. Without such a majority, there
// is no telling which clock is wrong.
func offsetFromMedian(offsets []time.Duration, voters int) (time.Duration, error) {
	n := len(offsets)
	if n <= voters/2 {
		return 0, fmt.Errorf("compare clocks: %d of %d voters answer", n, voters)
	}
	median := medianOf(offsets)
	near := 0
	for _, offset := range offsets {
		if (offset - median).Abs() <= MaxClockSkew {
			near++
		}
	}
	if near <= voters/2 {
		return 0, fmt.Errorf("%w: %d of %d clocks are within %s of their median",
			errClocksDisagree, near, n, MaxClockSkew)
	}
	return -median, nil
}

// clockComparison is the result of comparing the leader's clock with those of the other voters.
type clockComparison struct {
	skewed    bool          // this node's clock is too far off, or no majority agrees on the time
	ahead     time.Duration // how far this node's clock is ahead of the median
	successor string        // ID of the voter that should take over; empty if no majority agrees
	noQuorum  bool          // no majority of the voters responded
}

// inconclusive reports whether comparing the clocks again might produce a clearer result.
func (r clockComparison) inconclusive() bool { return r.noQuorum || (r.skewed && r.successor == "") }

// evaluateClockSkew decides whether this node's clock is too far off and, if so, which voter should take over. It takes
// the offsets of the other voters' clocks from this node's, by node ID.
func evaluateClockSkew(others map[string]time.Duration, voters int) clockComparison {
	ahead, err := offsetFromMedian(append(slices.Collect(maps.Values(others)), 0), voters)
	switch {
	case errors.Is(err, errClocksDisagree):
		return clockComparison{skewed: true}
	case err != nil:
		return clockComparison{noQuorum: true}
	case ahead.Abs() <= MaxClockSkew:
		return clockComparison{}
	}
	// Pick the voter with the best clock. The voter with the longest log may have a wrong clock too.
	best := slices.MinFunc(slices.Sorted(maps.Keys(others)), func(x, y string) int {
		return cmp.Compare((others[x] + ahead).Abs(), (others[y] + ahead).Abs())
	})
	return clockComparison{skewed: true, ahead: ahead, successor: best}
}

// measureClockSkew compares this node's clock with those of the other voters. It returns as soon as a majority agrees
// with this node's clock, so that a dead node does not delay a new leader.
func (c *ClockSkewMonitor) measureClockSkew(ctx context.Context) clockComparison {
	others := c.Voters.otherVoters()
	voters := len(others) + 1
	majorityAgrees := func(offsets map[string]time.Duration) bool {
		near := 1
		for _, offset := range offsets {
			if offset.Abs() <= MaxClockSkew {
				near++
			}
		}
		return near > voters/2
	}
	offsets := c.queryClockOffsets(ctx, others, majorityAgrees)
	if majorityAgrees(offsets) {
		return clockComparison{}
	}
	return evaluateClockSkew(offsets, voters)
}

// TransferIfSkewed transfers leadership if this node's clock is too far off, and reports whether it did. A new leader
// must call it before making any decision.
//
// If no majority agrees on the time, it gives up after clockAgreementTimeout, so that jobs still start.
func (c *ClockSkewMonitor) TransferIfSkewed(ctx context.Context) (transferred bool) {
	result := c.measureClockSkew(ctx)
	start := time.Now()
	for result.inconclusive() && time.Since(start) < clockAgreementTimeout &&
		sleep.For(ctx, clockAgreementPollInterval) {
		result = c.measureClockSkew(ctx)
	}
	if result.noQuorum && ctx.Err() == nil {
		c.Log.Warn("leading without a majority to confirm the time")
	}
	return c.handleClockSkew(ctx, result)
}

// handleClockSkew transfers leadership if the result shows that this node's clock is too far off, and reports whether
// it did. If no other node can take over, or no majority agrees on the time, this node remains the leader and records a
// problem. Exiting instead would only cause a restart loop.
func (c *ClockSkewMonitor) handleClockSkew(ctx context.Context, result clockComparison) (transferred bool) {
	if !result.skewed {
		c.problem.Store(nil)
		return false
	}
	ahead := result.ahead.Round(time.Millisecond)
	reason := errClocksDisagree.Error() + ": set their clocks"
	if result.successor != "" {
		c.Log.Error("this node's wall clock is off: transferring leadership",
			"by", ahead, "node", c.Voters.Roster.NameOf(result.successor))
		err := c.Voters.transferTo(ctx, result.successor)
		if err == nil {
			return true
		}
		reason = fmt.Sprintf(
			"this node's wall clock is %s ahead of the median of the nodes, and leadership can't be transferred: %v",
			ahead, err)
	}
	if old := c.problem.Swap(&reason); old == nil {
		c.Log.Error("this node is the leader although its wall clock is off", "err", reason)
	}
	return false
}

// Watch checks the leader's clock periodically until ctx ends. It transfers leadership after two bad checks in a row,
// because a single bad check may be due to a slow response.
func (c *ClockSkewMonitor) Watch(ctx context.Context) error {
	defer c.problem.Store(nil)
	for wasSkewed := false; sleep.For(ctx, clockCheckInterval); {
		result := c.measureClockSkew(ctx)
		if result.skewed && !wasSkewed {
			wasSkewed = true
			continue
		}
		wasSkewed = result.skewed
		if c.handleClockSkew(ctx, result) {
			<-ctx.Done() // the cluster cancels ctx after a transfer
		}
	}
	return nil
}
