package peer

import "github.com/syscollective/saltpeter/cluster"

// Kind identifies a kind of request to a specific node. Requests to the leader have a [LeaderKind] instead. Number is
// part of the wire protocol, and must never be changed or reused.
type Kind struct {
	Number   byte
	priority cluster.Priority
}

// LeaderKind identifies a kind of request to the leader. It is numbered separately from [Kind].
type LeaderKind Kind

// These are the requests to the leader.
var (
	// Hello asks the leader for the list of runs that a newly connected wrapper should execute.
	Hello = LeaderKind{1, cluster.High}
	// Start is the request that asks the leader whether a wrapper may start its command.
	Start = LeaderKind{2, cluster.High}
	// Resume asks the leader how much of a wrapper's work on a run is already recorded, so that the wrapper can
	// continue after it reconnects.
	Resume = LeaderKind{3, cluster.High}
	// Report delivers the output and results of commands to the leader.
	Report = LeaderKind{4, cluster.Low}
	// RefuseLock tells the leader that a wrapper can't start its command, because another run holds the job's lock.
	RefuseLock = LeaderKind{5, cluster.Normal}
	// Heartbeats tells the leader which wrappers are still alive.
	Heartbeats = LeaderKind{6, cluster.Normal}
	// CommitCommand asks the leader to commit a command to the Raft log.
	CommitCommand = LeaderKind{7, cluster.High}
	// CommitBulkCommand is the same request, for a large command that must not delay other requests.
	CommitBulkCommand = LeaderKind{7, cluster.Low}
	// RemoveMember asks the leader to remove a node from the cluster.
	RemoveMember = LeaderKind{8, cluster.High}
	// TransferLeadership asks the leader to let another node take over.
	TransferLeadership = LeaderKind{9, cluster.High}
	// DiagnoseMinion asks the leader to check whether the given machines can run commands.
	DiagnoseMinion = LeaderKind{10, cluster.Normal}
	// ReloadFiles asks the leader to reload its configuration files.
	ReloadFiles = LeaderKind{11, cluster.High}
	// UpdateStandbys tells the leader which standby wrappers are connected to a node, waiting for a command to run.
	UpdateStandbys = LeaderKind{12, cluster.High}
	// FinishPush delivers the last part of a configuration that a user has uploaded. It asks the leader to activate
	// that configuration.
	FinishPush = LeaderKind{13, cluster.High}
	// MatchJob asks the leader which machines a job has.
	MatchJob = LeaderKind{14, cluster.Normal}
	// ConfirmRunning reports to the leader which commands are still running.
	ConfirmRunning = LeaderKind{15, cluster.Normal}
)

// These are the requests to a specific node, which need not be the leader.
var (
	// Segment asks a node for a chunk of one of its storage files (segments).
	Segment = Kind{1, cluster.Low}
	// Output asks a node for a chunk of a command's stored output.
	Output = Kind{2, cluster.Low}
	// Status asks a node for its [NodeStatus].
	Status = Kind{3, cluster.High}
	// Health asks a node for its health report.
	Health = Kind{4, cluster.High}
	// MissingSegments asks a node which storage files (segments) it lacks.
	MissingSegments = Kind{5, cluster.Low}
	// Salt asks a node to call the Salt master on its host. Package saltclient defines the possible calls.
	Salt = Kind{6, cluster.High}
	// SaltMasters asks a node for its view of the status of all Salt masters.
	SaltMasters = Kind{7, cluster.High}
	// ListStandbys asks a node which standby wrappers are connected to it, waiting for a command to run.
	ListStandbys = Kind{8, cluster.High}
	// DispatchLaunch asks a node to pass a new run to the standby wrappers that are connected to it.
	DispatchLaunch = Kind{9, cluster.High}
	// TestChannel asks a node to test whether it can deliver to a notification channel.
	TestChannel = Kind{10, cluster.High}
	// CheckSettings asks a node whether it can use the paths and addresses in the given settings.
	CheckSettings = Kind{11, cluster.Normal}
)
