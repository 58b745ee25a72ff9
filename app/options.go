package app

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/launchers"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/scheduler"
	"github.com/syscollective/saltpeter/wsgateway"
)

// Options configures a node. Node is required, and all other fields have defaults.
type Options struct {
	Node config.Node
	Log  *slog.Logger // nil discards the log
	// Level is the level of Log's handler. If it is not nil, the node adjusts it to match the debug setting.
	Level *slog.LevelVar

	// Peers lists the voters of a statically configured cluster, including this node. It is empty if the cluster is not
	// configured statically.
	Peers     []cluster.Peer
	NodeID    string // this node's ID; used with Peers
	ClusterID string // the cluster's ID; used with Peers
	Timings   cluster.Timings

	// OwnsProcess means that the node has the process to itself. The node then tunes the garbage collector, and Serve
	// notifies systemd and reaps orphaned processes.
	OwnsProcess bool

	// Reload makes the node read its configuration files immediately each time a value arrives. It may be nil.
	Reload <-chan struct{}

	// Hooks holds the test hooks.
	Hooks Hooks

	socketCache *listenSocketCache // keeps the API's sockets open across restarts; set by Serve
}

// Hooks lets tests replace or wrap the components of a node. No hook is set in production.
type Hooks struct {
	// Wall replaces this node's wall clock.
	Wall func() time.Time
	// FS replaces the file system that stores command output and events.
	FS outlog.FS
	// Memory stores the Raft log in memory instead of on disk.
	Memory *cluster.MemoryStorage
	// DiskSpace returns the free and total bytes of the data directory's disk.
	DiskSpace func() (free, total uint64)
	// Listen opens a port of the given kind, which is "node", "api" or "wrapper". If it returns a nil listener, that
	// port is not served.
	Listen func(kind, addr string) (net.Listener, error)
	// Dial connects to other nodes.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Lookup replaces the host's DNS resolver.
	Lookup func(ctx context.Context, host string) ([]string, error)
	// Identity replaces the verification of machine identities.
	Identity wsgateway.IdentityVerifier
	// Gossip replaces the gossip layer. If Gossip is nil and Listen is set, the node does not gossip.
	Gossip member.Gossip
	// Salt replaces the Salt master that would be detected on this host.
	Salt launchers.Master

	// Each of the remaining hooks can change a component's options, or wrap the component.
	FSMOptions    func(*fsm.Options)                    // changes the state machine's options
	WrapFSM       func(*fsm.Store) cluster.StateMachine // wraps the state machine as Raft sees it
	ClusterConfig func(*cluster.Config)                 // changes the Raft node's configuration
	GatewayConfig func(*wsgateway.Config)               // changes the gateway's configuration
	// WrapProposer wraps the leader's proposals to the Raft log.
	WrapProposer func(Proposer) Proposer
	WrapLauncher func(scheduler.Launcher) scheduler.Launcher // wraps the component that starts wrappers
	// WrapStandbys wraps the leader's list of standby wrappers.
	WrapStandbys func(scheduler.StandbyWrappers) scheduler.StandbyWrappers
}

// Proposer proposes commands to the Raft log on behalf of the leader.
type Proposer = commit.Proposer
