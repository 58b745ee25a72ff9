package demo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo/history"
	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo/sample"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// setupTokenName is the name of the API token with which the demo sets up its cluster, so that users can distinguish
// their own actions from the setup.
const setupTokenName = "demo-setup"

// The scope and name of the maintenance window that covers the whole cluster.
const (
	clusterWindowScope = "all"
	clusterWindowName  = ""
)

// startCluster forms the cluster, restores the sample history into it and starts the first live runs.
func (d *demo) startCluster(ctx context.Context) error {
	d.printf("Starting three nodes with a week of sample history …\n")

	// Generate the sample history while the cluster forms.
	var backup bytes.Buffer
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error { return d.formCluster(groupCtx) })
	group.Go(func() error {
		if err := history.WriteSampleBackup(groupCtx, &backup, d.files, d.started, d.path("history")); err != nil {
			return fmt.Errorf("make the sample history: %w", err)
		}
		return os.RemoveAll(d.path("history"))
	})
	if err := group.Wait(); err != nil {
		return err
	}
	return d.loadHistory(ctx, backup.Bytes())
}

// formCluster starts the nodes, initializes the cluster and waits until it is healthy. It leaves the cluster in
// maintenance mode, so that no job starts before the sample history is restored.
func (d *demo) formCluster(ctx context.Context) error {
	for _, n := range allNodes {
		if err := d.startNode(n); err != nil {
			return err
		}
	}
	if err := d.waitFor(ctx, "timed out waiting for the nodes to open their sockets", d.allSocketsExist); err != nil {
		return err
	}

	// First keeps the request from failing over to another node.
	if _, err := d.client.ForFirstAddr().InitCluster(ctx); err != nil {
		return fmt.Errorf("initialize the cluster: %w", err)
	}
	d.initialized = true

	// No run may start yet. The restore would erase the run, but its command would still hold the job's lock.
	beginMaintenance := func() error {
		span := client.WindowOptions{Reason: "the demo is loading its sample history"}
		_, err := d.client.MaintenanceOn(ctx, clusterWindowScope, clusterWindowName, span)
		return err
	}
	if err := d.retry(ctx, "begin maintenance", beginMaintenance); err != nil {
		return err
	}

	return d.waitFor(ctx, "the cluster is not healthy", func() bool { return d.isHealthy(ctx) })
}

func (d *demo) allSocketsExist() bool {
	for _, n := range allNodes {
		if _, err := os.Stat(d.path("n%d.sock", n)); err != nil {
			return false
		}
	}
	return true
}

// loadHistory restores the backup that holds the sample history. It then turns maintenance mode off, and starts the
// first live runs.
func (d *demo) loadHistory(ctx context.Context, backup []byte) error {
	setup, err := d.newSetupClient(ctx)
	if err != nil {
		return err
	}
	defer setup.Close()

	restore := func() error {
		const dryRun = false
		const allowOtherCluster = true // the backup comes from a simulated cluster
		_, err := setup.RestoreSnapshot(ctx, bytes.NewReader(backup), dryRun, allowOtherCluster)
		return err
	}
	if err := d.retry(ctx, "restore the sample history", restore); err != nil {
		return err
	}

	endMaintenance := func() error {
		const force = true // ends both the restore's maintenance and the one from before
		_, err := setup.MaintenanceOff(ctx, clusterWindowScope, clusterWindowName, force)
		return err
	}
	if err := d.retry(ctx, "end the maintenance after the restore", endMaintenance); err != nil {
		return err
	}

	return d.retry(ctx, "start the first runs", func() error { return startFirstRuns(ctx, setup) })
}

// newSetupClient returns an API client with a token of its own, so that its actions are not attributed to the user.
func (d *demo) newSetupClient(ctx context.Context) (*client.Client, error) {
	token, err := d.createToken(ctx, setupTokenName)
	if err != nil {
		return nil, err
	}
	addrs, err := client.ParseAddrs("http://" + d.nodeAddresses(d.APIPort)[0])
	if err != nil {
		return nil, err
	}
	return client.New(client.Config{Addrs: addrs, Token: token})
}

// createToken creates an admin token and returns its secret.
func (d *demo) createToken(ctx context.Context, name string) (secret string, err error) {
	err = d.retry(ctx, "create a token", func() error {
		// An earlier attempt may have created the token without returning its secret.
		if _, err := d.client.RevokeToken(ctx, name); err != nil && model.CodeOf(err) != model.CodeNotFound {
			return err
		}
		const neverExpires = 0
		created, err := d.client.CreateToken(ctx, name, "admin", neverExpires)
		secret = created.Value.Secret
		return err
	})
	return secret, err
}

// startFirstRuns starts a few jobs, so that the demo begins with a run in progress and some new failures.
func startFirstRuns(ctx context.Context, setup *client.Client) error {
	for _, job := range sample.StartupJobs() {
		_, err := setup.Start(ctx, client.Start{Job: job, IdempotencyKey: "first-" + job})
		// A conflict means that the schedule has just started the job.
		if err != nil && model.CodeOf(err) != model.CodeConflict {
			return fmt.Errorf("start %s: %w", job, err)
		}
	}
	return nil
}

// retry repeats step while it fails with a temporary error. This is needed on an overloaded host, where a request can
// time out before the nodes have elected a leader.
func (d *demo) retry(ctx context.Context, description string, step func() error) error {
	var stepErr error
	waitErr := d.waitFor(ctx, "timed out", func() bool {
		stepErr = step()
		if stepErr == nil || ctx.Err() != nil || !api.Retryable(model.CodeOf(stepErr)) {
			return true
		}
		d.printf("The nodes are slow to answer. Trying again to %s …\n", description)
		return false
	})

	if err := errors.Join(stepErr, waitErr); err != nil {
		return fmt.Errorf("%s: %w", description, err)
	}
	return nil
}

// waitFor polls condition until it is true. It returns an error if a node exits, a minute passes or ctx is canceled.
func (d *demo) waitFor(ctx context.Context, timeoutMessage string, condition func() bool) error {
	deadline := time.Now().Add(time.Minute)
	for !condition() {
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
