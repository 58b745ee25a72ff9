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

// pickNextLeaderByFreeSpace picks the voter with the most free disk space to take over from this node as leader. Voters
// with low disk space or a wrong clock don't qualify. It returns "" if no other voter qualifies.
func (v Voters) pickNextLeaderByFreeSpace(ctx context.Context) (id string) {
	others := v.otherVoters()
	reports := v.Reports.QueryAll(ctx, others)

	// The median of the voters' clocks counts as the correct time.
	offsets := []time.Duration{0} // this node's own offset
	for _, report := range reports {
		if report.OK {
			offsets = append(offsets, report.Ahead)
		}
	}
	ownSkew, err := offsetFromMedian(offsets, len(others)+1)
	if err != nil {
		return ""
	}

	maxFree := uint64(0)
	for otherID, host := range v.Reports.QueryHostReports(ctx, others) {
		// A voter with a wrong clock would only transfer leadership back.
		report := reports[otherID]
		skew := report.Ahead + ownSkew
		if !report.OK || skew.Abs() > MaxClockSkew {
			continue
		}
		if hasAmpleSpace(host.DiskFree, host.DiskAll) && host.DiskFree > maxFree {
			id, maxFree = otherID, host.DiskFree
		}
	}
	return id
}
