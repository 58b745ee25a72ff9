package config

import "fmt"

// shadow reads whose starts another scheduler still makes.
func (r settingsReader) shadow() {
	r.s.Shadow = r.flag("shadow", false)
	r.s.TakenOver = r.texts("taken_over", true)
	if f, ok := r.get("taken_over"); ok && !r.s.Shadow {
		r.warn(f, "leave it out, or write shadow: true", "has no effect without shadow: this cluster starts the jobs of all groups")
	}
}

// checkTakenOver warns of groups that no job is in: nobody would start those that are meant.
func checkTakenOver(rep *report, settings *value, groups map[string]bool) {
	if settings == nil {
		return
	}
	r := newReader(rep, settings, configKey)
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
		m.check(r, item, name.text, groups, "no job is in this group")
	}
}
