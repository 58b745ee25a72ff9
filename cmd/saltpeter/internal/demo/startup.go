package demo

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo/history"
	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo/sample"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// The names of the demo's tokens. They differ so that users can distinguish their own actions from the demo's setup.
const (
	userName  = "demo" // the proxy signs in with it
	setupName = "demo-setup"
)

// startCluster forms the cluster, restores the sample history into it and starts the first live runs. It returns an
// admin token.
func (d *demo) startCluster(ctx context.Context) (token string, err error) {
	d.printf("Starting three nodes with a week of sample history …\n")
	var backup bytes.Buffer
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error { return d.formCluster(groupCtx) })
	group.Go(func() error {
		if err := history.Write(groupCtx, &backup, d.files, d.started, d.path("history")); err != nil {
			return fmt.Errorf("make the sample history: %w", err)
		}
		return os.RemoveAll(d.path("history"))
	})
	if err := group.Wait(); err != nil {
		return "", err
	}
	setup, err := d.newSetupClient(ctx)
	if err != nil {
		return "", err
	}
	defer setup.Close()
	created, err := setup.CreateToken(ctx, userName, "admin", 0)
	if err != nil {
		return "", fmt.Errorf("create a token: %w", err)
	}
	const dryRun, foreign = false, true
	if _, err := setup.RestoreSnapshot(ctx, &backup, dryRun, foreign); err != nil {
		return "", fmt.Errorf("restore the sample history: %w", err)
	}
	if _, err := setup.MaintenanceOff(ctx, "all", ""); err != nil {
		return "", fmt.Errorf("end the maintenance after the restore: %w", err)
	}
	return created.Value.Secret, startFirstRuns(ctx, setup)
}

// newSetupClient returns a client whose actions are attributed to setupName.
func (d *demo) newSetupClient(ctx context.Context) (*client.Client, error) {
	created, err := d.client.CreateToken(ctx, setupName, "admin", 0)
	if err != nil {
		return nil, fmt.Errorf("create a token: %w", err)
	}
	addrs, err := client.ParseAddrs("http://" + d.nodeAddresses(d.APIPort)[0])
	if err != nil {
		return nil, err
	}
	return client.New(client.Config{Addrs: addrs, Token: created.Value.Secret})
}

// formCluster starts the nodes, initializes the cluster and waits until it is healthy. It leaves the cluster in
// maintenance mode, so that no job starts before the sample history is restored.
func (d *demo) formCluster(ctx context.Context) error {
	for _, n := range allNodes {
		if err := d.startNode(n); err != nil {
			return err
		}
	}
	if err := d.waitFor(ctx, "timed out waiting for the nodes to open their sockets", func() bool {
		return !slices.ContainsFunc(allNodes, func(n int) bool {
			_, err := os.Stat(d.path("n%d.sock", n))
			return err != nil
		})
	}); err != nil {
		return err
	}
	if _, err := d.client.First().InitCluster(ctx); err != nil {
		return fmt.Errorf("initialize the cluster: %w", err)
	}
	d.initialized = true
	// The restore would forget a run that starts now, and its command would still hold the job's lock.
	span := client.Span{Reason: "the demo is loading its sample history"}
	if _, err := d.client.MaintenanceOn(ctx, "all", "", span); err != nil {
		return fmt.Errorf("begin maintenance: %w", err)
	}
	return d.waitFor(ctx, "the cluster is not healthy", func() bool { return d.isHealthy(ctx) })
}

// startFirstRuns starts the jobs from [sample.FirstJobs].
func startFirstRuns(ctx context.Context, setup *client.Client) error {
	for _, job := range sample.FirstJobs() {
		_, err := setup.Start(ctx, client.Start{Job: job, Key: "first-" + job})
		// A conflict means that the schedule has just started the job.
		if err != nil && saltpeter.CodeOf(err) != saltpeter.CodeConflict {
			return fmt.Errorf("start %s: %w", job, err)
		}
	}
	return nil
}

// waitFor polls condition until it is true. It returns an error if a node exits, a minute passes or ctx is canceled.
func (d *demo) waitFor(ctx context.Context, timeoutMessage string, condition func() bool) error {
	for deadline := time.Now().Add(time.Minute); !condition(); {
		select {
		case n := <-d.nodeExits:
			return fmt.Errorf("n%d did not start; its log:\n%s", n, tailFile(d.path("n%d.log", n)))
		default:
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s; the log of n1:\n%s", timeoutMessage, tailFile(d.path("n1.log")))
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// isHealthy reports whether the cluster is healthy with three voters.
func (d *demo) isHealthy(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	status, err := d.client.Cluster(ctx)
	return err == nil && status.Value.Healthy && status.Value.Voters == nodeCount
}
