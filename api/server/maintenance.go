package server

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// maxWindowDuration is the longest duration of a maintenance window. A longer window must be open-ended.
const maxWindowDuration = 10 * 365 * 24 * time.Hour

// maintenanceScopeFromPath returns the scope and name of the maintenance window in the request path. A path without a
// scope means all jobs.
func (c *apiCall) maintenanceScopeFromPath() (saltpeter.Scope, string, error) {
	scopeName := c.r.PathValue("scope")
	name := c.r.PathValue("name")
	if scopeName == "" {
		return saltpeter.ScopeAll, "", nil
	}
	scope, ok := saltpeter.ParseScope(scopeName)
	switch {
	case !ok:
		return 0, "", saltpeter.Errorf(saltpeter.CodeNotFound, "there is no scope %q", scopeName).
			WithHint("scopes: all, group/NAME, job/NAME, machine/NAME")
	case scope == saltpeter.ScopeAll && name != "":
		return 0, "", saltpeter.Errorf(saltpeter.CodeInvalid, "scope all has no name").WithHint("use maintenance/all")
	}
	return scope, name, nil
}

// requireMaintenanceScopeAndName is like maintenanceScopeFromPath, but requires a name for every scope except "all".
func (c *apiCall) requireMaintenanceScopeAndName() (saltpeter.Scope, string, error) {
	scope, name, err := c.maintenanceScopeFromPath()
	if err == nil && scope != saltpeter.ScopeAll && name == "" {
		err = saltpeter.Errorf(saltpeter.CodeInvalid, "scope %s needs a name", scope).
			WithHint("use maintenance/%s/NAME", scope)
	}
	return scope, name, err
}

func (c *apiCall) listMaintenanceWindows() error {
	scope, name, err := c.maintenanceScopeFromPath()
	if err != nil {
		return err
	}
	includeInactive := c.boolParam("all")
	hasScope := c.r.PathValue("scope") != ""
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		windows := map[string]api.Window{}
		for _, w := range view.Windows() {
			if hasScope && w.Scope != scope {
				continue
			}
			if hasScope && name != "" && !maintenanceAppliesToName(&w, name) {
				continue
			}
			apiWindow := summary.WindowOf(&w, c.srv.cfg.Now())
			if !w.Pause && (apiWindow.Active || includeInactive) {
				windows[maintenanceSortKey(&w)] = apiWindow
			}
		}
		return paginate(c, view, cursorWindows, windows)
	})
}

// maintenanceSortKey returns a unique key that sorts maintenance windows oldest first. The key does not change when the
// same window is set again.
func maintenanceSortKey(w *saltpeter.Window) string {
	return fmt.Sprintf("%016d %t %s %s", w.FromMillis, w.File, w.Scope, w.Name)
}

func (c *apiCall) putMaintenanceWindow() error {
	scope, name, err := c.requireMaintenanceScopeAndName()
	if err != nil {
		return err
	}
	var req api.MaintenanceBody
	if err := c.decodeBody(&req); err != nil {
		return err
	}
	windows, err := c.setMaintenanceWindows(saltpeter.Window{Scope: scope, Name: name}, req)
	if err != nil {
		return err
	}
	view, err := c.readStateAfterWrite()
	if err != nil {
		return err
	}
	out := api.Maintenance{Windows: []api.Window{}}
	for i := range windows {
		out.Windows = append(out.Windows, summary.WindowOf(&windows[i], c.srv.cfg.Now()))
	}
	out.Window = out.Windows[0]
	out.Covers, out.Warnings = c.srv.summaries.SummarizerFor(view).MaintenanceCoverage(c.r.Context(), windows)
	return c.respond(http.StatusOK, out)
}

// setMaintenanceWindows atomically sets maintenance windows that are copies of template, with the period and reason
// from req. template.Name may be a list of names, and each name gets its own window. If template.Pause is set, it
// pauses the one named job instead.
func (c *apiCall) setMaintenanceWindows(
	template saltpeter.Window, req api.MaintenanceBody,
) ([]saltpeter.Window, error) {
	if err := checkTextField("reason", req.Reason, maxNoteLen); err != nil {
		return nil, err
	}
	template.Actor = c.actor.Name
	template.Reason = req.Reason
	if err := setMaintenancePeriod(&req, &template, c.srv.cfg.Now()); err != nil {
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
	// SetWindow works with nodes of every version.
	if len(windows) == 1 && !windows[0].Pattern && !windows[0].Planned {
		w, err := c.srv.cfg.Node.SetWindow(c.r.Context(), c.actor, windows[0])
		return []saltpeter.Window{w}, err
	}
	return c.srv.cfg.Node.SetWindows(c.r.Context(), c.actor, windows)
}

// maintenanceWindowPerName returns one copy of template for each name in nameList. If template.Pause is set, it
// returns only template itself, because a pause applies to exactly one job.
func maintenanceWindowPerName(
	view summary.View, template saltpeter.Window, nameList string,
) ([]saltpeter.Window, error) {
	if template.Pause {
		return []saltpeter.Window{template}, nil
	}
	names, err := parseMaintenanceNames(view, template.Scope, nameList)
	if err != nil {
		return nil, err
	}
	windows := make([]saltpeter.Window, len(names))
	for i, name := range names {
		w := template
		w.Name = name
		w.Pattern = saltpeter.IsPattern(name) &&
			(w.Scope == saltpeter.ScopeMachine || !jobOrGroupExists(view, w.Scope, name))
		windows[i] = w
	}
	return windows, nil
}

// checkMaintenanceNamesExist rejects maintenance windows for jobs and groups that don't exist. Otherwise, after a typo,
// the operator would believe that a job is stopped while it keeps running. Machine names are not checked, because only
// Salt knows them.
func checkMaintenanceNamesExist(view summary.View, windows []saltpeter.Window) error {
	for i := range windows {
		w := &windows[i]
		if w.Pattern {
			continue
		}
		switch {
		case w.Scope == saltpeter.ScopeJob:
			if _, err := summary.FindJob(view, w.Name); err != nil {
				return err
			}
		case w.Scope == saltpeter.ScopeGroup && !jobOrGroupExists(view, w.Scope, w.Name):
			groups := jobGroups(view)
			return saltpeter.Errorf(saltpeter.CodeNotFound, "no job is in group %q", w.Name).
				WithHint("groups: %s", strings.Join(groups[:min(len(groups), 20)], ", "))
		}
	}
	return nil
}

// startMaintenanceOrPause sets maintenance windows or pauses a job. It returns the first window, or the pause.
func (c *apiCall) startMaintenanceOrPause(w saltpeter.Window, req api.MaintenanceBody) (api.Window, error) {
	windows, err := c.setMaintenanceWindows(w, req)
	if err != nil {
		return api.Window{}, err
	}
	_, err = c.readStateAfterWrite()
	return summary.WindowOf(&windows[0], c.srv.cfg.Now()), err
}

// setMaintenancePeriod validates the times in req and sets the start and end of w.
func setMaintenancePeriod(req *api.MaintenanceBody, w *saltpeter.Window, now time.Time) error {
	endCount := 0
	for _, isSet := range []bool{req.For != 0, req.Until != 0, req.Forever} {
		if isSet {
			endCount++
		}
	}
	if endCount != 1 {
		return saltpeter.Errorf(saltpeter.CodeInvalid, "the duration is missing or given more than once").
			WithHint(`give exactly one of "for" (seconds, or text like "2h"), "until" (a time) and "forever": true`)
	}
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
		w.UntilMillis = w.FromMillis + max(time.Duration(req.For).Milliseconds(), 1)
	default:
		w.UntilMillis = int64(req.Until)
	}
	length := w.UntilMillis - w.FromMillis
	switch {
	case length <= 0 && w.Planned:
		return invalidFieldError("until", "is before from", "")
	case length <= 0:
		return invalidFieldError("until", "is in the past", "give a time in the future")
	case length > maxWindowDuration.Milliseconds():
		if req.For == 0 {
			return invalidFieldError("until", "is more than ten years after the start", `use "forever": true`)
		}
		return invalidFieldError("for", "is more than ten years", `use "forever": true`)
	}
	return nil
}

func (c *apiCall) deleteMaintenanceWindow() error {
	scope, name, err := c.requireMaintenanceScopeAndName()
	if err != nil {
		return err
	}
	if err := c.decodeBody(nil); err != nil {
		return err
	}
	return c.respondOrError(c.endMaintenanceOrPause(scope, name, false))
}

// endMaintenanceOrPause ends the maintenance windows with the given scope whose names are in nameList. If isPause is
// true, it ends pauses instead. A wildcard pattern in the list ends every window whose name matches. Windows defined in
// the configuration files are not ended.
func (c *apiCall) endMaintenanceOrPause(scope saltpeter.Scope, nameList string, isPause bool) (api.Lifted, error) {
	view, err := c.readStateForRequest()
	if err != nil {
		return api.Lifted{}, err
	}
	names := []string{nameList}
	if !isPause {
		if names, err = parseMaintenanceNames(view, scope, nameList); err != nil {
			return api.Lifted{}, err
		}
	}
	result := api.Lifted{Active: []api.Window{}}
	for _, name := range expandMaintenancePatterns(view, scope, names, isPause) {
		n, err := c.srv.cfg.Node.LiftWindow(c.r.Context(), c.actor, scope, name, isPause)
		if err != nil {
			return result, err
		}
		result.Lifted += n
	}
	if view, err = c.readStateAfterWrite(); err != nil {
		return api.Lifted{}, err
	}
	for _, w := range view.Windows() {
		apiWindow := summary.WindowOf(&w, c.srv.cfg.Now())
		if w.Scope == scope && w.Pause == isPause && apiWindow.Active &&
			slices.ContainsFunc(names, func(name string) bool { return maintenanceAppliesToName(&w, name) }) {
			result.Active = append(result.Active, apiWindow)
		}
	}
	return result, nil
}

// expandMaintenancePatterns resolves the wildcard patterns in a list of names against the existing maintenance windows
// or pauses. It returns a copy of the list with the matching window names appended.
func expandMaintenancePatterns(view summary.View, scope saltpeter.Scope, names []string, pause bool) []string {
	all := slices.Clone(names)
	for _, w := range view.Windows() {
		if w.Scope != scope || w.Pause != pause || w.File || w.OffMillis != 0 || slices.Contains(all, w.Name) {
			continue
		}
		matchesWindow := func(name string) bool {
			return saltpeter.IsPattern(name) && saltpeter.MatchPattern(name, w.Name)
		}
		if slices.ContainsFunc(names, matchesWindow) {
			all = append(all, w.Name)
		}
	}
	return all
}

// maintenanceAppliesToName reports whether the name of window w matches the given name. Either of the two names may be
// a wildcard pattern.
func maintenanceAppliesToName(w *saltpeter.Window, name string) bool {
	if w.Name == name {
		return true
	}
	if w.Pattern && saltpeter.MatchPattern(w.Name, name) {
		return true
	}
	return saltpeter.IsPattern(name) && saltpeter.MatchPattern(name, w.Name)
}
