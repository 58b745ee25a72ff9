package pythonapi

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// The old UI, the web UI of the Python Saltpeter, sends its requests as JSON messages over a WebSocket. For example:
//
//	{"run": "backup"}
//	{"killCron": "backup"}
//	{"subscribe": ["backup", "cleanup"]}

// handleRequest performs one request from the browser. If the request is rejected, the browser gets an error message,
// which the old UI shows only in its console. An error from handleRequest itself ends the connection.
func (c *browserConn) handleRequest(ctx context.Context, req browserRequest) error {
	var rejection error
	switch {
	case req.Run != "":
		rejection = c.startRun(ctx, req.Run)
	case req.KillCron != "":
		rejection = c.killRuns(ctx, c.pageReq, killScope{job: req.KillCron})
	case req.KillMachine != nil && req.KillMachine.Machine != "":
		kill := req.KillMachine
		scope := killScope{job: kill.Cron, runID: kill.Instance, machines: []string{kill.Machine}}
		rejection = c.killRuns(ctx, c.pageReq, scope)
	case req.Timeline != nil:
		return c.sendTimeline(ctx, req.Timeline)
	}
	if rejection != nil {
		c.Log.Info("refused what the Python program's web UI asked for", "err", rejection)
		return c.send(ctx, map[string]string{"type": "error", "message": api.NewErrorBody(rejection).Detail})
	}

	c.updateSubscriptions(req)
	return nil
}

// startRun starts a manual run of a job, if the user has permission.
func (c *browserConn) startRun(ctx context.Context, job string) error {
	if !c.pageReq.May(server.NeedStart) {
		return forbiddenError()
	}
	idempotencyKey := "ws-" + rand.Text()
	_, err := c.pageReq.Start(ctx, model.StartRequest{Job: job, IdempotencyKey: idempotencyKey})
	return err
}

// updateSubscriptions adds and removes the job subscriptions that req names. It also detects version 3.1 of the old UI
// from the form of the request.
func (c *browserConn) updateSubscriptions(req browserRequest) {
	added, isString := parseJobNames(req.Subscribe)
	if isString {
		c.isVersion31 = true
	}
	for _, job := range added {
		if c.subscriptions[job] == nil && len(c.subscriptions) < maxSubscriptions {
			c.subscriptions[job] = &jobOutputSubscription{browserConn: c, job: job}
		}
	}

	removed, _ := parseJobNames(req.Unsubscribe)
	for _, job := range removed {
		delete(c.subscriptions, job)
	}
}

// parseJobNames parses the job names of a subscribe or unsubscribe request. Version 3.2 of the old UI sends a list.
// Version 3.1 sends a single string, in which case isString is true.
func parseJobNames(raw json.RawMessage) (names []string, isString bool) {
	var single string
	if json.Unmarshal(raw, &single) == nil && single != "" {
		return []string{single}, true
	}

	var values []any
	if json.Unmarshal(raw, &values) != nil {
		return nil, false
	}
	for _, v := range values {
		if name, ok := v.(string); ok && name != "" {
			names = append(names, name)
		}
	}
	return names, false
}

// postKill kills all unfinished runs of a job.
func (s *legacyAPIService) postKill(r *http.Request, pageReq *server.PageRequest) (any, error) {
	var body struct{ Job string }
	err := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxRequestBytes)).Decode(&body)
	if err != nil || body.Job == "" {
		return nil, model.Errorf(model.CodeInvalid, "the body names no job").WithHint(`send {"job": "NAME"}`)
	}
	if err := s.killRuns(r.Context(), pageReq, killScope{job: body.Job}); err != nil {
		return nil, err
	}
	return map[string]string{"status": "ok", "message": "Kill signal sent to job: " + body.Job}, nil
}

// killScope tells killRuns what to kill: which runs of a job, and on which machines.
type killScope struct {
	job      string
	runID    string   // empty means all unfinished runs of the job
	machines []string // nil means all machines
}

// killRuns kills the unfinished runs that scope selects, if the user has permission.
func (s *legacyAPIService) killRuns(ctx context.Context, pageReq *server.PageRequest, scope killScope) error {
	if !pageReq.May(server.NeedKill) {
		return forbiddenError()
	}
	view, err := s.Node.Read(ctx, readLatest)
	if err != nil {
		return err
	}
	if _, found := view.Job(scope.job); !found {
		return model.Errorf(model.CodeNotFound, "job %q not found", scope.job)
	}

	var runIDs []string
	for r := range view.UnfinishedRuns {
		if r.Job == scope.job && (scope.runID == "" || r.ID == scope.runID) {
			runIDs = append(runIDs, r.ID)
		}
	}
	if len(runIDs) == 0 {
		return model.Errorf(model.CodeConflict, "job %q does not run", scope.job)
	}

	for _, id := range runIDs {
		if _, err := pageReq.Kill(ctx, id, scope.machines); err != nil {
			return err
		}
	}
	return nil
}

func forbiddenError() error {
	return model.Errorf(model.CodeForbidden, "you have read-only access").
		WithHint("a token with the role operator may do this")
}
