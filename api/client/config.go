package client

import (
	"context"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// reloadTimeout is the extra time that the client allows for the leader to read configuration files.
const reloadTimeout = 20 * time.Second

// Reload makes the leader read its configuration files immediately. If force is true, the leader activates the files
// even if they are older than the active configuration.
func (c *Client) Reload(ctx context.Context, force bool) (Answer[api.Reloaded], error) {
	return doJSONRequest[api.Reloaded](ctx, c, request{
		method: http.MethodPost, path: "config/reload", body: api.ForceBody{Force: force}, extraTimeout: reloadTimeout,
	})
}

// ConfigSource returns the active configuration's revision and where it came from.
func (c *Client) ConfigSource(ctx context.Context) (Answer[api.ConfigSource], error) {
	return getJSON[api.ConfigSource](ctx, c, "config")
}

// Revisions lists the revisions of the configuration, newest first.
func (c *Client) Revisions(ctx context.Context, limit int) (List[api.Revision], error) {
	return listAll[api.Revision](ctx, c, "config/history", nil, limit)
}

// PushConfig uploads the configuration files in p, and makes the cluster use them instead of the files on its nodes. If
// p.DryRun is set, it only reports what would change. The call is safe to repeat: pushing the configuration that is
// already active changes nothing.
func (c *Client) PushConfig(ctx context.Context, p api.ConfigPush) (Answer[api.ConfigPushed], error) {
	// The append turns a nil list of files into an empty one.
	body := api.PushBody{Files: append(api.ConfigFiles{}, p.Files...), From: &p.From, DryRun: p.DryRun}
	body.ShowCommands = p.ShowCommands
	return doJSONRequest[api.ConfigPushed](ctx, c, request{
		method: http.MethodPut, path: "config", body: body, readOnly: p.DryRun, extraTimeout: reloadTimeout,
	})
}

// UseFiles discards the configuration that was pushed through the API, and switches the cluster back to the files on
// its nodes. If dryRun is true, it only reports what would change.
//
// Set from to the number of the revision that you mean to discard, or to 0 for any revision. If another revision is
// active, for example after a concurrent push, nothing changes.
func (c *Client) UseFiles(ctx context.Context, from uint64, dryRun bool) (Answer[api.Reloaded], error) {
	return doJSONRequest[api.Reloaded](ctx, c, request{
		method:       http.MethodPost,
		path:         "config/files",
		body:         api.BackBody{From: from, DryRun: dryRun},
		readOnly:     dryRun,
		extraTimeout: reloadTimeout,
	})
}
