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
	// stragglerTimeout is how long to wait for the remaining clocks once a majority has responded. It is short, so that
	// a node that is down does not delay a new leader.
	stragglerTimeout = 50 * time.Millisecond
	// takeoverTimeout is how long a new leader waits for a majority to agree on the time before it trusts its own
	// clock.
	takeoverTimeout = 5 * time.Second
	// takeoverPollInterval is how often a new leader compares clocks while it waits for a majority to agree.
	takeoverPollInterval = 500 * time.Millisecond
)

// errNoAgreement means that enough voters responded, but no majority of their clocks is close together.
var errNoAgreement = errors.New("no majority of the nodes agrees on the time")

// Clocks compares this node's wall clock with those of the other voters. It transfers leadership away from this node if
// its clock is off.
type Clocks struct {
	Voters Voters
	Log    *slog.Logger

	problem atomic.Pointer[string] // set while this node remains the leader although its clock is off
}

// Problem explains why this node is still the leader although its clock is off. It returns "" if there is no such
// problem.
func (c *Clocks) Problem() string {
	if reason := c.problem.Load(); reason != nil {
		return *reason
	}
	return ""
}

// Agreed implements scheduler.Clocks. It returns an error while this node remains the leader with a wrong clock because
// no better node can take over.
func (c *Clocks) Agreed(ctx context.Context) (ahead time.Duration, alone bool, err error) {
	others := c.Voters.others()
	if len(others) == 0 {
		return 0, true, nil
	}
	if reason := c.Problem(); reason != "" {
		return 0, false, errors.New(reason)
	}
	offsets := c.queryOffsets(ctx, others, func(map[string]time.Duration) bool { return false })
	ahead, err = offsetFromMedian(append(slices.Collect(maps.Values(offsets)), 0), len(others)+1)
	return ahead, false, err
}

// Offset returns how far this node's clock is ahead of the median of all clocks that respond, including its own. Unlike
// Agreed it needs no majority, so it also works when the clocks disagree. The result known is false if no other voter
// responds.
func (c *Clocks) Offset(ctx context.Context) (ahead time.Duration, known bool) {
	offsets := c.queryOffsets(ctx, c.Voters.others(), func(map[string]time.Duration) bool { return false })
	return -medianOf(append(slices.Collect(maps.Values(offsets)), 0)), len(offsets) > 0
}

// medianOf sorts offsets, which must not be empty, and returns their median.
func medianOf(offsets []time.Duration) time.Duration {
	slices.Sort(offsets)
	return (offsets[(len(offsets)-1)/2] + offsets[len(offsets)/2]) / 2
}

// queryOffsets returns how far each other voter's clock is ahead of this node's, by node ID. It returns early as soon
// as enough returns true, or stragglerTimeout after a majority of the clocks is known.
func (c *Clocks) queryOffsets(
	ctx context.Context, others []cluster.Member, enough func(map[string]time.Duration) bool,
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
		if enough(offsets) {
			return offsets
		}
		if deadline == nil && len(offsets)+1 > (len(others)+1)/2 {
			deadline = time.After(stragglerTimeout)
		}
	}
	return offsets
}

// offsetFromMedian returns how far this node's clock is ahead of the median. The offsets are relative to this node's
// clock and include its own zero offset.
//
// A majority of the voters must be close to the median, because two clocks that are far apart don't show which one is
// wrong. Otherwise it returns errNoAgreement.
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
		return 0, fmt.Errorf("%w: %d of %d clocks are within %s of their median", errNoAgreement, near, n, MaxClockSkew)
	}
	return -median, nil
}

// skewResult is the result of comparing the leader's clock with those of the other voters.
type skewResult struct {
	skewed    bool          // this node's clock is too far off, or no majority agrees on the time
	ahead     time.Duration // how far this node's clock is ahead of the median
	successor string        // ID of the voter that should take over; empty if no majority agrees
	noQuorum  bool          // no majority of the voters responded
}

// inconclusive reports whether comparing the clocks again might produce a clearer result.
func (r skewResult) inconclusive() bool { return r.noQuorum || (r.skewed && r.successor == "") }

// evaluateSkew evaluates this node's clock, given how far the other voters' clocks are ahead of it.
func evaluateSkew(others map[string]time.Duration, voters int) skewResult {
	ahead, err := offsetFromMedian(append(slices.Collect(maps.Values(others)), 0), voters)
	switch {
	case errors.Is(err, errNoAgreement):
		return skewResult{skewed: true}
	case err != nil:
		return skewResult{noQuorum: true}
	case ahead.Abs() <= MaxClockSkew:
		return skewResult{}
	}
	// Pick the voter with the best clock. The voter with the longest log may have a wrong clock too.
	best := slices.MinFunc(slices.Sorted(maps.Keys(others)), func(x, y string) int {
		return cmp.Compare((others[x] + ahead).Abs(), (others[y] + ahead).Abs())
	})
	return skewResult{skewed: true, ahead: ahead, successor: best}
}

// measureSkew compares this node's clock with those of the other voters. It returns as soon as a majority is close to
// this clock, because the median must then be close too. That way a takeover does not wait for a dead node.
func (c *Clocks) measureSkew(ctx context.Context) skewResult {
	others := c.Voters.others()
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
	offsets := c.queryOffsets(ctx, others, majorityAgrees)
	if majorityAgrees(offsets) {
		return skewResult{}
	}
	return evaluateSkew(offsets, voters)
}

// TransferIfSkewed compares clocks before a new leader makes any decision, and transfers leadership if this node's
// clock is too far off. It reports whether it transferred leadership. If no majority responds or agrees, it waits for
// at most takeoverTimeout, because otherwise no job would ever start.
func (c *Clocks) TransferIfSkewed(ctx context.Context) (transferred bool) {
	result := c.measureSkew(ctx)
	start := time.Now()
	for result.inconclusive() && time.Since(start) < takeoverTimeout && sleep.For(ctx, takeoverPollInterval) {
		result = c.measureSkew(ctx)
	}
	if result.noQuorum && ctx.Err() == nil {
		c.Log.Warn("leading without a majority to confirm the time")
	}
	return c.handleSkew(ctx, result)
}

// handleSkew transfers leadership if result shows that this node's clock is too far off, and reports whether it did. If
// no other node can take over, or no majority agrees on the time, this node remains the leader and records a problem.
// It does not exit, because it would then keep restarting and exiting.
func (c *Clocks) handleSkew(ctx context.Context, result skewResult) (transferred bool) {
	if !result.skewed {
		c.problem.Store(nil)
		return false
	}
	ahead := result.ahead.Round(time.Millisecond)
	reason := errNoAgreement.Error() + ": set their clocks"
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
func (c *Clocks) Watch(ctx context.Context) error {
	defer c.problem.Store(nil)
	for wasSkewed := false; sleep.For(ctx, clockCheckInterval); {
		result := c.measureSkew(ctx)
		if result.skewed && !wasSkewed {
			wasSkewed = true
			continue
		}
		wasSkewed = result.skewed
		if c.handleSkew(ctx, result) {
			<-ctx.Done() // the cluster cancels ctx after a transfer
		}
	}
	return nil
}
