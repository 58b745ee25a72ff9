package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// syncConfigFileWindows starts and cancels maintenance windows to match the configuration files. It leaves alone the
// windows that users have set.
func (s *state) syncConfigFileWindows(maintenance model.FileMaintenance, nowMillis int64, actor string) {
	requested := s.windowsFromConfigFiles(maintenance)
	missing := map[configFileWindowKey]bool{} // the requested windows for which no active window was found so far
	for i := range requested {
		missing[configFileWindowKeyOf(&requested[i])] = true
	}

	// Keep the active windows that the files still define, and cancel those that they no longer do.
	list := slices.Clone(s.windows.list)
	for i, old := range list {
		if !old.FromFiles || !isWindowActive(old, nowMillis) {
			continue
		}
		switch key := configFileWindowKeyOf(old); {
		case old.FormerJobName == "" && missing[key]:
			delete(missing, key)
		case old.FormerJobName == "" || s.hasActiveJob(old.FormerJobName) ||
			!slices.Contains(maintenance.Jobs, old.FormerJobName):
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
func (s *state) windowsFromConfigFiles(maintenance model.FileMaintenance) []model.Window {
	var list []model.Window
	add := func(scope model.Scope, names ...string) {
		for _, name := range names {
			// Clusters that haven't activated Rules1 don't support wildcards.
			pattern := s.rulesActive(allowsWindowPatterns) && model.IsPattern(name)
			list = append(list, model.Window{Scope: scope, Name: name, IsPattern: pattern, FromFiles: true})
		}
	}
	if maintenance.Global {
		add(model.ScopeAll, "")
	}
	add(model.ScopeGroup, maintenance.Groups...)
	add(model.ScopeJob, maintenance.Jobs...)
	add(model.ScopeMachine, maintenance.Machines...)
	return list
}

// configFileWindowKey is the map key for a maintenance window that is defined in a configuration file.
type configFileWindowKey struct {
	scope   model.Scope
	name    string
	pattern bool
}

func configFileWindowKeyOf(w *model.Window) configFileWindowKey {
	return configFileWindowKey{w.Scope, w.Name, w.IsPattern}
}
