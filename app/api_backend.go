package app

import (
	"cmp"
	"context"
	"slices"
	"time"
	"uuid"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/configsync"
	"github.com/syscollective/saltpeter/app/delivery"
	"github.com/syscollective/saltpeter/app/launchers"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// The API server calls the methods in this file on whichever node received the request. Reads use that node's copy of
// the replicated state. Changes are sent to the leader as commands (see commit.ProposeViaLeader). To see the newest
// state, a method first calls Barrier, which waits until this node has caught up with the leader.

// apiBackend implements the interface that the API server uses to read and change the cluster.
type apiBackend struct{ *App }

// Read returns a view of the replicated state. The view includes all changes acknowledged before the call, unless
// allowStale is true.
func (b apiBackend) Read(ctx context.Context, allowStale bool) (summary.View, error) {
	if !allowStale {
		if err := b.peers.Barrier(ctx); err != nil {
			return nil, err
		}
	}

	view := b.state.View()
	validFiles := b.files.LatestValid()
	isWaitingToJoin := b.membership.State == member.Joining
	if !isWaitingToJoin || validFiles == nil {
		return view, nil
	}

	// The state of a node that hasn't joined is empty, so take the access settings from its configuration files.
	settings := *view.Settings()
	settings.Auth = validFiles.Settings.Auth
	settings.APIRead = validFiles.Settings.APIRead
	return preJoinStateView{view, &settings}, nil
}

// preJoinStateView is what the API sees on a node that has not joined a cluster yet. Its access settings control who
// may initialize a cluster, and the new cluster inherits them.
type preJoinStateView struct {
	*fsm.View
	settings *model.Settings
}

func (v preJoinStateView) Settings() *model.Settings { return v.settings }

// Start starts a manual run of a job and returns the run.
func (b apiBackend) Start(
	ctx context.Context, actor model.Actor, req model.StartRequest,
) (*model.Run, error) {
	// The idempotency key makes it safe to retry the request, for example after a leader change.
	req.IdempotencyKey = cmp.Or(req.IdempotencyKey, uuid.NewV4().String())
	if err := b.checkLauncherAvailable(ctx, actor, &req); err != nil {
		return nil, err
	}
	return b.startRun(ctx, actor, &fsm.StartRun{Request: req})
}

// PlanStart plans a manual run for a later time, and returns the ID that the run will have. Unlike Start, it also works
// while no Salt master is available.
func (b apiBackend) PlanStart(ctx context.Context, actor model.Actor, req model.StartRequest) (string, error) {
	req.IdempotencyKey = cmp.Or(req.IdempotencyKey, uuid.NewV4().String())
	result, err := commit.ProposeViaLeader[fsm.RunStarted](ctx, b.peers, actor, &fsm.StartRun{Request: req})
	if err != nil {
		return "", err
	}
	if err := b.peers.Barrier(ctx); err != nil {
		return "", model.Errorf(model.CodeTimeout,
			"start %s is planned, but this node can't show it: %w", result.RunID, err).
			WithHint("see: %s", plain.SpctlCommand("runs show", result.RunID))
	}
	return result.RunID, nil
}

func (b apiBackend) CancelPlannedStart(ctx context.Context, actor model.Actor, id string) error {
	_, err := commit.ProposeViaLeader[fsm.Done](ctx, b.peers, actor, &fsm.CancelPlannedStart{ID: id})
	return err
}

// Exec starts a one-off command that is not a configured job, and returns its run. def describes the command. Its
// wrapper settings get the same defaults as those of a configured job.
func (b apiBackend) Exec(
	ctx context.Context, actor model.Actor, def model.Job, req model.StartRequest,
) (*model.Run, error) {
	req.IdempotencyKey = cmp.Or(req.IdempotencyKey, uuid.NewV4().String())
	if err := b.checkLauncherAvailable(ctx, actor, &req); err != nil {
		return nil, err
	}
	if err := config.ApplyWrapperDefaults(b.state.View().Settings(), &def); err != nil {
		return nil, err
	}
	encoded, err := def.Encode()
	if err != nil {
		return nil, err
	}
	return b.startRun(ctx, actor, &fsm.RunCommand{Definition: encoded, Request: req})
}

// startRun commits cmd through the leader, and returns the run that cmd started.
func (b apiBackend) startRun(ctx context.Context, actor model.Actor, cmd fsm.Command) (*model.Run, error) {
	result, err := commit.ProposeViaLeader[fsm.RunStarted](ctx, b.peers, actor, cmd)
	if err != nil {
		return nil, err
	}

	const allowStale = false
	view, err := b.Read(ctx, allowStale)
	if err != nil {
		return nil, model.Errorf(model.CodeTimeout,
			"run %s is claimed, but this node can't show it: %w", result.RunID, err).
			WithHint("the run continues; see: %s", plain.SpctlCommand("runs show", result.RunID))
	}
	if r, ok := view.RunByID(result.RunID); ok {
		return r, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "run %s is no longer in the history", result.RunID)
}

// checkLauncherAvailable returns an error if this node can't launch a manual run, for example because there is no Salt
// master. The error tells the user right away, instead of leaving the run waiting. Scheduled runs don't need this
// check, because they are skipped in that situation.
func (b apiBackend) checkLauncherAvailable(
	ctx context.Context, actor model.Actor, req *model.StartRequest,
) error {
	if b.launcherFor(b.state.View().Settings()) != nil {
		return nil
	}

	// A node that has just started knows neither the settings nor the Salt masters until it has caught up.
	if err := b.peers.Barrier(ctx); err != nil {
		return err
	}
	view := b.state.View()
	_, known := view.Job(req.Job)
	if !known && req.Job != model.ExecJob {
		return nil // the state machine rejects an unknown job with a better error
	}
	if view.HasIdempotencyKey(actor.IdempotencyPrefix+req.IdempotencyKey) ||
		view.HasIdempotencyKey(req.IdempotencyKey) {
		return nil // this is a retry, and the caller gets the run that the first attempt created
	}
	if b.launcherFor(view.Settings()) != nil {
		return nil
	}
	return model.Errorf(model.CodeConflict, "not started: %s", launchers.NoMaster).WithHint(launchers.NoMasterHint)
}

// Kill kills a run on the given machines, or on all of its machines if the list is empty. It returns the number of
// affected machines.
func (b apiBackend) Kill(ctx context.Context, actor model.Actor, run uint64, machines []string) (int, error) {
	cmd := &fsm.Kill{Run: run, Machines: machines}
	result, retried, err := commit.ProposeViaLeaderWithRetryFlag[fsm.KillResult](ctx, b.peers, actor, cmd)

	// A retry after a leader change is rejected if the first attempt has already killed the run. That is a success.
	wasRetryRejected := retried && model.CodeOf(err) == model.CodeConflict
	if wasRetryRejected && b.peers.Barrier(ctx) == nil {
		if count, wasKilled := countKilledTargets(b.state.View(), run, machines); wasKilled {
			return count, nil
		}
	}
	return result.Ended + result.Pending, err // ended at once, or still to be killed
}

// countKilledTargets counts the machines on which the run was killed. It checks only the given machines, or all
// machines if the list is empty.
//
// wasKilled is true if the count is positive. With an empty list, it is also true if the run itself was killed.
func countKilledTargets(view *fsm.View, run uint64, machines []string) (count int, wasKilled bool) {
	allMachines := len(machines) == 0
	const fromFirstTarget = 0
	view.TargetsOf(run, fromFirstTarget, func(t model.Target) bool {
		isSelected := allMachines || slices.Contains(machines, t.Machine)
		if isSelected && t.State == model.Killed {
			count++
		}
		return true
	})

	// A whole run can be killed before it has any targets. It can also be killed after its end, to cancel a retry or a
	// later start on the machines that were down.
	r, found := view.Run(run)
	runWasKilled := found && (r.State == model.RunKilled || r.KilledBy != "")
	return count, count > 0 || (allMachines && runWasKilled)
}

// SetWindow stores a maintenance window, and returns it as it was stored.
func (b apiBackend) SetWindow(
	ctx context.Context, actor model.Actor, w model.Window,
) (model.Window, error) {
	result, err := commit.ProposeViaLeader[fsm.SetWindowResult](ctx, b.peers, actor, &fsm.SetWindow{Window: w})
	return result.Window, err
}

func (b apiBackend) SetWindows(
	ctx context.Context, actor model.Actor, windows []model.Window,
) ([]model.Window, error) {
	result, err := commit.ProposeViaLeader[fsm.SetWindowsResult](ctx, b.peers, actor, &fsm.SetWindows{Windows: windows})
	return result.Windows, err
}

func (b apiBackend) LiftWindow(
	ctx context.Context, actor model.Actor, filter model.WindowFilter,
) (int, []model.Window, error) {
	result, err := commit.ProposeViaLeader[fsm.LiftWindowResult](ctx, b.peers, actor, new(fsm.LiftWindow(filter)))
	return result.Count, result.Ended, err
}

// MarkKnown records that a user knows about a job's failure. If off is true, it removes that mark.
func (b apiBackend) MarkKnown(ctx context.Context, actor model.Actor, job, remark string, off bool) error {
	_, err := commit.ProposeViaLeader[fsm.Done](ctx, b.peers, actor,
		&fsm.MarkKnown{Job: job, Remark: remark, Unmark: off})
	return err
}

// MarkKnownFor is like MarkKnown, but the mark expires after the given duration.
func (b apiBackend) MarkKnownFor(
	ctx context.Context, actor model.Actor, job, remark string, duration time.Duration,
) error {
	command := &fsm.MarkKnown{Job: job, Remark: remark, ForMillis: max(duration.Milliseconds(), 1)}
	_, err := commit.ProposeViaLeader[fsm.Done](ctx, b.peers, actor, command)
	return err
}

func (b apiBackend) TestChannel(ctx context.Context, _ model.Actor, channel string) ([]api.ChannelTest, error) {
	return delivery.TestChannelOnAllNodes(ctx, b.peers, b.roster.NameOf, channel), nil
}

func (b apiBackend) PutToken(ctx context.Context, actor model.Actor, t model.Token) (model.Token, error) {
	result, err := commit.ProposeViaLeader[fsm.TokenResult](ctx, b.peers, actor, &fsm.PutToken{Token: t})
	return result.Token, err
}

// RevokeToken revokes an API token, and cancels the future job starts that were requested with it.
//
// The revocation takes effect immediately. However, a node that is cut off from the leader may still accept the token
// for reads.
func (b apiBackend) RevokeToken(
	ctx context.Context, actor model.Actor, hash model.Digest,
) (model.Token, error) {
	// There is no need to wait for the other nodes. Each one catches up with the leader before it accepts a token.
	result, err := commit.ProposeViaLeader[fsm.TokenResult](ctx, b.peers, actor, &fsm.RevokeToken{Hash: hash})
	return result.Token, err
}

func (b apiBackend) RevokeTokenKeepingStarts(
	ctx context.Context, actor model.Actor, hash model.Digest,
) (model.Token, error) {
	cmd := &fsm.RevokeToken{Hash: hash, KeepStarts: true}
	result, err := commit.ProposeViaLeader[fsm.TokenResult](ctx, b.peers, actor, cmd)
	return result.Token, err
}

// JobSource returns the file and line that define the job, or "" if this node's files don't contain that definition.
func (b apiBackend) JobSource(job string, definition model.Digest) string {
	return b.files.JobLocation(job, definition)
}

// Changed returns a channel that signals the next change of the replicated state.
func (b apiBackend) Changed() <-chan struct{} { return b.changes.Next() }

// Output opens one machine's output in a run.
func (b apiBackend) Output(ctx context.Context, ref model.TargetRef) (summary.Output, error) {
	if _, ok := b.state.View().Target(ref); !ok {
		return nil, model.Errorf(model.CodeNotFound, "no such target")
	}
	if b.outputs.Incomplete() {
		summary.EndTurn(ctx) // reading may wait for another node
	}
	reader, err := b.outputs.Open(ctx, ref)
	if err != nil {
		return nil, err
	}
	return reader, nil
}

// ScanOutput searches the stored output. It returns the number of segment files that could not be read completely.
func (b apiBackend) ScanOutput(ctx context.Context, s *grep.ScanRequest) (int, error) {
	return b.scanner.ScanOutput(ctx, s)
}

func (b apiBackend) Events() summary.Feed { return output.NewFeed(b.state, b.changes) }

// LastLeaderContact returns the leader's name and the time since this node last had contact with a leader.
func (b apiBackend) LastLeaderContact() summary.LeaderContact {
	contact := summary.LeaderContact{
		NodeName: b.roster.Name,
		Leader:   b.roster.NameOf(b.node.LeaderID()),
		IsMember: b.membership.NotWorkingReason() == "",
	}
	contact.Age, contact.HadContact = b.node.LeaderContact()
	if contact.HadContact {
		return contact
	}
	// This process has never had contact with a leader, so count from the last log entry that it has applied.
	if lastEntryAt := b.node.Status().AsOf; !lastEntryAt.IsZero() {
		contact.Age = max(b.wallClock().Sub(lastEntryAt), 0)
		contact.HadContact = true
	}
	return contact
}

func (b apiBackend) Status(context.Context) summary.NodeStatus { return b.status() }

// Reload makes the leader reread its configuration files. If this node is a follower, it also rereads its local files.
// The result's LocalFiles field is set if the local files are invalid or differ from the active configuration.
func (b apiBackend) Reload(ctx context.Context, actor model.Actor, force bool) (api.FilesRead, error) {
	req := configsync.ReloadRequest{Actor: actor, Force: force}
	result, _, err := peer.AskLeaderWithRetry[api.FilesRead](ctx, b.peers, peer.ReloadFiles, req)
	b.addNodeWarnings(ctx, &result)
	thisNodeIsLeader := result.Node == b.roster.Name
	if err != nil || thisNodeIsLeader {
		return result, err
	}

	// Another node is the leader. Compare this node's own files with the configuration that is now active.
	if err := b.peers.Barrier(ctx); err != nil {
		return result, err
	}
	// diff is nil if the files match, or if a configuration that a user pushed overrides them.
	diff, err := b.files.Refresh(ctx, func() *model.Revision { return b.state.View().Revision() })
	switch {
	case err != nil:
		return result, err
	case diff != nil:
		result.LocalFiles = &api.OwnFiles{Node: b.roster.Name, Valid: true, ConfigChanges: *diff}
	case b.files.LatestValid() == nil && !b.state.View().Revision().Pushed: // the files matter, but have errors
		result.LocalFiles = &api.OwnFiles{Node: b.roster.Name, Valid: false}
	}
	return result, nil
}

// addNodeWarnings adds the nodes' problems with the settings to the result of a reload, if the files are active.
func (b apiBackend) addNodeWarnings(ctx context.Context, result *api.FilesRead) {
	if result.InForce && b.peers.Barrier(ctx) == nil {
		result.Problems = slices.Concat(result.Problems, b.checkSettingsOnNodes(ctx, b.state.View().Settings()))
	}
}

// PushConfig activates a configuration that a user pushed. It works on any node.
func (b apiBackend) PushConfig(ctx context.Context, actor model.Actor, p api.ConfigPush) (api.ConfigPushed, error) {
	pusher := configsync.Pusher{Files: b.files, Peers: b.peers, State: b.state, CheckOnNodes: b.checkSettingsOnNodes}
	return pusher.Push(ctx, actor, p)
}

// UseFiles switches the cluster from a pushed configuration back to the configuration files on the leader. The result
// lists the nodes whose files differ from the leader's.
//
// baseRevision is the pushed revision that the user has reviewed, or 0 to replace any pushed revision.
func (b apiBackend) UseFiles(
	ctx context.Context, actor model.Actor, baseRevision uint64, dryRun bool,
) (api.FilesRead, error) {
	// Source makes the files replace the pushed configuration.
	req := configsync.ReloadRequest{Actor: actor, ReplacePushed: true, DryRun: dryRun, BaseRevision: baseRevision}
	result, _, err := peer.AskLeaderWithRetry[api.FilesRead](ctx, b.peers, peer.ReloadFiles, req)
	if err != nil {
		return result, err
	}
	b.addNodeWarnings(ctx, &result)
	for _, m := range b.status().Members {
		hasOtherFiles := m.ConfigDigest != "" && m.ConfigDigest != result.Digest
		isLeader := m.Name == result.Node
		if hasOtherFiles && !isLeader {
			result.DifferingNodes = append(result.DifferingNodes, m.Name)
		}
	}
	return result, nil
}
