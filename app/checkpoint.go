package app

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

const (
	// hashTimeout is how long a diagnosis waits for the nodes to hash their states.
	hashTimeout      = 15 * time.Second
	hashPollInterval = 200 * time.Millisecond
	// scrubWait is how long it waits for the check of their files, which takes minutes if there is much output.
	scrubWait = 5 * time.Second
)

// requestCheckpoint has all nodes hash their states and check their files. It reports whether they will.
func (a *App) requestCheckpoint(ctx context.Context) bool {
	_, err := commit.ProposeViaLeader[fsm.Done](ctx, a.peers, model.Actor{}, &fsm.Checkpoint{})
	return err == nil
}

// inspectAfterCheckpoint returns the cluster's status, once the nodes have compared their current states.
func (a *App) inspectAfterCheckpoint(ctx context.Context) api.Cluster {
	waitCtx, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	start := time.Now()
	before := a.state.AppliedIndex()
	isPending := a.node.LeaderID() != "" && a.requestCheckpoint(waitCtx)
	for isPending && sleep.For(waitCtx, hashPollInterval) {
		isPending = false
		for _, host := range a.healthReports.QueryHostReports(waitCtx, a.node.Members()) {
			awaitsScrub := host.Scrubbing && time.Since(start) < scrubWait
			isPending = isPending || awaitsScrub || (host.StateHash.Index <= before && !host.Behind)
		}
	}
	status, _ := a.members.Inspect(ctx)
	return status
}
