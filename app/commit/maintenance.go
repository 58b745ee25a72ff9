package commit

import (
	"context"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// maintenanceEntry names one thing that the configuration files put under maintenance: a machine, a group, a job or the
// whole cluster.
type maintenanceEntry struct {
	scope model.Scope
	name  string
}

// SyncMaintenance starts and ends maintenance windows to match the wanted list, which comes from the configuration
// files. If isComplete is false, the list may lack entries, so SyncMaintenance doesn't end any windows.
//
// Activating a configuration normally sets its windows. But errors in the files may prevent the activation, and the
// first release didn't store the windows for wildcards and groups.
func (l *Leadership) SyncMaintenance(ctx context.Context, wanted model.FileMaintenance, isComplete bool) error {
	toStart, toEnd := diffMaintenance(l.committer.view().Windows(), wanted)
	// The lists can be long. Split divides them into parts that each fit into one command.
	for _, part := range Split(toStart, estimateMaintenanceEntrySize) {
		if _, err := l.Propose(ctx, cluster.Normal, &fsm.MaintainFiles{On: toFileMaintenance(part)}); err != nil {
			return err
		}
	}
	if !isComplete {
		return nil
	}
	for _, part := range Split(toEnd, estimateMaintenanceEntrySize) {
		if _, err := l.Propose(ctx, cluster.Normal, &fsm.MaintainFiles{Off: toFileMaintenance(part)}); err != nil {
			return err
		}
	}
	return nil
}

// diffMaintenance compares the current maintenance windows with the configuration files, and returns which windows must
// start and which must end. It ignores windows that did not come from the files.
func diffMaintenance(
	windows []model.Window, fromFiles model.FileMaintenance,
) (toStart, toEnd []maintenanceEntry) {
	active := map[maintenanceEntry]bool{}
	for i := range windows {
		w := &windows[i]
		isCanceled := w.CanceledMillis != 0
		// An older version may have stored a name such as "web-*" literally. That window must be started again.
		hasRightPatternFlag := w.IsPattern == model.IsPattern(w.Name)
		followsRenamedJob := w.FormerJobName != "" // only a revision ends it
		if w.FromFiles && !isCanceled && hasRightPatternFlag && !followsRenamedJob {
			active[maintenanceEntry{w.Scope, w.Name}] = true
		}
	}

	wanted := maintenanceEntries(fromFiles)
	if fromFiles.Global {
		wanted = append(wanted, maintenanceEntry{scope: model.ScopeAll})
	}
	for _, entry := range wanted {
		if !active[entry] {
			toStart = append(toStart, entry)
		}
		delete(active, entry)
	}
	toEnd = slices.Collect(maps.Keys(active)) // the remaining windows are no longer wanted
	return toStart, toEnd
}

// maintenanceEntries returns an entry for each machine, group and job in fm. It ignores fm.Global.
func maintenanceEntries(fm model.FileMaintenance) (entries []maintenanceEntry) {
	add := func(scope model.Scope, names []string) {
		for _, name := range names {
			entries = append(entries, maintenanceEntry{scope, name})
		}
	}
	add(model.ScopeMachine, fm.Machines)
	add(model.ScopeGroup, fm.Groups)
	add(model.ScopeJob, fm.Jobs)
	return entries
}

// toFileMaintenance groups the entries by scope.
func toFileMaintenance(entries []maintenanceEntry) (fm model.FileMaintenance) {
	for _, entry := range entries {
		entry.addTo(&fm)
	}
	return fm
}

// addTo adds the entry to the given FileMaintenance. The entry's scope selects the field, such as Machines or Jobs.
func (e maintenanceEntry) addTo(fm *model.FileMaintenance) {
	switch e.scope {
	case model.ScopeMachine:
		fm.Machines = append(fm.Machines, e.name)
	case model.ScopeGroup:
		fm.Groups = append(fm.Groups, e.name)
	case model.ScopeJob:
		fm.Jobs = append(fm.Jobs, e.name)
	case model.ScopeAll:
		fm.Global = true
	}
}
