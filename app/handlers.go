package app

import (
	"context"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/configsync"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
)

// newPeerHandlers returns the table that maps each kind of request between nodes to its handler.
func (a *App) newPeerHandlers() peer.Handlers {
	pusher := configsync.Pusher{Files: a.files, Peers: a.peers, State: a.state}
	onLeader := map[peer.LeaderKind]peer.LeaderHandler{
		peer.Hello:              peer.NewLeaderHandler(a.ingest.Hello),
		peer.Start:              peer.NewLeaderHandler(a.ingest.Start),
		peer.Resume:             peer.NewLeaderHandler(a.ingest.Resume),
		peer.Report:             peer.NewLeaderHandler(a.ingest.Report),
		peer.RefuseLock:         peer.NewLeaderHandler(a.ingest.RefuseLock),
		peer.Heartbeats:         peer.NewLeaderHandler(a.ingest.Heartbeats),
		peer.ConfirmRunning:     peer.NewLeaderHandler(a.confirmRunning),
		peer.CommitCommand:      peer.NewLeaderHandler(a.committer.HandleRequest),
		peer.RemoveMember:       peer.NewLeaderHandler(a.admitter.Remove),
		peer.TransferLeadership: peer.NewLeaderHandler(a.admitter.TransferLeadership),
		peer.DiagnoseMinion:     peer.NewLeaderHandler(a.doctor.DiagnoseMachines),
		peer.MatchJob:           peer.NewLeaderHandler(a.salt.HandleMatchJob),
		peer.ReloadFiles:        peer.NewLeaderHandler(pusher.Reload),
		peer.UpdateStandbys:     peer.NewLeaderHandler(a.clusterStandbys.HandleUpdate),
		peer.FinishPush:         peer.NewLeaderHandler(commit.NewFinishPushHandler(a.scheduler)),
	}
	onEveryNode := map[peer.Kind]peer.Handler{
		peer.Segment:         a.segments.HandleSegment,
		peer.Output:          a.outputs.HandleOutput,
		peer.Status:          peer.NewNodeHandler(a.healthReports.Status),
		peer.Health:          peer.NewNodeHandler(a.healthReport),
		peer.MissingSegments: a.segments.HandleMissing,
		peer.ListStandbys:    peer.NewNodeHandler(a.localStandbys.FullUpdate),
		peer.DispatchLaunch:  peer.NewNodeHandler(a.localStandbys.Deliver),
		peer.Salt:            a.salt.HandleSaltRequest,
		peer.TestChannel:     a.newEventForwarder().HandleChannelTest,
		peer.CheckSettings:   peer.NewNodeHandler(a.checkProposedSettings),
		peer.SaltMasters: peer.NewNodeHandler(func(struct{}) ([]api.SaltMaster, error) {
			return a.salt.Status(), nil
		}),
	}
	return peer.NewHandlers(onLeader, onEveryNode)
}

func (a *App) confirmRunning(_ context.Context, refs []model.TargetRef) (struct{}, error) {
	a.scheduler.ConfirmRunning(refs)
	return struct{}{}, nil
}

// handleLeaderRequest handles a request that a node sent to the leader.
func (a *App) handleLeaderRequest(ctx context.Context, kind byte, req any) (any, error) {
	if a.membership.Recovering() {
		// A recovery from a lost majority is about to change the state, so responses based on it would be wrong.
		return nil, cluster.ErrNotLeader
	}
	if err := a.waitForMinimumRules(ctx); err != nil {
		return nil, err
	}
	return a.handlers.ServeLeader(ctx, kind, req)
}
