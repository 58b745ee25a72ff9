package ingest

import (
	"context"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/internal/model"
)

// LeaderClient implements wsgateway.Leader by forwarding each call to the cluster's leader.
type LeaderClient struct {
	Peers        *peer.Client
	OnHeartbeats func([]model.TargetRef) // called with the targets whose heartbeats this node forwards
}

// Hello asks the leader for the list of runs that a newly connected wrapper should execute.
func (l LeaderClient) Hello(ctx context.Context, info model.WrapperInfo) ([]model.LaunchedRun, error) {
	return peer.AskLeader[[]model.LaunchedRun](ctx, l.Peers, peer.Hello, info)
}

// Start asks the leader for a grant, which is a wrapper's permission to start its command.
func (l LeaderClient) Start(ctx context.Context, req model.GrantRequest) (model.GrantResponse, error) {
	return peer.AskLeader[model.GrantResponse](ctx, l.Peers, peer.Start, req)
}

// Resume asks the leader where a wrapper that has reconnected should continue.
func (l LeaderClient) Resume(ctx context.Context, req model.ResumeRequest) (model.ResumeResponse, error) {
	return peer.AskLeader[model.ResumeResponse](ctx, l.Peers, peer.Resume, req)
}

// Report forwards updates from wrappers, such as output and results, to the leader.
func (l LeaderClient) Report(ctx context.Context, reports []model.Report) ([]model.ReportResponse, error) {
	return peer.AskLeader[[]model.ReportResponse](ctx, l.Peers, peer.Report, reports)
}

// ReportLockRefusal notifies the leader that a wrapper can't start its command, because another run holds the job's
// lock on that machine.
func (l LeaderClient) ReportLockRefusal(ctx context.Context, refusal model.LockRefusal) error {
	_, err := peer.AskLeader[struct{}](ctx, l.Peers, peer.RefuseLock, refusal)
	return err
}

// ReportHeartbeats notifies the leader that the wrappers of the given targets have sent heartbeats. It also passes the
// targets to the Alive callback.
func (l LeaderClient) ReportHeartbeats(ctx context.Context, refs []model.TargetRef) error {
	l.OnHeartbeats(refs)
	_, err := peer.AskLeader[struct{}](ctx, l.Peers, peer.Heartbeats, refs)
	return err
}

// ConfirmRunning reports to the leader that the commands of the given targets are still running.
func (l LeaderClient) ConfirmRunning(ctx context.Context, refs []model.TargetRef) error {
	_, err := peer.AskLeader[struct{}](ctx, l.Peers, peer.ConfirmRunning, refs)
	return err
}
