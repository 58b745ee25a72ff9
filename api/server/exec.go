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
	maxCommand  = 64 << 10 // bytes
	execTimeout = time.Hour
)

// exec runs a single command.
func (c *call) exec(body api.ExecBody) error {
	if strings.TrimSpace(body.Command) == "" || len(body.Targets) == 0 {
		return saltpeter.Errorf(saltpeter.CodeInvalid, "command or targets is missing").WithHint("say what to run, and where")
	}
	for _, err := range []error{
		checkText("command", body.Command, maxCommand), checkText("user", body.User, maxMachine), checkText("cwd", body.Cwd, maxNote), checkText("note", body.Note, maxNote),
		checkVariableSizes("env", body.Env),
	} {
		if err != nil {
			return err
		}
	}
	if body.TargetType == "list" {
		if _, err := checkMachines(body.Targets); err != nil {
			return err
		}
	}
	if body.AtOnce < 0 || body.Timeout < 0 {
		return saltpeter.Errorf(saltpeter.CodeInvalid, "at_once or timeout is negative")
	}
	key, err := idempotencyKey(c.r.Header.Values("Idempotency-Key"))
	if err != nil {
		return err
	}
	v, err := c.view()
	if err != nil {
		return err
	}
	set := v.Settings()
	def := saltpeter.Job{
		Name: saltpeter.ExecJob, Group: saltpeter.ExecJob, OneOff: true, Command: body.Command, User: body.User, Cwd: body.Cwd, Env: body.Env,
		Targets: body.Targets, TargetType: cmp.Or(body.TargetType, "glob"), Batch: saltpeter.Batch{Size: body.AtOnce},
		Timeout: cmp.Or(time.Duration(body.Timeout), execTimeout), KillGrace: set.KillGrace, OutputLimit: set.OutputLimit, WaitForChildren: true,
		AllowOverlap: true, UseWrapper: true, Start: saltpeter.StartClaim,
	}
	run, err := c.s.cfg.Node.Exec(c.r.Context(), c.by, def, saltpeter.StartRequest{Job: def.Name, Key: key, Note: body.Note})
	if err != nil {
		return err
	}
	if _, err := c.local(); err != nil { // for the index in the answer
		return err
	}
	c.w.Header().Set("Location", "/api/v1/runs/"+api.PathEscape(run.ID))
	return c.reply(http.StatusCreated, summary.RunOf(run))
}

// checkParameters holds what a person sets for a run to what its job allows. The replicated state refuses it if the job has changed meanwhile.
func (c *call) checkParameters(req *saltpeter.StartRequest) error {
	v, err := c.view()
	if err != nil {
		return err
	}
	st, ok := v.Job(req.Job)
	if !ok {
		return nil // the start says that there is no such job
	}
	if req.Parent != "" && len(req.Parameters) == 0 { // a run that is repeated keeps its own
		if parent, ok := v.RunByID(req.Parent); ok && (parent.Job == req.Job || len(st.Job.Parameters) > 0) {
			req.Parameters = parent.Parameters
		}
	}
	if len(st.Job.Parameters)+len(req.Parameters) == 0 {
		return nil
	}
	if err := checkVariableSizes("parameters", req.Parameters); err != nil {
		return err
	}
	if problem := jobparams.Check(st.Job, req.Parameters); problem != nil {
		return parameterError(shortenMiddle(problem.Message), problem.Hint)
	}
	req.Digest = st.Digest.String()
	return nil
}

// parameterError says what is wrong with a parameter, for people who know it by its name alone.
func parameterError(wrong, hint string) error {
	e := saltpeter.Errorf(saltpeter.CodeInvalid, "%s", wrong).WithHint("%s", hint)
	e.Problems = []saltpeter.Problem{{Path: "/parameters", Message: wrong, Hint: hint}}
	return e
}

func (c *call) listResources() error {
	return c.watch(func(v summary.View) (any, error) {
		found := map[string]api.ResourceUse{}
		for _, r := range v.Resources() {
			found[r.Name] = api.ResourceUse{Name: r.Name, Most: r.Most, PerMachine: r.Each, Used: r.Used, Holders: placesOf(r.Holders), Waiting: placesOf(r.Waiting)}
		}
		return pageOf(c, v, cursorResources, found)
	})
}

func placesOf(list []saltpeter.SlotUsage) []api.PlacesOf {
	out := make([]api.PlacesOf, len(list))
	for i, p := range list {
		out[i] = api.PlacesOf(p)
	}
	return out
}
