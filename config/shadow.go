package config

import "fmt"

// readShadowMode reads the settings "shadow" and "taken_over". In shadow mode, this cluster starts only the job groups
// listed in "taken_over", and another scheduler still starts the rest.
func (r settingsReader) readShadowMode() {
	r.settings.Shadow = r.readBool("shadow", false)
	r.settings.TakenOver = r.readStrings("taken_over", true)
	if f, ok := r.get("taken_over"); ok && !r.settings.Shadow {
		r.warn(f, "leave it out, or write shadow: true",
			"has no effect without shadow: this cluster starts the jobs of all groups")
	}
}

// warnUnknownTakenOverGroups warns if "taken_over", the list of job groups taken over from another scheduler, names a
// group that has no jobs. If a group is misspelled, neither scheduler starts its jobs.
func warnUnknownTakenOverGroups(rep *report, section *value, groups map[string]bool) {
	if section == nil {
		return
	}
	r := newMapReader(rep, section, configKey)
	f, ok := r.get("taken_over")
	if !ok {
		return
	}
	names := f.val.list
	if f.val.kind != kindList {
		names = []*value{f.val}
	}
	m := maintenanceReader{report: rep}
	for i, name := range names {
		item := f
		if f.val.kind == kindList {
			item = field{fmt.Sprintf("%s[%d]", f.name, i), f.key, name}
		}
		m.warnIfUnknownName(r, item, name.text, groups, "no job is in this group")
	}
}
