package app

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/app/salt"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/syscollective/saltpeter/scheduler"
	"github.com/syscollective/saltpeter/wsgateway"
)

// Options are what a node is made of. Node is required; the rest has defaults.
type Options struct {
	Node config.Node
	Log  *slog.Logger // nil = discard
	// Level is that of Log's handler. It follows the setting debug, if it is not nil.
	Level *slog.LevelVar

	// Peers are the voters of a statically configured cluster, this node's identity among them; empty = alone.
	Peers     []cluster.Peer
	NodeID    string // with Peers
	ClusterID string // with Peers
	Timings   cluster.Timings

	// OwnsProcess says that nothing else lives in this process: its garbage collector is set for this node.
	OwnsProcess bool

	Reload <-chan struct{} // each has the configuration files read at once; nil = never

	Seams Hooks

	held *heldPorts // set by Serve
}

// Hooks are where tests put their own parts or decorate ours. None is set in production.
type Hooks struct {
	Wall     func() time.Time                                         // this node's wall clock
	FS       outlog.FS                                                // holds the segments
	Memory   *cluster.Memory                                          // holds the raft log
	Room     func() (free, all uint64)                                // on the data directory's disk, in bytes
	Listen   func(what, addr string) (net.Listener, error)            // what: "node", "api", "wrapper"; nil listener = not served
	Dial     func(ctx context.Context, addr string) (net.Conn, error) // to other nodes
	Lookup   func(ctx context.Context, host string) ([]string, error) // of names, in place of this host's resolver
	Identity wsgateway.Identity
	Gossip   member.Gossip // with Listen, none if nil
	Salt     salt.Master   // on this host, in place of the one that is found

	Machine  func(*fsm.Options)
	FSM      func(*fsm.Store) raft.FSM
	Cluster  func(*cluster.Config)
	Gateway  func(*wsgateway.Config)
	Proposer func(Proposer) Proposer
	Launcher func(scheduler.Launcher) scheduler.Launcher
	Waiters  func(scheduler.Waiters) scheduler.Waiters
}

// Proposer is what the leader's work needs of the cluster.
type Proposer = commit.Proposer
