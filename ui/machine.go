package ui

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

const maxJobsOfMachine = 200

// machineData is the template data of one machine's page.
type machineData struct {
	api.MachineSummary
	Headline       string
	Failing        []summary.MachineJob
	Jobs, MoreJobs []summary.MachineJob // the visible and the collapsed rows, in the order of their next starts
	UnlistedJobs   int
	Planned        []api.Window // maintenance that has yet to begin
	Checks         []api.Check  // results of the diagnosis
	Diagnosed      bool
}

// buildMachinePage builds a machine's page. For a POST request, it also diagnoses the machine.
func buildMachinePage(ctx context.Context, p *page, name string) (string, any, error) {
	machine, err := p.state.Machine(ctx, name, p.Group)
	if model.CodeOf(err) == model.CodeNotFound {
		title := "No machine in the history is named " + abbreviateCommand(name)
		listLink := filterLink{Label: "All machines", URL: "/ui/machines"}
		return buildUnknownNamePage(p, title, name, p.state.MachineNames(ctx), listLink, machineURL)
	}
	if err != nil {
		return "", nil, err
	}
	data := &machineData{MachineSummary: machine, Diagnosed: p.r.Method == http.MethodPost}
	if data.Diagnosed {
		if data.Checks, err = p.pageReq.DiagnoseMachine(ctx, name); err != nil {
			return "", nil, err
		}
	}

	jobs, failing, total, err := p.state.JobsOfMachine(ctx, name, p.Group, maxJobsOfMachine)
	data.Failing = slices.Clone(firstN(jobs, failing))
	data.UnlistedJobs = total - len(jobs)
	slices.SortStableFunc(jobs, func(a, b summary.MachineJob) int {
		return cmp.Compare(cmp.Or(a.Next, math.MaxInt64), cmp.Or(b.Next, math.MaxInt64))
	})
	data.Jobs, data.MoreJobs = splitVisibleAndCollapsed(jobs, maxUnfoldedMachines)
	for _, w := range p.state.View.Windows() {
		if w.CoversMachine(name) && w.FromMillis > p.now.UnixMilli() && (w.End() == 0 || w.End() > w.FromMillis) {
			data.Planned = append(data.Planned, summary.WindowOf(&w, p.now))
		}
	}

	data.Headline = name + " " + describeMachineState(machine.State, failing) + inGroupPhrase(p.Group)
	p.Title = data.Headline
	return "machine", data, err
}

func describeMachineState(state string, failingJobs int) string {
	fails := "fails " + formatCount(failingJobs, "job", "jobs")
	if failingJobs == 0 {
		fails = "has no failing job"
	}
	switch state {
	case "answers":
		return fails
	case "rebooting":
		return "is rebooting, and " + fails
	case "maintenance":
		return "is in maintenance, and " + fails
	default:
		return "does not answer, and " + fails
	}
}

// RunsURL returns the URL that lists the machine's runs. filters adds query parameters, as alternating names and
// values.
func (m *machineData) RunsURL(filters ...string) string {
	return buildURL("/ui/runs", append(filters, "machine", m.Name)...)
}

func machineURL(name string) string { return buildURL("/ui/machines", "machine", name) }
