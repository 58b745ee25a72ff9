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

// userName is the name of the token with which the proxy signs in.
const userName = "demo"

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
	created, err := d.client.CreateToken(ctx, userName, "admin", 0)
	if err != nil {
		return "", fmt.Errorf("create a token: %w", err)
	}
	const dryRun, foreign = false, true
	if _, err := d.client.RestoreSnapshot(ctx, &backup, dryRun, foreign); err != nil {
		return "", fmt.Errorf("restore the sample history: %w", err)
	}
	if _, err := d.client.MaintenanceOff(ctx, "all", ""); err != nil {
		return "", fmt.Errorf("end the maintenance after the restore: %w", err)
	}
	return created.Value.Secret, d.startFirstRuns(ctx, created.Value.Secret)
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
	if _, err := d.client.MaintenanceOn(ctx, "all", "", client.Span{Reason: "loading the sample history"}); err != nil {
		return fmt.Errorf("begin maintenance: %w", err)
	}
	return d.waitFor(ctx, "the cluster is not healthy", func() bool { return d.isHealthy(ctx) })
}

// startFirstRuns starts the jobs from [sample.FirstJobs]. It authenticates with the given token, so the runs are
// attributed to that token's user.
func (d *demo) startFirstRuns(ctx context.Context, token string) error {
	addrs, err := client.ParseAddrs("http://" + d.nodeAddresses(d.APIPort)[0])
	if err != nil {
		return err
	}
	user, err := client.New(client.Config{Addrs: addrs, Token: token})
	if err != nil {
		return err
	}
	defer user.Close()
	for _, job := range sample.FirstJobs() {
		_, err := user.Start(ctx, client.Start{Job: job, Key: "first-" + job})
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
