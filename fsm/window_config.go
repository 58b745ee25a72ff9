package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// syncConfigFileWindows starts and cancels maintenance windows to match the configuration files. Windows set by users
// are not affected.
func (s *state) syncConfigFileWindows(maintenance saltpeter.FileMaintenance, millis int64, actor string) {
	requested := s.windowsFromConfigFiles(maintenance)
	want := map[configFileWindowKey]bool{}
	for i := range requested {
		want[configFileWindowKeyOf(&requested[i])] = true
	}
	list := slices.Clone(s.windows.list)
	for i, old := range list {
		if !old.File || !isWindowActive(old, millis) {
			continue
		}
		if key := configFileWindowKeyOf(old); want[key] {
			delete(want, key)
			continue
		}
		list[i] = canceledWindow(old, millis)
	}
	for _, w := range requested {
		if key := configFileWindowKeyOf(&w); want[key] {
			w.FromMillis, w.Actor = millis, actor
			list = append(list, &w)
			delete(want, key)
		}
	}
	s.windows = newWindowSet(list)
}

// windowsFromConfigFiles returns the maintenance windows that the configuration files define.
func (s *state) windowsFromConfigFiles(maintenance saltpeter.FileMaintenance) []saltpeter.Window {
	var list []saltpeter.Window
	add := func(scope saltpeter.Scope, names ...string) {
		for _, name := range names {
			// Before Rules1, every name was treated literally.
			pattern := s.rulesActive(CodeRules1) && saltpeter.IsPattern(name)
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

// configFileWindowKey identifies a window that the configuration files define.
type configFileWindowKey struct {
	scope   saltpeter.Scope
	name    string
	pattern bool
}

func configFileWindowKeyOf(w *saltpeter.Window) configFileWindowKey {
	return configFileWindowKey{w.Scope, w.Name, w.Pattern}
}
