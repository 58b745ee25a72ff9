package pythonapi

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// handleRequest performs one request from the browser. A rejection is sent as an error message, which the old UI shows
// only in the browser's console.
func (c *browserConn) handleRequest(ctx context.Context, req browserRequest) error {
	var err error
	switch {
	case req.Run != "":
		if !c.pageReq.May(server.NeedStart) {
			err = forbiddenError()
			break
		}
		_, err = c.pageReq.Start(ctx, saltpeter.StartRequest{Job: req.Run, Key: "ws-" + rand.Text()})
	case req.KillCron != "":
		err = c.killRuns(ctx, c.pageReq, req.KillCron, "", nil)
	case req.KillMachine != nil && req.KillMachine.Machine != "":
		err = c.killRuns(ctx, c.pageReq, req.KillMachine.Cron, req.KillMachine.Instance,
			[]string{req.KillMachine.Machine})
	case req.Timeline != nil:
		return c.sendTimeline(ctx, req.Timeline)
	}
	if err != nil {
		c.Log.Info("refused what the Python program's web UI asked for", "err", err)
		return c.send(ctx, map[string]string{"type": "error", "message": api.NewProblem(err).Detail})
	}
	names, isString := parseJobNames(req.Subscribe)
	c.isVersion31 = c.isVersion31 || isString
	for _, job := range names {
		if c.subscriptions[job] == nil && len(c.subscriptions) < maxSubscriptions {
			c.subscriptions[job] = &jobOutputSubscription{browserConn: c, job: job}
		}
	}
	names, _ = parseJobNames(req.Unsubscribe)
	for _, job := range names {
		delete(c.subscriptions, job)
	}
	return nil
}

// parseJobNames parses the job names of a subscribe or unsubscribe request. Version 3.2 of the old UI sends a list, and
// version 3.1 sends a single string.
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
	if err := json.NewDecoder(http.MaxBytesReader(nil, r.Body, 64<<10)).Decode(&body); err != nil || body.Job == "" {
		return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "the body names no job").WithHint(`send {"job": "NAME"}`)
	}
	if err := s.killRuns(r.Context(), pageReq, body.Job, "", nil); err != nil {
		return nil, err
	}
	return map[string]string{"status": "ok", "message": "Kill signal sent to job: " + body.Job}, nil
}

// killRuns kills the unfinished runs of a job. If runID is not empty, only that run is killed. If the machine list is
// not nil, the command is killed only on those machines.
func (s *legacyAPIService) killRuns(
	ctx context.Context, pageReq *server.PageRequest, job, runID string, machines []string,
) error {
	if !pageReq.May(server.NeedKill) {
		return forbiddenError()
	}
	view, err := s.Node.Read(ctx, false)
	if err != nil {
		return err
	}
	if _, found := view.Job(job); !found {
		return saltpeter.Errorf(saltpeter.CodeNotFound, "job %q not found", job)
	}
	var runIDs []string
	view.Unfinished(func(r *saltpeter.Run) bool {
		if r.Job == job && (runID == "" || r.ID == runID) {
			runIDs = append(runIDs, r.ID)
		}
		return true
	})
	if len(runIDs) == 0 {
		return saltpeter.Errorf(saltpeter.CodeConflict, "job %q does not run", job)
	}
	for _, id := range runIDs {
		if _, err := pageReq.Kill(ctx, id, machines); err != nil {
			return err
		}
	}
	return nil
}

func forbiddenError() error {
	return saltpeter.Errorf(saltpeter.CodeForbidden, "you have read-only access").
		WithHint("a token with the role operator may do this")
}
