package commit

import (
	"context"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
)

// maintenanceEntry names one thing that the configuration files put under maintenance: a machine, a group, a job or the
// whole cluster.
type maintenanceEntry struct {
	scope saltpeter.Scope
	name  string
}

func (e maintenanceEntry) encodedSize() int { return len(e.name) + 4 }

// maintenanceEntries returns an entry for each machine, group and job in fm. It ignores fm.Global.
func maintenanceEntries(fm saltpeter.FileMaintenance) (entries []maintenanceEntry) {
	for _, scoped := range []struct {
		scope saltpeter.Scope
		names []string
	}{{saltpeter.ScopeMachine, fm.Machines}, {saltpeter.ScopeGroup, fm.Groups}, {saltpeter.ScopeJob, fm.Jobs}} {
		for _, name := range scoped.names {
			entries = append(entries, maintenanceEntry{scoped.scope, name})
		}
	}
	return entries
}

// addTo adds the entry to the field of fm that matches its scope.
func (e maintenanceEntry) addTo(fm *saltpeter.FileMaintenance) {
	switch e.scope {
	case saltpeter.ScopeMachine:
		fm.Machines = append(fm.Machines, e.name)
	case saltpeter.ScopeGroup:
		fm.Groups = append(fm.Groups, e.name)
	case saltpeter.ScopeJob:
		fm.Jobs = append(fm.Jobs, e.name)
	case saltpeter.ScopeAll:
		fm.Global = true
	}
}

// Maintain starts and ends maintenance windows to match wanted, the list from the configuration files. Pass false for
// isComplete if the list may lack entries. Maintain then only starts windows.
//
// Activating a configuration normally sets its windows. Maintain covers the two remaining cases:
//   - A window for a wildcard or group had to wait until all members supported it.
//   - An error in a file prevented the activation. The windows must still take effect.
func (l *Leadership) Maintain(ctx context.Context, wanted saltpeter.FileMaintenance, isComplete bool) error {
	on, off := diffMaintenance(l.committer.view().Windows(), wanted)
	if !isComplete {
		off = nil
	}
	for i, entries := range [][]maintenanceEntry{on, off} {
		for _, part := range Split(entries, maintenanceEntry.encodedSize) {
			cmd := &fsm.MaintainFiles{}
			for _, entry := range part {
				entry.addTo([]*saltpeter.FileMaintenance{&cmd.On, &cmd.Off}[i])
			}
			if _, err := l.Propose(ctx, cluster.Normal, cmd); err != nil {
				return err
			}
		}
	}
	return nil
}

// diffMaintenance compares the current windows with m, the maintenance that the configuration files ask for. It returns
// the entries to turn on and those to turn off. It ignores windows that did not come from the files.
func diffMaintenance(windows []saltpeter.Window, m saltpeter.FileMaintenance) (on, off []maintenanceEntry) {
	active := map[maintenanceEntry]bool{}
	for i := range windows {
		if w := &windows[i]; w.File && w.OffMillis == 0 && w.Pattern == saltpeter.IsPattern(w.Name) {
			active[maintenanceEntry{w.Scope, w.Name}] = true
		}
	}
	wanted := maintenanceEntries(m)
	if m.Global {
		wanted = append(wanted, maintenanceEntry{scope: saltpeter.ScopeAll})
	}
	for _, entry := range wanted {
		if !active[entry] {
			on = append(on, entry)
		}
		delete(active, entry)
	}
	return on, slices.Collect(maps.Keys(active))
}
