package server

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// What people do on pages is what the handlers of the API do. The visit has to be one that needed the right for it.

// with has the visit's calls end with ctx.
func (v *PageRequest) with(ctx context.Context) *call {
	v.c.r = v.c.r.WithContext(ctx)
	return v.c
}

// Start claims a run by hand, on some machines or, if none is named, on all that the job matches. The same key gives the same run again.
func (v *PageRequest) Start(ctx context.Context, req saltpeter.StartRequest) (api.Run, error) {
	var err error
	if req.Machines, err = checkMachines(req.Machines); err != nil {
		return api.Run{}, err
	}
	r, err := v.with(ctx).start(req)
	if err != nil {
		return api.Run{}, err
	}
	return summary.RunOf(r), nil
}

// Failed names the machines on which a run failed.
func (v *PageRequest) Failed(ctx context.Context, run string) ([]string, error) {
	view, err := v.with(ctx).view()
	if err != nil {
		return nil, err
	}
	r, err := summary.FindRun(view, run)
	if err != nil {
		return nil, err
	}
	return summary.FailedOn(view, r), nil
}

// StartAgain starts a failing job on the machines on which it fails, with the parameters of its last failed run.
func (v *PageRequest) StartAgain(ctx context.Context, job, key, note string) (api.Run, error) {
	view, err := v.with(ctx).view()
	if err != nil {
		return api.Run{}, err
	}
	req := saltpeter.StartRequest{Job: job, Key: key, Note: note}
	if req.Parent, req.Machines, err = summary.WhereFailing(view, job); err != nil {
		return api.Run{}, err
	}
	return v.Start(ctx, req)
}

// Kill kills a run, or machines of it.
func (v *PageRequest) Kill(ctx context.Context, run string, machines []string) (api.Killed, error) {
	return v.with(ctx).kill(run, machines)
}

// SetWindow begins a maintenance or, of a job, a pause; until 0 is until somebody ends it.
func (v *PageRequest) SetWindow(ctx context.Context, scope, name string, pause bool, reason string, until api.Time) (api.Window, error) {
	kind, ok := saltpeter.ParseScope(scope)
	if !ok {
		return api.Window{}, saltpeter.Errorf(saltpeter.CodeInvalid, "there is no scope %q", scope)
	}
	return v.with(ctx).begin(saltpeter.Window{Scope: kind, Name: name, Pause: pause}, api.MaintenanceBody{PauseBody: api.PauseBody{Reason: reason, Until: until}, Forever: until == 0})
}

// LiftWindow ends what SetWindow began.
func (v *PageRequest) LiftWindow(ctx context.Context, scope, name string, pause bool) (api.Lifted, error) {
	kind, ok := saltpeter.ParseScope(scope)
	if !ok {
		return api.Lifted{}, saltpeter.Errorf(saltpeter.CodeInvalid, "there is no scope %q", scope)
	}
	return v.with(ctx).lift(kind, name, pause)
}

// Cluster tells how every member is.
func (v *PageRequest) Cluster(ctx context.Context) (api.Cluster, error) {
	if v.c.s.cfg.Cluster == nil {
		return api.Cluster{}, nil
	}
	return v.c.s.cfg.Cluster.Cluster(ctx)
}

// Health looks for everything that somebody should do something about.
func (v *PageRequest) Health(ctx context.Context) (api.Health, error) {
	if v.c.s.cfg.Cluster == nil {
		return api.Health{Healthy: true}, nil
	}
	return v.c.s.cfg.Cluster.Health(ctx)
}

// TransferLeader hands the leadership to a member, or to the one that is the furthest if none is named.
func (v *PageRequest) TransferLeader(ctx context.Context, to string) (api.Transferred, error) {
	if v.c.s.cfg.Cluster == nil {
		return api.Transferred{}, saltpeter.Errorf(saltpeter.CodeUnavailable, "this node has no members")
	}
	return v.c.s.cfg.Cluster.Transfer(ctx, v.c.by, to)
}

// Doctor looks for what is wrong on the way to a machine.
func (v *PageRequest) Doctor(ctx context.Context, machine string) ([]api.Check, error) {
	if v.c.s.cfg.Machines == nil {
		return nil, saltpeter.Errorf(saltpeter.CodeUnavailable, "this node can't start commands on machines")
	}
	machines, err := checkMachines([]string{machine})
	if err != nil {
		return nil, err
	}
	got, err := v.c.s.cfg.Machines.Diagnose(ctx, machines)
	return got.Checks, err
}

// Leader names the leader that this node knows of; empty if there is none.
func (v *PageRequest) Leader() string { return v.c.s.cfg.Node.Contact().Leader }

// MarkKnown says that a job's failure is known, until its next success; an empty remark takes that back.
func (v *PageRequest) MarkKnown(ctx context.Context, job, remark string) error {
	return v.with(ctx).markKnown(job, remark, remark == "")
}

// TestChannel has every node send a test message to a channel.
func (v *PageRequest) TestChannel(ctx context.Context, name string) (api.ChannelTested, error) {
	return v.with(ctx).tryChannel(name)
}

// Impact tells what a maintenance would keep from starting, until a time or, if that is 0, until somebody ends it.
func (v *PageRequest) Impact(ctx context.Context, scope, name string, until api.Time) (api.Impact, error) {
	kind, ok := saltpeter.ParseScope(scope)
	if !ok {
		return api.Impact{}, saltpeter.Errorf(saltpeter.CodeInvalid, "there is no scope %q", scope)
	}
	sc, err := v.Look(ctx)
	if err != nil {
		return api.Impact{}, err
	}
	windows, err := windowsLike(sc.View, saltpeter.Window{Scope: kind, UntilMillis: int64(until)}, name)
	if err == nil {
		err = exist(sc.View, windows)
	}
	if err != nil {
		return api.Impact{}, err
	}
	return sc.Impact(ctx, windows), nil
}
