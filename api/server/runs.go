package server

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// maxScan bounds how many runs one page looks at. A filter that lets few pass needs more pages, and some of them may be empty.
const maxScan = 100_000

// listRuns lists runs, newest first: of all jobs, or of the job in the path or in the query.
func (c *call) listRuns() error {
	limit, before := c.numberedPlace(cursorRuns, 64)
	q := c.runQuery()
	q.Job = cmp.Or(c.r.PathValue("job"), q.Job)
	return c.watch(func(v summary.View) (any, error) {
		page := listing[api.Run]{Items: make([]api.Run, 0, min(limit, defaultLimit)), Index: v.Index()}
		next := q.Walk(v, before, maxScan, func(r *saltpeter.Run, t *saltpeter.Target) bool {
			if len(page.Items) == limit {
				return false
			}
			item := summary.RunOf(r)
			if t != nil {
				item.Machine = new(summary.MachineOf(t))
			}
			page.Items = append(page.Items, item)
			return true
		})
		if next != 0 {
			page.NextCursor = numberCursor(cursorRuns, next)
		}
		return page, nil
	})
}

// run reads the run that the path names.
func (c *call) run(v summary.View) (*saltpeter.Run, error) {
	return summary.FindRun(v, c.r.PathValue("run"))
}

func (c *call) getRun() error {
	return c.watch(func(v summary.View) (any, error) {
		r, err := c.run(v)
		if err != nil {
			return nil, err
		}
		return summary.RunOf(r), nil
	})
}

// startRun claims a run by hand.
func (c *call) startRun(body api.StartBody) error {
	req := saltpeter.StartRequest{Job: c.r.PathValue("job"), Note: body.Note, Parent: body.Parent, Parameters: body.Parameters}
	var err error
	if req.Key, err = idempotencyKey(c.r.Header.Values("Idempotency-Key")); err != nil {
		return err
	}
	if req.Machines, err = chosenMachines(body.Machines); err != nil {
		return err
	}
	if body.FailedOf != "" {
		if err := c.repeatFailed(&req, body.FailedOf); err != nil {
			return err
		}
	}
	run, err := c.start(req)
	if err != nil {
		return err
	}
	c.w.Header().Set("Location", "/api/v1/runs/"+api.PathEscape(run.ID))
	return c.reply(http.StatusCreated, summary.RunOf(run))
}

// repeatFailed has a start repeat a run on the machines on which it went wrong.
func (c *call) repeatFailed(req *saltpeter.StartRequest, id string) error {
	if len(req.Machines) > 0 || req.Parent != "" {
		return saltpeter.Errorf(saltpeter.CodeInvalid, "failed_of already selects the run and its machines: leave out machines and parent")
	}
	v, err := c.view()
	if err != nil {
		return err
	}
	r, err := summary.FindRun(v, id)
	if err != nil {
		return err
	}
	if r.Job != req.Job {
		return saltpeter.Errorf(saltpeter.CodeInvalid, "run %s belongs to job %s, not %s", r.ID, r.Job, req.Job)
	}
	if req.Parent, req.Machines = r.ID, summary.FailedOn(v, r); len(req.Machines) == 0 {
		return saltpeter.Errorf(saltpeter.CodeConflict, "run %s did not fail on any machine", r.ID)
	}
	return nil
}

// start claims a run by hand. This node has it then.
func (c *call) start(req saltpeter.StartRequest) (*saltpeter.Run, error) {
	if err := checkText("note", req.Note, maxNote); err != nil {
		return nil, err
	}
	if err := checkText("parent", req.Parent, maxNote); err != nil {
		return nil, err
	}
	if err := c.checkParameters(&req); err != nil {
		return nil, err
	}
	run, err := c.s.cfg.Node.Start(c.r.Context(), c.by, req)
	if err != nil {
		return nil, err
	}
	_, err = c.local() // for the index in the answer
	return run, err
}

// idempotencyKey reads the header, with or without the quotes of a structured field.
func idempotencyKey(values []string) (string, error) {
	if len(values) == 0 {
		return "", nil
	}
	key := values[0]
	if len(key) >= 2 && key[0] == '"' && key[len(key)-1] == '"' {
		key = key[1 : len(key)-1]
	}
	printable := !strings.ContainsFunc(key, func(r rune) bool { return r <= ' ' || r > '~' })
	if len(values) > 1 || key == "" || len(key) > maxKey || !printable {
		return "", saltpeter.Errorf(saltpeter.CodeInvalid, "the Idempotency-Key header is not usable").
			WithHint("give it once, with 1 to %d printable ASCII characters without spaces", maxKey)
	}
	return key, nil
}

// killRun kills a run, or the machines of it that the body names.
func (c *call) killRun(body api.MachinesBody) error {
	machines, err := chosenMachines(body.Machines)
	if err != nil {
		return err
	}
	return c.killSome(machines)
}

func (c *call) killSome(machines []string) error {
	killed, err := c.kill(c.r.PathValue("run"), machines)
	if err != nil {
		return err
	}
	return c.reply(http.StatusAccepted, killed)
}

// kill kills a run, or machines of it.
func (c *call) kill(run string, machines []string) (api.Killed, error) {
	v, err := c.view()
	if err != nil {
		return api.Killed{}, err
	}
	r, err := summary.FindRun(v, run)
	if err != nil {
		return api.Killed{}, err
	}
	for _, m := range machines {
		if _, err := summary.FindMachine(v, r, m); err != nil {
			return api.Killed{}, err
		}
	}
	n, err := c.s.cfg.Node.Kill(c.r.Context(), c.by, r.Num, slices.Clip(machines))
	if err != nil {
		return api.Killed{}, err
	}
	_, err = c.written()
	return api.Killed{Run: r.ID, Killed: n}, err
}
