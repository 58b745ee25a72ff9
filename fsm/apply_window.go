package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// hasValidScope reports whether the maintenance window w has a known scope and a fitting name. The name must be empty
// for ScopeAll, and set for every other scope.
func hasValidScope(w *saltpeter.Window) bool {
	_, ok := saltpeter.ParseScope(w.Scope.String())
	return ok && (w.Scope == saltpeter.ScopeAll) == (w.Name == "")
}

func (c *SetWindow) apply(a *applier) any {
	w := c.Window
	if !hasValidScope(&w) || (w.Pause && w.Scope != saltpeter.ScopeJob) {
		return newRefusal(saltpeter.CodeInvalid, "invalid scope for a maintenance or pause: %s %q", w.Scope, w.Name)
	}
	if refusal := a.checkScopeAccess(w.Scope, w.Name); refusal != nil {
		return refusal
	}
	if w.UntilMillis != 0 && w.UntilMillis <= a.env.Millis {
		return newRefusal(saltpeter.CodeInvalid, "the window would end before it begins")
	}
	if w.Pause {
		if j, ok := a.s.jobs.Get(w.Name); !ok || !j.Active {
			return newRefusal(saltpeter.CodeNotFound, "job %q not found", w.Name)
		}
	}
	if refusal := a.checkWindowLimit(w); refusal != nil {
		return refusal
	}
	w.File = false
	w.OffMillis = 0
	w.FromMillis = a.env.Millis
	w.Actor = a.env.Actor
	w, changed := a.s.setWindow(w)
	if !changed {
		return SetWindowResult{Window: w}
	}
	a.emitWindowEvent(saltpeter.EventWindowSet, w)
	return SetWindowResult{Window: w}
}

// These limits on maintenance windows keep claims and grants cheap.
const (
	maxWindowsPerCommand = 10_000 // windows in one SetWindows command
	maxPatternWindows    = 200    // users' windows with wildcards; every start is matched against each one
)

func (c *SetWindows) apply(a *applier) any {
	if refusal := a.validateWindows(c.Windows); refusal != nil {
		return refusal
	}
	result := SetWindowsResult{Windows: make([]saltpeter.Window, len(c.Windows))}
	for i, w := range c.Windows {
		w.Planned = w.Planned && w.FromMillis > a.env.Millis
		if !w.Planned {
			w.FromMillis = a.env.Millis
		}
		w.File = false
		w.OffMillis = 0
		w.Actor = a.env.Actor
		w, changed := a.s.setWindow(w)
		result.Windows[i] = w
		if changed {
			a.emitWindowEvent(saltpeter.EventWindowSet, w)
		}
	}
	return result
}

// emitWindowEvent emits an event about the maintenance window or pause w. The event says that w.Actor has set it or
// ended it, depending on eventType.
func (a *applier) emitWindowEvent(eventType saltpeter.EventType, w saltpeter.Window) {
	event := saltpeter.Event{Type: eventType, Actor: w.Actor, Text: describeWindow(&w)}
	if a.s.rulesActive(CodeRules5) {
		event.Window = &w
	}
	a.emitEvent(event)
}

// validateWindows returns nil if all maintenance windows of one SetWindows command can be set, and otherwise the reason
// for rejecting the command.
func (a *applier) validateWindows(list []saltpeter.Window) *Refusal {
	if len(list) > maxWindowsPerCommand {
		return newRefusal(saltpeter.CodeTooLarge, "%d maintenances at once are too many", len(list)).
			withHint("at most %d; a pattern like web-* covers many machines", maxWindowsPerCommand)
	}
	newPatterns := 0
	for i := range list {
		w := &list[i]
		if !hasValidScope(w) || w.Pause || (w.Pattern && !saltpeter.IsPattern(w.Name)) {
			return newRefusal(saltpeter.CodeInvalid, "invalid maintenance scope: %s %q", w.Scope, w.Name)
		}
		if refusal := a.checkWindowAccess(w); refusal != nil {
			return refusal
		}
		if w.UntilMillis != 0 && w.UntilMillis <= max(a.env.Millis, w.FromMillis) {
			return newRefusal(saltpeter.CodeInvalid, "the maintenance would end before it begins")
		}
		isOpen := func(old *saltpeter.Window) bool { return isActiveOrPlanned(old, a.env.Millis) }
		if w.Pattern && !slices.ContainsFunc(a.s.windows.forScope(w.Scope, w.Name), isOpen) {
			newPatterns++
		}
	}
	existingPatterns := 0
	for _, w := range a.s.windows.patterns {
		if !w.File && isActiveOrPlanned(w, a.env.Millis) {
			existingPatterns++
		}
	}
	if refusal := a.checkWindowLimit(list...); refusal != nil {
		return refusal
	}
	if newPatterns > 0 && existingPatterns+newPatterns > maxPatternWindows {
		return newRefusal(saltpeter.CodeConflict,
			"%d maintenances with wildcards are on or planned (limit %d)",
			existingPatterns, maxPatternWindows).
			withHint("end some: spctl maintenance off; or name machines without wildcards")
	}
	return nil
}

func (c *MaintainFiles) apply(a *applier) any {
	if refusal := a.checkLeaderTerm(); refusal != nil {
		return refusal
	}
	list := slices.Clone(a.s.windows.list)
	activeIndex := map[configFileWindowKey]int{}
	for i, w := range list {
		if w.File && isWindowActive(w, a.env.Millis) {
			activeIndex[configFileWindowKeyOf(w)] = i
		}
	}
	requested := a.s.windowsFromConfigFiles(c.On)
	keep := map[configFileWindowKey]bool{}
	for i := range requested {
		keep[configFileWindowKeyOf(&requested[i])] = true
	}
	for _, w := range a.s.windowsFromConfigFiles(c.Off) {
		if i, isActive := activeIndex[configFileWindowKeyOf(&w)]; isActive && !keep[configFileWindowKeyOf(&w)] {
			list[i] = canceledWindow(list[i], a.env.Millis)
			delete(activeIndex, configFileWindowKeyOf(&w))
		}
	}
	for _, w := range requested {
		if _, isActive := activeIndex[configFileWindowKeyOf(&w)]; isActive {
			continue
		}
		w.FromMillis = a.env.Millis
		w.Actor = a.env.Actor
		// An existing window treated this pattern as a literal name.
		if i, isActive := activeIndex[configFileWindowKey{w.Scope, w.Name, false}]; isActive {
			w.FromMillis = list[i].FromMillis
			list[i] = canceledWindow(list[i], a.env.Millis)
		}
		activeIndex[configFileWindowKeyOf(&w)] = len(list)
		list = append(list, &w)
	}
	a.s.windows = newWindowSet(list)
	return Done{}
}

func (c *LiftWindow) apply(a *applier) any {
	if refusal := a.checkScopeAccess(c.Scope, c.Name); refusal != nil {
		return refusal
	}
	match := saltpeter.Window{Scope: c.Scope, Name: c.Name, Pause: c.Pause}
	anyEnded, count := a.s.cancelWindows(match, a.env.Millis)
	result := LiftWindowResult{Count: count}
	match.File = true
	for _, w := range a.s.windows.forScope(c.Scope, c.Name) {
		if areEquivalentWindows(w, &match) && isWindowActive(w, a.env.Millis) {
			result.File = true
		}
	}
	if anyEnded {
		match.File, match.Actor = false, a.env.Actor
		a.emitWindowEvent(saltpeter.EventWindowLifted, match)
	}
	return result
}

func (c *PullMarks) apply(a *applier) any {
	if refusal := a.checkLeaderTerm(); refusal != nil {
		return refusal
	}
	var ahead []string
	a.s.jobs.Scan(func(name string, j *job) bool {
		if j.HighWaterMark > c.To {
			ahead = append(ahead, name)
		}
		return true
	})
	for _, name := range ahead {
		j := a.s.mutableJob(name)
		j.HighWaterMark = c.To
		j.SkipSeriesOpen = false // ticks that are claimed again start a new series of skips
		a.s.rebuildFutureRunIndex(j)
	}
	a.changed.Plan = a.changed.Plan || len(ahead) > 0
	return Done{}
}
