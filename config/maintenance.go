package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// A saltpeter_maintenance section stops new runs from starting, either everywhere or for some machines, groups or jobs:
//
//	saltpeter_maintenance: {global: false, machines: [web1, db*], groups: [backups]}
//
// Several files may have such a section. Their lists are combined, and one "global: true" is enough to stop everything.

// maintenanceKeys lists the valid keys of saltpeter_maintenance.
var maintenanceKeys = []string{"global", "machines", "groups", "jobs"}

const (
	// maxMaintenanceNames is the maximum number of machines, groups or jobs in one list of saltpeter_maintenance.
	maxMaintenanceNames = 100_000
	// maxMachinePositions is the maximum length of a machine list for which the loader records where each name appears
	// in the file. For a longer list, no positions are recorded.
	maxMachinePositions = 1000
)

// maintenanceReader merges the saltpeter_maintenance sections of all files.
type maintenanceReader struct {
	*diagnosticReport
	out                 model.FileMaintenance
	globalOn, globalOff *yamlField                // the first "global: true" and the first "global: false", or nil
	positions           map[string]sourcePosition // the file position of each machine name
}

// validMaintenanceNames holds the machine, group and job names that a saltpeter_maintenance section can refer to. A map
// is nil if those names can't be determined from the configuration files.
type validMaintenanceNames struct{ machines, groups, jobs map[string]bool }

// readMaintenance merges the saltpeter_maintenance sections of all files, and warns about unknown names. It also
// returns the position of each machine name in the files.
func readMaintenance(
	rep *diagnosticReport, sections []yamlField, known validMaintenanceNames,
) (model.FileMaintenance, map[string]sourcePosition) {
	m := maintenanceReader{diagnosticReport: rep, positions: make(map[string]sourcePosition)}
	for _, section := range sections {
		m.readSection(newMapReader(rep, section.val, maintenanceKey), known)
	}
	m.warnIfGlobalMaintenanceOn()

	m.out.Machines = uniqueSorted(m.out.Machines)
	m.out.Groups = uniqueSorted(m.out.Groups)
	m.out.Jobs = uniqueSorted(m.out.Jobs)
	return m.out, m.positions
}

// readSection adds the contents of one saltpeter_maintenance section to m.out.
func (m *maintenanceReader) readSection(r *mapReader, known validMaintenanceNames) {
	m.readGlobal(r)
	machines := m.readNames(r, "machines", known.machines, "no machine has this name")
	groups := m.readNames(r, "groups", known.groups, "no job is in this group")
	jobs := m.readNames(r, "jobs", known.jobs, "no job has this name")
	m.out.Machines = append(m.out.Machines, machines...)
	m.out.Groups = append(m.out.Groups, groups...)
	m.out.Jobs = append(m.out.Jobs, jobs...)

	// An unknown key is an error, because it was probably meant to put something under maintenance. But a string under
	// a key that resembles no valid one is probably a note, such as "reason: new disks".
	r.forEachUnknownKey(func(f yamlField) {
		reportf := r.errorf
		isNote := f.val.kind == kindString && suggest.DidYouMean(f.name, maintenanceKeys) == ""
		if isNote {
			reportf = r.warnIgnoredf
		}
		hint := unknownKeyHint(f.name, maintenanceKeys)
		reportf(f.key.pos(), r.keyPath(f.name), hint, "%s is not a key of %s", f.name, maintenanceKey)
	})
}

func (m *maintenanceReader) readGlobal(r *mapReader) {
	f, hasValue := r.lookUpKey("global") // f.val is nil if the key is absent
	isPresentButEmpty := f.val != nil && !hasValue
	if isPresentButEmpty {
		r.warnIgnored(f, "write true or false", "is empty: it puts nothing under maintenance")
	}

	enabled := r.readBool("global", false)
	switch {
	case enabled:
		m.out.Global = true
		if m.globalOn == nil {
			m.globalOn = &f
		}
	case hasValue && m.globalOff == nil:
		m.globalOff = &f
	}
}

// warnIfGlobalMaintenanceOn reminds the user when the configuration turns on global maintenance. The reminder is
// normally a note. It becomes a warning if another section says "global: false".
func (m *maintenanceReader) warnIfGlobalMaintenanceOn() {
	if m.globalOn == nil {
		return
	}
	path := joinPath(maintenanceKey, "global")
	if m.globalOff == nil {
		m.notef(m.globalOn.pos(), path, "remove it to resume", "nothing new starts on any machine while this is set")
		return
	}
	offPos := m.globalOff.pos()
	m.warnf(m.globalOn.pos(), path, "remove one of them",
		"nothing starts on any machine: global is true here, whatever %s:%d says", offPos.src.name, offPos.line)
}

// readNames returns the machine, group or job names that are listed under the given key. For any name that is not in
// the known map, it reports a warning with the text unknownMessage.
func (m *maintenanceReader) readNames(
	r *mapReader, key string, known map[string]bool, unknownMessage string,
) (out []string) {
	f, ok := r.lookUpKey(key)
	if !ok || f.val.isEmptyOrFalse() {
		return nil
	}
	if !f.val.isListOrMap() { // stringItems reports a mapping as an error
		r.warn(f, fmt.Sprintf("write %s: [a, b]", key),
			"is a string, and puts that name under maintenance (the Python program ignored anything but a list)")
	}

	recordPositions := key == "machines" && len(f.val.list) <= maxMachinePositions
	seen := make(map[string]bool)
	for item, text := range r.stringItems(key, allowScalar) {
		// An operator who writes "web1, web2" in a hurry means two names. But a job's name may contain a comma, so
		// don't split a known name.
		parts := []string{text}
		if !known[text] {
			parts = strings.Split(text, ",")
		}
		for _, name := range parts {
			name = strings.TrimSpace(name)
			if name == "" || seen[name] {
				continue
			}
			seen[name] = true
			out = append(out, name)
			if recordPositions {
				m.positions[name] = item.pos()
			}
			// A machine may be unknown only because no job lists it by name.
			if m.warnIfUnknownName(r, item, name, known, unknownMessage) && key != "machines" {
				r.suspectMisspelledName(item, name, "would end active maintenance", namesUnderMaintenance)
				r.suspects[len(r.suspects)-1].hidesMaintenance = true
			}
		}
	}

	if len(out) > maxMaintenanceNames {
		r.reportError(f, "write global: true", "more than %d %s are under maintenance", maxMaintenanceNames, key)
	}
	return out
}

// warnIfUnknownName warns if name, which may be a pattern, matches nothing in knownSet, and reports whether it has
// warned. It does nothing if knownSet is nil.
func (m *maintenanceReader) warnIfUnknownName(
	r *mapReader, f yamlField, name string, knownSet map[string]bool, unknownMessage string,
) bool {
	if knownSet == nil || knownSet[name] {
		return false
	}
	if model.IsPattern(name) {
		for candidate := range knownSet {
			if model.MatchPattern(name, candidate) {
				return false
			}
		}
	}
	r.warnIgnored(f, didYouMean(m.diagnosticReport, name, knownSet), "%s: %s", name, unknownMessage)
	return true
}

// collectMaintenanceNames returns the names of the jobs, groups and machines that are valid in a saltpeter_maintenance
// section. The jobs argument lists the jobs that loaded without errors.
func (l *loader) collectMaintenanceNames(jobs []*model.Job, s *settingsWithJobDefaults) validMaintenanceNames {
	known := validMaintenanceNames{groups: make(map[string]bool), jobs: make(map[string]bool)}
	for _, j := range jobs {
		known.jobs[j.Name] = true
		known.groups[j.Group] = true
	}

	// Jobs with errors count too. Assume that they are in their file's default group.
	for _, f := range l.jobs {
		if !known.jobs[f.name] {
			known.jobs[f.name] = true
			known.groups[defaultGroup(f.key.src.name)] = true
		}
	}

	// Only Salt knows the real machines. The files list machines only for the local launcher, which simulates them on
	// this host.
	if s.Launcher == model.LauncherLocal {
		known.machines = sets.Of(s.LocalMinions)
	}
	return known
}

func uniqueSorted(s []string) []string {
	slices.Sort(s)
	return slices.Compact(s)
}
