package member

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/uuid"
)

// Init makes this node the first of a cluster. It begins again after the call. Force says that no node at a join address is, or will be, part
// of another one.
func (m *Membership) Init(ctx context.Context, force bool) (clusterID string, err error) {
	switch s := m.Standing; {
	case s == Removed:
		return "", saltpeter.Errorf(saltpeter.CodeConflict, "%w", ErrRemoved).WithHint("empty its data directory to reuse it")
	case s == Several || m.o.Static:
		return m.identity().ClusterID, m.onlyMember()
	}
	if err := m.mayBegin(ctx); err != nil && !force {
		return "", err
	}
	if m.Standing == Waiting {
		return m.join(uuid.New(), true)
	}
	if err := m.o.TryPort(); err != nil {
		return "", err
	}
	return m.join(m.ClusterID, false)
}

// mayBegin refuses to begin a cluster where there may be one: two would start the same jobs.
func (m *Membership) mayBegin(ctx context.Context) error {
	list := m.joinAddresses(ctx)
	answers := m.ask(ctx, list)
	var member, absent []string
	for _, addr := range list {
		switch v, ok := answers[addr]; {
		case !ok: // this node
		case errors.Is(v.err, keys.ErrPeer):
			absent = append(absent, addr+" has a different key than this node")
		case v.err != nil:
			absent = append(absent, addr+" does not answer")
		case v.ClusterID != "" && !v.Idle:
			member = append(member, fmt.Sprintf("%s belongs to cluster %s", addr, v.ClusterID))
		}
	}
	const insist = "to run two separate clusters that both start the jobs: spctl cluster init --force"
	switch {
	case len(member) > 0:
		return saltpeter.Errorf(saltpeter.CodeConflict, "there is a cluster at the join addresses already: %s", strings.Join(member, "; ")).
			WithHint("this node joins it by itself once it has a leader; %s", insist)
	case len(absent) > 0:
		return saltpeter.Errorf(saltpeter.CodeConflict, "there may be a cluster at the join addresses already: %s", strings.Join(absent, "; ")).
			WithHint("start all nodes first; if none of these is or will be part of another cluster: spctl cluster init --force")
	}
	return nil
}

// join has this node begin again as a member of a cluster, which it founds or not, and tells which: the one that somebody else
// founded on it just before, if so.
func (m *Membership) join(clusterID string, found bool) (string, error) {
	err := m.become(func(id *identity) error {
		switch {
		case found && id.Found:
			clusterID = id.ClusterID
		case id.ClusterID != "" && id.ClusterID != clusterID:
			return saltpeter.Errorf(saltpeter.CodeConflict, "this node has just become a member of cluster %s", id.ClusterID)
		}
		id.ClusterID, id.Several, id.Found = clusterID, true, found
		return nil
	})
	return clusterID, err
}

// onlyMember refuses to begin a cluster on a node whose cluster has others. One that was just admitted does not know them yet.
func (m *Membership) onlyMember() error {
	members := m.node.Members()
	if len(members) == 1 && members[0].Self {
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeConflict, "this node is a member of cluster %s already", m.identity().ClusterID).
		WithHint("start a new node with --join to add it; see: spctl cluster members")
}
