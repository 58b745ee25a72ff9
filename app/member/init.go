package member

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"uuid"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
)

// Init makes this node the first member of a new cluster, and then restarts the node.
//
// It fails if a node named by --join may already belong to a cluster. force overrides that check. Use it only if no
// such cluster exists or ever will.
func (m *Membership) Init(ctx context.Context, force bool) (clusterID string, err error) {
	state := m.State // as of this node's startup
	if state == Removed {
		return "", model.Errorf(model.CodeConflict, "%w", ErrRemoved).WithHint("%s", m.removalReason())
	}
	// The node already has a cluster, from an earlier Init, a join or a static configuration. Init then changes
	// nothing, and succeeds as long as the node is the only member.
	if state == Clustered || m.opts.Static {
		return m.identity().ClusterID, m.checkIsSoleMember()
	}

	err = m.checkNoExistingCluster(ctx)
	if err != nil && !force {
		return "", err
	}

	// A node that is waiting to be admitted has no cluster yet, so it founds one.
	if state == Joining {
		const isFounder = true
		return m.saveClusterIDAndRestart(uuid.NewV4().String(), isFounder)
	}

	// The node has been running alone. It keeps its cluster and its data, and opens its port to other nodes when it
	// restarts. Check now that the port can be opened.
	if err := m.opts.TryPort(); err != nil {
		return "", err
	}
	const isFounder = false
	return m.saveClusterIDAndRestart(m.ClusterID, isFounder)
}

// checkNoExistingCluster returns an error if any node named by --join belongs to a cluster, or might belong to one. A
// second cluster would start the same jobs again.
func (m *Membership) checkNoExistingCluster(ctx context.Context) error {
	addrs := m.addressesToJoin(ctx)
	responses := m.identifyNodes(ctx, addrs)

	var clustered, unreachable []string
	for _, addr := range addrs {
		resp, ok := responses[addr]
		if !ok {
			continue // the address is this node's own
		}
		switch {
		case errors.Is(resp.err, keys.ErrPeer):
			unreachable = append(unreachable, addr+" has a different key than this node")
		case resp.err != nil:
			unreachable = append(unreachable, addr+" does not answer")
		case resp.ClusterID != "" && !resp.RefusesJoins: // an idle node runs alone and makes no decisions
			clustered = append(clustered, fmt.Sprintf("%s belongs to cluster %s", addr, resp.ClusterID))
		}
	}

	const forceHint = "to run two separate clusters that both start the jobs: spctl cluster init --force"
	switch {
	case len(clustered) > 0:
		return model.Errorf(model.CodeConflict, "there is a cluster at the join addresses already: %s",
			strings.Join(clustered, "; ")).
			WithHint("this node joins it by itself once it has a leader; %s", forceHint)
	case len(unreachable) > 0:
		return model.Errorf(model.CodeConflict, "there may be a cluster at the join addresses already: %s",
			strings.Join(unreachable, "; ")).
			WithHint("start all nodes first; if none of these is or will be part of another cluster: " +
				"spctl cluster init --force")
	}
	return nil
}

// saveClusterIDAndRestart records that this node belongs to a cluster, triggers a restart, and returns the saved
// cluster ID. Set isFounder if this node is creating the cluster.
func (m *Membership) saveClusterIDAndRestart(clusterID string, isFounder bool) (string, error) {
	savedID := clusterID
	err := m.restartWithUpdatedIdentity(func(id *nodeIdentity) error {
		alreadyFounded := id.Found
		switch {
		case isFounder && alreadyFounded:
			// A concurrent call has just founded the cluster. Its ID wins.
			savedID = id.ClusterID
		case id.ClusterID != "" && id.ClusterID != clusterID:
			return model.Errorf(model.CodeConflict, "this node has just become a member of cluster %s",
				id.ClusterID)
		}
		id.ClusterID = savedID
		id.Several = true    // accept connections from other nodes
		id.Found = isFounder // a founder has yet to write the first log entry
		return nil
	})
	return savedID, err
}

// checkIsSoleMember returns an error unless this node is the only member of its cluster. It also fails on a newly
// admitted node that knows no members yet.
func (m *Membership) checkIsSoleMember() error {
	members := m.node.Members()
	if len(members) == 1 && members[0].Self {
		return nil
	}
	return model.Errorf(model.CodeConflict, "this node is a member of cluster %s already",
		m.identity().ClusterID).
		WithHint("start a new node with --join to add it; see: spctl cluster members")
}
