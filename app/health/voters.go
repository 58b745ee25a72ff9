package health

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
)

// Voters provides access to the other voting members, to which a leader can transfer leadership.
type Voters struct {
	Reports NodeReportExchange
	Roster  commit.NodeDirectory
}

func (v Voters) otherVoters() []cluster.Member {
	return slices.DeleteFunc(v.Reports.node.Members(), func(m cluster.Member) bool { return m.Self || !m.Voter })
}

// transferTo transfers leadership to a voter. Losing leadership in some other way also counts as success.
func (v Voters) transferTo(ctx context.Context, id string) error {
	err := v.Reports.node.TransferTo(ctx, id)
	lostLeadership := errors.Is(err, cluster.ErrNotLeader) || ctx.Err() != nil
	if lostLeadership {
		return nil
	}
	return err
}

// pickNextLeader picks a voter to take over from this node as leader: of those that isSuitable accepts, the one with
// the most free disk space. Voters with low disk space or a wrong clock don't qualify. It returns "" if none does.
func (v Voters) pickNextLeader(ctx context.Context, isSuitable func(*HostReport) bool) (id string) {
	others := v.otherVoters()
	// A voter's status says whether it responded in time (OK), and how far its clock is ahead of this node's
	// (ClockAhead).
	statuses := v.Reports.QueryAll(ctx, others)

	// The median of the voters' clocks counts as the correct time.
	offsets := []time.Duration{0} // this node's own offset
	for _, status := range statuses {
		if status.Responded {
			offsets = append(offsets, status.ClockAhead)
		}
	}
	voterCount := len(others) + 1
	selfAheadOfMedian, err := aheadOfMedian(offsets, voterCount)
	if err != nil {
		return "" // no majority of the voters agrees on the time
	}

	maxFree := uint64(0)
	for otherID, host := range v.Reports.QueryHostReports(ctx, others) {
		// A voter with a wrong clock would only transfer leadership back.
		status := statuses[otherID]
		otherAheadOfMedian := status.ClockAhead + selfAheadOfMedian
		if !status.Responded || otherAheadOfMedian.Abs() > MaxClockSkew {
			continue
		}
		free, capacity := host.DiskFree, host.DiskTotal
		if hasAmpleSpace(free, capacity) && free > maxFree && isSuitable(&host) {
			id, maxFree = otherID, free
		}
	}
	return id
}
