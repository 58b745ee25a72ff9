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
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// The leader starts jobs by its own wall clock, so a leader with a wrong clock would start them at the wrong time. It
// therefore asks the other voters for their time, and takes the median of all clocks as the true time. If its own clock
// is more than MaxClockSkew from the median, it transfers leadership to the voter that is closest to the median.
//
// A voter's offset is its time minus this node's time, so this node's own offset is zero. If the median offset is -8s,
// this node is 8s ahead of the median.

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
	// skewedTransferAttempts is how often a new leader with a wrong clock tries to hand over before it leads anyway.
	skewedTransferAttempts = 3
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

// Warning returns a warning if this node is the leader although its clock may be wrong. That happens when a leadership
// transfer fails, or when no majority agrees on the time. Otherwise Warning returns "".
func (c *ClockSkewMonitor) Warning() string {
	if reason := c.problem.Load(); reason != nil {
		return *reason
	}
	return ""
}

// TransferIfSkewed transfers leadership if this node's clock is too far off, and reports whether it did. A new leader
// must call it before making any decision.
func (c *ClockSkewMonitor) TransferIfSkewed(ctx context.Context) (transferred bool) {
	result := c.measureClockSkew(ctx)

	// Measure again until a majority agrees on the time. Give up after a while, because jobs must still start.
	start := time.Now()
	for result.inconclusive() && time.Since(start) < clockAgreementTimeout {
		if !sleep.For(ctx, clockAgreementPollInterval) {
			break
		}
		result = c.measureClockSkew(ctx)
	}

	if result.noQuorum && ctx.Err() == nil {
		c.Log.Warn("leading without a majority to confirm the time")
	}
	// A transfer can fail by chance, and that is no reason to start jobs by a clock that is known to be wrong.
	for range skewedTransferAttempts {
		if c.handleClockSkew(ctx, result) {
			c.problem.Store(nil)
			return true
		}
		if result.successor == "" || !sleep.For(ctx, clockAgreementPollInterval) {
			break
		}
	}
	return false
}

// Watch checks the leader's clock periodically until ctx ends. It transfers leadership if the clock is too far off in
// two consecutive checks.
func (c *ClockSkewMonitor) Watch(ctx context.Context) error {
	defer c.problem.Store(nil)

	wasSkewed := false
	for sleep.For(ctx, clockCheckInterval) {
		result := c.measureClockSkew(ctx)
		isFirstBadCheck := result.skewed && !wasSkewed
		wasSkewed = result.skewed
		if isFirstBadCheck {
			continue // a single bad check may be due to a slow response
		}

		if c.handleClockSkew(ctx, result) {
			<-ctx.Done() // the cluster cancels ctx after a transfer
		}
	}
	return nil
}

// handleClockSkew transfers leadership if the clock comparison shows that this node's clock can't be trusted. If no
// other node can take over, it stores a warning, which [ClockSkewMonitor.Warning] returns.
func (c *ClockSkewMonitor) handleClockSkew(ctx context.Context, result clockComparison) (transferred bool) {
	if !result.skewed {
		c.problem.Store(nil)
		return false
	}

	if result.successor == "" {
		c.setProblem(errClocksDisagree.Error() + ": set their clocks")
		return false
	}

	ahead := result.ahead.Round(time.Millisecond)
	c.Log.Error("this node's wall clock is off: transferring leadership",
		"by", ahead, "node", c.Voters.Roster.NameOf(result.successor))
	if err := c.Voters.transferTo(ctx, result.successor); err != nil {
		c.setProblem(fmt.Sprintf(
			"this node's wall clock is %s ahead of the median of the nodes, and leadership can't be transferred: %v",
			ahead, err))
		return false
	}
	return true
}

// setProblem records why this node is still the leader even though its clock is off. It also logs the reason, unless a
// problem was already recorded. The node keeps running, because exiting would only cause a restart loop.
func (c *ClockSkewMonitor) setProblem(reason string) {
	if old := c.problem.Swap(&reason); old == nil {
		c.Log.Error("this node is the leader although its wall clock is off", "err", reason)
	}
}

// clockComparison is the result of comparing the leader's clock with those of the other voters. The zero value means
// that the leader's clock is fine.
type clockComparison struct {
	skewed    bool          // this node's clock is too far off, or no majority agrees on the time
	ahead     time.Duration // how far this node's clock is ahead of the median; set only with successor
	successor string        // ID of the voter that should take over; empty if no majority agrees
	noQuorum  bool          // no majority of the voters responded
}

// inconclusive reports whether the true time is unknown, because too few voters responded or their clocks disagree.
func (r clockComparison) inconclusive() bool {
	clocksDisagree := r.skewed && r.successor == ""
	return r.noQuorum || clocksDisagree
}

// measureClockSkew compares this node's clock with those of the other voters.
func (c *ClockSkewMonitor) measureClockSkew(ctx context.Context) clockComparison {
	others := c.Voters.otherVoters()
	voters := len(others) + 1
	majorityAgrees := func(offsets map[string]time.Duration) bool {
		agreeing := 1 // this node
		for _, offset := range offsets {
			if offset.Abs() <= MaxClockSkew {
				agreeing++
			}
		}
		return agreeing > voters/2
	}

	// Stop as soon as a majority agrees with this node's clock. A dead node then does not delay a new leader.
	offsets := c.queryClockOffsets(ctx, others, majorityAgrees)
	if majorityAgrees(offsets) {
		return clockComparison{}
	}
	return evaluateClockSkew(offsets, voters)
}

// evaluateClockSkew decides whether this node's clock is too far off and, if so, which voter should take over as
// leader.
//
// The offsets map holds the clock offset of every other voter that responded, by node ID. The voters argument is the
// total number of voters, including this node.
func evaluateClockSkew(offsets map[string]time.Duration, voters int) clockComparison {
	ahead, err := aheadOfMedian(clockOffsetsIncludingSelf(offsets), voters)
	switch {
	case errors.Is(err, errClocksDisagree):
		return clockComparison{skewed: true}
	case err != nil:
		return clockComparison{noQuorum: true}
	case ahead.Abs() <= MaxClockSkew:
		return clockComparison{}
	}

	// Pick the voter with the best clock, not the one with the longest log, whose clock may be wrong too.
	medianOffset := -ahead
	distanceFromMedian := func(id string) time.Duration { return (offsets[id] - medianOffset).Abs() }
	ids := slices.Sorted(maps.Keys(offsets))
	best := slices.MinFunc(ids, func(x, y string) int {
		return cmp.Compare(distanceFromMedian(x), distanceFromMedian(y))
	})
	return clockComparison{skewed: true, ahead: ahead, successor: best}
}

// OffsetFromMajority returns how far this node's clock is ahead of the median of the voters' clocks. It returns an
// error if no majority agrees on the time, or if [ClockSkewMonitor.Warning] reports a problem. If this node is the only
// voter, it returns alone = true.
//
// OffsetFromMajority implements scheduler.ClockComparer.
func (c *ClockSkewMonitor) OffsetFromMajority(ctx context.Context) (ahead time.Duration, alone bool, err error) {
	others := c.Voters.otherVoters()
	if len(others) == 0 {
		return 0, true, nil
	}
	if reason := c.Warning(); reason != "" {
		return 0, false, errors.New(reason)
	}

	offsets := c.queryClockOffsets(ctx, others, neverStopEarly)
	ahead, err = aheadOfMedian(clockOffsetsIncludingSelf(offsets), len(others)+1)
	return ahead, false, err
}

// Offset returns how far this node's clock is ahead of the median of the voters' clocks. Unlike
// [ClockSkewMonitor.OffsetFromMajority], it works even if no majority agrees on the time. ok is false if no other voter
// responds.
func (c *ClockSkewMonitor) Offset(ctx context.Context) (ahead time.Duration, ok bool) {
	offsets := c.queryClockOffsets(ctx, c.Voters.otherVoters(), neverStopEarly)
	medianOffset := medianOf(clockOffsetsIncludingSelf(offsets))
	return -medianOffset, len(offsets) > 0
}

// queryClockOffsets asks the other voters for their time, and returns their offsets by node ID. Voters that don't
// respond in time are omitted.
//
// The stopEarly function is called after each response, with the offsets so far. It can return true to end the wait.
func (c *ClockSkewMonitor) queryClockOffsets(
	ctx context.Context, others []cluster.Member, stopEarly func(map[string]time.Duration) bool,
) map[string]time.Duration {
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()

	type response struct {
		id string
		StatusResult
	}
	responses := make(chan response, len(others))
	for _, m := range others {
		wg.Go(func() { responses <- response{m.ID, c.Voters.Reports.Query(ctx, m)} })
	}

	voters := len(others) + 1
	offsets := map[string]time.Duration{}
	var deadline <-chan time.Time // nil until a majority has responded
	for range others {
		select {
		case resp := <-responses:
			if resp.Responded {
				offsets[resp.id] = resp.ClockAhead
			}
		case <-deadline:
			return offsets
		}
		if stopEarly(offsets) {
			return offsets
		}

		// Once a majority has responded, wait only briefly for the rest.
		responded := len(offsets) + 1 // including this node
		if deadline == nil && responded > voters/2 {
			deadline = time.After(remainingClocksTimeout)
		}
	}
	return offsets
}

func neverStopEarly(map[string]time.Duration) bool { return false }

// clockOffsetsIncludingSelf returns the other voters' offsets as a list, and adds a zero for this node.
func clockOffsetsIncludingSelf(others map[string]time.Duration) []time.Duration {
	return append(slices.Collect(maps.Values(others)), 0)
}

// aheadOfMedian returns how far this node's clock is ahead of the median of the Raft voters' clocks. It returns an
// error unless a majority of the clocks are close to the median. The offsets slice must include an entry for this node.
func aheadOfMedian(offsets []time.Duration, voters int) (time.Duration, error) {
	n := len(offsets)
	if n <= voters/2 {
		return 0, fmt.Errorf("compare clocks: %d of %d voters answer", n, voters)
	}

	// Unless a majority is close to the median, there is no telling which clocks are wrong.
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

// medianOf sorts offsets, which must not be empty, and returns their median.
func medianOf(offsets []time.Duration) time.Duration {
	slices.Sort(offsets)
	return (offsets[(len(offsets)-1)/2] + offsets[len(offsets)/2]) / 2
}
