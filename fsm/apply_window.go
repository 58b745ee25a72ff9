package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/unicode15"
)

// A window is a period in which starts are skipped. It is either maintenance or a job's pause. Its scope says what it
// covers: everything, a group, a job or a machine. Users set windows with SetWindow and SetWindows, and end them with
// LiftWindow. Windows from the configuration files have the FromFiles field set, and follow those files instead.

// apply starts the maintenance window or pause now.
func (c *SetWindow) apply(a *applier) any {
	w := c.Window
	pausesNonJob := w.Pause && w.Scope != model.ScopeJob
	if !hasValidScope(&w) || pausesNonJob {
		return newRefusal(model.CodeInvalid, "invalid scope for a maintenance or pause: %s %q", w.Scope, w.Name)
	}
	if refusal := a.checkScopeAccess(w.Scope, w.Name); refusal != nil {
		return refusal
	}
	if w.UntilMillis != 0 && w.UntilMillis <= a.env.Millis {
		return newRefusal(model.CodeInvalid, "the window would end before it begins")
	}
	if w.Pause {
		if j, ok := a.s.jobs.Get(w.Name); !ok || !j.Active {
			return newRefusal(model.CodeNotFound, "job %q not found", w.Name)
		}
	}
	if refusal := a.checkWindowLimit(w); refusal != nil {
		return refusal
	}

	w.FromMillis = a.env.Millis
	return SetWindowResult{Window: a.storeUserWindow(w)}
}

// storeUserWindow stores a user's maintenance window or pause, and returns the stored version. If the new window
// replaces an equivalent one, the old start time is kept. The method emits an event if anything has changed.
func (a *applier) storeUserWindow(w model.Window) model.Window {
	// Overwrite the fields that the user doesn't get to choose.
	w.FromFiles = false
	w.CanceledMillis = 0 // not canceled
	w.Actor = a.env.Actor
	w.Owner = a.windowOwner()
	w.SurvivedResume = false

	stored, changed := a.s.setWindow(w)
	if changed {
		a.emitWindowEvent(model.EventWindowSet, stored)
	}
	return stored
}

// windowOwner returns the owner of the windows that the command sets. It returns "" before Rules10.
func (a *applier) windowOwner() string {
	if !a.s.windowsHaveOwners() {
		return ""
	}
	return model.Actor{Name: a.env.Actor, IdempotencyPrefix: a.env.KeyPrefix}.Owner()
}

// These limits keep it cheap to check a start against the maintenance windows.
const (
	// maxWindowsPerCommand is how many maintenance windows one SetWindows command may set.
	maxWindowsPerCommand = 10_000
	// maxPatternWindows limits the number of maintenance windows that use wildcards. The limit is low because all of
	// these windows must be checked whenever a job starts.
	maxPatternWindows = 200
)

// apply sets all of the maintenance windows, or none if one of them is invalid.
func (c *SetWindows) apply(a *applier) any {
	if refusal := a.validateWindows(c.Windows); refusal != nil {
		return refusal
	}

	result := SetWindowsResult{Windows: make([]model.Window, len(c.Windows))}
	for i, w := range c.Windows {
		// A window starts now, unless it is planned for a time that is still in the future.
		w.Planned = w.Planned && w.FromMillis > a.env.Millis
		if !w.Planned {
			w.FromMillis = a.env.Millis
		}
		result.Windows[i] = a.storeUserWindow(w)
	}
	return result
}

// validateWindows returns the reason to reject a SetWindows command with these windows, or nil if all can be set.
func (a *applier) validateWindows(list []model.Window) *Refusal {
	if len(list) > maxWindowsPerCommand {
		return newRefusal(model.CodeTooLarge, "%d maintenances at once are too many", len(list)).
			withHint("at most %d; a pattern like web-* covers many machines", maxWindowsPerCommand)
	}

	for i := range list {
		w := &list[i]
		lacksWildcard := w.IsPattern && !model.IsPattern(w.Name)
		if !hasValidScope(w) || w.Pause || lacksWildcard {
			return newRefusal(model.CodeInvalid, "invalid maintenance scope: %s %q", w.Scope, w.Name)
		}
		if refusal := a.checkWindowAccess(w); refusal != nil {
			return refusal
		}
		if w.UntilMillis != 0 && w.UntilMillis <= max(a.env.Millis, w.FromMillis) {
			return newRefusal(model.CodeInvalid, "the maintenance would end before it begins")
		}
	}

	if refusal := a.checkWindowLimit(list...); refusal != nil {
		return refusal
	}
	return a.checkPatternWindowLimit(list)
}

// checkPatternWindowLimit enforces the limit on maintenance windows that use wildcards. It returns a refusal if adding
// the given windows would exceed the limit.
func (a *applier) checkPatternWindowLimit(list []model.Window) *Refusal {
	isOpen := func(w *model.Window) bool { return w.IsOpen(a.env.Millis) }
	owner := a.windowOwner()
	isOwnAndOpen := func(w *model.Window) bool { return isOpen(w) && mayReplace(owner, w) }

	// A pattern for which the caller already has an open window doesn't count as new.
	newPatterns := 0
	for i := range list {
		w := &list[i]
		if w.IsPattern && !slices.ContainsFunc(a.s.windows.forScope(w.Scope, w.Name), isOwnAndOpen) {
			newPatterns++
		}
	}
	existingPatterns := 0
	for _, w := range a.s.windows.patterns {
		if !w.FromFiles && isOpen(w) {
			existingPatterns++
		}
	}

	if newPatterns > 0 && existingPatterns+newPatterns > maxPatternWindows {
		return newRefusal(model.CodeConflict,
			"%d maintenances with wildcards are on or planned (limit %d)", existingPatterns, maxPatternWindows).
			withHint("end some: spctl maintenance off; or name machines without wildcards")
	}
	return nil
}

// hasValidScope reports whether the maintenance window w has a known scope and a fitting name. The name must be empty
// for ScopeAll, and set for every other scope.
func hasValidScope(w *model.Window) bool {
	if _, isKnown := model.ParseScope(w.Scope.String()); !isKnown {
		return false
	}
	if w.Scope == model.ScopeAll {
		return w.Name == ""
	}
	return w.Name != ""
}

// apply updates the maintenance windows that come from the configuration files. It ends the windows in c.Off, and
// starts the ones in c.On.
func (c *MaintainFiles) apply(a *applier) any {
	// Edit a copy of the list of all windows. An ended window stays in the list, marked as canceled.
	list := slices.Clone(a.s.windows.list)
	activeIndex := map[configFileWindowKey]int{} // the position in list of each active window from the files
	for i, w := range list {
		if w.FromFiles && isWindowActive(w, a.env.Millis) {
			activeIndex[configFileWindowKeyOf(w)] = i
		}
	}

	// End the windows in c.Off, unless c.On lists them too.
	wanted := a.s.windowsFromConfigFiles(c.On)
	isWanted := map[configFileWindowKey]bool{}
	for i := range wanted {
		isWanted[configFileWindowKeyOf(&wanted[i])] = true
	}
	for _, w := range a.s.windowsFromConfigFiles(c.Off) {
		key := configFileWindowKeyOf(&w)
		i, isActive := activeIndex[key]
		if isActive && !isWanted[key] {
			list[i] = canceledWindow(list[i], a.env.Millis)
			delete(activeIndex, key)
		}
	}

	// Start the windows in c.On that aren't active yet.
	for _, w := range wanted {
		key := configFileWindowKeyOf(&w)
		if _, isActive := activeIndex[key]; isActive {
			continue
		}
		w.FromMillis = a.env.Millis
		w.Actor = a.env.Actor

		// Before Rules1, a name with wildcards was stored as a literal name. If w is a pattern, it replaces such a
		// window and keeps its start time.
		literalKey := configFileWindowKey{scope: w.Scope, name: w.Name, pattern: false}
		if i, isActive := activeIndex[literalKey]; isActive {
			w.FromMillis = list[i].FromMillis
			list[i] = canceledWindow(list[i], a.env.Millis)
		}
		activeIndex[key] = len(list)
		list = append(list, &w)
	}

	a.s.windows = newWindowSet(list)
	return Done{}
}

// apply ends the matching windows that users have set.
func (c *LiftWindow) apply(a *applier) any {
	if refusal := a.checkScopeAccess(c.Scope, c.Name); refusal != nil {
		return refusal
	}

	now, caller := a.env.Millis, a.windowOwner()
	selected := a.s.selectWindowsToEnd(model.WindowFilter(*c), caller, now)
	result := LiftWindowResult{Count: len(selected)}
	var events []model.Window // one for each owner who loses a window
	for _, w := range selected {
		ended := canceledWindow(w, now)
		event := model.Window{Scope: c.Scope, Name: c.Name, Pause: c.Pause, Actor: a.env.Actor}
		if a.s.windowsHaveOwners() {
			result.Ended = append(result.Ended, *ended)
		}
		if !mayReplace(caller, w) {
			event.Owner = cmp.Or(w.Owner, w.Actor)
		}
		if w.IsOpen(now) {
			a.s.windows.replace(w, ended)
			if !slices.Contains(events, event) {
				events = append(events, event)
			}
		}
	}
	for _, event := range slices.All(events) {
		a.emitWindowEvent(model.EventWindowLifted, event)
	}

	for _, w := range a.s.windows.forScope(c.Scope, c.Name) {
		switch {
		case w.Pause != c.Pause || !isWindowActive(w, now):
		case w.FromFiles:
			result.File = true
		case w.Pause && !w.SurvivedResume && a.s.windowsHaveOwners():
			standing := *w
			standing.SurvivedResume = true
			a.s.windows.replace(w, &standing)
		}
	}
	return result
}

// emitWindowEvent emits an event about a maintenance window or pause. eventType says whether the window was set or
// ended, and w.Actor says by whom.
func (a *applier) emitWindowEvent(eventType model.EventType, w model.Window) {
	event := model.Event{Type: eventType, Actor: w.Actor, Text: describeWindow(&w)}
	if a.s.rulesActive(recordsWindowInEvent) {
		event.Window = &w
	}
	a.emitEvent(event)
}

// describeWindow describes a maintenance window or pause for users, such as `pause of job "backup" by alice`.
func describeWindow(w *model.Window) string {
	kind := "maintenance"
	if w.Pause {
		kind = "pause"
	}
	if w.FromFiles {
		return kind + " of the configuration files"
	}

	text := fmt.Sprintf("%s of %s", kind, w.Scope)
	if w.Name != "" {
		text += " " + unicode15.Quote(w.Name)
	}
	if w.Actor != "" {
		text += " by " + w.Actor
	}
	if w.Reason != "" {
		text += " (" + w.Reason + ")"
	}
	return text
}
