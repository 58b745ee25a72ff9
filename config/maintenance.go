package config

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// maintenanceKeys are what saltpeter_maintenance may hold.
var maintenanceKeys = []string{"global", "machines", "groups", "jobs"}

const (
	// maxMaintained bounds the names of each kind in saltpeter_maintenance.
	maxMaintained = 100_000
	// maxPlaces is the longest list whose machines are known by their places.
	maxPlaces = 1000
)

// maintenanceReader unites saltpeter_maintenance of all files.
type maintenanceReader struct {
	*report
	out     saltpeter.FileMaintenance
	yes, no *field           // where global is true, and where it is false
	places  map[string]place // of the machines
}

// names are those that a maintenance may be about. Nil means that they are not known here.
type names struct{ machines, groups, jobs map[string]bool }

// readMaintenance reads saltpeter_maintenance of all files: global is on if any says so, and the names are united.
func readMaintenance(rep *report, sections []field, known names) (saltpeter.FileMaintenance, map[string]place) {
	m := maintenanceReader{report: rep, places: make(map[string]place)}
	for _, f := range sections {
		r := newReader(rep, f.val, maintenanceKey)
		m.global(r)
		m.out.Machines = append(m.out.Machines, m.names(r, "machines", known.machines, "no machine has this name")...)
		m.out.Groups = append(m.out.Groups, m.names(r, "groups", known.groups, "no job is in this group")...)
		m.out.Jobs = append(m.out.Jobs, m.names(r, "jobs", known.jobs, "no job has this name")...)
		r.unknown(func(f field) {
			say, hint := r.errorf, unknownHint(f.name, maintenanceKeys)
			if f.val.kind == kindText && suggest.Question(f.name, maintenanceKeys) == "" {
				say = r.warnf // a remark; anything else is meant to cover something, and would not
			}
			say(f.key.at(), r.inner(f.name), hint, "%s is not a key of %s", f.name, maintenanceKey)
		})
	}
	switch {
	case m.yes == nil:
	case m.no == nil:
		m.notef(m.yes.at(), join(maintenanceKey, "global"), "remove it to resume", "nothing new starts on any machine while this is set")
	default:
		at := m.no.at()
		m.warnf(m.yes.at(), join(maintenanceKey, "global"), "remove one of them",
			"nothing starts on any machine: global is true here, whatever %s:%d says", at.src.name, at.line)
	}
	m.out.Machines, m.out.Groups, m.out.Jobs = uniqueSorted(m.out.Machines), uniqueSorted(m.out.Groups), uniqueSorted(m.out.Jobs)
	return m.out, m.places
}

func (m *maintenanceReader) global(r *reader) {
	f, ok := r.get("global")
	if f.val != nil && !ok {
		r.warn(f, "write true or false", "is empty: it puts nothing under maintenance")
	}
	switch yes := r.flag("global", false); {
	case yes:
		m.out.Global = true
		if m.yes == nil {
			m.yes = &f
		}
	case ok && m.no == nil:
		m.no = &f
	}
}

// names reads a list of names. A text with commas is such a list too: somebody who writes it in a hurry means all of them.
func (m *maintenanceReader) names(r *reader, key string, known map[string]bool, unknown string) (out []string) {
	f, ok := r.get(key)
	if !ok || f.val.none() {
		return nil
	}
	if f.val.kind != kindList && f.val.kind != kindMap {
		r.warn(f, fmt.Sprintf("write %s: [a, b]", key), "is a string, and puts that name under maintenance (the Python program ignored anything but a list)")
	}
	seen := make(map[string]bool)
	for item, text := range r.textItems(key, true) {
		parts := []string{text}
		if !known[text] { // the name of a job may have a comma
			parts = strings.Split(text, ",")
		}
		for _, name := range parts {
			if name = strings.TrimSpace(name); name != "" && !seen[name] {
				seen[name] = true
				out = append(out, name)
				if key == "machines" && len(f.val.list) <= maxPlaces {
					m.places[name] = item.at()
				}
				m.check(r, item, name, known, unknown)
			}
		}
	}
	if len(out) > maxMaintained {
		r.fail(f, "write global: true", "more than %d %s are under maintenance", maxMaintained, key)
	}
	return out
}

// check warns of a name that nobody has: the maintenance would cover nothing.
func (m *maintenanceReader) check(r *reader, f field, name string, known map[string]bool, unknown string) {
	if known == nil || known[name] {
		return
	}
	if saltpeter.IsPattern(name) {
		for k := range known {
			if saltpeter.MatchPattern(name, k) {
				return
			}
		}
	}
	r.warn(f, didYouMean(m.report, name, known), "%s: %s", name, unknown)
}

// known gives the names that the files define. Which machines there are, they say only where this host plays them.
func (l *loader) known(jobs []*saltpeter.Job, s *settings) names {
	k := names{groups: make(map[string]bool), jobs: make(map[string]bool)}
	for _, j := range jobs {
		k.jobs[j.Name], k.groups[j.Group] = true, true
	}
	for _, f := range l.jobs {
		if !k.jobs[f.name] { // it has errors
			k.jobs[f.name], k.groups[stem(f.key.src.name)] = true, true
		}
	}
	if s.Launcher == saltpeter.LauncherLocal {
		k.machines = setOf(s.LocalMinions)
	}
	return k
}
