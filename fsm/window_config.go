package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// syncConfigFileWindows starts and cancels maintenance windows to match the configuration files. It leaves alone the
// windows that users have set.
func (s *state) syncConfigFileWindows(maintenance saltpeter.FileMaintenance, nowMillis int64, actor string) {
	requested := s.windowsFromConfigFiles(maintenance)
	missing := map[configFileWindowKey]bool{} // the requested windows for which no active window was found so far
	for i := range requested {
		missing[configFileWindowKeyOf(&requested[i])] = true
	}

	// Keep the active windows that the files still define, and cancel those that they no longer do.
	list := slices.Clone(s.windows.list)
	for i, old := range list {
		if !old.File || !isWindowActive(old, nowMillis) {
			continue
		}
		switch key := configFileWindowKeyOf(old); {
		case old.ListedAs == "" && missing[key]:
			delete(missing, key)
		case old.ListedAs == "" || s.hasActiveJob(old.ListedAs) || !slices.Contains(maintenance.Jobs, old.ListedAs):
			list[i] = canceledWindow(old, nowMillis)
		}
	}

	// Start the new windows.
	for _, w := range requested {
		if key := configFileWindowKeyOf(&w); missing[key] {
			w.FromMillis = nowMillis
			w.Actor = actor
			list = append(list, &w)
			delete(missing, key)
		}
	}
	s.windows = newWindowSet(list)
}

// windowsFromConfigFiles returns the maintenance windows that the configuration files define.
func (s *state) windowsFromConfigFiles(maintenance saltpeter.FileMaintenance) []saltpeter.Window {
	var list []saltpeter.Window
	add := func(scope saltpeter.Scope, names ...string) {
		for _, name := range names {
			// Clusters that haven't activated Rules1 don't support wildcards.
			pattern := s.rulesActive(allowsWindowPatterns) && saltpeter.IsPattern(name)
			list = append(list, saltpeter.Window{Scope: scope, Name: name, Pattern: pattern, File: true})
		}
	}
	if maintenance.Global {
		add(saltpeter.ScopeAll, "")
	}
	add(saltpeter.ScopeGroup, maintenance.Groups...)
	add(saltpeter.ScopeJob, maintenance.Jobs...)
	add(saltpeter.ScopeMachine, maintenance.Machines...)
	return list
}

// configFileWindowKey is the map key for a maintenance window that is defined in a configuration file.
type configFileWindowKey struct {
	scope   saltpeter.Scope
	name    string
	pattern bool
}

func configFileWindowKeyOf(w *saltpeter.Window) configFileWindowKey {
	return configFileWindowKey{w.Scope, w.Name, w.Pattern}
}
