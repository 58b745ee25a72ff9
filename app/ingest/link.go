package ingest

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/peer"
)

// Link is the leader as a gateway sees it: see wsgateway.Leader.
type Link struct {
	Peers *peer.Client
	Alive func([]saltpeter.TargetRef) // told whose heartbeats this node's gateway passes on
}

// Hello asks which runs of a launch are meant for a machine.
func (l Link) Hello(ctx context.Context, s saltpeter.WrapperInfo) ([]saltpeter.LaunchedRun, error) {
	return peer.AskLeader[[]saltpeter.LaunchedRun](ctx, l.Peers, peer.Hello, s)
}

// Start makes a start claim.
func (l Link) Start(ctx context.Context, s saltpeter.GrantRequest) (saltpeter.GrantResponse, error) {
	return peer.AskLeader[saltpeter.GrantResponse](ctx, l.Peers, peer.Start, s)
}

// Resume asks where a wrapper that comes back stands.
func (l Link) Resume(ctx context.Context, r saltpeter.ResumeRequest) (saltpeter.ResumeResponse, error) {
	return peer.AskLeader[saltpeter.ResumeResponse](ctx, l.Peers, peer.Resume, r)
}

// Report passes on what winners say.
func (l Link) Report(ctx context.Context, r []saltpeter.Report) ([]saltpeter.ReportResponse, error) {
	return peer.AskLeader[[]saltpeter.ReportResponse](ctx, l.Peers, peer.Report, r)
}

// Lock passes on that a job's lock is taken.
func (l Link) Lock(ctx context.Context, r saltpeter.LockRefusal) error {
	_, err := peer.AskLeader[struct{}](ctx, l.Peers, peer.RefuseLock, r)
	return err
}

// Heard passes on whose heartbeats came.
func (l Link) Heard(ctx context.Context, refs []saltpeter.TargetRef) error {
	l.Alive(refs)
	_, err := peer.AskLeader[struct{}](ctx, l.Peers, peer.Heartbeats, refs)
	return err
}
