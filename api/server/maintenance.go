package server

import (
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// A maintenance window stops jobs from starting for a period of time. Its scope is all jobs, a group of jobs, one job
// or one machine, and its name says which. The name may be a wildcard pattern such as web-*. A job's pause is stored as
// a window too, with Pause set.
//
// This file lists and ends windows. maintenance_set.go creates them.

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

// listMaintenanceWindows responds with the maintenance windows. It omits the windows that represent paused jobs. The
// request path may filter the list by scope and name.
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
			if hasScope && !maintenanceMatchesFilter(&w, scope, name) {
				continue
			}
			apiWindow := summary.WindowOf(&w, c.now())
			if !w.Pause && (apiWindow.Active || includeInactive) {
				windows[maintenanceSortKey(&w)] = apiWindow
			}
		}
		return paginate(c, view, cursorWindows, windows)
	})
}

// maintenanceMatchesFilter reports whether w has the given scope and applies to name. An empty name matches any window
// of that scope.
func maintenanceMatchesFilter(w *saltpeter.Window, scope saltpeter.Scope, name string) bool {
	return w.Scope == scope && (name == "" || maintenanceAppliesToName(w, name))
}

// maintenanceSortKey returns a unique key that sorts maintenance windows oldest first. The key does not change when the
// same window is set again.
func maintenanceSortKey(w *saltpeter.Window) string {
	// w.File is true for a window from the configuration files.
	return fmt.Sprintf("%016d %t %s %s", w.FromMillis, w.File, w.Scope, w.Name)
}

func (c *apiCall) deleteMaintenanceWindow() error {
	scope, name, err := c.requireMaintenanceScopeAndName()
	if err != nil {
		return err
	}
	if err := c.decodeBody(nil); err != nil { // nil rejects a body that has any fields
		return err
	}
	const isPause = false
	return c.respondOrError(c.endMaintenanceOrPause(scope, name, isPause))
}

// endMaintenanceOrPause ends maintenance windows in the given scope. nameList holds the names or patterns that select
// the windows. Windows from the configuration files are not affected.
//
// If isPause is true, the method resumes a paused job instead, and nameList must be the name of that job.
//
// In the result, Lifted counts the windows that were ended, and Active lists those that still apply.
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
		endedCount, err := c.node.LiftWindow(c.ctx(), c.actor, scope, name, isPause)
		if err != nil {
			return result, err
		}
		result.Lifted += endedCount
	}

	// Report the windows that still apply, such as those from the configuration files or with a broader pattern.
	if view, err = c.readStateAfterWrite(); err != nil {
		return api.Lifted{}, err
	}
	for _, w := range view.Windows() {
		apiWindow := summary.WindowOf(&w, c.now())
		if w.Scope != scope || w.Pause != isPause || !apiWindow.Active {
			continue
		}
		if slices.ContainsFunc(names, func(name string) bool { return maintenanceAppliesToName(&w, name) }) {
			result.Active = append(result.Active, apiWindow)
		}
	}
	return result, nil
}

// expandMaintenancePatterns expands wildcard patterns such as "db-*" to the names of existing maintenance windows. It
// returns a copy of the given list with the matching names appended. If isPause is true, it searches pauses instead of
// maintenance windows.
func expandMaintenancePatterns(view summary.View, scope saltpeter.Scope, names []string, isPause bool) []string {
	all := slices.Clone(names)
	for _, w := range view.Windows() {
		sameKind := w.Scope == scope && w.Pause == isPause
		canBeEnded := !w.File && w.OffMillis == 0 // not from the configuration files, and not canceled yet
		if !sameKind || !canBeEnded || slices.Contains(all, w.Name) {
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

// maintenanceAppliesToName reports whether w.Name matches name. Either one may be a wildcard pattern.
func maintenanceAppliesToName(w *saltpeter.Window, name string) bool {
	if w.Name == name {
		return true
	}
	if w.Pattern && saltpeter.MatchPattern(w.Name, name) {
		return true
	}
	return saltpeter.IsPattern(name) && saltpeter.MatchPattern(name, w.Name)
}

// parseMaintenanceScope parses a maintenance scope that was submitted through the web UI. It reports an unknown scope
// as invalid input, not as "not found".
func parseMaintenanceScope(text string) (saltpeter.Scope, error) {
	scope, ok := saltpeter.ParseScope(text)
	if !ok {
		return scope, saltpeter.Errorf(saltpeter.CodeInvalid, "there is no scope %q", text)
	}
	return scope, nil
}
