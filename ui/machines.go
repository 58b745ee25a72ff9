package ui

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// machinesData is the template data of the Machines page, which lists the machines that jobs have run on.
type machinesData struct {
	api.MachineList
	Headline          string
	Query, State      string
	Filters           []filterLink
	Shown, Folded     []api.MachineSummary // the visible and the collapsed rows of the list
	UnresponsiveCount int                  // machines that don't respond, for any reason
	FailingJobs       map[string]int       // by machine
}

// maxUnfoldedMachines is the number of machines that the Machines page shows before it collapses the rest.
const maxUnfoldedMachines = 15

// machineStateFilters lists the filters of the Machines page.
var machineStateFilters = []struct{ state, label string }{
	{"", "All"},
	{"unreachable", "Unreachable"},
	{"silent", "Silent"},
	{"rebooting", "Rebooting"},
	{"failed", "With failures"},
	{"maintenance", "In maintenance"},
	{"old", "Old wrapper"},
}

// buildMachinesPage builds the Machines page, or the page of the machine that the query names.
func buildMachinesPage(ctx context.Context, p *page) (string, any, error) {
	query := p.r.URL.Query()
	if name := query.Get("machine"); name != "" {
		return buildMachinePage(ctx, p, name)
	}
	data := &machinesData{Query: query.Get("q"), State: query.Get("state")}
	if data.State != "" && !slices.Contains(summary.MachineStates, data.State) {
		return "", nil, invalidParamError("state", data.State, "one of "+strings.Join(summary.MachineStates, ", "))
	}
	var err error
	if data.MachineList, err = p.state.Machines(ctx, data.Query, data.State, p.Group); err != nil {
		return "", nil, err
	}
	if data.FailingJobs, err = p.state.FailingJobCounts(ctx, p.Group); err != nil {
		return "", nil, err
	}

	// Notable lists the machines that need attention or match the filter. Collapse only an unfiltered list.
	data.Shown = data.Notable
	if data.Query == "" && data.State == "" {
		data.Shown, data.Folded = splitVisibleAndCollapsed(data.Notable, maxUnfoldedMachines)
	}
	// A "silent" machine was lost during a run.
	data.UnresponsiveCount = data.Counts["unreachable"] + data.Counts["silent"]
	data.Headline = data.headline()
	p.Title = data.Headline
	data.Filters = data.stateFilterLinks()
	return "machines", data, nil
}

// stateFilterLinks returns the links that filter the machine list by state.
func (m *machinesData) stateFilterLinks() (links []filterLink) {
	for _, filter := range machineStateFilters {
		isCurrent := filter.state == m.State
		count := m.Counts[filter.state]
		if filter.state == "" {
			count = m.Total
		}
		if count > 0 || isCurrent {
			link := buildURL("/ui/machines", "state", filter.state, "q", m.Query)
			links = append(links, filterLink{Label: filter.label, URL: link, Count: count, IsCurrent: isCurrent})
		}
	}
	return links
}

// headline summarizes how many machines respond, as in "1 of 7 machines does not answer".
func (m *machinesData) headline() string {
	noun := "machine"
	if m.Query != "" {
		noun = "matching machine"
	}
	total := formatCount(m.Total, noun, noun+"s")
	inMaintenance := m.Counts["maintenance"]
	switch {
	case m.Total == 0 && m.Query != "":
		return "No machine matches"
	case m.Total == 0:
		return "No machines yet"
	case m.UnresponsiveCount == 1:
		return "1 of " + total + " does not answer"
	case m.UnresponsiveCount > 1:
		return formatNumber(m.UnresponsiveCount) + " of " + total + " do not answer"
	case m.Counts["rebooting"] > 0:
		return formatCount(m.Counts["rebooting"], noun+" is", noun+"s are") + " rebooting"
	case inMaintenance > 0:
		// No job runs on a machine in maintenance, so it is unknown whether that machine responds.
		return formatCount(m.Total-inMaintenance, noun+" answers", noun+"s answer") + ", " +
			formatCount(inMaintenance, "is", "are") + " in maintenance"
	case m.Total == 1:
		return "The only " + noun + " answers"
	default:
		return "All " + total + " answer"
	}
}

// diagnosticFormHandler returns a handler for forms that test a machine or a notification channel. It responds with a
// page that shows the result, instead of redirecting.
func (u *UI) diagnosticFormHandler(build pageBuilder) http.HandlerFunc {
	handle := func(w http.ResponseWriter, r *http.Request, pageReq *server.PageRequest) error {
		r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
		p := newPage(r, pageReq)
		v, err := p.renderUncached(build)
		if err != nil {
			return err
		}
		return u.sendFullPage(w, r, p, v)
	}
	return u.requirePermission(server.NeedDiagnose, handle)
}
