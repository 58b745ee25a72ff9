package app

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	// hashTimeout is how long a diagnosis waits for the nodes to hash their states.
	hashTimeout      = 15 * time.Second
	hashPollInterval = 200 * time.Millisecond
)

// requestCheckpoint has all nodes hash their states, if there are several. It reports whether they will.
func (a *App) requestCheckpoint(ctx context.Context) bool {
	if len(a.node.Members()) < 2 || !a.state.View().RulesActive(fsm.CodeRules6) {
		return false
	}
	_, err := commit.ProposeViaLeader[fsm.Done](ctx, a.peers, saltpeter.Actor{}, &fsm.Checkpoint{})
	return err == nil
}

// inspectAfterCheckpoint returns the cluster's status, once the nodes have compared their current states.
func (a *App) inspectAfterCheckpoint(ctx context.Context) api.Cluster {
	waitCtx, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	before := a.state.AppliedIndex()
	isPending := a.node.LeaderID() != "" && a.requestCheckpoint(waitCtx)
	for isPending && sleep.For(waitCtx, hashPollInterval) {
		isPending = false
		for _, host := range a.healthReports.QueryHostReports(waitCtx, a.node.Members()) {
			isPending = isPending || (host.State.Index <= before && !host.Behind)
		}
	}
	status, _ := a.members.Inspect(ctx)
	return status
}
