package config

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// maintenanceKeys lists the valid keys of saltpeter_maintenance.
var maintenanceKeys = []string{"global", "machines", "groups", "jobs"}

const (
	// maxMaintenanceNames is the maximum number of machines, groups or jobs in one list of saltpeter_maintenance.
	maxMaintenanceNames = 100_000
	// maxMachinePositions limits position tracking: if a list of machines is longer, the file positions of its items
	// are not recorded.
	maxMachinePositions = 1000
)

// maintenanceReader merges the saltpeter_maintenance sections of all files.
type maintenanceReader struct {
	*problemReport
	out                 saltpeter.FileMaintenance
	globalOn, globalOff *yamlField                // the first global: true and the first global: false
	positions           map[string]sourcePosition // by machine name
}

// validMaintenanceNames holds the machine, group and job names that a saltpeter_maintenance section can refer to. A map
// is nil if those names can't be determined from the configuration files.
type validMaintenanceNames struct{ machines, groups, jobs map[string]bool }

// readMaintenance merges the saltpeter_maintenance sections of all files. Global maintenance is on if any section
// enables it, and the lists of names are combined. It also returns the position of each machine name.
func readMaintenance(
	rep *problemReport, sections []yamlField, known validMaintenanceNames,
) (saltpeter.FileMaintenance, map[string]sourcePosition) {
	m := maintenanceReader{problemReport: rep, positions: make(map[string]sourcePosition)}
	for _, f := range sections {
		r := newMapReader(rep, f.val, maintenanceKey)
		m.readGlobal(r)
		m.out.Machines = append(m.out.Machines,
			m.readNames(r, "machines", known.machines, "no machine has this name")...)
		m.out.Groups = append(m.out.Groups, m.readNames(r, "groups", known.groups, "no job is in this group")...)
		m.out.Jobs = append(m.out.Jobs, m.readNames(r, "jobs", known.jobs, "no job has this name")...)
		r.forEachUnknownKey(func(f yamlField) {
			reportf := r.errorf
			hint := unknownKeyHint(f.name, maintenanceKeys)
			if f.val.kind == kindString && suggest.DidYouMean(f.name, maintenanceKeys) == "" {
				// A string is probably just a note. Any other value is an error, because it was meant to put something
				// under maintenance and would fail to.
				reportf = r.warnf
			}
			reportf(f.key.pos(), r.keyPath(f.name), hint, "%s is not a key of %s", f.name, maintenanceKey)
		})
	}
	switch {
	case m.globalOn != nil && m.globalOff == nil:
		m.notef(m.globalOn.pos(), joinPath(maintenanceKey, "global"), "remove it to resume",
			"nothing new starts on any machine while this is set")
	case m.globalOn != nil:
		pos := m.globalOff.pos()
		m.warnf(m.globalOn.pos(), joinPath(maintenanceKey, "global"), "remove one of them",
			"nothing starts on any machine: global is true here, whatever %s:%d says", pos.src.name, pos.line)
	}
	m.out.Machines = uniqueSorted(m.out.Machines)
	m.out.Groups = uniqueSorted(m.out.Groups)
	m.out.Jobs = uniqueSorted(m.out.Jobs)
	return m.out, m.positions
}

func (m *maintenanceReader) readGlobal(r *mapReader) {
	f, ok := r.lookUpKey("global")
	if f.val != nil && !ok {
		r.warn(f, "write true or false", "is empty: it puts nothing under maintenance")
	}
	enabled := r.readBool("global", false)
	switch {
	case enabled:
		m.out.Global = true
		if m.globalOn == nil {
			m.globalOn = &f
		}
	case ok && m.globalOff == nil:
		m.globalOff = &f
	}
}

// readNames reads a list of machine, group or job names. It also splits strings at commas, because an operator who
// writes "web1, web2" in a hurry means two names.
func (m *maintenanceReader) readNames(
	r *mapReader, key string, known map[string]bool, unknownMessage string,
) (out []string) {
	f, ok := r.lookUpKey(key)
	if !ok || f.val.isEmptyOrFalse() {
		return nil
	}
	if f.val.kind != kindList && f.val.kind != kindMap {
		r.warn(f, fmt.Sprintf("write %s: [a, b]", key),
			"is a string, and puts that name under maintenance (the Python program ignored anything but a list)")
	}
	seen := make(map[string]bool)
	for item, text := range r.stringItems(key, true) {
		parts := []string{text}
		if !known[text] { // a job name may contain a comma
			parts = strings.Split(text, ",")
		}
		for _, name := range parts {
			name = strings.TrimSpace(name)
			if name != "" && !seen[name] {
				seen[name] = true
				out = append(out, name)
				if key == "machines" && len(f.val.list) <= maxMachinePositions {
					m.positions[name] = item.pos()
				}
				m.warnIfUnknownName(r, item, name, known, unknownMessage)
			}
		}
	}
	if len(out) > maxMaintenanceNames {
		r.reportError(f, "write global: true", "more than %d %s are under maintenance", maxMaintenanceNames, key)
	}
	return out
}

// warnIfUnknownName warns if name, which may be a pattern, matches nothing in knownSet. It does nothing if knownSet is
// nil.
func (m *maintenanceReader) warnIfUnknownName(
	r *mapReader, f yamlField, name string, knownSet map[string]bool, unknownMessage string,
) {
	if knownSet == nil || knownSet[name] {
		return
	}
	if saltpeter.IsPattern(name) {
		for candidate := range knownSet {
			if saltpeter.MatchPattern(name, candidate) {
				return
			}
		}
	}
	r.warn(f, didYouMean(m.problemReport, name, knownSet), "%s: %s", name, unknownMessage)
}

// collectMaintenanceNames returns the job, group and machine names that the files define. Machine names are known only
// with the local launcher, which simulates the machines on this host.
func (l *loader) collectMaintenanceNames(jobs []*saltpeter.Job, s *settingsWithJobDefaults) validMaintenanceNames {
	known := validMaintenanceNames{groups: make(map[string]bool), jobs: make(map[string]bool)}
	for _, j := range jobs {
		known.jobs[j.Name] = true
		known.groups[j.Group] = true
	}
	for _, f := range l.jobs {
		if !known.jobs[f.name] { // the job has errors
			known.jobs[f.name], known.groups[defaultGroup(f.key.src.name)] = true, true
		}
	}
	if s.Launcher == saltpeter.LauncherLocal {
		known.machines = setOf(s.LocalMinions)
	}
	return known
}
