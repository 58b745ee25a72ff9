package server

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// Node is the interface through which the API reads and changes the replicated state. Its methods return a
// *model.Error for any error that may be shown to users. Any other error is logged and reported as an internal
// error.
type Node interface {
	summary.Node
	// Start starts a manual run. Repeating an idempotency key returns the same run.
	Start(ctx context.Context, by model.Actor, req model.StartRequest) (*model.Run, error)
	// PlanStart plans a manual run for the time req.At, and returns the ID that the run will have. Repeating an
	// idempotency key returns the same ID. By the time PlanStart returns, this node has applied the write.
	PlanStart(ctx context.Context, by model.Actor, req model.StartRequest) (id string, err error)
	// CancelPlannedStart cancels a manual run that was planned for later. It fails with CodeNotFound if the run has
	// already started.
	CancelPlannedStart(ctx context.Context, by model.Actor, id string) error
	// Exec starts a run of a one-off command. def is a job definition that holds the command and its targets.
	Exec(ctx context.Context, by model.Actor, def model.Job, req model.StartRequest) (*model.Run, error)
	// Kill requests that a run be killed on the named machines, or on all of its machines if the list is empty. It
	// returns the number of machines affected.
	Kill(ctx context.Context, by model.Actor, run uint64, machines []string) (killed int, err error)
	// SetWindow starts a maintenance window, or pauses a job. It replaces the caller's window with the same scope and
	// name.
	SetWindow(ctx context.Context, by model.Actor, w model.Window) (model.Window, error)
	// SetWindows starts or schedules maintenance windows atomically. Unlike SetWindow, it supports name patterns,
	// future windows and several windows at once.
	SetWindows(ctx context.Context, by model.Actor, windows []model.Window) ([]model.Window, error)
	// LiftWindow ends the windows that the filter selects, and counts them. It also returns them, once fsm.Rules10 is
	// active.
	LiftWindow(
		ctx context.Context, by model.Actor, filter model.WindowFilter,
	) (count int, ended []model.Window, err error)
	// MarkKnown records that a user knows about a job's open problems. The mark covers each until it ends. If unmark
	// is true, MarkKnown removes the mark instead.
	MarkKnown(ctx context.Context, by model.Actor, job, remark string, unmark bool) error
	// MarkKnownFor is like MarkKnown, but the mark lasts at most for the given duration.
	MarkKnownFor(ctx context.Context, by model.Actor, job, remark string, duration time.Duration) error
	// TestChannel makes every node send a test message to a notification channel.
	TestChannel(ctx context.Context, by model.Actor, channel string) ([]api.ChannelTest, error)
	// PutToken creates a token. Its name must not be in use.
	PutToken(ctx context.Context, by model.Actor, t model.Token) (model.Token, error)
	// RevokeToken revokes a token, identified by its hash, on every node. If the token was used to plan manual runs for
	// a later time, those runs are canceled.
	RevokeToken(ctx context.Context, by model.Actor, hash model.Digest) (model.Token, error)
	// RevokeTokenKeepingStarts is like RevokeToken, but does not cancel the future runs that were planned with the
	// token. It is used when a user signs out, and when old tokens are cleaned up.
	RevokeTokenKeepingStarts(ctx context.Context, by model.Actor, hash model.Digest) (model.Token, error)
	// Reload makes the leader read its configuration files, and waits until they are activated or rejected. With force,
	// files that are older than the active configuration are activated too.
	Reload(ctx context.Context, by model.Actor, force bool) (api.FilesRead, error)
	// PushConfig activates configuration files that a user uploaded, and reports how they differ from the active
	// configuration. It activates them only if p.From is the active revision.
	PushConfig(ctx context.Context, by model.Actor, p api.ConfigPush) (api.ConfigPushed, error)
	// UseFiles switches the cluster from an uploaded configuration back to the files on the leader's disk. It fails if
	// pushedRevision is neither 0 nor the active revision. If dryRun is set, UseFiles only reports what would change.
	UseFiles(ctx context.Context, by model.Actor, pushedRevision uint64, dryRun bool) (api.FilesRead, error)
	// Changed returns a channel that is closed at the next change of this node's replicated state.
	Changed() <-chan struct{}
}

// Values for the stale argument of Node.Read.
const (
	// staleRead makes Node.Read return this node's copy of the replicated state immediately, even if there is no
	// leader.
	staleRead = true
	// strongRead makes Node.Read wait until this node has applied all acknowledged writes. Such a read needs a leader.
	strongRead = false
)
