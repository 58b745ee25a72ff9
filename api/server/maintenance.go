package server

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// A maintenance window stops jobs from starting for a period of time. Its scope is all jobs, a group of jobs, one job
// or one machine, and its name says which. The name may be a wildcard pattern such as web-*. A job's pause is stored as
// a window too, with Pause set.
//
// This file lists windows. maintenance_set.go creates them, and maintenance_end.go ends them.

// maintenanceScopeFromPath returns the scope and name of the maintenance window in the request path. A path without a
// scope means all jobs.
func (c *apiCall) maintenanceScopeFromPath() (model.Scope, string, error) {
	scopeName := c.r.PathValue("scope")
	name := c.r.PathValue("name")
	if scopeName == "" {
		return model.ScopeAll, "", nil
	}
	scope, ok := model.ParseScope(scopeName)
	switch {
	case !ok:
		return 0, "", model.Errorf(model.CodeNotFound, "there is no scope %q", scopeName).
			WithHint("scopes: all, group/NAME, job/NAME, machine/NAME")
	case scope == model.ScopeAll && name != "":
		return 0, "", model.Errorf(model.CodeInvalid, "scope all has no name").WithHint("use maintenance/all")
	}
	return scope, name, nil
}

// requireMaintenanceScopeAndName is like maintenanceScopeFromPath, but requires a name for every scope except "all".
func (c *apiCall) requireMaintenanceScopeAndName() (model.Scope, string, error) {
	scope, name, err := c.maintenanceScopeFromPath()
	if err == nil && scope != model.ScopeAll && name == "" {
		err = model.Errorf(model.CodeInvalid, "scope %s needs a name", scope).
			WithHint("use maintenance/%s/NAME", scope)
	}
	return scope, name, err
}

// listMaintenanceWindows responds with the maintenance windows. It omits the pauses of jobs unless they are asked
// for. The path may filter the list by scope and name.
func (c *apiCall) listMaintenanceWindows() error {
	scope, name, err := c.maintenanceScopeFromPath()
	if err != nil {
		return err
	}

	includeInactive, includePauses := c.boolParam("all"), c.boolParam("pauses")
	hasScope := c.r.PathValue("scope") != ""
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		windows := map[string]api.Window{}
		for _, w := range view.Windows() {
			if hasScope && !maintenanceMatchesFilter(&w, scope, name) {
				continue
			}
			apiWindow := summary.WindowOf(&w, c.now())
			if (!w.Pause || includePauses) && (apiWindow.Active || includeInactive) {
				windows[maintenanceSortKey(&w)] = apiWindow
			}
		}
		return paginate(c, view, cursorWindows, windows)
	})
}

// maintenanceMatchesFilter reports whether w has the given scope and applies to name. An empty name matches any window
// of that scope.
func maintenanceMatchesFilter(w *model.Window, scope model.Scope, name string) bool {
	return w.Scope == scope && (name == "" || maintenanceAppliesToName(w, name))
}

// maintenanceSortKey returns a unique key that sorts maintenance windows oldest first. The key does not change when the
// same window is set again.
func maintenanceSortKey(w *model.Window) string {
	// w.File is true for a window from the configuration files.
	return fmt.Sprintf("%016d %t %s %s %t %s", w.FromMillis, w.FromFiles, w.Scope, w.Name, w.Pause, w.Owner)
}

// windowActor returns the caller as the owner of windows. An admin on the socket is named after the token that they
// send, if any, or else after the user who ran sudo.
func (c *apiCall) windowActor() model.Actor {
	actor := c.actor
	if c.caller.authMethod != "socket" {
		return actor
	}
	user := c.r.Header.Get(api.SudoUserHeader)
	if user != "" && strings.HasPrefix(actor.Owner(), "login ") && checkTextField("user", user, maxNameLen) == nil {
		actor.IdempotencyPrefix = "login " + user + " "
	}
	_, actor.Name, _ = strings.Cut(actor.Owner(), " ")
	return actor
}

// maintenanceAppliesToName reports whether w.Name matches name. Either one may be a wildcard pattern.
func maintenanceAppliesToName(w *model.Window, name string) bool {
	if w.Name == name {
		return true
	}
	if w.IsPattern && model.MatchPattern(w.Name, name) {
		return true
	}
	return model.IsPattern(name) && model.MatchPattern(name, w.Name)
}

// parseMaintenanceScope parses a maintenance scope that was submitted through the web UI. It reports an unknown scope
// as invalid input, not as "not found".
func parseMaintenanceScope(text string) (model.Scope, error) {
	scope, ok := model.ParseScope(text)
	if !ok {
		return scope, model.Errorf(model.CodeInvalid, "there is no scope %q", text)
	}
	return scope, nil
}
