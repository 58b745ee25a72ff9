package peer

import "github.com/syscollective/saltpeter/cluster"

// Kind identifies a type of request that any node can handle, unlike a [LeaderKind]. Its Number is part of the wire
// protocol, and must never be changed or reused.
type Kind struct {
	Number   byte
	priority cluster.Priority
}

// LeaderKind identifies a kind of request to the leader. Its numbers are independent of those of Kind.
type LeaderKind Kind

// These are the requests to the leader.
var (
	Hello              = LeaderKind{1, cluster.High}   // look up the runs that a wrapper was launched for
	Start              = LeaderKind{2, cluster.High}   // request the grant to start a command
	Resume             = LeaderKind{3, cluster.High}   // get the state of a reconnecting wrapper's target
	Report             = LeaderKind{4, cluster.Low}    // report output and results
	RefuseLock         = LeaderKind{5, cluster.Normal} // report that a wrapper found its job's lock held
	Heartbeats         = LeaderKind{6, cluster.Normal} // report which wrappers are alive
	CommitCommand      = LeaderKind{7, cluster.High}   // commit a command
	RemoveMember       = LeaderKind{8, cluster.High}
	TransferLeadership = LeaderKind{9, cluster.High} // transfer leadership
	DiagnoseMinion     = LeaderKind{10, cluster.Normal}
	ReloadFiles        = LeaderKind{11, cluster.High}
	UpdateStandbys     = LeaderKind{12, cluster.High} // report the standby wrappers connected to one node
	FinishPush         = LeaderKind{13, cluster.High} // activate a configuration whose other parts are committed
)

// These are the requests to a specific node, which need not be the leader.
var (
	Segment         = Kind{1, cluster.Low} // read a chunk of a segment
	Output          = Kind{2, cluster.Low} // read a chunk of a target's output
	Status          = Kind{3, cluster.High}
	Health          = Kind{4, cluster.High} // get the node's health report
	MissingSegments = Kind{5, cluster.Low}
	Salt            = Kind{6, cluster.High}  // call the node's Salt master; saltclient defines the operations
	SaltMasters     = Kind{7, cluster.High}  // get the status of all Salt masters as the node sees them
	ListStandbys    = Kind{8, cluster.High}  // list the standby wrappers connected to the node
	DispatchLaunch  = Kind{9, cluster.High}  // pass a launch to the node's standby wrappers
	TestChannel     = Kind{10, cluster.High} // test whether the node can deliver to a notification channel
)
