package api

import (
	"cmp"
	"fmt"
	"time"
)

// These are the thresholds for a healthy cluster member.
const (
	// HealthyLag is how many log entries a member may be behind the leader and still count as healthy. Lag matters
	// because a member can't help to commit new entries until it has caught up.
	HealthyLag = 256
	// ClockOffsetWarning is how far a member's clock may differ from the leader's before users are warned.
	ClockOffsetWarning = time.Second
)

// LeaderWait is how long a request waits for the cluster to have a leader before it fails. It is longer than an
// election takes, and shorter than a client's timeout.
const LeaderWait = 5 * time.Second

// Cluster is the status of the cluster, as seen by the responding node.
type Cluster struct {
	ID string `json:"id"`
	// Name is the setting cluster_name.
	Name string `json:"name,omitempty"`
	// Leader is the leader's name, or empty if no leader is known.
	Leader string `json:"leader"`
	Term   uint64 `json:"term"` // Raft's leadership number, higher for each new leader
	// Healthy reports whether there is a leader, and every member responds, is a voter and has caught up.
	Healthy bool `json:"healthy"`
	// CanLose is how many more voters can fail before the cluster stops starting jobs.
	CanLose int             `json:"can_lose"`
	Voters  int             `json:"voters"`
	Members []ClusterMember `json:"members"`
	// NotMemberReason explains why the responding node is not a working member of a cluster. It is empty if the node is
	// one.
	NotMemberReason string `json:"forming,omitempty"`
	// Faults lists problems with the cluster itself. There are two kinds: another cluster starts the same jobs, or the
	// responding node can't take part in elections because its address is not confirmed.
	Faults []string `json:"faults,omitempty"`
	// FailedChecks lists the health checks that fail.
	FailedChecks []Check `json:"failed_checks,omitempty"`
	// ConfigDigest is the digest of the active configuration files.
	ConfigDigest string `json:"config_digest,omitempty"`
	// ConfigSource is "pushed" if a user uploaded the active configuration, and empty if it came from a node's files.
	ConfigSource string `json:"config_source,omitempty"`
	// LeaderTenureMillis is how long the current leader has been leading, in milliseconds. It is null if the leader did
	// not report it.
	LeaderTenureMillis *int64 `json:"led_ms"`
	// Schedules is null if the responding node is not a working member of a cluster.
	Schedules *Schedules `json:"schedules"`
}

// Schedules holds cluster-wide statistics about jobs and scheduling.
type Schedules struct {
	Jobs    int `json:"jobs"`
	Running int `json:"running"` // number of unfinished runs
	// Missed is the number of scheduled starts in the last 24 hours that were recorded as missed.
	Missed uint64 `json:"missed_24h"`
	// Next is the next scheduled time of any job, outside its pauses and maintenance. NextJob is a job that is due
	// then. They are null and empty if there is none, or if the leader did not answer.
	Next    *Time  `json:"next"`
	NextJob string `json:"next_job,omitempty"`
	// LagMillis is the delay from a run's scheduled time until the leader creates the run, in milliseconds. The value
	// is the 99th percentile of the last 1,000 runs that this leader created, or null if it has created none.
	LagMillis *int64 `json:"lag_p99_ms"`
}

// Member is a node of the cluster, as seen by another node.
type Member struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Address string `json:"address"` // address of the node-to-node port
	Voter   bool   `json:"voter"`
	Leader  bool   `json:"leader"`
	Version string `json:"version,omitempty"`
	// ConfigDigest is the digest of the member's own configuration files.
	ConfigDigest string `json:"config_digest,omitempty"`
	// GossipState is "alive", "gone", or empty if unknown. It comes from gossip, the status messages that nodes
	// exchange directly, so it is available without a leader. It is only informational.
	GossipState string `json:"seen,omitempty"`
	// UnfitReason says why a member that is running could not replace a lost one, such as "has no reliable link to
	// sp-1".
	UnfitReason string `json:"stuck,omitempty"`
}

// ClusterMember is a [Member] together with the status that it reports about itself.
type ClusterMember struct {
	Member
	State string `json:"state"` // "leader", "follower", "candidate" or "unreachable"
	Self  bool   `json:"self"`  // true for the responding node
	// Problem is set if the member is up, but can't be reached because it has a different cluster key.
	Problem string `json:"problem,omitempty"`
	// Diverged is true if the member's copy of the state differed from the others' at the last comparison.
	Diverged bool `json:"diverged,omitempty"`
	// ComparedAtIndex is the index of the log entry at which the member last hashed its state for that, or 0.
	ComparedAtIndex uint64 `json:"compared_at,omitempty"`
	// RoundTrips has the member's round trip to each other member in milliseconds, by name.
	RoundTrips map[string]int64 `json:"round_trips_ms,omitempty"`
	// FaultyLinkTo is the name of another member, if the link to it is the only reason for UnfitReason.
	FaultyLinkTo string `json:"faulty_link_to,omitempty"`
	// WriteMillis is how long a write to the member's log takes, including its syncs.
	WriteMillis int64 `json:"write_ms,omitempty"`
	// Applied is the index of the last log entry that the member applied, or null if the member did not report it.
	Applied *uint64 `json:"applied"`
	// ContactMillis is the time since the member's last contact with the leader, in milliseconds. It is null for the
	// leader, or if unknown.
	ContactMillis *int64 `json:"contact_ms"`
	// ClockOffsetMillis is how far the member's clock is ahead, in milliseconds. It is negative if the clock is behind,
	// and null if unknown.
	ClockOffsetMillis *int64 `json:"clock_ms"`
	// Lag is the number of log entries that the leader has applied and this member has not. It is null for the leader,
	// or if unknown.
	Lag *int64 `json:"lag"`
	// GoneSince is when an unreachable member left the cluster. It is null if no node saw it leave.
	GoneSince Time `json:"gone_since"`
	// GossipAddress is the address that the member advertises through gossip.
	GossipAddress string `json:"seen_address,omitempty"`
	// DiskUsed is the usage of the file system that holds the member's data directory, in percent. It is null if the
	// member did not report it.
	DiskUsed *int `json:"disk_used"`
	// Wrappers is the number of connections to the member from wrappers, the programs that run commands on machines. It
	// is null if the member did not report it.
	Wrappers *int `json:"wrappers"`
	// MissingSegments counts the files of output and events that the member has yet to fetch.
	MissingSegments int `json:"missing_segments,omitempty"`
}

// IsLagging reports whether the member is more than [HealthyLag] entries behind the leader.
func (m *ClusterMember) IsLagging() bool { return m.Lag != nil && *m.Lag > HealthyLag }

// UnhealthyReason says why the member isn't healthy, or returns "".
func (m *ClusterMember) UnhealthyReason() string {
	switch {
	case m.State == "unreachable":
		return cmp.Or(m.Problem, "does not answer")
	case m.Diverged:
		return "state differs from that of the others"
	case !m.Voter:
		return "is catching up and does not vote yet"
	case m.IsLagging():
		return fmt.Sprintf("is catching up (%d entries behind)", *m.Lag)
	case m.MissingSegments > 0:
		return cmp.Or(m.UnfitReason, "is still copying output from the others")
	default:
		return m.UnfitReason
	}
}

// ClusterBegun is the response to creating a new cluster.
type ClusterBegun struct {
	ID      string `json:"id"`
	Node    string `json:"node"`
	Address string `json:"address"` // the address that other nodes pass to --join
}

// Removed is the response to removing a node from the cluster.
type Removed struct {
	ID     string `json:"id"`
	Name   string `json:"name"`
	Voters int    `json:"voters"` // number of remaining voters
}

// Transferred is the response to a leadership transfer. It names the old and the new leader.
type Transferred struct {
	From string `json:"from"`
	To   string `json:"to"`
	Term uint64 `json:"term"`
	// Millis is the time from the request until the new leader was known, in milliseconds.
	Millis int64 `json:"ms"`
}
