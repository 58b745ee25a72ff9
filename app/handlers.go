package app

import (
	"context"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/files"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
)

// answers is the table of who answers which kind of request.
func (a *App) answers() peer.Handlers {
	return peer.NewHandlers(map[peer.LeaderKind]peer.LeaderHandler{
		peer.Hello:          peer.AsLeader(a.ingest.Hello),
		peer.Start:          peer.AsLeader(a.ingest.Start),
		peer.Resume:         peer.AsLeader(a.ingest.Resume),
		peer.Report:         peer.AsLeader(a.ingest.Report),
		peer.RefuseLock:     peer.AsLeader(a.ingest.RefuseLock),
		peer.Heartbeats:     peer.AsLeader(a.ingest.Heartbeats),
		peer.Change:         peer.AsLeader(a.committer.Answer),
		peer.RemoveMember:   peer.AsLeader(a.registrar.Remove),
		peer.HandOver:       peer.AsLeader(a.registrar.HandOver),
		peer.DiagnoseMinion: peer.AsLeader(a.doctor.LookAtMachines),
		peer.ReloadFiles:    peer.AsLeader(files.Pusher{Files: a.files, Peers: a.peers, State: a.state}.Reload),
		peer.Waiting:        peer.AsLeader(a.register.Hear),
		peer.FinishPush:     peer.AsLeader(commit.FinishPush(a.scheduler)),
	}, map[peer.Kind]peer.Handler{
		peer.Segment:         a.segments.AnswerSegment,
		peer.Output:          a.outputs.AnswerOutput,
		peer.Status:          peer.AsNode(a.reports.Status),
		peer.Health:          peer.AsNode(a.tellHealth),
		peer.MissingSegments: a.segments.AnswerMissing,
		peer.WhoWaits:        peer.AsNode(a.desk.All),
		peer.HandOverLaunch:  peer.AsNode(a.desk.Hand),
		peer.Salt:            a.salt.Serve,
		peer.TestChannel:     a.documents().AnswerTest,
		peer.SaltMasters:     peer.AsNode(func(struct{}) ([]api.SaltMaster, error) { return a.salt.Status(), nil }),
	})
}

// serveLeader answers requests that reached this node because it leads.
func (a *App) serveLeader(ctx context.Context, number byte, req any) (any, error) {
	if a.membership.Recovering() {
		return nil, cluster.ErrNotLeader // what the replicated state says is about to end
	}
	return a.handlers.ServeLeader(ctx, number, req)
}
