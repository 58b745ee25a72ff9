package health

import (
	"github.com/syscollective/saltpeter/app/internal/statecheck"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
)

// HostReport is a node's report on its own health. Its CBOR keys are numbers, so that later versions can add fields.
type HostReport struct {
	// DiskFree and DiskTotal are the free and total bytes of the data directory's file system.
	DiskFree  uint64 `cbor:"1,keyasint"`
	DiskTotal uint64 `cbor:"2,keyasint"`
	// MissingSegments is the number of storage files (segments) that the node still has to fetch from other nodes.
	MissingSegments int `cbor:"3,keyasint,omitempty"`
	// ConfigErrors is the number of errors in the node's configuration files.
	ConfigErrors int `cbor:"4,keyasint,omitempty"`
	// Faults describes each of the node's current failures.
	Faults []string `cbor:"5,keyasint,omitempty"`
	// Wrappers is the number of wrappers that are connected to the node.
	Wrappers int `cbor:"6,keyasint,omitempty"`
	// LeaderStats holds the leader's statistics. It is nil if the node is not the leader.
	LeaderStats *LeaderStats `cbor:"7,keyasint,omitempty"`
	// DamageReason says why the node can't read a file that it has neither replaced nor given up.
	DamageReason string `cbor:"8,keyasint,omitempty"`
	// TZDataVersion is the version of the node's time zone data.
	TZDataVersion string `cbor:"9,keyasint,omitempty"`

	// MaxRoundTripMillis is the longest round trip to another node, in milliseconds.
	MaxRoundTripMillis int64 `cbor:"10,keyasint,omitempty"`
	// RaftMultiplier is the node's raft_multiplier setting, which lengthens Raft's timeouts.
	RaftMultiplier int `cbor:"11,keyasint,omitempty"`
	// Elections is how many leaders the node has seen in the last ten minutes.
	Elections int `cbor:"12,keyasint,omitempty"`

	// OutputCapacity is how many bytes of output the node's disk can hold, or 0 if that is unknown.
	OutputCapacity uint64 `cbor:"13,keyasint,omitempty"`

	// CertificateFault describes a problem with the API's TLS certificate, if there is one.
	CertificateFault string `cbor:"14,keyasint,omitempty"`
	// CertificateRejected is true if clients already reject the API's certificate.
	CertificateRejected bool `cbor:"15,keyasint,omitempty"`

	// Behind and UnreachedVoters are as in cluster.LinkStats. RoundTripMillis has the round trip to each other node, in
	// milliseconds.
	Behind          bool             `cbor:"16,keyasint,omitempty"`
	UnreachedVoters []string         `cbor:"17,keyasint,omitempty"`
	RoundTripMillis map[string]int64 `cbor:"18,keyasint,omitempty"`
	// WriteMillis is how long a write to the node's log takes.
	WriteMillis int64 `cbor:"19,keyasint,omitempty"`
	// AvoidsLeading is the node's setting avoid_leading.
	AvoidsLeading bool `cbor:"20,keyasint,omitempty"`
	// StateHash is the hash of the node's state at the last checkpoint.
	StateHash statecheck.Hash `cbor:"21,keyasint,omitzero"`
	// SettingWarnings has a warning for each setting that the node can't use, or that needs a restart.
	SettingWarnings []model.Diagnostic `cbor:"22,keyasint,omitempty"`
	// Backlog is the work that waits on this node.
	Backlog backlog.ByJob `cbor:"23,keyasint,omitempty"`
	// SaltFault says why the node can reach no machine, and MembershipFaults lists the faults that it sees in its
	// cluster.
	SaltFault        string   `cbor:"24,keyasint,omitempty"`
	MembershipFaults []string `cbor:"25,keyasint,omitempty"`
	// PausedJobLogDir is the directory of the job logs while they are paused for lack of space.
	PausedJobLogDir string `cbor:"26,keyasint,omitempty"`
	// DamagedFiles has the paths of the files that the node has yet to fetch or write again.
	DamagedFiles []string `cbor:"27,keyasint,omitempty"`
	// RecentLoss is true on the leader for an hour after the cluster has given up output or events.
	RecentLoss bool `cbor:"28,keyasint,omitempty"`
	// Scrubbing is true while the node checks its files for damage.
	Scrubbing bool `cbor:"29,keyasint,omitempty"`
	// JobLogFault says why the node can't write its job logs.
	JobLogFault string `cbor:"30,keyasint,omitempty"`
	// OldKeyRuns names the runs that need one of the node's keys other than its first.
	OldKeyRuns string `cbor:"31,keyasint,omitempty"`
}

// SumBacklogs returns the backlog of all nodes together.
func SumBacklogs(reports map[string]HostReport) backlog.ByJob {
	sum := backlog.ByJob{}
	for id := range reports {
		for job, share := range reports[id].Backlog {
			sum.Add(job, share)
		}
	}
	return sum
}

// LeaderStats is the part of a health report that only the leader can provide.
type LeaderStats struct {
	// LeadingMillis is how long the node has been the leader, in milliseconds.
	LeadingMillis int64 `cbor:"1,keyasint"`

	// NextTick is the next time at which a job is due, in Unix seconds, or 0 if no job is scheduled.
	NextTick int64 `cbor:"2,keyasint,omitempty"`
	// NextJob is the name of the job that is due next.
	NextJob string `cbor:"3,keyasint,omitempty"`

	// Claims is the number of recent runs for which the scheduler's lag was measured.
	Claims int `cbor:"4,keyasint,omitempty"`
	// P99LagMillis is the 99th percentile of the delay between a run's scheduled time and its creation, in
	// milliseconds.
	P99LagMillis int64 `cbor:"5,keyasint,omitempty"`
}
