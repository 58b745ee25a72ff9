package server

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// maxNamedOwners limits how many windows of others an error describes.
const maxNamedOwners = 5

func (c *apiCall) deleteMaintenanceWindow() error {
	scope, name, err := c.requireMaintenanceScopeAndName()
	if err != nil {
		return err
	}
	if err := c.decodeBody(nil); err != nil { // nil rejects a body that has any fields
		return err
	}
	return c.respondOrError(c.endWindows(model.WindowFilter{Scope: scope, Name: name, AnyOwner: c.boolParam("force")}))
}

// endWindows ends the maintenance windows or pauses that the request selects, and reports those that remain. For
// maintenance, request.Name may be a list of names and patterns. It is a conflict if only others have such windows.
func (c *apiCall) endWindows(request model.WindowFilter) (api.Lifted, error) {
	view, err := c.readStateForRequest()
	if err != nil {
		return api.Lifted{}, err
	}
	actor := c.windowActor()
	selectsOne := request.FromMillis != 0
	names := []string{request.Name}
	namesToEnd := names
	if !request.Pause && !selectsOne {
		if names, err = parseMaintenanceNames(view, request.Scope, request.Name); err != nil {
			return api.Lifted{}, err
		}
		namesToEnd = c.expandMaintenancePatterns(view, request, names, actor.Owner())
	}

	result := api.Lifted{Active: []api.Window{}}
	for _, name := range namesToEnd {
		filter := request
		filter.Name = name
		count, ended, err := c.node.LiftWindow(c.ctx(), actor, filter)
		if err != nil {
			return result, err
		}
		result.Lifted += count
		for i := range ended {
			result.Ended = append(result.Ended, summary.WindowOf(&ended[i], c.now()))
		}
	}

	if view, err = c.readStateAfterWrite(); err != nil {
		return api.Lifted{}, err
	}
	var ofOthers []model.Window
	for _, w := range view.Windows() {
		covers := func(name string) bool { return windowCovers(view, &w, request.Scope, name) }
		if !w.IsOpen(c.now().UnixMilli()) || !slices.ContainsFunc(names, covers) {
			continue
		}
		isSameKind := w.Scope == request.Scope && w.Pause == request.Pause
		if window := summary.WindowOf(&w, c.now()); isSameKind && window.Active {
			result.Active = append(result.Active, window)
		} else {
			result.Related = append(result.Related, window)
		}
		if isSameKind && !w.FromFiles && !w.IsOwnedBy(actor.Owner()) {
			ofOthers = append(ofOthers, w)
		}
	}
	if result.Lifted == 0 && len(ofOthers) > 0 && !request.AnyOwner && !selectsOne {
		return result, c.notOwnerError(request, ofOthers)
	}
	return result, nil
}

// windowCovers reports whether w stops the machine, job or group with the given name, or one that the name matches.
func windowCovers(view summary.View, w *model.Window, scope model.Scope, name string) bool {
	if w.Scope == model.ScopeGroup && scope == model.ScopeJob {
		j, ok := view.Job(name)
		return ok && w.CoversJob(name, j.Job.Group)
	}
	return w.Scope == model.ScopeAll || (w.Scope == scope && maintenanceAppliesToName(w, name))
}

// expandMaintenancePatterns returns the names, followed by those of the selected windows that a pattern among them
// matches. Without AnyOwner, a pattern means only itself if the caller has a window with exactly that pattern.
func (c *apiCall) expandMaintenancePatterns(
	view summary.View, filter model.WindowFilter, names []string, caller string,
) []string {
	var selected []string
	for _, w := range view.Windows() {
		filter.Name = w.Name
		if w.IsOpen(c.now().UnixMilli()) && filter.Selects(&w, caller) {
			selected = append(selected, w.Name)
		}
	}
	all := slices.Clone(names)
	for _, name := range names {
		if model.IsPattern(name) && (filter.AnyOwner || !slices.Contains(selected, name)) {
			for _, other := range selected {
				if model.MatchPattern(name, other) && !slices.Contains(all, other) {
					all = append(all, other)
				}
			}
		}
	}
	return all
}

// notOwnerError returns the error for a request that has ended nothing, because the windows belong to others.
func (c *apiCall) notOwnerError(request model.WindowFilter, windows []model.Window) error {
	var owners []string
	for _, w := range windows[:min(len(windows), maxNamedOwners)] {
		owner := w.Actor
		if owner == c.windowActor().Name {
			owner = cmp.Or(w.Owner, owner) // a token and a user can have the same name
		}
		text := fmt.Sprintf("%s has stopped %s", owner, strings.TrimSpace(w.Scope.String()+" "+w.Name))
		if w.FromMillis > c.now().UnixMilli() {
			text += time.UnixMilli(w.FromMillis).UTC().Format(" from 2006-01-02 15:04:05 UTC")
		}
		text += cmp.Or(w.UntilText(c.now().UnixMilli()), " with no end time")
		if w.Reason != "" {
			text += fmt.Sprintf(" (%s)", w.Reason)
		}
		owners = append(owners, text)
	}

	name := request.Name
	if windows[0].IsPattern && !model.IsPattern(name) {
		name = windows[0].Name // only its own name ends a window with a pattern
	}
	kind, command := "maintenance", fmt.Sprintf("spctl maintenance off --%s", request.Scope)
	if name != "" {
		command += " " + plain.ShellQuote(name)
	}
	command += " --force"
	if request.Pause {
		kind, command = "pause", plain.SpctlCommand("jobs resume", name, "--force")
	}
	return model.Errorf(model.CodeConflict, "nothing has ended, because the %s is not yours: %s",
		kind, units.JoinNames(owners, len(windows), maxNamedOwners)).
		WithHint("ask the owner, or end all that match, whoever began them (force=true in the API): %s", command)
}
