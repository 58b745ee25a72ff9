//go:build system

package form

import (
	"context"
	"net/url"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// The API client gives up after a few seconds without a leader, and a busy host can cause an election at any time. So
// the methods in this file repeat the requests that need a leader and are safe to repeat.

// retry repeats call while it fails with a temporary error.
func retry[T any](ctx context.Context, call func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, await.Limit)
	defer cancel()
	for {
		result, err := call()
		if err == nil || !api.Retryable(model.CodeOf(err)) || !sleep.For(ctx, 100*time.Millisecond) {
			return result, err
		}
	}
}

func (n *testNode) Job(ctx context.Context, name string) (client.Answer[api.Job], error) {
	return retry(ctx, func() (client.Answer[api.Job], error) { return n.Client.Job(ctx, name) })
}

func (n *testNode) Run(ctx context.Context, id string) (client.Answer[api.Run], error) {
	return retry(ctx, func() (client.Answer[api.Run], error) { return n.Client.Run(ctx, id) })
}

func (n *testNode) Runs(ctx context.Context, query url.Values, limit int) (client.List[api.Run], error) {
	return retry(ctx, func() (client.List[api.Run], error) { return n.Client.Runs(ctx, query, limit) })
}

func (n *testNode) Machines(
	ctx context.Context, run string, query url.Values, limit int,
) (client.List[api.Machine], error) {
	return retry(ctx, func() (client.List[api.Machine], error) { return n.Client.Machines(ctx, run, query, limit) })
}

func (n *testNode) Skips(ctx context.Context, job string, limit int) (client.List[api.Skip], error) {
	return retry(ctx, func() (client.List[api.Skip], error) { return n.Client.Skips(ctx, job, limit) })
}

func (n *testNode) Maintenance(ctx context.Context) (client.List[api.Window], error) {
	return retry(ctx, func() (client.List[api.Window], error) { return n.Client.Maintenance(ctx) })
}

// Start repeats the request only if it has an idempotency key.
func (n *testNode) Start(ctx context.Context, s client.Start) (client.Answer[api.Run], error) {
	if s.IdempotencyKey == "" {
		return n.Client.Start(ctx, s)
	}
	return retry(ctx, func() (client.Answer[api.Run], error) { return n.Client.Start(ctx, s) })
}

// readOutput returns what the machine has printed so far.
func (n *testNode) readOutput(ctx context.Context, run, machine string) (string, error) {
	return retry(ctx, func() (string, error) {
		var output strings.Builder
		err := n.Output(ctx, run, machine, 0, false, &output)
		return output.String(), err
	})
}
