package app

import (
	"cmp"
	"context"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/documents"
	"github.com/syscollective/saltpeter/app/files"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/app/salt"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/grep"
	"github.com/syscollective/saltpeter/internal/uuid"
)

// control is the node as the API sees it.
type control struct{ *App }

func (c control) Read(ctx context.Context, stale bool) (summary.View, error) {
	if !stale {
		if err := c.peers.Barrier(ctx); err != nil {
			return nil, err
		}
	}
	v, valid := c.state.View(), c.files.Valid()
	if c.membership.Standing != member.Waiting || valid == nil {
		return v, nil
	}
	set := *v.Settings()
	set.Auth, set.APIRead = valid.Settings.Auth, valid.Settings.APIRead
	return waitingView{v, &set}, nil
}

// waitingView is what the API reads on a node that waits to be admitted. It has no record that could be changed, and who may make it
// the first of a cluster its own files say, which will be active then.
type waitingView struct {
	*fsm.View
	settings *saltpeter.Settings
}

func (v waitingView) Settings() *saltpeter.Settings { return v.settings }

func (c control) Start(ctx context.Context, by saltpeter.Actor, req saltpeter.StartRequest) (*saltpeter.Run, error) {
	req.Key = cmp.Or(req.Key, uuid.New())
	if err := c.launchable(ctx, &req); err != nil {
		return nil, err
	}
	return c.started(ctx, by, &fsm.StartRun{Request: req})
}

// Exec takes over the defaults that the files have for the wrappers of jobs.
func (c control) Exec(ctx context.Context, by saltpeter.Actor, def saltpeter.Job, req saltpeter.StartRequest) (*saltpeter.Run, error) {
	req.Key = cmp.Or(req.Key, uuid.New())
	if err := c.launchable(ctx, &req); err != nil {
		return nil, err
	}
	if err := config.WrapperDefaults(c.state.View().Settings(), &def); err != nil {
		return nil, err
	}
	encoded, err := def.Encode()
	if err != nil {
		return nil, err
	}
	return c.started(ctx, by, &fsm.RunCommand{Definition: encoded, Request: req})
}

// started has the leader begin a run, and gives it.
func (c control) started(ctx context.Context, by saltpeter.Actor, cmd fsm.Command) (*saltpeter.Run, error) {
	got, err := commit.AtLeader[fsm.RunStarted](ctx, c.peers, by, cmd)
	if err != nil {
		return nil, err
	}
	v, err := c.Read(ctx, false)
	if err != nil {
		return nil, saltpeter.Errorf(saltpeter.CodeTimeout, "run %s is claimed, but this node can't show it: %w", got.RunID, err).
			WithHint("the run continues; see: spctl runs show %s", got.RunID)
	}
	if r, ok := v.RunByID(got.RunID); ok {
		return r, nil
	}
	return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "run %s is no longer in the history", got.RunID)
}

// launchable refuses a start where scheduled times are skipped as no-launcher: its run would wait in vain. One that was made before is still told.
func (c control) launchable(ctx context.Context, req *saltpeter.StartRequest) error {
	if c.launcherFor(c.state.View().Settings()) != nil {
		return nil
	}
	if err := c.peers.Barrier(ctx); err != nil { // a node that has just started knows neither settings nor masters
		return err
	}
	v := c.state.View()
	if _, known := v.Job(req.Job); !known && req.Job != saltpeter.ExecJob || v.HasStart(req.Key) || c.launcherFor(v.Settings()) != nil {
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeConflict, "not started: %s", salt.NoMaster).WithHint(salt.NoMasterHint)
}

// Kill tells of machines that an earlier try has killed as it would have: by the next leader's clock it is another kill, of a run that
// is finished.
func (c control) Kill(ctx context.Context, by saltpeter.Actor, run uint64, machines []string) (int, error) {
	got, repeated, err := commit.AtLeaderAgain[fsm.KillTaken](ctx, c.peers, by, &fsm.Kill{Run: run, Machines: machines})
	if repeated && saltpeter.CodeOf(err) == saltpeter.CodeConflict && c.peers.Barrier(ctx) == nil {
		if n, done := killed(c.state.View(), run, machines); done {
			return n, nil
		}
	}
	return got.Ended + got.Pending, err
}

// killed says whether a run ended by a kill, or some machines of it if they are named, and how many did.
func killed(v *fsm.View, run uint64, machines []string) (n int, done bool) {
	v.TargetsOf(run, 0, func(t saltpeter.Target) bool {
		if t.State == saltpeter.Killed && (len(machines) == 0 || slices.Contains(machines, t.Machine)) {
			n++
		}
		return true
	})
	r, ok := v.Run(run)
	return n, n > 0 || ok && len(machines) == 0 && r.State == saltpeter.RunKilled // before it had machines
}

func (c control) SetWindow(ctx context.Context, by saltpeter.Actor, w saltpeter.Window) (saltpeter.Window, error) {
	got, err := commit.AtLeader[fsm.WindowTaken](ctx, c.peers, by, &fsm.SetWindow{Window: w})
	return got.Window, err
}

func (c control) SetWindows(ctx context.Context, by saltpeter.Actor, windows []saltpeter.Window) ([]saltpeter.Window, error) {
	got, err := commit.AtLeader[fsm.WindowsTaken](ctx, c.peers, by, &fsm.SetWindows{Windows: windows})
	return got.Windows, err
}

func (c control) LiftWindow(ctx context.Context, by saltpeter.Actor, scope saltpeter.Scope, name string, pause bool) (int, error) {
	got, err := commit.AtLeader[fsm.Lifted](ctx, c.peers, by, &fsm.LiftWindow{Scope: scope, Name: name, Pause: pause})
	return got.Count, err
}

func (c control) MarkKnown(ctx context.Context, by saltpeter.Actor, job, remark string, off bool) error {
	_, err := commit.AtLeader[fsm.Done](ctx, c.peers, by, &fsm.MarkKnown{Job: job, Remark: remark, Off: off})
	return err
}

func (c control) TestChannel(ctx context.Context, _ saltpeter.Actor, channel string) ([]api.ChannelTest, error) {
	return documents.TestEverywhere(ctx, c.peers, c.roster.NameOf, channel), nil
}

func (c control) PutToken(ctx context.Context, by saltpeter.Actor, t saltpeter.Token) (saltpeter.Token, error) {
	got, err := commit.AtLeader[fsm.TokenTaken](ctx, c.peers, by, &fsm.PutToken{Token: t})
	return got.Token, err
}

// RevokeToken needs no more than the commit: every node asks the leader before it lets a token change anything, and so
// it does for a read as long as it hears of a leader.
func (c control) RevokeToken(ctx context.Context, by saltpeter.Actor, hash saltpeter.Digest) (saltpeter.Token, error) {
	got, err := commit.AtLeader[fsm.TokenTaken](ctx, c.peers, by, &fsm.RevokeToken{Hash: hash})
	return got.Token, err
}

func (c control) Source(job string, definition saltpeter.Digest) string {
	return c.files.Source(job, definition)
}

func (c control) Changed() <-chan struct{} { return c.changes.Next() }

func (c control) Output(ctx context.Context, ref saltpeter.TargetRef) (summary.Output, error) {
	if _, ok := c.state.View().Target(ref); !ok {
		return nil, saltpeter.Errorf(saltpeter.CodeNotFound, "no such target")
	}
	r, err := c.outputs.Open(ctx, ref)
	if err != nil {
		return nil, err
	}
	return r, nil
}

func (c control) Scan(ctx context.Context, s *grep.Scan) (int, error) { return c.scanner.Scan(ctx, s) }

func (c control) Events() summary.Feed { return output.NewFeed(c.state, c.changes) }

func (c control) Contact() summary.Contact {
	out := summary.Contact{Name: c.roster.Name, Leader: c.roster.NameOf(c.node.LeaderID()), Working: c.membership.Problem() == ""}
	if out.Age, out.Known = c.node.LeaderContact(); out.Known {
		return out
	}
	if asOf := c.node.Status().AsOf; !asOf.IsZero() { // this process has heard of no leader: what it shows is older than itself
		out.Age, out.Known = max(c.wall().Sub(asOf), 0), true
	}
	return out
}

func (c control) Status(context.Context) summary.NodeStatus { return c.status() }

// Reload has the leader read its files, whatever node is asked.
func (c control) Reload(ctx context.Context, by saltpeter.Actor, force bool) (api.FilesRead, error) {
	got, _, err := peer.AskLeaderUntilKnown[api.FilesRead](ctx, c.peers, peer.ReloadFiles, files.ReloadRequest{Actor: by, Force: force})
	if err != nil || got.Node == c.roster.Name {
		return got, err
	}
	if err := c.peers.Barrier(ctx); err != nil {
		return got, err
	}
	differs, err := c.files.Refresh(ctx, func() *saltpeter.Revision { return c.state.View().Revision() })
	switch {
	case err != nil:
		return got, err
	case differs != nil:
		got.Here = &api.OwnFiles{Node: c.roster.Name, Valid: true, ConfigChanges: *differs}
	case c.files.Valid() == nil && !c.state.View().Revision().Pushed:
		got.Here = &api.OwnFiles{Node: c.roster.Name}
	}
	return got, nil
}

// PushConfig works from any node, whoever leads.
func (c control) PushConfig(ctx context.Context, by saltpeter.Actor, p api.ConfigPush) (api.ConfigPushed, error) {
	return files.Pusher{Files: c.files, Peers: c.peers, State: c.state}.Push(ctx, by, p)
}

// UseFiles names the nodes whose files are others than the leader's, which count.
func (c control) UseFiles(ctx context.Context, by saltpeter.Actor, from uint64, dryRun bool) (api.FilesRead, error) {
	got, _, err := peer.AskLeaderUntilKnown[api.FilesRead](ctx, c.peers, peer.ReloadFiles, files.ReloadRequest{Actor: by, Source: true, DryRun: dryRun, From: from})
	if err != nil {
		return got, err
	}
	for _, m := range c.status().Members {
		if m.ConfigDigest != "" && m.ConfigDigest != got.Digest && m.Name != got.Node {
			got.Others = append(got.Others, m.Name)
		}
	}
	return got, nil
}
