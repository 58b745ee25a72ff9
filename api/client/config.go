package client

import (
	"context"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// reloadWait is how long the leader may take to read its files, beside what every answer may take.
const reloadWait = 20 * time.Second

// Reload has the leader read its configuration files at once. Force has older ones go into force too.
func (c *Client) Reload(ctx context.Context, force bool) (Answer[api.Reloaded], error) {
	return call[api.Reloaded](ctx, c, request{method: http.MethodPost, path: "config/reload", body: api.ForceBody{Force: force}, wait: reloadWait})
}

// ConfigSource tells what is in force, and where it came from.
func (c *Client) ConfigSource(ctx context.Context) (Answer[api.ConfigSource], error) {
	got, err := get[api.ConfigSource](ctx, c, "config")
	return got, known(err)
}

// PushConfig puts files into force in the place of the nodes' own, or only tells what they would change. What is in force already is not pushed
// again: so a push may be repeated.
func (c *Client) PushConfig(ctx context.Context, p api.ConfigPush) (Answer[api.ConfigPushed], error) {
	body := api.PushBody{Files: append(api.ConfigFiles{}, p.Files...), From: &p.From, DryRun: p.DryRun}
	got, err := call[api.ConfigPushed](ctx, c, request{method: http.MethodPut, path: "config", body: body, looks: p.DryRun, wait: reloadWait})
	return got, known(err)
}

// UseFiles has the nodes' files count again after a push, or only tells what they would change. If another revision than from was
// pushed, nothing changes; 0 stands for any.
func (c *Client) UseFiles(ctx context.Context, from uint64, dryRun bool) (Answer[api.Reloaded], error) {
	got, err := call[api.Reloaded](ctx, c, request{method: http.MethodPost, path: "config/files", body: api.BackBody{From: from, DryRun: dryRun}, looks: dryRun, wait: reloadWait})
	return got, known(err)
}

// known puts it for people that an older node has no such resource.
func known(err error) error {
	if err == nil || saltpeter.CodeOf(err) != saltpeter.CodeNotFound {
		return err
	}
	return saltpeter.Errorf(saltpeter.CodeConflict, "the node that answered is too old for this request").WithHint("upgrade it, or ask another one: --addr")
}
