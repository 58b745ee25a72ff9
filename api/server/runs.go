package server

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// maxScannedRuns limits how many runs are scanned to fill one page of a list. If a filter matches few runs, a page may
// be short or empty even though more pages follow.
const maxScannedRuns = 100_000

// listRuns lists runs, newest first. The path or the query may restrict the list to one job.
func (c *apiCall) listRuns() error {
	limit, beforeNum := c.parseNumericPagination(cursorRuns, uint64Key)
	query := c.parseRunQuery()
	query.Job = cmp.Or(c.r.PathValue("job"), query.Job)
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		runs, nextBeforeNum := summary.ListRuns(view, &query, beforeNum, limit, maxScannedRuns)
		page := pageWithETag[api.Run]{Items: runs, Index: view.Index()}
		if nextBeforeNum != 0 {
			page.NextCursor = encodeNumericCursor(cursorRuns, nextBeforeNum)
		}
		isEmpty, isLastPage := len(runs) == 0, nextBeforeNum == 0
		page.Notes = c.notesOnMissingResults(view, &query, isEmpty, isLastPage)
		if isEmpty {
			page.Notes = c.addUnsuccessfulRunsHint(page.Notes, view, &query)
		}
		return page, nil
	})
}

// runFromPath returns the run that the request path names.
func (c *apiCall) runFromPath(view summary.View) (*model.Run, error) {
	return summary.FindRun(view, c.r.PathValue("run"))
}

func (c *apiCall) getRun() error {
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		run, err := c.runFromPath(view)
		if err != nil {
			return nil, err
		}
		return c.summarizerFor(view).FullRun(run), nil
	})
}

// postRun starts a manual run and responds with it. If body.At is set, it plans the run for that time instead.
func (c *apiCall) postRun(body api.StartBody) error {
	req := model.StartRequest{
		Job: c.r.PathValue("job"), Note: body.Note, Parent: body.Parent, Parameters: body.Parameters,
	}
	var err error
	if req.IdempotencyKey, err = parseIdempotencyKey(c.r.Header.Values("Idempotency-Key")); err != nil {
		return err
	}
	if req.Machines, err = checkMachineSelection(body.Machines); err != nil {
		return err
	}

	if body.FailedOf != "" {
		if err := c.selectMachinesForRerun(&req, body.FailedOf); err != nil {
			return err
		}
	}

	if body.At != nil {
		return c.respondWithPlannedStart(req, *body.At)
	}
	run, err := c.startManualRun(req)
	if err != nil {
		return err
	}
	c.w.Header().Set("Location", "/api/v1/runs/"+api.PathEscape(run.ID))
	return c.respond(http.StatusCreated, summary.RunOf(run))
}

// selectMachinesForRerun turns req into a rerun of an earlier run. It selects only the machines where the earlier run
// failed.
func (c *apiCall) selectMachinesForRerun(req *model.StartRequest, runID string) error {
	if len(req.Machines) > 0 || req.Parent != "" {
		return model.Errorf(model.CodeInvalid,
			"failed_of already selects the run and its machines: leave out machines and parent")
	}

	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	run, err := findRunOfJob(view, runID, req.Job)
	if err != nil {
		return err
	}

	req.Parent = run.ID
	req.Machines = summary.FailedMachinesOfRun(view, run)
	if len(req.Machines) == 0 && len(summary.CaughtUpMachines(view, run)) > 0 {
		return model.Errorf(model.CodeConflict,
			"the unreachable machines of run %s have caught up or are catching up, and no others failed", run.ID)
	}
	if len(req.Machines) == 0 {
		return model.Errorf(model.CodeConflict, "run %s did not fail on any machine", run.ID)
	}
	return nil
}

// findRunOfJob returns the run that a start of job repeats. That run must belong to the same job.
func findRunOfJob(view summary.View, id, job string) (*model.Run, error) {
	run, err := summary.FindRun(view, id)
	if err == nil && run.Job != job {
		return nil, model.Errorf(model.CodeInvalid, "run %s belongs to job %s, not %s", run.ID, run.Job, job)
	}
	return run, err
}

// startManualRun validates req and starts a manual run. By the time it returns, the run is in this node's copy of the
// replicated state.
func (c *apiCall) startManualRun(req model.StartRequest) (*model.Run, error) {
	if err := c.checkStartRequest(&req); err != nil {
		return nil, err
	}
	run, err := c.node.Start(c.ctx(), c.actor, req)
	if err != nil {
		return nil, err
	}
	_, err = c.readLocalState() // sets the X-Saltpeter-Index header of the response
	return run, err
}

// checkStartRequest validates a request for a manual run, from whichever route or page. It may set req.Parent,
// req.Parameters and req.Digest.
func (c *apiCall) checkStartRequest(req *model.StartRequest) error {
	if err := checkTextField("note", req.Note, maxNoteLen); err != nil {
		return err
	}
	if err := checkTextField("parent", req.Parent, maxNoteLen); err != nil {
		return err
	}
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	if err := c.summarizerFor(view).CheckPlannedRerun(req); err != nil && !c.isRepeatedStart(view, req) {
		return err
	}
	return c.checkJobParameters(view, req)
}

// parseIdempotencyKey validates the Idempotency-Key header and returns the key. The key may be enclosed in double
// quotes, as in an HTTP structured field.
func parseIdempotencyKey(values []string) (string, error) {
	if len(values) == 0 {
		return "", nil
	}
	key := values[0]
	if len(key) >= 2 && key[0] == '"' && key[len(key)-1] == '"' {
		key = key[1 : len(key)-1]
	}

	printable := !strings.ContainsFunc(key, func(r rune) bool { return r <= ' ' || r > '~' })
	if len(values) > 1 || key == "" || len(key) > maxIdempotencyKeyLen || !printable {
		return "", model.Errorf(model.CodeInvalid, "the Idempotency-Key header is not usable").
			WithHint("give it once, with 1 to %d printable ASCII characters without spaces", maxIdempotencyKeyLen)
	}
	return key, nil
}

// idempotencyKeyPrefix returns the text that separates the caller's idempotency keys from those of others. It ends in a
// space, which no key contains. It must be the same when a request is repeated, so it names the owner and not a secret.
func (c *apiCall) idempotencyKeyPrefix(view summary.View) string {
	// An admin on the socket needs no token. A client that sends one anyway may repeat its request over the network.
	hash, _, _ := parseBearerToken(c.r.Header)
	if c.freshView != nil {
		view = c.freshView // the token may be newer than view
	}
	token, ok := findToken(view, cmp.Or(c.caller.tokenHash, hash))
	switch {
	case !ok:
		return "login " + c.caller.name + " "
	case token.IsSession():
		return "person " + model.SessionUser(token.Name) + " "
	default:
		return "token " + token.Name + " "
	}
}

// isRepeatedStart reports whether an earlier request used req's idempotency key. The state machine then decides the
// answer. Keys from before fsm.Rules6 have no prefix.
func (c *apiCall) isRepeatedStart(view summary.View, req *model.StartRequest) bool {
	return view.HasIdempotencyKey(c.actor.IdempotencyPrefix+req.IdempotencyKey) ||
		view.HasIdempotencyKey(req.IdempotencyKey)
}
