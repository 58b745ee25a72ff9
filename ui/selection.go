package ui

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// On the Overview page, a user can select several failing jobs, and either rerun them all or mark their failures as
// known. This file builds the page that asks for confirmation, and handles its form.

// bulkActionData is the template data of the page that confirms an action on several failing jobs. The user selects
// those jobs on the Overview page.
type bulkActionData struct {
	IsRerun    bool // if false, the action marks the failures as known
	Jobs       []selectedJob
	ReadyCount int      // jobs without a BlockedReason
	NotFailing []string // selected jobs that are not failing
}

// selectedJob is one job on the page that confirms a bulk action.
type selectedJob struct {
	api.JobSummary
	FailingOn     string            // a text such as "on db1 and db2"
	Parameters    map[string]string // the job parameters of the failed run
	BlockedReason string            // why the action is not possible for this job, or ""
}

// maxSelectedJobs limits the number of jobs in one form.
const maxSelectedJobs = 500

// buildBulkActionPage returns the template name and the data of the confirmation page.
func buildBulkActionPage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	action := query.Get("do")
	if action != "start" && action != "known" {
		return "", nil, invalidParamError("do", action, "start or known")
	}
	names, err := normalizeSelectedJobs(query["job"])
	if err != nil {
		return "", nil, err
	}

	failing, err := p.allMatchingJobs(ctx, summary.JobFilter{State: "failing"})
	if err != nil {
		return "", nil, err
	}
	data := &bulkActionData{IsRerun: action == "start"}
	for _, name := range names {
		i := slices.IndexFunc(failing.Jobs, func(j api.JobSummary) bool { return j.Name == name })
		if i < 0 {
			data.NotFailing = append(data.NotFailing, name)
			continue
		}
		selected, err := p.newSelectedJob(failing.Jobs[i], data.IsRerun)
		if err != nil {
			return "", nil, err
		}
		if selected.BlockedReason == "" {
			data.ReadyCount++
		}
		data.Jobs = append(data.Jobs, selected)
	}

	p.Title = "Mark failures as known"
	if data.IsRerun {
		p.Title = "Start jobs again where they failed"
	}
	return "selection", data, nil
}

// newSelectedJob returns the display data for a job that the user selected for a bulk action. The data says where the
// job is failing, and whether the action is allowed.
//
// If isRerun is true, the user wants to rerun the job. Otherwise the user wants to mark its failure as known.
func (p *page) newSelectedJob(j api.JobSummary, isRerun bool) (selectedJob, error) {
	if len(j.Problems) > 0 && j.Problems[0].Kind != api.JobProblemFailed {
		selected := selectedJob{JobSummary: j, FailingOn: j.Problems[0].Text()}
		selected.BlockedReason = p.bulkActionBlockedReason(&j, isRerun)
		if isRerun {
			selected.BlockedReason = "It has failed on no machine. Start it from its own page."
		}
		return selected, nil
	}

	rerun, err := summary.FailingMachinesForRerun(p.state.View, j.Name)
	if err != nil {
		return selectedJob{}, err
	}
	selected := selectedJob{JobSummary: j, FailingOn: "on all its machines"}
	if len(rerun.Machines) > 0 {
		const maxNames = 4
		selected.FailingOn = "on " + joinNames(rerun.Machines, len(rerun.Machines), maxNames)
	}
	if run, ok := p.state.View.RunByID(rerun.Run); ok {
		selected.Parameters = run.Parameters
	}

	selected.BlockedReason = p.bulkActionBlockedReason(&j, isRerun)
	if isRerun && selected.BlockedReason == "" && rerun.ParameterConflict != "" {
		selected.BlockedReason = rerun.ParameterConflict + ". Start each failed run again from its own page."
	}
	return selected, nil
}

// bulkActionBlockedReason explains why the user can't apply an action to the job, or returns "" if the user can. If
// isRerun is true, the action is to rerun the job. Otherwise it is to mark the job's failure as known.
func (p *page) bulkActionBlockedReason(j *api.JobSummary, isRerun bool) string {
	permission := "maintenance" // marking a failure as known needs the same permission as maintenance
	if isRerun {
		permission = "start"
	}
	switch {
	case !p.HasGroupPermission(permission, j.Group):
		return p.DenyReason(permission)
	case isRerun && j.Maintenance != nil:
		return capitalize(p.MaintenanceScopeText(*j.Maintenance)) + " is in maintenance."
	default:
		return ""
	}
}

// normalizeSelectedJobs sorts the job names and removes duplicates. It fails if there are none, or too many.
func normalizeSelectedJobs(names []string) ([]string, error) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) == 0 || len(names) > maxSelectedJobs {
		jobs := formatCount(len(names), "job is", "jobs are")
		return nil, invalidErrorf("%s selected", jobs).
			WithHint("select between 1 and %d jobs", maxSelectedJobs)
	}
	return names, nil
}

// rerunSelectedJobs reruns each selected job on the machines where that job is failing. It returns the URL for the
// redirect.
func rerunSelectedJobs(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	var runs []string
	err := forEachSelectedJob(r, "started", func(job string) error {
		run, err := pageReq.RerunFailed(ctx, job, idempotencyKey(pageReq, r, job), r.PostFormValue("note"))
		runs = append(runs, run.ID)
		return err
	})
	if len(runs) == 1 {
		return runURL(runs[0]), err
	}
	return "/ui/", err
}

// acknowledgeSelectedFailures marks the selected jobs' failures as known. It returns the URL to redirect to.
func acknowledgeSelectedFailures(ctx context.Context, pageReq *server.PageRequest, r *http.Request) (string, error) {
	remark := strings.TrimSpace(r.PostFormValue("remark"))
	if remark == "" {
		return "", invalidErrorf("the remark is empty").
			WithHint("say what others should know")
	}
	return "/ui/", forEachSelectedJob(r, "marked", func(job string) error {
		return pageReq.MarkFailureKnown(ctx, job, remark)
	})
}

// forEachSelectedJob calls action for every job selected in the form, even if some calls fail. If any do, it returns an
// error such as "started 2 of 3 jobs, but not backup: …". pastVerb is the first word of that message.
func forEachSelectedJob(r *http.Request, pastVerb string, action func(job string) error) error {
	names, err := normalizeSelectedJobs(r.PostForm["job"])
	if err != nil {
		return err
	}
	var lastProblem api.ErrorBody
	var reasons []string
	for _, name := range names {
		if err := action(name); err != nil {
			lastProblem = api.NewErrorBody(err)
			reasons = append(reasons, name+": "+lastProblem.Detail)
		}
	}
	if len(reasons) == 0 {
		return nil
	}

	const maxReasons = 10
	succeeded := len(names) - len(reasons)
	total := formatCount(len(names), "job", "jobs")
	failures := joinNames(reasons, len(reasons), maxReasons)
	return model.Errorf(lastProblem.Code, "%s %d of %s, but not %s", pastVerb, succeeded, total, failures)
}
