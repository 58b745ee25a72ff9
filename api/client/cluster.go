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

// CertificateAuthority returns the CA of the certificates that the cluster issues for its API.
func (c *Client) CertificateAuthority(ctx context.Context) (Answer[api.Authority], error) {
	return getJSON[api.Authority](ctx, c, "cluster/ca")
}

// InitCluster creates a new cluster, whose only member is the node at the client's first address. That node restarts
// after it responds. No other address is tried, because that could create two clusters that run the same jobs.
func (c *Client) InitCluster(ctx context.Context) (Answer[api.ClusterBegun], error) {
	return sendJSON[api.ClusterBegun](ctx, c.ForFirstAddr(), http.MethodPost, "cluster/init", struct{}{})
}

// ForceInitCluster is like InitCluster, but forces the creation of the new cluster. It proceeds even if the node's
// configured peers don't respond, or already belong to another cluster.
func (c *Client) ForceInitCluster(ctx context.Context) (Answer[api.ClusterBegun], error) {
	return sendJSON[api.ClusterBegun](ctx, c.ForFirstAddr(), http.MethodPost, "cluster/init",
		api.ForceBody{Force: true})
}

// ConfirmMove tells a node that its network address was changed on purpose, and that no other node uses the same data
// directory. The request goes only to the client's first address, which must belong to the moved node.
func (c *Client) ConfirmMove(ctx context.Context) (Answer[api.Member], error) {
	return sendJSON[api.Member](ctx, c.ForFirstAddr(), http.MethodPost, "cluster/moved", struct{}{})
}

// TransferLeader makes the named member the leader. If the name is empty, the current leader chooses its successor.
func (c *Client) TransferLeader(ctx context.Context, to string) (Answer[api.Transferred], error) {
	return doJSONRequest[api.Transferred](ctx, c, request{
		method:             http.MethodPost,
		path:               "cluster/transfer-leader",
		body:               api.ToBody{To: to},
		nonIdempotent:      true,
		retryIfUnavailable: true, // a node that knows no leader has not begun a transfer
	})
}

// RemoveMember removes a member from the cluster. node is the member's name or ID. Setting force skips the safety
// checks, such as the check that the cluster can still survive the loss of another node.
func (c *Client) RemoveMember(ctx context.Context, node string, force bool) (Answer[api.Removed], error) {
	r := request{method: http.MethodDelete, path: "cluster/members/" + pathEscape(node), nonIdempotent: true}
	if force {
		r.query = url.Values{"force": {"true"}}
	}
	return doJSONRequest[api.Removed](ctx, c, r)
}

// LeaveCluster makes the node at the client's first address leave the cluster. No other address is tried. For force,
// see [Client.RemoveMember].
func (c *Client) LeaveCluster(ctx context.Context, force bool) (Answer[api.Removed], error) {
	return doJSONRequest[api.Removed](ctx, c.ForFirstAddr(), request{
		method: http.MethodPost, path: "cluster/leave", body: api.ForceBody{Force: force}, nonIdempotent: true,
	})
}
