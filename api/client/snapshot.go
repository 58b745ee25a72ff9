package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// restoreTimeout is how long a node may take to restore a backup after receiving it.
const restoreTimeout = 30 * time.Minute

// SaveSnapshot writes a backup of the cluster to w. If withOutput is true, the backup includes the output of runs. If
// stale is true, the node uses its local state without waiting for a leader.
//
// The caller should verify the backup by reading it to its end. That is the only way to tell whether it is complete.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer, withOutput, stale bool) error {
	query := url.Values{}
	if withOutput {
		query.Set("output", "true")
	}
	if stale {
		query.Set("consistency", "stale")
	}
	// neverStale only turns off the automatic fallback to a stale read. The caller can still ask for one.
	resp, err := c.send(ctx, request{
		method: http.MethodGet, path: "snapshot", query: query, extraTimeout: streamIdleTimeout, neverStale: true,
	})
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // the body was only read

	body := newIdleTimeoutReader(resp)
	_, err = io.Copy(w, body)
	if errors.Is(err, errStreamBroken) {
		return model.Errorf(model.CodeUnavailable, "save snapshot: %w", err)
	}
	if err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	return nil
}

// RestoreSnapshot restores the cluster from a backup. If dryRun is true, it only checks the backup and reports what a
// restore would do. If foreign is true, it also accepts a backup from a different cluster.
//
// The request goes to a single node, because the backup stream can be read only once.
func (c *Client) RestoreSnapshot(
	ctx context.Context, backup io.Reader, dryRun, foreign bool,
) (Answer[api.Restored], error) {
	query := url.Values{}
	if dryRun {
		query.Set("dry_run", "true")
	}
	if foreign {
		query.Set("foreign", "true")
	}
	return doJSONRequest[api.Restored](ctx, c, request{
		method:        http.MethodPut,
		path:          "snapshot",
		query:         query,
		stream:        backup,
		nonIdempotent: true,
		extraTimeout:  restoreTimeout,
	})
}
