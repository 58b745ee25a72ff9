package saltschedule

import "slices"

// A minion replaces the sdb:// values in its configuration when it starts, so schedule.list shows the secrets behind
// them. Only the minion's files reveal which values these are.

// SDBTemplate is a Jinja template for slsutil.renderer that renders to an [SDBUsage] as JSON. It reads the
// configuration on the minion, so that only the names of entries reach the master's job cache.
const SDBTemplate = `{% set names = [] %}` +
	`{% set dropins = salt['file.join'](salt['file.dirname'](opts.conf_file), opts.default_include) %}` +
	`{% for file in [opts.conf_file] + salt['file.find'](dropins) if salt['file.file_exists'](file) %}` +
	`{% set schedule = (salt['file.read'](file) | load_yaml or {}).get('schedule') or {} %}` +
	`{% for name, entry in schedule.items() if entry is mapping %}` +
	`{% if 'sdb://' in [entry.get('args'), entry.get('kwargs')] | string %}{% do names.append(name | string) %}` +
	`{% endif %}{% endfor %}{% endfor %}` +
	`{{ {'entries': names, 'complete': not opts.get('include')} | tojson }}`

// SDBUsage describes the sdb:// values in one minion's configuration. The zero value means that nothing is known.
type SDBUsage struct {
	Entries  []string `json:"entries"`  // the entries that have such a value in their arguments
	Complete bool     `json:"complete"` // the configuration includes no files that weren't read
}

// dropSDBEntries removes the entries with resolved sdb:// values from a minion's schedule.
func (r *sourceReader) dropSDBEntries(minion string, schedule map[string]any) {
	for _, name := range r.src.SDB[minion].Entries {
		if schedule[name] != nil {
			r.noteSkipped("%s: %s: has sdb:// arguments, which schedule.list shows in clear text: "+
				"import the configuration file, and use secrets; see spctl help jobs", minion, name)
			delete(schedule, name)
		}
	}
}

// mayHaveResolvedSDB reports whether the entry's arguments could contain what a minion has read from sdb.
func (e *scheduleEntry) mayHaveResolvedSDB() bool {
	if !e.listed || (!isTruthy(e.fields["args"]) && !isTruthy(e.fields["kwargs"])) {
		return false
	}
	isUnchecked := func(minion string) bool { return !e.src.SDB[minion].Complete }
	return len(e.targets.minions) == 0 || slices.ContainsFunc(e.targets.minions, isUnchecked)
}
