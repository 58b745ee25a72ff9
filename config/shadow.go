package config

import "fmt"

// readShadowMode reads the settings "shadow" and "taken_over". In shadow mode, this cluster runs beside another
// scheduler and starts only the job groups listed in "taken_over".
func (r settingsReader) readShadowMode() {
	r.settings.Shadow = r.readBool("shadow", false)
	r.settings.TakenOver = r.readStrings("taken_over", true)
	if f, ok := r.lookUpKey("taken_over"); ok && !r.settings.Shadow {
		r.warn(f, "leave it out, or write shadow: true",
			"has no effect without shadow: this cluster starts the jobs of all groups")
	}
}

// warnUnknownTakenOverGroups warns if the "taken_over" setting names a job group that has no jobs. The setting lists
// the groups that were moved here from another scheduler. If a name is misspelled, neither scheduler starts that
// group's jobs.
func warnUnknownTakenOverGroups(rep *problemReport, section *yamlValue, groups map[string]bool) {
	if section == nil {
		return
	}
	r := newMapReader(rep, section, configKey)
	f, ok := r.lookUpKey("taken_over")
	if !ok {
		return
	}
	names := f.val.list
	if f.val.kind != kindList {
		names = []*yamlValue{f.val}
	}
	m := maintenanceReader{problemReport: rep}
	for i, name := range names {
		item := f
		if f.val.kind == kindList {
			item = yamlField{fmt.Sprintf("%s[%d]", f.name, i), f.key, name}
		}
		m.warnIfUnknownName(r, item, name.text, groups, "no job is in this group")
	}
}
