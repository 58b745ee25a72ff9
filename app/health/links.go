package health

import (
	"fmt"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

const (
	// maxRoundTripMillis is the highest acceptable round-trip time between nodes, if raft_multiplier is 1. The limit
	// grows in proportion to that setting. A slower network can make leadership unstable.
	maxRoundTripMillis = 150
	// A node doesn't count as a reserve with a round trip above failoverRoundTripMillis, which grows in the same way,
	// or with writes above failoverWriteMillis. No leader might last.
	failoverRoundTripMillis = 300
	failoverWriteMillis     = 1000
	// electionWarningThreshold is how many elections within ten minutes trigger a warning. A rolling restart of all
	// nodes stays below this number.
	electionWarningThreshold = 6
	// maxRaftMultiplier is the highest value of the raft_multiplier setting, which lengthens Raft's timeouts.
	maxRaftMultiplier = 10
)

// checkNetworkLinks warns if the network between the nodes is too slow for Raft's timeouts. The signs are long round
// trips and frequent leader changes.
func (f *Findings) checkNetworkLinks(reports map[string]HostReport) {
	// Find the worst value that any node reports.
	roundTrip := int64(0)
	multiplier := maxRaftMultiplier
	elections := 0
	for _, r := range reports {
		roundTrip = max(roundTrip, r.MaxRoundTripMillis)
		elections = max(elections, r.Elections)
		nodeMultiplier := max(r.RaftMultiplier, 1)
		multiplier = min(multiplier, nodeMultiplier)
	}

	// Suggest a multiplier of 1 for every 100 ms of round trip, rounded up. It must also exceed the current one.
	suggested := max(int(roundTrip+99)/100, multiplier+1)
	suggested = min(suggested, maxRaftMultiplier)
	hint := fmt.Sprintf("set raft_multiplier: %d in the node file of every node, and restart them one after the other",
		suggested)

	switch {
	case roundTrip > maxRoundTripMillis*int64(multiplier):
		f.Add(api.LevelWarn, "links", "", hint,
			"round trips between nodes take up to %d ms: "+
				"leadership may be unstable (leaders in the last ten minutes: %d)",
			roundTrip, elections)
	case elections >= electionWarningThreshold:
		f.Add(api.LevelWarn, "links", "",
			"look for slow disks, slow links and nodes that restart; for slow links "+hint,
			"%d leaders in the last ten minutes", elections)
	}
}

// IsTooFar reports whether the round trip to the node with the given ID is too long for the two to keep a leader.
func (r *HostReport) IsTooFar(id string) bool {
	return r.RoundTripMillis[id] > failoverRoundTripMillis*int64(max(r.RaftMultiplier, 1))
}

// The results of [HostReport.UnfitReason].
const (
	shortOfSpace = "has too little disk space to accept output"
	slowToWrite  = "needs over a second for a write to its disk"
	behindLeader = "doesn't keep up with the leader"
)

// UnfitReason returns a reason, apart from its links, why the node could not replace a lost one. It is "" if there is
// none.
func (r *HostReport) UnfitReason(hasLeader bool) string {
	switch {
	case r.DiskFree < minFreeBytes(r.DiskTotal):
		return shortOfSpace
	case r.WriteMillis > failoverWriteMillis:
		return slowToWrite
	case r.Behind && hasLeader:
		return behindLeader
	}
	return ""
}

// CheckLinksAndDisk adds a finding if a voter could not replace a lost one, if its state has diverged, or if its disk
// is slow.
func (f *Findings) CheckLinksAndDisk(m *api.ClusterMember) {
	if m.Diverged {
		f.Add(api.LevelFail, "state", m.Name, "keep a copy of its data directory, and replace the node",
			"its state differs from that of the other nodes")
		f.raise(model.AlertState, m.Name,
			"The state of node "+m.Name+" differs from that of the others, so the node must be replaced")
	}
	if m.UnfitReason != "" && m.Voter {
		f.Add(api.LevelFail, "member", m.Name,
			"if this lasts, run spctl doctor --all; see \"What sites need\" in: spctl help planning",
			"%s, so it can't replace a lost node", m.UnfitReason)
		switch text := "Node " + m.Name + " " + m.UnfitReason; m.UnfitReason {
		case shortOfSpace:
			f.raise(model.AlertDisk, m.Name, "")
		case slowToWrite, behindLeader:
			f.raise(model.AlertHealth, "the speed of "+m.Name, text)
		default: // a broken link shows at both of its ends
			f.raise(model.AlertHealth, "the network", text)
		}
	}
	if m.WriteMillis > slowWriteMillis {
		f.Add(api.LevelWarn, "disk", m.Name, "give it faster storage or more CPU, or elections and starts can be late",
			"a write to its log takes %d ms (limit %d ms)", m.WriteMillis, slowWriteMillis)
	}
}
