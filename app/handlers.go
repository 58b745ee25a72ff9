package app

import (
	"context"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/files"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
)

// newHandlers returns the table that maps each kind of request between nodes to its handler.
func (a *App) newHandlers() peer.Handlers {
	return peer.NewHandlers(map[peer.LeaderKind]peer.LeaderHandler{
		peer.Hello:          peer.AsLeader(a.ingest.Hello),
		peer.Start:          peer.AsLeader(a.ingest.Start),
		peer.Resume:         peer.AsLeader(a.ingest.Resume),
		peer.Report:         peer.AsLeader(a.ingest.Report),
		peer.RefuseLock:     peer.AsLeader(a.ingest.RefuseLock),
		peer.Heartbeats:     peer.AsLeader(a.ingest.Heartbeats),
		peer.Change:         peer.AsLeader(a.committer.Answer),
		peer.RemoveMember:   peer.AsLeader(a.admitter.Remove),
		peer.HandOver:       peer.AsLeader(a.admitter.HandOver),
		peer.DiagnoseMinion: peer.AsLeader(a.doctor.LookAtMachines),
		peer.ReloadFiles:    peer.AsLeader(files.Pusher{Files: a.files, Peers: a.peers, State: a.state}.Reload),
		peer.Waiting:        peer.AsLeader(a.clusterStandbys.Hear),
		peer.FinishPush:     peer.AsLeader(commit.FinishPush(a.scheduler)),
	}, map[peer.Kind]peer.Handler{
		peer.Segment:         a.segments.AnswerSegment,
		peer.Output:          a.outputs.AnswerOutput,
		peer.Status:          peer.AsNode(a.healthReports.Status),
		peer.Health:          peer.AsNode(a.healthReport),
		peer.MissingSegments: a.segments.AnswerMissing,
		peer.WhoWaits:        peer.AsNode(a.localStandbys.All),
		peer.HandOverLaunch:  peer.AsNode(a.localStandbys.Hand),
		peer.Salt:            a.salt.Serve,
		peer.TestChannel:     a.newDocumentWriters().AnswerTest,
		peer.SaltMasters:     peer.AsNode(func(struct{}) ([]api.SaltMaster, error) { return a.salt.Status(), nil }),
	})
}

// serveLeader handles a request that was sent to this node because it is the leader.
func (a *App) serveLeader(ctx context.Context, kind byte, req any) (any, error) {
	if a.membership.Recovering() {
		// The recovery is about to begin a new epoch, so responses based on the current state would be wrong.
		return nil, cluster.ErrNotLeader
	}
	return a.handlers.ServeLeader(ctx, kind, req)
}
