package server

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// Node is the interface through which the API reads and changes the replicated state. Its methods return a
// *saltpeter.Error for any error that may be shown to users. Any other error is logged and reported as an internal
// error.
type Node interface {
	summary.Node
	// Start starts a manual run. Repeating an idempotency key returns the same run.
	Start(ctx context.Context, by saltpeter.Actor, req saltpeter.StartRequest) (*saltpeter.Run, error)
	// PlanStart plans a manual run for req.At, and returns the ID that the run will have. Repeating an idempotency key
	// returns the same ID. When it returns, this node's replicated state includes the request.
	PlanStart(ctx context.Context, by saltpeter.Actor, req saltpeter.StartRequest) (id string, err error)
	// CancelPlannedStart cancels a planned start. It fails with CodeNotFound if the start has become a run.
	CancelPlannedStart(ctx context.Context, by saltpeter.Actor, id string) error
	// Exec starts a run of a one-off command, which def describes.
	Exec(ctx context.Context, by saltpeter.Actor, def saltpeter.Job, req saltpeter.StartRequest) (*saltpeter.Run, error)
	// Kill marks the named machines of a run to be killed, or all of them if machines is empty. It returns the number
	// of machines marked.
	Kill(ctx context.Context, by saltpeter.Actor, run uint64, machines []string) (killed int, err error)
	// SetWindow starts a maintenance window or a pause. It replaces an existing window with the same scope and name.
	SetWindow(ctx context.Context, by saltpeter.Actor, w saltpeter.Window) (saltpeter.Window, error)
	// SetWindows starts or schedules maintenance windows atomically. It is for the cases that older nodes don't
	// support: patterns, future windows, and several windows at once.
	SetWindows(ctx context.Context, by saltpeter.Actor, windows []saltpeter.Window) ([]saltpeter.Window, error)
	// LiftWindow ends the windows with the given scope and name that were set through the API, and returns their
	// number.
	LiftWindow(
		ctx context.Context, by saltpeter.Actor, scope saltpeter.Scope, name string, pause bool,
	) (lifted int, err error)
	// MarkKnown marks a job's failure as known until the job's next success. If unmark is true, it removes the mark.
	MarkKnown(ctx context.Context, by saltpeter.Actor, job, remark string, unmark bool) error
	// TestChannel makes every node send a test message to a notification channel.
	TestChannel(ctx context.Context, by saltpeter.Actor, channel string) ([]api.ChannelTest, error)
	// PutToken creates a token. Its name must not be in use.
	PutToken(ctx context.Context, by saltpeter.Actor, t saltpeter.Token) (saltpeter.Token, error)
	// RevokeToken revokes the token with the given hash on every node, and cancels the starts planned with it.
	RevokeToken(ctx context.Context, by saltpeter.Actor, hash saltpeter.Digest) (saltpeter.Token, error)
	// RevokeTokenKeepingStarts is like RevokeToken, but cancels no starts. It is for signing out and for cleaning up.
	RevokeTokenKeepingStarts(ctx context.Context, by saltpeter.Actor, hash saltpeter.Digest) (saltpeter.Token, error)
	// Reload makes the leader read its configuration files, and waits until they are activated or rejected. With force,
	// files that are older than the active configuration are activated too.
	Reload(ctx context.Context, by saltpeter.Actor, force bool) (api.FilesRead, error)
	// PushConfig compares a user's files with the active configuration. It activates the files if they are based on the
	// active revision.
	PushConfig(ctx context.Context, by saltpeter.Actor, p api.ConfigPush) (api.ConfigPushed, error)
	// UseFiles is like Reload, but switches from a pushed configuration back to the nodes' own files. If pushedRevision
	// is not 0, nothing changes unless that revision is active. With dryRun, it only reports what would change.
	UseFiles(ctx context.Context, by saltpeter.Actor, pushedRevision uint64, dryRun bool) (api.FilesRead, error)
	// Changed returns a channel that is closed at the next change of this node's replicated state.
	Changed() <-chan struct{}
}

// Values for the stale argument of Node.Read.
const (
	// staleRead returns this node's copy of the replicated state at once, even if there is no leader.
	staleRead = true
	// strongRead first waits until this node has applied all acknowledged writes. It needs a leader.
	strongRead = false
)
