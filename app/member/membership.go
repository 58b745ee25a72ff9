package member

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
)

// ErrRestart ends Run when the node's standing in a cluster has changed: it was admitted, removed, or has begun a cluster.
// All its parts are to be made anew.
var ErrRestart = errors.New("the node is restarting")

var (
	// ErrRemoved says that this node is no member any more.
	ErrRemoved  = errors.New("this node was removed from its cluster")
	errNoMember = errors.New("this node is not part of a cluster yet")
)

// Cluster is what a Membership needs of the cluster's node.
type Cluster interface {
	Members() []cluster.Member
	Status() cluster.Status
	Outdated(ctx context.Context) (why, original string)
	RequestJoin(ctx context.Context, addr string) (cluster.Verdict, error)
	Who(ctx context.Context, addr string) (cluster.Verdict, error)
	Instance() string
	Insist(ctx context.Context) (why string)
}

// Options say who a node is to be.
type Options struct {
	Node      *config.Node
	NodeID    string       // of a statically configured cluster's node, else empty
	ClusterID string       // as NodeID
	Static    bool         // the cluster is configured statically: nothing changes it
	TryPort   func() error // finds out whether the port between nodes can be opened
	// Lookup gives the addresses of a host. It remembers them, so that it holds nothing up for long.
	Lookup func(ctx context.Context, host string) ([]string, error)
	Log    *slog.Logger
}

// Membership is this node's place in its cluster: what its node.json says, and why it is no working member if it is none.
type Membership struct {
	// Who this node was when it started: only its next start changes that.
	NodeID, ClusterID string
	Standing          MemberState

	o       Options
	node    Cluster // nil until Attach
	started time.Time
	restart chan error // one that ends Run so that the node begins again
	rivals  rivals

	saveMu sync.Mutex // held over a change of node.json, so that none is lost

	mu  sync.Mutex // guards the following
	id  identity
	why string
}

// Open reads who this node is, or makes it somebody.
func Open(o Options) (*Membership, error) {
	join := len(o.Node.Join) > 0
	id, err := loadIdentity(o.Node.DataDir, o.NodeID, o.ClusterID, join)
	standing := id.standing()
	if standing == Alone && join {
		standing = Undecided
	}
	return &Membership{NodeID: id.NodeID, ClusterID: id.ClusterID, Standing: standing, o: o, started: time.Now(), restart: make(chan error, 1), id: id,
		rivals: rivals{seen: map[string]rival{}}}, err
}

// Attach gives it the cluster's node, once that is open. It refuses to go on without the log that this node had, or with an older copy of
// its data directory.
func (m *Membership) Attach(node Cluster) error {
	m.node = node
	if err := m.noteLog(); err != nil {
		return err
	}
	return m.checkLog()
}

// Run looks after this node's standing until ctx ends. ErrRestart says that it has changed.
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
	g.Go(func() error { return m.follow(ctx) })
	return g.Wait()
}

func (m *Membership) follow(ctx context.Context) error {
	if m.o.Static {
		return nil
	}
	switch m.Standing {
	case Waiting, Undecided:
		return m.seekAdmission(ctx)
	case Several:
		return m.watchMembership(ctx)
	case Removed:
		m.setProblem(ErrRemoved.Error() + ": " + m.identity().Removed)
		m.o.Log.Error("this node is idle", "err", m.Problem())
	}
	return nil
}

// identity is what node.json says by now.
func (m *Membership) identity() identity {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.id
}

// change changes node.json, and then what identity gives; neither if f fails.
func (m *Membership) change(f func(*identity) error) error {
	m.saveMu.Lock()
	defer m.saveMu.Unlock()
	id := m.identity()
	if err := f(&id); err != nil {
		return err
	}
	if err := id.save(m.o.Node.DataDir); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.id = id
	return nil
}

// become writes a new standing and has the node begin again.
func (m *Membership) become(f func(*identity) error) error {
	if err := m.change(f); err != nil {
		return err
	}
	select {
	case m.restart <- ErrRestart:
	default: // it will anyway
	}
	return nil
}

// Recovering says that this node was made the only member by hand, and that the new epoch has not begun: before that nobody is served or
// admitted.
func (m *Membership) Recovering() bool { return m.identity().Recovered }

// Founds says whether this node is to write the first entry of its cluster's log.
func (m *Membership) Founds() bool { return m.identity().Found }

// Serves says whether this node works as a member: only then are there wrappers, logs and a replicated state to speak of.
func (m *Membership) Serves() bool { return m.Standing == Alone || m.Standing == Several }

// Lone says whether no other node connects to this one.
func (m *Membership) Lone() bool { return m.Standing == Alone || m.Standing == Undecided }

// Working says why this node is no working member, nil if it is one.
func (m *Membership) Working() error {
	if why := m.Problem(); why != "" || !m.Serves() {
		return errors.New(cmp.Or(why, errNoMember.Error()))
	}
	return nil
}

// Problem is what a node that is not, or not any more, a working member says of itself; else empty.
func (m *Membership) Problem() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.why
}

// setProblem says whether the text is a new one.
func (m *Membership) setProblem(why string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	changed := m.why != why
	m.why = why
	return changed
}

// noteLog notes that this node has a log, and refuses to go on under its id if the log that it had is gone: it would vote
// without knowing what it has acknowledged.
func (m *Membership) noteLog() error {
	if m.Standing != Several {
		return nil
	}
	has := m.node.Status().LastIndex > 0
	switch {
	case has == m.identity().Log:
		return nil
	case !has:
		return m.lost("the raft log of this node is gone from %s", m.o.Node.DataDir)
	}
	return m.change(func(id *identity) error {
		id.Log, id.Found = true, false
		return nil
	})
}

// checkLog refuses to go on with an older copy of the data directory, as noteLog does without a log.
func (m *Membership) checkLog() error {
	ctx, cancel := context.WithTimeout(context.Background(), peer.AnswerLimit)
	defer cancel()
	why, original := m.node.Outdated(ctx)
	switch {
	case original != "":
		return saltpeter.Errorf(saltpeter.CodeConflict, "%s is an older copy of the data directory of the node that runs at %s: %s", m.o.Node.DataDir, original, why).
			WithHint("to add this node to the cluster, empty the directory and start with --join")
	case why != "":
		return m.lost("%s is an older copy of this node's data directory: %s", m.o.Node.DataDir, why)
	}
	return nil
}

// lost is the error of a member that has lost what it had acknowledged.
func (m *Membership) lost(format string, args ...any) error {
	return saltpeter.Errorf(saltpeter.CodeConflict, format, args...).
		WithHint("on another node: spctl cluster remove %s; then empty this data directory and start with --join", m.o.Node.Name)
}
