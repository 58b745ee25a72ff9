package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter/internal/keys"
)

// Peer is one voter of a statically configured cluster.
type Peer struct {
	ID   string // node ID
	Addr string // host:port at which other nodes reach this peer
}

// Priority determines the order in which queued proposals and requests are sent. Lower values go first, and order is
// preserved within one priority.
type Priority uint8

// The priorities for Propose and Call.
const (
	// High is the priority for latency-sensitive commands, such as starting or killing a run.
	High Priority = iota
	// Normal is the priority for commands that are neither urgent nor bulky.
	Normal
	// Low is the priority for job output and background work.
	Low
	numPriorities
)

// Handler handles a request sent with Call. It runs on the leader, possibly before Config.Lead has started. ctx is
// canceled when the caller gives up or the leadership ends.
//
// For a request from another node, req is the []byte payload, and the response must also be a []byte. For a request
// from this node, req is the value that was passed to Call.
//
// Concurrent requests arrive in any order. A request may arrive twice if its sender did not learn the first outcome. A
// Handler may return ErrNotLeader only if it did nothing, because Call then retries.
type Handler func(ctx context.Context, kind byte, req any) (any, error)

// LeaderFunc does the work that only the leader may do. It is called once a new leader has committed and applied an
// entry in its term. It must run until ctx ends, which happens when leadership is lost or uncertain.
//
// If it returns earlier, even without an error, the node transfers leadership. If no other node can take over, the node
// fails.
type LeaderFunc func(ctx context.Context, term uint64) error

// Config configures a Node. ID, FSM, Listener, Dial and Advertise are required, as is either Dir or Memory.
type Config struct {
	ID        string         // never reused: a node that loses its data directory needs a new ID
	Name      string         // human-readable name; defaults to ID
	ClusterID string         // must match on both sides of a connection between nodes
	Dir       string         // data directory for the log, the vote and snapshots
	Memory    *MemoryStorage // replaces Dir in tests
	FSM       StateMachine   // the state machine to replicate

	Listener  net.Listener // accepts connections from other nodes; closed by Node.Close
	Dial      func(ctx context.Context, addr string) (net.Conn, error)
	Advertise string // host:port at which other nodes reach Listener
	// Peers are the initial voters if the data directory is new. If empty, this node is the only voter.
	Peers []Peer
	// WaitForAdmission keeps a node with a new data directory from starting a cluster of its own. The node then has no
	// Raft configuration until it is admitted to a cluster (see [Node.RequestJoin]).
	WaitForAdmission bool
	// TLS secures connections between nodes. If nil, node IDs are not verified, which is only for tests.
	TLS *keys.NodeTLS

	Timings Timings
	Lead    LeaderFunc // may be nil
	Handler Handler    // may be nil, in which case every Call fails
	// PeerHandler handles the requests sent to this node with Ask, whether or not it is the leader. ctx is canceled
	// when the sender stops waiting. It may be nil.
	PeerHandler func(ctx context.Context, kind byte, payload []byte) ([]byte, error)

	// SnapshotDue lets the application request a snapshot before Timings.SnapshotBytes is reached. It is called every
	// Timings.WatchdogTick with the time since the last snapshot, not counting snapshots that Raft takes on its own. It
	// may be nil.
	SnapshotDue func(since time.Duration) bool

	// ValidateJoin validates a node before the leader admits it. A non-empty reason rejects the node. Calls are never
	// concurrent. It may be nil.
	ValidateJoin func(ctx context.Context, req JoinRequest) (reason string, err error)
	// KnownLastIndex returns the highest log index that the given member is known to have stored, or 0 if that is
	// unknown. A member with a shorter log has lost entries (see [Node.CheckOutdated]). KnownLastIndex may be nil.
	KnownLastIndex func(id string) uint64
	// AlternateAddresses returns addresses at which members may be found, in addition to those in the Raft
	// configuration. It may be nil.
	AlternateAddresses func() []string
	// OnDuplicateCluster is called when this node receives a JoinRequest from a node that has the same cluster key but
	// belongs to another cluster. It may be nil.
	OnDuplicateCluster func(req JoinRequest)
	// RefusesJoins marks a node that runs alone while it waits to join other nodes. It admits no members, and its
	// presence does not keep other nodes from forming a new cluster.
	RefusesJoins bool
	// VersionInfo describes this node's binary. It is sent in join requests for the leader's ValidateJoin function,
	// which defines its encoding.
	VersionInfo []byte
	// NameOf returns a member's name for use in messages, or "" if the name is unknown. It may be nil.
	NameOf func(id string) string

	Logger     *slog.Logger          // nil discards the log
	Registerer prometheus.Registerer // nil disables registration

	// WrapLogStore and WrapStableStore are hooks for fault and crash tests. They wrap the underlying stores, below the
	// layer that adds checksums and detects failures.
	WrapLogStore    func(raft.LogStore) raft.LogStore
	WrapStableStore func(raft.StableStore) raft.StableStore
}

// Timings holds the timeouts and limits of a node. Tests shorten them, and operators may change them. A zero field
// selects its default.
type Timings struct {
	// Multiplier multiplies the default Heartbeat, Election and Lease, for slow networks. The default is 1.
	Multiplier int
	// Heartbeat is how long a follower waits for the leader before it starts an election. The default is 400 ms.
	Heartbeat time.Duration
	// Election is Raft's election timeout. It defaults to Heartbeat.
	Election time.Duration
	// Lease is how long a leader may be out of contact with a majority before it steps down. It defaults to Heartbeat.
	Lease time.Duration
	// RPC is how long another node may be silent during an exchange. The default is 5 s.
	RPC time.Duration
	// Handshake is the timeout for a connection's TLS handshake and header. The default is 5 s.
	Handshake time.Duration
	// Linger is how long the leader collects commands for the next entry while it is still committing the previous one.
	// The default is 1 ms.
	Linger time.Duration
	// WatchdogTick is the interval between the watchdog's checks. The default is 1 s.
	WatchdogTick time.Duration
	// StallTicks is the number of watchdog ticks without progress after which the node fails. The default is 10.
	StallTicks int
	// SnapshotBytes is how many bytes of entries must be applied to trigger a snapshot. The default is 32 MiB, or half
	// the size of the last snapshot if that is more.
	SnapshotBytes int64
	// SnapshotEvery is how often Raft checks whether there are enough new entries for a snapshot (see SnapshotLogs).
	// The default is 2 minutes.
	SnapshotEvery time.Duration
	// SnapshotLogs is the number of new entries that triggers a snapshot. The default is 16,384, or one for every
	// 8 KiB of the last snapshot if that is more.
	SnapshotLogs uint64
	// TrailingLogs is the number of entries that stay in the log after a snapshot. The default is 1,000.
	TrailingLogs uint64
	// MaxConnections limits the accepted connections that are open on the node port. The default is 512.
	MaxConnections int
}

// withDefaults returns t with its zero fields set to their defaults.
func (t Timings) withDefaults() Timings {
	t.Multiplier = max(t.Multiplier, 1)
	t.Heartbeat = cmp.Or(t.Heartbeat, time.Duration(t.Multiplier)*400*time.Millisecond)
	t.Election = cmp.Or(t.Election, t.Heartbeat)
	// Raft does not allow a lease longer than Heartbeat. With a shorter one, a round trip of 100 ms occasionally makes
	// the leader step down.
	t.Lease = cmp.Or(t.Lease, t.Heartbeat)
	t.RPC = cmp.Or(t.RPC, 5*time.Second)
	t.Handshake = cmp.Or(t.Handshake, 5*time.Second)
	t.Linger = cmp.Or(t.Linger, time.Millisecond)
	t.WatchdogTick = cmp.Or(t.WatchdogTick, time.Second)
	t.StallTicks = cmp.Or(t.StallTicks, 10)
	t.SnapshotBytes = cmp.Or(t.SnapshotBytes, defaultSnapshotBytes)
	t.SnapshotEvery = cmp.Or(t.SnapshotEvery, 2*time.Minute)
	t.SnapshotLogs = cmp.Or(t.SnapshotLogs, defaultSnapshotLogs)
	t.TrailingLogs = cmp.Or(t.TrailingLogs, 1000)
	t.MaxConnections = cmp.Or(t.MaxConnections, 512)
	return t
}

// validate returns an error that lists the required fields that are missing.
func (c *Config) validate() error {
	var errs []error
	require := func(ok bool, field string) {
		if !ok {
			errs = append(errs, fmt.Errorf("%s is missing", field))
		}
	}
	require(c.ID != "", "node id")
	require(c.FSM != nil, "state machine")
	require(c.Listener != nil, "listener")
	require(c.Dial != nil, "dial function")
	require(c.Advertise != "", "advertised address")
	require(c.Dir != "" || c.Memory != nil, "data directory")
	return errors.Join(errs...)
}

const (
	defaultSnapshotBytes = 32 << 20
	defaultSnapshotLogs  = 16384
	// snapshotBytesPerEntry makes large snapshots less frequent. After a snapshot of N bytes, the next one waits for at
	// least N/snapshotBytesPerEntry new log entries.
	//
	// Every log entry writes at least 16 KiB to disk, so snapshots write at most half as many bytes as the log does.
	snapshotBytesPerEntry = 8 << 10
)
