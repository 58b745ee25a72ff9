package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/bench/rig"
)

const (
	defaultReadPairs   = 100_000
	readWorkers        = 96 // concurrent write-read pairs; each worker has its own job
	leaderKillInterval = 8 * time.Second
	readRequestTimeout = 20 * time.Second
)

// readChecker performs pairs of a write on one node and a read on another, and counts the outcomes.
type readChecker struct {
	started, completed, stale atomic.Int64
	retriedWrites             atomic.Int64 // writes that were not acknowledged and were sent again
	retriedReads              atomic.Int64 // reads that failed and were sent again
	wantPairs                 int64
}

// measureReads checks that reads are consistent across nodes while leaders are being killed. Once a node has
// acknowledged a write, a later read on another node must see it, even if the client does not tell that node which log
// index to wait for.
func measureReads(ctx context.Context, b *bench) error {
	checker := &readChecker{wantPairs: defaultReadPairs}
	if b.count > 0 {
		checker.wantPairs = int64(b.count)
	}
	var config strings.Builder
	config.WriteString(baseConfig(1))
	for i := range readWorkers {
		fmt.Fprintf(&config, "j-%02d: {schedule: '0 0 1 1 *', targets: m-0, command: 'true'}\n", i)
	}
	c, err := b.startCluster(ctx, "reads", clusterNodes, config.String(), readWorkers,
		rig.NodeSpec{Publish: rig.PublishNothing})
	if err != nil {
		return err
	}
	apis := make([]*client.Client, len(c.nodes))
	for i, n := range c.nodes {
		if apis[i], err = n.newClient(); err != nil {
			return err
		}
		defer apis[i].Close()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	start := time.Now()
	var workers, killer sync.WaitGroup
	var kills int
	var killErr error
	killer.Go(func() { kills, killErr = c.killLeaders(ctx) })
	for i := range readWorkers {
		workers.Go(func() { checker.runWorker(ctx, apis, fmt.Sprintf("j-%02d", i)) })
	}
	workers.Wait()
	elapsed := time.Since(start)
	cancel()
	killer.Wait()
	if killErr != nil {
		return killErr
	}
	b.table.add(row{
		label: "writes read back on another node",
		value: fmt.Sprintf("%d of %d", checker.completed.Load(), checker.wantPairs),
	})
	b.table.add(row{label: "  per second", value: formatRate(float64(checker.completed.Load()) / elapsed.Seconds())})
	b.table.add(row{label: "  leaders killed meanwhile", value: fmt.Sprint(kills)})
	b.table.add(row{label: "  unanswered writes, retried", value: fmt.Sprint(checker.retriedWrites.Load())})
	b.table.add(row{label: "  unanswered reads, retried", value: fmt.Sprint(checker.retriedReads.Load())})
	b.table.add(row{
		label:        "stale reads",
		value:        fmt.Sprint(checker.stale.Load()),
		budget:       "0",
		withinBudget: checker.stale.Load() == 0 && checker.completed.Load() > 0,
	})
	return nil
}

// runWorker repeatedly writes on one node and reads on another, until all workers together have started r.wantPairs
// such pairs. Each write pauses the job with a new pause reason, and the read must return that reason.
func (r *readChecker) runWorker(ctx context.Context, apis []*client.Client, job string) {
	for i := 0; ctx.Err() == nil && r.started.Add(1) <= r.wantPairs; i++ {
		reason := fmt.Sprintf("%s %d", job, i)
		writer := rand.IntN(len(apis))
		for !r.write(ctx, apis[writer], job, reason) && ctx.Err() == nil {
			r.retriedWrites.Add(1)
			writer = rand.IntN(len(apis))
		}
		reader := (writer + 1 + rand.IntN(len(apis)-1)) % len(apis) // any node except the writer
		r.read(ctx, apis, reader, writer, job, reason)
	}
}

// write pauses the job with the given reason and reports whether the node acknowledged the request.
func (r *readChecker) write(ctx context.Context, api *client.Client, job, reason string) bool {
	ctx, cancel := context.WithTimeout(ctx, readRequestTimeout)
	defer cancel()
	_, err := api.Pause(ctx, job, client.Span{Reason: reason})
	if err != nil {
		_ = sleep(ctx, 50*time.Millisecond) // the caller checks whether ctx has ended
	}
	return err == nil
}

// read fetches the job from a node and counts the read as stale unless it has the given pause reason. If the request
// fails, read tries the next node, skipping the one that took the write.
func (r *readChecker) read(ctx context.Context, apis []*client.Client, node, writer int, job, reason string) {
	for ctx.Err() == nil {
		requestCtx, cancel := context.WithTimeout(ctx, readRequestTimeout)
		got, err := apis[node].Job(requestCtx, job)
		cancel()
		if err == nil {
			if got.Value.Paused == nil || got.Value.Paused.Reason != reason {
				r.stale.Add(1)
				fmt.Fprintf(os.Stderr, "stale: %s was acknowledged, %+v was read\n", reason, got.Value.Paused)
			}
			r.completed.Add(1)
			return
		}
		r.retriedReads.Add(1)
		_ = sleep(ctx, 20*time.Millisecond) // the loop checks whether ctx has ended
		node = (node + 1) % len(apis)
		for node == writer {
			node = (node + 1) % len(apis)
		}
	}
}

// killLeaders repeatedly kills and restarts the current leader until ctx ends. It returns the number of kills.
func (c *benchCluster) killLeaders(ctx context.Context) (kills int, err error) {
	for ; ctx.Err() == nil; kills++ {
		if err := sleep(ctx, leaderKillInterval); err != nil {
			return kills, ignoreIfCanceled(ctx, err)
		}
		leader, err := c.waitForLeader(ctx)
		if err != nil {
			return kills, ignoreIfCanceled(ctx, err)
		}
		if err := leader.Kill(); err != nil {
			return kills, ignoreIfCanceled(ctx, err)
		}
		_ = leader.log.Close() // the process that wrote it has exited
		if err := sleep(ctx, time.Second); err != nil {
			return kills + 1, ignoreIfCanceled(ctx, err)
		}
		if err := leader.start(ctx); err != nil {
			return kills, ignoreIfCanceled(ctx, err)
		}
		if err := c.waitForHealthy(ctx, leader); err != nil {
			return kills, ignoreIfCanceled(ctx, err)
		}
	}
	return kills, nil
}

// ignoreIfCanceled returns nil if ctx has ended, and err otherwise.
func ignoreIfCanceled(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	return nil
}
