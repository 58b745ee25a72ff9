package server

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

const (
	// maxCommandLen limits the length of a one-off command, in bytes.
	maxCommandLen = 64 << 10
	// defaultExecTimeout is how long a one-off command may run if the request sets no timeout.
	defaultExecTimeout = time.Hour
)

// startExecCommand starts a run of a one-off command.
func (c *apiCall) startExecCommand(body api.ExecBody) error {
	if err := checkExecBody(&body); err != nil {
		return err
	}
	key, err := parseIdempotencyKey(c.r.Header.Values("Idempotency-Key"))
	if err != nil {
		return err
	}
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}

	job := newExecJob(&body, view)
	req := model.StartRequest{Job: job.Name, IdempotencyKey: key, Note: body.Note}
	run, err := c.node.Exec(c.ctx(), c.actor, job, req)
	if err != nil {
		return err
	}

	// Read the state again, now that the run exists. This also sets the X-Saltpeter-Index header of the response.
	view, err = c.readLocalState()
	if err != nil {
		return err
	}
	started := summary.RunOf(run)
	started.Exec = summary.ExecRequestOf(view, run)
	c.w.Header().Set("Location", "/api/v1/runs/"+api.PathEscape(run.ID))
	return c.respond(http.StatusCreated, started)
}

func checkExecBody(body *api.ExecBody) error {
	if strings.TrimSpace(body.Command) == "" || len(body.Targets) == 0 {
		return model.Errorf(model.CodeInvalid, "command or targets is missing").
			WithHint("give both a command and its targets")
	}
	firstErr := cmp.Or(
		checkTextField("command", body.Command, maxCommandLen),
		checkTextField("user", body.User, maxNameLen),
		checkTextField("cwd", body.Cwd, maxNoteLen),
		checkTextField("note", body.Note, maxNoteLen),
		checkEnvVariableLimits("env", body.Env),
	)
	if firstErr != nil {
		return firstErr
	}
	if body.TargetType == "list" {
		if _, err := checkMachineNames(body.Targets); err != nil {
			return err
		}
	}
	if body.AtOnce < 0 || body.Timeout < 0 {
		return model.Errorf(model.CodeInvalid, "at_once or timeout is negative")
	}
	return nil
}

// newExecJob returns the job definition under which a one-off command runs.
func newExecJob(body *api.ExecBody, view summary.View) model.Job {
	settings := view.Settings()
	return model.Job{
		Name:            model.ExecJob,
		Group:           model.ExecJob,
		OneOff:          true,
		Command:         body.Command,
		User:            body.User,
		Cwd:             body.Cwd,
		Env:             body.Env,
		Targets:         body.Targets,
		TargetType:      cmp.Or(body.TargetType, "glob"),
		Batch:           model.Batch{Size: body.AtOnce},
		Timeout:         cmp.Or(time.Duration(body.Timeout), defaultExecTimeout),
		KillGrace:       settings.KillGrace,
		OutputLimit:     settings.OutputLimit,
		WaitForChildren: true,
		AllowOverlap:    true,
		UseWrapper:      true,
		StartMode:       model.StartClaim, // each wrapper asks the cluster for permission to start
	}
}
