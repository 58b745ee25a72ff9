package ingest

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/peer"
)

// LeaderClient implements wsgateway.Leader by forwarding each call to the cluster's leader.
type LeaderClient struct {
	Peers *peer.Client
	Alive func([]saltpeter.TargetRef) // called with the targets whose heartbeats this node forwards
}

// Hello asks the leader for the list of runs that a newly connected wrapper should execute.
func (l LeaderClient) Hello(ctx context.Context, info saltpeter.WrapperInfo) ([]saltpeter.LaunchedRun, error) {
	return peer.AskLeader[[]saltpeter.LaunchedRun](ctx, l.Peers, peer.Hello, info)
}

// Start asks the leader for a grant, which is a wrapper's permission to start its command.
func (l LeaderClient) Start(ctx context.Context, req saltpeter.GrantRequest) (saltpeter.GrantResponse, error) {
	return peer.AskLeader[saltpeter.GrantResponse](ctx, l.Peers, peer.Start, req)
}

// Resume asks the leader where a wrapper that has reconnected should continue.
func (l LeaderClient) Resume(ctx context.Context, req saltpeter.ResumeRequest) (saltpeter.ResumeResponse, error) {
	return peer.AskLeader[saltpeter.ResumeResponse](ctx, l.Peers, peer.Resume, req)
}

// Report forwards updates from wrappers, such as output and results, to the leader.
func (l LeaderClient) Report(ctx context.Context, reports []saltpeter.Report) ([]saltpeter.ReportResponse, error) {
	return peer.AskLeader[[]saltpeter.ReportResponse](ctx, l.Peers, peer.Report, reports)
}

// Lock tells the leader that a wrapper can't start its command, because another run holds the job's lock on that
// machine.
func (l LeaderClient) Lock(ctx context.Context, refusal saltpeter.LockRefusal) error {
	_, err := peer.AskLeader[struct{}](ctx, l.Peers, peer.RefuseLock, refusal)
	return err
}

// Heard tells the leader that the wrappers of the given targets have sent heartbeats. It also passes the targets to the
// Alive callback.
func (l LeaderClient) Heard(ctx context.Context, refs []saltpeter.TargetRef) error {
	l.Alive(refs)
	_, err := peer.AskLeader[struct{}](ctx, l.Peers, peer.Heartbeats, refs)
	return err
}

// ConfirmRunning reports to the leader that the commands of the given targets are still running.
func (l LeaderClient) ConfirmRunning(ctx context.Context, refs []saltpeter.TargetRef) error {
	_, err := peer.AskLeader[struct{}](ctx, l.Peers, peer.ConfirmRunning, refs)
	return err
}
