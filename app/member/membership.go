package member

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
)

// ErrRestart means that the node's [State] has changed, for example because a cluster admitted or removed it.
// [Membership.Run] returns this error, and its caller must then rebuild all of the node's components.
var ErrRestart = errors.New("the node is restarting")

// ErrRemoved means that this node is no longer a member of its cluster.
var ErrRemoved = errors.New("this node was removed from its cluster")

// Cluster is the subset of cluster.Node that a [Membership] uses.
type Cluster interface {
	Members() []cluster.Member
	Status() cluster.Status
	// CheckOutdated asks the other members whether this node's data directory is an old copy. It returns a non-empty
	// reason if a member says so. If another process is using this node's ID, the second result may hold that process's
	// address.
	CheckOutdated(ctx context.Context) (reason, original string)
	// CheckRejoin returns a member's objection to this node's start, or the zero value.
	CheckRejoin(ctx context.Context) cluster.JoinResponse
	// IsFork reports whether an answer to Identify comes from a part of this cluster with its own leader.
	IsFork(resp cluster.JoinResponse) bool
	LinkStats() cluster.LinkStats
	RequestJoin(ctx context.Context, addr string) (cluster.JoinResponse, error)
	// Identify returns the identity and cluster of the node at addr.
	Identify(ctx context.Context, addr string) (cluster.JoinResponse, error)
	// InstanceID returns a random ID of this process.
	InstanceID() string
	// ForceAddressChange checks this node's new address again, and requires approval from only a simple majority of the
	// voters. It returns "" on success, or else the reason why the node is still blocked.
	ForceAddressChange(ctx context.Context) (reason string)
}

// Options configures a [Membership].
type Options struct {
	Node      *config.Node
	NodeID    string       // set only in a statically configured cluster
	ClusterID string       // set only in a statically configured cluster
	Static    bool         // the cluster is statically configured, so its membership never changes
	TryPort   func() error // checks whether the port for other nodes can be opened
	// Lookup resolves a host name. It must cache its results, so that it never blocks for long.
	Lookup func(ctx context.Context, host string) ([]string, error)
	Log    *slog.Logger
}

// Membership manages this node's identity and its place in a cluster. It stores both in node.json. If the node is not a
// working member, [Membership.NotWorkingReason] explains why.
type Membership struct {
	// NodeID, ClusterID and State hold the node's identity and state at startup. They change only on a restart.
	NodeID, ClusterID string
	State             State

	opts       Options
	node       Cluster // nil until Attach
	startedAt  time.Time
	restart    chan error // receives ErrRestart, which Run then returns
	duplicates duplicateClusterNodes

	saveMu sync.Mutex // held for a whole update of node.json, so that no update is lost

	mu      sync.Mutex // guards the fields below
	id      nodeIdentity
	problem string
}

// Open loads this node's identity from its data directory, or creates a new identity.
func Open(opts Options) (*Membership, error) {
	isJoining := len(opts.Node.Join) > 0
	id, err := loadOrCreateIdentity(opts.Node.DataDir, opts.NodeID, opts.ClusterID, isJoining)
	state := id.state()
	if state == Standalone && isJoining {
		state = Undecided // a formerly standalone node is now configured to join others
	}
	return &Membership{
		NodeID:     id.NodeID,
		ClusterID:  id.ClusterID,
		State:      state,
		opts:       opts,
		startedAt:  time.Now(),
		restart:    make(chan error, 1),
		id:         id,
		duplicates: duplicateClusterNodes{seen: map[string]duplicateClusterSighting{}},
	}, err
}

// Attach gives the Membership its Raft node. Call it after opening that node. Attach returns an error if the node has
// lost its Raft log, or is running on an outdated copy of its data directory. It returns [ErrRestart] if the
// cluster was recovered without this node.
func (m *Membership) Attach(node Cluster) error {
	m.node = node
	if err := m.checkAndRecordRaftLogExists(); err != nil {
		return err
	}
	return m.checkMayReturn()
}

// Run maintains this node's membership until ctx ends. It returns [ErrRestart] if the node's [State] has changed.
func (m *Membership) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		select {
		case err := <-m.restart:
			return err
		case <-ctx.Done():
			return nil
		}
	})
	g.Go(func() error { return m.joinOrWatchMembership(ctx) })
	return g.Wait()
}

func (m *Membership) joinOrWatchMembership(ctx context.Context) error {
	if m.opts.Static {
		return nil
	}
	switch m.State {
	case Joining, Undecided:
		return m.joinUntilAdmitted(ctx)
	case Clustered:
		return m.watchMembership(ctx)
	case Removed:
		m.setProblem(ErrRemoved.Error() + ": " + m.removalReason())
		m.opts.Log.Error("this node is idle", "err", m.NotWorkingReason())
	}
	return nil
}

func (m *Membership) removalReason() string {
	if m.identity().LeftBehind {
		return leftBehindReason // an older version has stored advice that can lose data
	}
	return m.identity().Removed
}

// identity returns the current contents of node.json.
func (m *Membership) identity() nodeIdentity {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.id
}

// updateIdentity applies the given function to a copy of the node's identity, and saves the result to node.json and in
// memory. If the function returns an error, nothing changes.
func (m *Membership) updateIdentity(update func(*nodeIdentity) error) error {
	m.saveMu.Lock()
	defer m.saveMu.Unlock()

	id := m.identity()
	if err := update(&id); err != nil {
		return err
	}
	if err := id.save(m.opts.Node.DataDir); err != nil {
		return err
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.id = id
	return nil
}

// restartWithUpdatedIdentity updates the node's identity in node.json and triggers a restart of the node.
func (m *Membership) restartWithUpdatedIdentity(update func(*nodeIdentity) error) error {
	if err := m.updateIdentity(update); err != nil {
		return err
	}
	select {
	case m.restart <- ErrRestart:
	default: // a restart is already pending
	}
	return nil
}

// Recovering reports whether this node is in the middle of a manual recovery, after its cluster lost the majority. The
// node serves no requests and admits no members until [Membership.FinishRecovery] is done.
func (m *Membership) Recovering() bool { return m.identity().Recovered }

// IsFounder reports whether this node is creating a new cluster, and has yet to write the first log entry.
func (m *Membership) IsFounder() bool { return m.identity().Found }

// IsServing reports whether this node is standalone or a member of a cluster. If not, the node accepts no wrappers, and
// has no meaningful logs or replicated state.
func (m *Membership) IsServing() bool { return m.State == Standalone || m.State == Clustered }

// IsStandalone reports whether this node is standalone, meaning that no other node connects to it.
func (m *Membership) IsStandalone() bool { return m.State == Standalone || m.State == Undecided }

// CheckWorking returns nil if this node is a working member, and otherwise an error that explains why it is not.
func (m *Membership) CheckWorking() error {
	if reason := m.NotWorkingReason(); reason != "" {
		return errors.New(reason)
	}
	if !m.IsServing() {
		return errors.New("this node is not part of a cluster yet")
	}
	return nil
}

// NotWorkingReason explains why this node is not a working member. It returns "" if no problem is known.
func (m *Membership) NotWorkingReason() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.problem
}

// setProblem sets the text that NotWorkingReason returns, and reports whether it changed.
func (m *Membership) setProblem(reason string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	changed := m.problem != reason
	m.problem = reason
	return changed
}
