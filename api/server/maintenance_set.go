package server

import (
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// maxWindowDuration limits the duration of a maintenance window that has an end time.
const maxWindowDuration = 10 * 365 * 24 * time.Hour

// putMaintenanceWindow starts or schedules maintenance for the names in the request path. It responds with the new
// windows and what they cover.
func (c *apiCall) putMaintenanceWindow() error {
	scope, name, err := c.requireMaintenanceScopeAndName()
	if err != nil {
		return err
	}
	var req api.MaintenanceBody
	if err := c.decodeBody(&req); err != nil {
		return err
	}

	viewBefore, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	windows, err := c.setMaintenanceWindows(model.Window{Scope: scope, Name: name}, req)
	if err != nil {
		return err
	}
	view, err := c.readStateAfterWrite()
	if err != nil {
		return err
	}

	out := api.Maintenance{Windows: []api.Window{}}
	for i := range windows {
		out.Windows = append(out.Windows, summary.WindowOf(&windows[i], c.now()))
	}
	out.Window = out.Windows[0]
	out.Shortened = findShortenedWindows(viewBefore, windows, c.now())
	out.Covers, out.Warnings = c.summarizerFor(view).MaintenanceCoverage(c.ctx(), windows)
	return c.respond(http.StatusOK, out)
}

// findShortenedWindows returns the windows in viewBefore that one of the new windows replaces with an earlier end. The
// new windows must all have the same scope. If they have no owner, they replace everybody's.
func findShortenedWindows(viewBefore summary.View, added []model.Window, now time.Time) (shortened []api.Window) {
	addedByName := make(map[string]*model.Window, len(added))
	for i := range added {
		addedByName[added[i].Name] = &added[i]
	}
	for _, old := range viewBefore.Windows() {
		w := addedByName[old.Name]
		if w == nil || w.Scope != old.Scope || w.Pause != old.Pause || old.FromFiles || !old.IsOpen(now.UnixMilli()) {
			continue
		}
		sameTime := w.FromMillis == old.FromMillis || (!w.Planned && old.ActiveAt(now.UnixMilli()))
		endsSooner := w.UntilMillis != 0 && (old.UntilMillis == 0 || w.UntilMillis < old.UntilMillis)
		if sameTime && endsSooner && (w.Owner == "" || old.IsOwnedBy(w.Owner)) {
			shortened = append(shortened, summary.WindowOf(&old, now))
		}
	}
	return shortened
}

// startMaintenanceOrPause sets maintenance windows or pauses a job. It returns the first window, or the pause.
func (c *apiCall) startMaintenanceOrPause(w model.Window, req api.MaintenanceBody) (api.Pause, error) {
	viewBefore, err := c.readStateForRequest()
	if err != nil {
		return api.Pause{}, err
	}
	windows, err := c.setMaintenanceWindows(w, req)
	if err != nil {
		return api.Pause{}, err
	}
	_, err = c.readStateAfterWrite() // called to update the response's X-Saltpeter-Index header
	return api.Pause{
		Window: summary.WindowOf(&windows[0], c.now()), Shortened: findShortenedWindows(viewBefore, windows, c.now()),
	}, err
}

// setMaintenanceWindows atomically sets one or more maintenance windows, one for each name listed in template.Name.
// Each window is a copy of the template, with the period and reason from the request. If template.Pause is set, it
// pauses the named job instead.
func (c *apiCall) setMaintenanceWindows(
	template model.Window, req api.MaintenanceBody,
) ([]model.Window, error) {
	if err := checkTextField("reason", req.Reason, maxNoteLen); err != nil {
		return nil, err
	}
	actor := c.windowActor()
	template.Actor = actor.Name
	template.Reason = req.Reason
	if err := setMaintenancePeriod(&req, &template, c.now()); err != nil {
		return nil, err
	}

	view, err := c.readStateForRequest()
	if err != nil {
		return nil, err
	}
	windows, err := maintenanceWindowPerName(view, template, template.Name)
	if err != nil {
		return nil, err
	}
	if err := checkMaintenanceNamesExist(view, windows); err != nil {
		return nil, err
	}

	// SetWindow handles only one plain window that starts now.
	if len(windows) == 1 && !windows[0].IsPattern && !windows[0].Planned {
		w, err := c.node.SetWindow(c.ctx(), actor, windows[0])
		return []model.Window{w}, err
	}
	return c.node.SetWindows(c.ctx(), actor, windows)
}

// setMaintenancePeriod validates the times in req and sets the start and end of w.
func setMaintenancePeriod(req *api.MaintenanceBody, w *model.Window, now time.Time) error {
	// The request must give the end in exactly one way.
	endCount := 0
	for _, isSet := range []bool{req.For != 0, req.Until != 0, req.Forever} {
		if isSet {
			endCount++
		}
	}
	if endCount != 1 {
		return model.Errorf(model.CodeInvalid, "the duration is missing or given more than once").
			WithHint(`give exactly one of "for" (seconds, or text like "2h"), "until" (a time) and "forever": true`)
	}

	// The window starts now, unless the request names a later time.
	w.FromMillis = now.UnixMilli()
	if int64(req.From) > w.FromMillis {
		w.FromMillis = int64(req.From)
		w.Planned = true
	}
	if w.FromMillis-now.UnixMilli() > maxWindowDuration.Milliseconds() {
		return invalidFieldError("from", "is more than ten years ahead", "")
	}

	switch {
	case req.Forever:
		return nil
	case req.For != 0:
		w.UntilMillis = w.FromMillis + max(time.Duration(req.For).Milliseconds(), 1) // at least 1 ms long
	default:
		w.UntilMillis = int64(req.Until)
	}

	length := w.UntilMillis - w.FromMillis
	tooLong := length > maxWindowDuration.Milliseconds()
	switch {
	case length <= 0 && w.Planned:
		return invalidFieldError("until", "is before from", "")
	case length <= 0:
		return invalidFieldError("until", "is in the past", "give a time in the future")
	case tooLong && req.For == 0:
		return invalidFieldError("until", "is more than ten years after the start", `use "forever": true`)
	case tooLong:
		return invalidFieldError("for", "is more than ten years", `use "forever": true`)
	}
	return nil
}

// maintenanceWindowPerName returns one copy of the template window for each name in nameList. If the template is a job
// pause, the result is just the template itself, because a pause applies to exactly one job.
func maintenanceWindowPerName(
	view summary.View, template model.Window, nameList string,
) ([]model.Window, error) {
	if template.Pause {
		return []model.Window{template}, nil
	}
	names, err := parseMaintenanceNames(view, template.Scope, nameList)
	if err != nil {
		return nil, err
	}
	windows := make([]model.Window, len(names))
	for i, name := range names {
		w := template
		w.Name = name
		w.IsPattern = isMaintenancePattern(view, w.Scope, name)
		windows[i] = w
	}
	return windows, nil
}

// isMaintenancePattern reports whether name is a wildcard pattern. The exact name of a job or group is not a pattern,
// even if it contains wildcard characters.
func isMaintenancePattern(view summary.View, scope model.Scope, name string) bool {
	if !model.IsPattern(name) {
		return false
	}
	return scope == model.ScopeMachine || !jobOrGroupExists(view, scope, name)
}

// checkMaintenanceNamesExist returns an error if a window names a job or group that doesn't exist. After a typo, the
// user would otherwise believe that a job is stopped while it keeps running. Machine names are not checked, because
// only Salt knows them.
func checkMaintenanceNamesExist(view summary.View, windows []model.Window) error {
	for i := range windows {
		w := &windows[i]
		if w.IsPattern {
			continue
		}
		switch {
		case w.Scope == model.ScopeJob:
			if _, err := summary.FindJob(view, w.Name); err != nil {
				return err
			}
		case w.Scope == model.ScopeGroup && !jobOrGroupExists(view, w.Scope, w.Name):
			groups := jobGroups(view)
			return model.Errorf(model.CodeNotFound, "no job is in group %q", w.Name).
				WithHint("groups: %s", joinNamesForHint(groups))
		}
	}
	return nil
}
