package server

import (
	"cmp"
	"context"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// The actions in this file share their code with the API's handlers. They don't check access, so the PageRequest must
// have been authorized for the action.

// withContext replaces the request's context with ctx and returns the underlying call.
func (p *PageRequest) withContext(ctx context.Context) *apiCall {
	p.c.r = p.c.r.WithContext(ctx)
	return p.c
}

// Start starts a manual run on req.Machines, or on all of the job's machines if none are named. Repeating an
// idempotency key returns the same run.
func (p *PageRequest) Start(ctx context.Context, req model.StartRequest) (api.Run, error) {
	var err error
	if req.Machines, err = checkMachineNames(req.Machines); err != nil {
		return api.Run{}, err
	}
	r, err := p.withContext(ctx).startManualRun(req)
	if err != nil {
		return api.Run{}, err
	}
	return summary.RunOf(r), nil
}

// PlanStart is like Start, but plans the run for the given time.
func (p *PageRequest) PlanStart(
	ctx context.Context, req model.StartRequest, at api.Time,
) (planned api.PlannedManualStart, err error) {
	if req.Machines, err = checkMachineNames(req.Machines); err != nil {
		return planned, err
	}
	return p.withContext(ctx).planManualRun(req, at)
}

// FailedMachines returns the machines on which a run failed.
func (p *PageRequest) FailedMachines(ctx context.Context, run string) ([]string, error) {
	view, err := p.withContext(ctx).readStateForRequest()
	if err != nil {
		return nil, err
	}
	r, err := summary.FindRun(view, run)
	if err != nil {
		return nil, err
	}
	return summary.FailedMachinesOfRun(view, r), nil
}

// RerunFailed starts a job again on the machines where it is currently failing. key is the request's idempotency key.
//
// The new run reuses the parameters of the job's last failed run. If any machine failed with different parameters,
// RerunFailed returns an error.
func (p *PageRequest) RerunFailed(ctx context.Context, job, key, note string) (api.Run, error) {
	view, err := p.withContext(ctx).readStateForRequest()
	if err != nil {
		return api.Run{}, err
	}
	failing, err := summary.FailingMachinesForRerun(view, job)
	if err != nil {
		return api.Run{}, err
	}
	if failing.ParameterConflict != "" {
		return api.Run{}, model.Errorf(model.CodeConflict, "%s", failing.ParameterConflict).
			WithHint("start each failed run again from its own page")
	}
	return p.Start(ctx,
		model.StartRequest{Job: job, IdempotencyKey: key, Note: note, Parent: failing.Run, Machines: failing.Machines})
}

// Kill kills a run on the given machines, or on all of its machines if the list is empty. If run is the ID of a start
// that is planned for a later time, Kill cancels that start instead.
func (p *PageRequest) Kill(ctx context.Context, run string, machines []string) (api.Killed, error) {
	return p.withContext(ctx).killRunOnMachines(run, machines)
}

// SetWindow starts a maintenance window, or pauses a job if isPause is true. If endTime is 0, it lasts until a user
// ends it.
func (p *PageRequest) SetWindow(
	ctx context.Context, scope, name string, isPause bool, reason string, endTime api.Time,
) (api.Window, error) {
	return p.setMaintenanceOrPause(ctx, scope, model.Window{Name: name, Pause: isPause},
		api.MaintenanceBody{Reason: reason, Until: endTime})
}

// PlanMaintenance sets a maintenance window from startTime to endTime. If startTime is 0, the window begins now. If
// endTime is 0, it lasts until a user ends it.
func (p *PageRequest) PlanMaintenance(
	ctx context.Context, scope, name, reason string, startTime, endTime api.Time,
) (api.Window, error) {
	return p.setMaintenanceOrPause(ctx, scope, model.Window{Name: name},
		api.MaintenanceBody{Reason: reason, Until: endTime, From: startTime})
}

func (p *PageRequest) setMaintenanceOrPause(
	ctx context.Context, scope string, w model.Window, body api.MaintenanceBody,
) (_ api.Window, err error) {
	if w.Scope, err = parseMaintenanceScope(scope); err != nil {
		return api.Window{}, err
	}
	body.Forever = body.Until == 0
	started, err := p.withContext(ctx).startMaintenanceOrPause(w, body)
	return started.Window, err
}

// SplitWindowNames returns the names and patterns in the list that a user entered for a maintenance window. It returns
// nil if the scope or the list is invalid.
func SplitWindowNames(view summary.View, scope, list string) []string {
	parsedScope, err := parseMaintenanceScope(scope)
	if err != nil {
		return nil
	}
	names, err := parseMaintenanceNames(view, parsedScope, list)
	if err != nil {
		return nil
	}
	return names
}

// EndWindow ends the maintenance window or pause with the scope, name, kind, owner and start of w, whoever the caller
// is. If w has no start, it ends the caller's own.
func (p *PageRequest) EndWindow(ctx context.Context, w api.Window) (api.Lifted, error) {
	scope, err := parseMaintenanceScope(w.Scope)
	if err != nil {
		return api.Lifted{}, err
	}
	return p.withContext(ctx).endWindows(model.WindowFilter{
		Scope: scope, Name: w.Name, Pause: w.Pause, FromMillis: int64(w.From), Owner: w.Owner,
	})
}

// MaintenanceImpact returns the runs that would be blocked if a maintenance window began now. The window lasts until
// endTime, or forever if endTime is 0. The name argument may be a list of names and patterns.
func (p *PageRequest) MaintenanceImpact(ctx context.Context, scope, name string, endTime api.Time) (api.Impact, error) {
	const startNow = 0
	return p.MaintenanceImpactBetween(ctx, scope, name, startNow, endTime)
}

// MaintenanceImpactBetween is like MaintenanceImpact, for a window that begins at startTime. A startTime of 0 means
// now.
func (p *PageRequest) MaintenanceImpactBetween(
	ctx context.Context, scope, name string, startTime, endTime api.Time,
) (api.Impact, error) {
	parsedScope, err := parseMaintenanceScope(scope)
	if err != nil {
		return api.Impact{}, err
	}
	summarizer, err := p.Summarizer(ctx)
	if err != nil {
		return api.Impact{}, err
	}
	template := model.Window{
		Scope: parsedScope, FromMillis: int64(startTime), UntilMillis: int64(endTime), Planned: startTime != 0,
		Owner: p.c.windowActor().Owner(),
	}
	windows, err := maintenanceWindowPerName(summarizer.View, template, name)
	if err != nil {
		return api.Impact{}, err
	}
	if err := checkMaintenanceNamesExist(summarizer.View, windows); err != nil {
		return api.Impact{}, err
	}
	impact := summarizer.MaintenanceImpact(ctx, windows)
	for _, old := range findShortenedWindows(summarizer.View, windows, summarizer.Now) {
		impact.Warnings = append(impact.Warnings,
			"this shortens the maintenance of "+cmp.Or(old.Name, "everything")+" that "+old.Actor+" has set")
	}
	return impact, nil
}

// Cluster returns the status of every member.
func (p *PageRequest) Cluster(ctx context.Context) (api.Cluster, error) {
	if p.c.srv.cfg.Cluster == nil {
		return api.Cluster{}, nil
	}
	return p.c.clusterStatus(ctx)
}

// Health runs the health checks and returns the problems that need an operator's attention.
func (p *PageRequest) Health(ctx context.Context) (api.Health, error) {
	if p.c.srv.cfg.Cluster == nil {
		return api.Health{Healthy: true}, nil
	}
	return p.c.clusterHealth(ctx)
}

// TransferLeader transfers leadership to the named member, or to the most up-to-date member if memberName is empty.
func (p *PageRequest) TransferLeader(ctx context.Context, memberName string) (api.Transferred, error) {
	if p.c.srv.cfg.Cluster == nil {
		return api.Transferred{}, model.Errorf(model.CodeUnavailable, "this node is not part of a cluster")
	}
	return p.c.srv.cfg.Cluster.TransferLeader(ctx, p.c.actor, memberName)
}

// DiagnoseMachine checks whether this node can reach a machine, and returns the result of each check.
func (p *PageRequest) DiagnoseMachine(ctx context.Context, machine string) ([]api.Check, error) {
	if p.c.srv.cfg.Machines == nil {
		return nil, model.Errorf(model.CodeUnavailable, "this node can't start commands on machines")
	}
	machines, err := checkMachineNames([]string{machine})
	if err != nil {
		return nil, err
	}
	summary.EndTurn(ctx)
	health, err := p.c.srv.cfg.Machines.Diagnose(ctx, machines)
	return health.Checks, err
}

// Leader returns the name of the leader that this node knows, or "" if there is none.
func (p *PageRequest) Leader() string { return p.c.node.LastLeaderContact().Leader }

// NodeStatus returns this node's status without blocking.
func (p *PageRequest) NodeStatus(ctx context.Context) summary.NodeStatus {
	return p.c.node.Status(ctx)
}

// MarkFailureKnown marks a failing job as a known failure, which shows that a user is aware of the problem. The mark
// covers the problems that are open now, each until it ends. An empty remark removes the mark.
func (p *PageRequest) MarkFailureKnown(ctx context.Context, job, remark string) error {
	unmark := remark == ""
	return p.withContext(ctx).setKnownFailureMark(job, api.KnownBody{Remark: remark}, unmark)
}

// TestChannel makes every node send a test message to a notification channel.
func (p *PageRequest) TestChannel(ctx context.Context, name string) (api.ChannelTested, error) {
	return p.withContext(ctx).testNotificationChannel(name)
}
