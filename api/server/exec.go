package server

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/jobparams"
)

const (
	maxCommandLen      = 64 << 10 // bytes
	defaultExecTimeout = time.Hour
)

// startExecCommand starts a run of a one-off command.
func (c *apiCall) startExecCommand(body api.ExecBody) error {
	if strings.TrimSpace(body.Command) == "" || len(body.Targets) == 0 {
		return saltpeter.Errorf(saltpeter.CodeInvalid, "command or targets is missing").
			WithHint("give both a command and its targets")
	}
	for _, err := range []error{
		checkTextField("command", body.Command, maxCommandLen), checkTextField("user", body.User, maxNameLen),
		checkTextField("cwd", body.Cwd, maxNoteLen), checkTextField("note", body.Note, maxNoteLen),
		checkEnvVariableLimits("env", body.Env),
	} {
		if err != nil {
			return err
		}
	}
	if body.TargetType == "list" {
		if _, err := checkMachineNames(body.Targets); err != nil {
			return err
		}
	}
	if body.AtOnce < 0 || body.Timeout < 0 {
		return saltpeter.Errorf(saltpeter.CodeInvalid, "at_once or timeout is negative")
	}
	key, err := parseIdempotencyKey(c.r.Header.Values("Idempotency-Key"))
	if err != nil {
		return err
	}
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	settings := view.Settings()
	job := saltpeter.Job{
		Name:            saltpeter.ExecJob,
		Group:           saltpeter.ExecJob,
		OneOff:          true,
		Command:         body.Command,
		User:            body.User,
		Cwd:             body.Cwd,
		Env:             body.Env,
		Targets:         body.Targets,
		TargetType:      cmp.Or(body.TargetType, "glob"),
		Batch:           saltpeter.Batch{Size: body.AtOnce},
		Timeout:         cmp.Or(time.Duration(body.Timeout), defaultExecTimeout),
		KillGrace:       settings.KillGrace,
		OutputLimit:     settings.OutputLimit,
		WaitForChildren: true,
		AllowOverlap:    true,
		UseWrapper:      true,
		Start:           saltpeter.StartClaim,
	}
	run, err := c.srv.cfg.Node.Exec(c.r.Context(), c.actor, job,
		saltpeter.StartRequest{Job: job.Name, Key: key, Note: body.Note})
	if err != nil {
		return err
	}
	if view, err = c.readLocalState(); err != nil { // also sets the index header of the response
		return err
	}
	started := summary.RunOf(run)
	started.Exec = summary.ExecRequestOf(view, run)
	c.w.Header().Set("Location", "/api/v1/runs/"+api.PathEscape(run.ID))
	return c.respond(http.StatusCreated, started)
}

// checkJobParameters validates the parameters of a manual run against the job's definition.
//
// For an immediate start, it stores the definition's hash in req.Digest. The start is then rejected if the job changes
// after this check.
//
// A start planned for later gets no hash, because its parameters are checked again when it is due. Without the hash, a
// repeated request returns the same planned start even if the job was edited in between.
func (c *apiCall) checkJobParameters(req *saltpeter.StartRequest) error {
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	status, ok := view.Job(req.Job)
	if !ok {
		return nil // starting the run will report the unknown job
	}
	if req.Parent != "" && len(req.Parameters) == 0 { // a rerun inherits its parent's parameters
		if parent, ok := view.RunByID(req.Parent); ok && (parent.Job == req.Job || len(status.Job.Parameters) > 0) {
			req.Parameters = parent.Parameters
		}
	}
	if len(status.Job.Parameters)+len(req.Parameters) == 0 {
		return nil
	}
	if err := checkEnvVariableLimits("parameters", req.Parameters); err != nil {
		return err
	}
	isPlanned := req.At != 0
	if isPlanned && view.HasIdempotencyKey(req.Key) {
		return nil
	}
	if problem := jobparams.Check(status.Job, req.Parameters); problem != nil {
		return jobParameterError(shortenMiddle(problem.Message), problem.Hint)
	}
	if !isPlanned {
		req.Digest = status.Digest.String()
	}
	return nil
}

// jobParameterError returns an error about a job parameter. Unlike invalidFieldError, it does not prefix the message
// with the JSON field, because users know a parameter only by its name.
func jobParameterError(message, hint string) error {
	e := saltpeter.Errorf(saltpeter.CodeInvalid, "%s", message).WithHint("%s", hint)
	e.Problems = []saltpeter.Problem{{Path: "/parameters", Message: message, Hint: hint}}
	return e
}

func (c *apiCall) listResourceUsage() error {
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		found := map[string]api.ResourceUse{}
		for _, r := range view.Resources() {
			found[r.Name] = api.ResourceUse{
				Name:       r.Name,
				Most:       r.Most,
				PerMachine: r.Each,
				Used:       r.Used,
				Holders:    toAPIResourceSlots(r.Holders),
				Waiting:    toAPIResourceSlots(r.Waiting),
			}
		}
		return paginate(c, view, cursorResources, found)
	})
}

func toAPIResourceSlots(list []saltpeter.SlotUsage) []api.PlacesOf {
	out := make([]api.PlacesOf, len(list))
	for i, usage := range list {
		out[i] = api.PlacesOf(usage)
	}
	return out
}
