package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/syscollective/saltpeter/api"
)

// Status returns the status of the responding node.
func (c *Client) Status(ctx context.Context) (Answer[api.Status], error) {
	return getJSON[api.Status](ctx, c, "status")
}

// Version returns the version of the responding node.
func (c *Client) Version(ctx context.Context) (Answer[api.Version], error) {
	return getJSON[api.Version](ctx, c, "version")
}

// Cluster returns the state of the cluster's members, as seen by the responding node.
func (c *Client) Cluster(ctx context.Context) (Answer[api.Cluster], error) {
	return getJSON[api.Cluster](ctx, c, "cluster")
}

// Health returns the results of the responding node's health checks for the cluster.
func (c *Client) Health(ctx context.Context) (Answer[api.Health], error) {
	return getJSON[api.Health](ctx, c, "cluster/health")
}

// InitCluster makes the node at the first address the first member of a new cluster. The node restarts after it
// responds. The request never fails over, because a second node would create a second cluster that runs the same jobs.
func (c *Client) InitCluster(ctx context.Context) (Answer[api.ClusterBegun], error) {
	return doJSONRequest[api.ClusterBegun](ctx, c.First(), request{
		method: http.MethodPost, path: "cluster/init", body: struct{}{},
	})
}

// InitClusterBeside forces the creation of a new cluster. Unlike InitCluster, it proceeds even if the node's configured
// peers don't respond or already belong to another cluster.
func (c *Client) InitClusterBeside(ctx context.Context) (Answer[api.ClusterBegun], error) {
	return doJSONRequest[api.ClusterBegun](ctx, c.First(), request{
		method: http.MethodPost, path: "cluster/init", body: api.ForceBody{Force: true},
	})
}

// ConfirmMove confirms that the network address of a node has changed, and that no other node is running with the same
// data directory. The request goes only to the client's first address, which must be that of the moved node.
func (c *Client) ConfirmMove(ctx context.Context) (Answer[api.Member], error) {
	return doJSONRequest[api.Member](ctx, c.First(), request{
		method: http.MethodPost, path: "cluster/moved", body: struct{}{},
	})
}

// TransferLeader makes the named member the leader. If the name is empty, the current leader chooses its successor.
//
// If a node answers that it knows no leader, the request is sent to the next node. This is safe, because no transfer
// has begun.
func (c *Client) TransferLeader(ctx context.Context, to string) (Answer[api.Transferred], error) {
	return doJSONRequest[api.Transferred](ctx, c, request{
		method:             http.MethodPost,
		path:               "cluster/transfer-leader",
		body:               api.ToBody{To: to},
		nonIdempotent:      true,
		retryIfUnavailable: true,
	})
}

// RemoveMember removes a member from the cluster. node is the member's name or ID. If force is true, it overrides
// safety checks, such as whether the cluster could still survive the loss of another node.
func (c *Client) RemoveMember(ctx context.Context, node string, force bool) (Answer[api.Removed], error) {
	r := request{method: http.MethodDelete, path: "cluster/members/" + pathEscape(node), nonIdempotent: true}
	if force {
		r.query = url.Values{"force": {"true"}}
	}
	return doJSONRequest[api.Removed](ctx, c, r)
}

// LeaveCluster removes the node at the first address from the cluster. The request never fails over to another node.
func (c *Client) LeaveCluster(ctx context.Context, force bool) (Answer[api.Removed], error) {
	return doJSONRequest[api.Removed](ctx, c.First(), request{
		method: http.MethodPost, path: "cluster/leave", body: api.ForceBody{Force: force}, nonIdempotent: true,
	})
}
