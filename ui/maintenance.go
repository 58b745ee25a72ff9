package ui

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// A maintenance window stops jobs from starting. Its scope is "machine", "job", "group" or "all", and its name may be a
// pattern such as "db-*". Pausing a job creates a special kind of window. This file builds the page that lists the
// windows, and maintenance_form.go handles the form that begins one.

// maintenanceData is the template data of the Maintenance page, which lists maintenance windows and paused jobs.
type maintenanceData struct {
	Headline, Subheading string
	Current, Ended       []api.WindowDetail // Current has the active windows, then the planned ones
	Draft                maintenanceDraft

	known namesByScope
}

func buildMaintenancePage(ctx context.Context, p *page) (string, any, error) {
	data := &maintenanceData{Draft: p.previewMaintenance(ctx)}
	var planned []api.WindowDetail
	for _, w := range p.state.Maintenance(ctx) {
		switch {
		case w.Active:
			data.Current = append(data.Current, w)
		case w.Planned:
			planned = append(planned, w)
		default:
			data.Ended = append(data.Ended, w)
		}
	}

	// The headline describes only the active windows, so the planned ones are appended afterward.
	data.known = p.listNamesByScope(ctx, slices.Concat(data.Current, planned))
	data.Headline, data.Subheading = p.summarizeMaintenance(data.Current, data.known)
	data.Current = append(data.Current, planned...)
	p.Title = data.Headline
	return "maintenance", data, nil
}

// summarizeMaintenance returns a headline and a subheading that describe the active maintenance windows and paused
// jobs.
func (p *page) summarizeMaintenance(active []api.WindowDetail, known namesByScope) (headline, subheading string) {
	broadest := broadestWindow(active)
	others := describeWindowCounts(active, broadest, known)
	if broadest == nil && others == "" {
		return "Nothing is paused or in maintenance", ""
	}
	if broadest == nil {
		return capitalize(others), ""
	}

	// The headline names the broadest window, and the subheading counts the others.
	headline = capitalize(p.MaintenanceScopeText(broadest.Window)) + " is in maintenance"
	if broadest.Until != 0 {
		headline += " until " + p.timeText(broadest.Until)
	}
	if others != "" {
		subheading = "Also, " + others + "."
	}
	return headline, subheading
}

// broadestWindow returns the maintenance window with the widest scope, or nil if the list has only pauses.
func broadestWindow(windows []api.WindowDetail) (broadest *api.WindowDetail) {
	for i, w := range windows {
		if w.Pause {
			continue
		}
		switch {
		case broadest != nil && w.Scope == broadest.Scope && w.Name == broadest.Name:
			if broadest.Until != 0 && (w.Until == 0 || w.Until > broadest.Until) {
				broadest = &windows[i] // another owner's lasts longer
			}
		case broadest == nil, w.Scope == "all":
			broadest = &windows[i]
		case w.Scope == "group" && broadest.Scope != "all" && broadest.Scope != "group":
			broadest = &windows[i] // a group is wider than a machine or a job
		}
	}
	return broadest
}

// describeWindowCounts summarizes maintenance windows and pauses, as in "2 machines are in maintenance and 1 job is
// paused". It returns "" if there is nothing to count.
//
// alreadyDescribed is a window that the caller describes itself, or nil. The names that it covers are not counted.
func describeWindowCounts(windows []api.WindowDetail, alreadyDescribed *api.WindowDetail, known namesByScope) string {
	// Count each machine, group or job once, even if windows overlap. A kind is a window's scope, or "pause".
	type item struct{ kind, name string }
	seen := map[item]bool{}
	if alreadyDescribed != nil {
		for _, name := range known.namesInWindow(&alreadyDescribed.Window) {
			seen[item{alreadyDescribed.Scope, name}] = true
		}
	}
	counts := map[string]int{}
	for _, w := range windows {
		kind := w.Scope
		if w.Pause {
			kind = "pause"
		}
		for _, name := range known.namesInWindow(&w.Window) {
			if !seen[item{kind, name}] {
				seen[item{kind, name}] = true
				counts[kind]++
			}
		}
	}

	var phrases []string
	addPhrase := func(kind, singular, plural string) {
		if counts[kind] > 0 {
			phrases = append(phrases, formatCount(counts[kind], singular, plural))
		}
	}
	addPhrase("group", "group is in maintenance", "groups are in maintenance")
	addPhrase("machine", "machine is in maintenance", "machines are in maintenance")
	addPhrase("job", "job is in maintenance", "jobs are in maintenance")
	addPhrase("pause", "job is paused", "jobs are paused")
	maxShown := len(phrases) // omit none
	return joinNames(phrases, len(phrases), maxShown)
}

// MaintenanceScopeText describes the scope of a maintenance window, such as "group db".
func (p *page) MaintenanceScopeText(w api.Window) string {
	if w.Scope == "all" {
		return "everything"
	}
	return w.Scope + " " + w.Name
}

// IsUnknownMachine reports whether w is a maintenance window for a machine that has never appeared in a run. If no
// machine has appeared in a run yet, it returns false.
func (d *maintenanceData) IsUnknownMachine(w api.WindowDetail) bool {
	return w.Scope == "machine" && len(d.known.namesInWindow(&w.Window)) == 0
}

// namesByScope maps each scope of maintenance ("machine", "group" or "job") to the sorted names that exist in it.
type namesByScope map[string][]string

// listNamesByScope returns the names of the existing groups, machines and jobs. To save work, it omits the machines if
// none of the given maintenance windows is for a machine, and omits the jobs if none is for a job.
func (p *page) listNamesByScope(ctx context.Context, windows []api.WindowDetail) namesByScope {
	usesScope := func(scope string) bool {
		return slices.ContainsFunc(windows, func(w api.WindowDetail) bool { return w.Scope == scope })
	}
	known := namesByScope{"group": p.Frame.Groups}
	if usesScope("machine") {
		known["machine"] = p.state.MachineNames(ctx)
	}
	if usesScope("job") {
		const fromFirstJob = ""
		p.state.View.Jobs(fromFirstJob, func(j model.JobStatus) bool {
			known["job"] = append(known["job"], j.Job.Name)
			return true
		})
		slices.Sort(known["job"])
	}
	return known
}

// namesInWindow returns the names of the machines, groups or jobs that the maintenance window w covers.
func (k namesByScope) namesInWindow(w *api.Window) []string {
	names := k[w.Scope]
	if len(names) == 0 {
		return []string{w.Name} // there is nothing to compare the name with, so assume that it exists
	}
	if _, isKnown := slices.BinarySearch(names, w.Name); isKnown {
		return []string{w.Name}
	}
	if !model.IsPattern(w.Name) {
		return nil
	}
	return matchingNames(w.Name, names)
}
