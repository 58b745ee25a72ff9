package ui

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// selection is the page that confirms an action on the failing jobs that were selected on the overview.
type selection struct {
	Start bool // again; otherwise they are marked as known
	Jobs  []selected
	Ready int      // jobs without an obstacle
	Fine  []string // selected, and not failing
}

type selected struct {
	api.JobSummary
	Where    string
	Obstacle string
}

// maxSelected bounds the jobs of one form.
const maxSelected = 500

func selectedJobs(names []string) ([]string, error) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) == 0 || len(names) > maxSelected {
		return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "%s selected", count(len(names), "job is", "jobs are")).WithHint("select between 1 and %d jobs", maxSelected)
	}
	return names, nil
}

func selectionPage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	do := query.Get("do")
	if do != "start" && do != "known" {
		return "", nil, badAddress("do", do, "start or known")
	}
	names, err := selectedJobs(query["job"])
	if err != nil {
		return "", nil, err
	}
	failing, err := p.state.Jobs(ctx, summary.JobFilter{State: "failing"}, "", p.state.View.JobCount())
	if err != nil {
		return "", nil, err
	}
	it := &selection{Start: do == "start"}
	for _, name := range names {
		i := slices.IndexFunc(failing.Jobs, func(j api.JobSummary) bool { return j.Name == name })
		if i < 0 {
			it.Fine = append(it.Fine, name)
			continue
		}
		_, machines, err := summary.WhereFailing(p.state.View, name)
		if err != nil {
			return "", nil, err
		}
		j := selected{JobSummary: failing.Jobs[i], Where: "on all its machines"}
		if len(machines) > 0 {
			j.Where = "on " + list(machines, len(machines), 4)
		}
		if j.Obstacle = p.obstacle(&j.JobSummary, it.Start); j.Obstacle == "" {
			it.Ready++
		}
		it.Jobs = append(it.Jobs, j)
	}
	p.Title = "Mark failures as known"
	if it.Start {
		p.Title = "Start jobs again where they failed"
	}
	return "selection", it, nil
}

// obstacle says why the reader can't start a job, or mark it as known.
func (p *page) obstacle(j *api.JobSummary, start bool) string {
	what := "maintenance"
	if start {
		what = "start"
	}
	switch {
	case !p.MayOn(what, j.Group):
		return p.Lacks(what)
	case start && j.Maintenance != nil:
		return capital(p.Covered(*j.Maintenance)) + " is in maintenance."
	default:
		return ""
	}
}

func startSelected(ctx context.Context, v *server.PageRequest, r *http.Request) (string, error) {
	var runs []string
	err := eachSelected(r, "started", func(job string) error {
		run, err := v.StartAgain(ctx, job, startKey(v, r, job), r.PostFormValue("note"))
		runs = append(runs, run.ID)
		return err
	})
	if len(runs) == 1 {
		return "/ui/runs/" + escape(runs[0]), err
	}
	return "/ui/", err
}

func markSelected(ctx context.Context, v *server.PageRequest, r *http.Request) (string, error) {
	remark := strings.TrimSpace(r.PostFormValue("remark"))
	if remark == "" {
		return "", saltpeter.Errorf(saltpeter.CodeInvalid, "the remark is empty").WithHint("say what others should know")
	}
	return "/ui/", eachSelected(r, "marked", func(job string) error { return v.MarkKnown(ctx, job, remark) })
}

// eachSelected acts on every job of a form, also after one was refused. The error says how many were done, and why the others were not.
func eachSelected(r *http.Request, done string, do func(job string) error) error {
	names, err := selectedJobs(r.PostForm["job"])
	if err != nil {
		return err
	}
	var last api.Problem
	var reasons []string
	for _, name := range names {
		if err := do(name); err != nil {
			last = api.NewProblem(err)
			reasons = append(reasons, name+": "+last.Detail)
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return saltpeter.Errorf(last.Code, "%s %d of %s, but not %s", done, len(names)-len(reasons), count(len(names), "job", "jobs"), list(reasons, len(reasons), 10))
}
