package config

// readShadowMode reads the settings "shadow" and "taken_over". In shadow mode, this cluster runs beside another
// scheduler and starts only the job groups listed in "taken_over".
func (r settingsReader) readShadowMode() {
	r.settings.Shadow = r.readBool("shadow", false)
	r.settings.TakenOverGroups = r.readStrings("taken_over", allowScalar)
	if f, ok := r.lookUpKey("taken_over"); ok && !r.settings.Shadow {
		r.warnIgnored(f, "leave it out, or write shadow: true",
			"has no effect without shadow: this cluster starts the jobs of all groups")
	}
}

// warnUnknownTakenOverGroups warns if the "taken_over" setting names a job group that does not exist. That setting
// lists the groups that have moved here from another scheduler. If a name is misspelled, neither scheduler runs the
// group's jobs.
func warnUnknownTakenOverGroups(rep *diagnosticReport, section *yamlValue, groups map[string]bool) {
	if section == nil {
		return
	}
	r := newMapReader(rep, section, configKey)
	f, ok := r.lookUpKey("taken_over")
	if !ok {
		return
	}

	// The maintenance reader already knows how to check the name of a group.
	nameChecker := maintenanceReader{diagnosticReport: rep}
	for i, group := range f.val.asList() {
		item := f
		if f.val.kind == kindList {
			item = f.listItem(i, group)
		}
		nameChecker.warnIfUnknownName(r, item, group.text, groups, "no job is in this group")
	}
}
