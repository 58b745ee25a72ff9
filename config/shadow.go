package config

import "fmt"

// readShadow reads shadow and taken_over. In shadow mode, another scheduler still starts the jobs of all groups that
// are not listed in taken_over.
func (r settingsReader) readShadow() {
	r.settings.Shadow = r.readBool("shadow", false)
	r.settings.TakenOver = r.readStrings("taken_over", true)
	if f, ok := r.get("taken_over"); ok && !r.settings.Shadow {
		r.warn(f, "leave it out, or write shadow: true",
			"has no effect without shadow: this cluster starts the jobs of all groups")
	}
}

// checkTakenOver warns about groups in taken_over that contain no jobs. If a group is misspelled, neither scheduler
// starts its jobs.
func checkTakenOver(rep *report, section *value, groups map[string]bool) {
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
		m.warnIfUnknown(r, item, name.text, groups, "no job is in this group")
	}
}
