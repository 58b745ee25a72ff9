package saltschedule

import "slices"

// This file handles what schedule.list hides. It omits dry_run and keys without a value, which can keep an entry from
// running. It also shows the secrets behind the sdb:// values of a minion's configuration as ordinary values.

// HiddenDetailsTemplate is a Jinja template for slsutil.renderer that renders to [HiddenDetails] as JSON. It runs on
// the minion, so that only the names of entries and keys reach the master's job cache.
const HiddenDetailsTemplate = `{% set names = [] %}` +
	`{% set dropins = salt['file.join'](salt['file.dirname'](opts.conf_file), opts.default_include) %}` +
	`{% for file in [opts.conf_file] + salt['file.find'](dropins) if salt['file.file_exists'](file) %}` +
	`{% set schedule = (salt['file.read'](file) | load_yaml or {}).get('schedule') or {} %}` +
	`{% for name, entry in schedule.items() if entry is mapping %}` +
	`{% if 'sdb://' in [entry.get('args'), entry.get('kwargs')] | string %}{% do names.append(name | string) %}` +
	`{% endif %}{% endfor %}{% endfor %}` +
	`{% set hidden = {} %}` +
	`{% for schedule in [pillar.get('schedule'), opts.get('schedule')] if schedule is mapping %}` +
	`{% for name, entry in schedule.items() if entry is mapping %}` +
	`{% set keys = {'dry_run': true} if entry.get('dry_run') else {} %}` +
	`{% for key in ['args', 'kwargs', 'when', 'cron', 'once'] if key in entry and entry[key] is none %}` +
	`{% do keys.update({key: none}) %}{% endfor %}` +
	`{% do hidden.update({name | string: keys}) %}{% endfor %}{% endfor %}` +
	`{{ {'entries': names, 'pillar_failed': '_errors' in pillar, 'hidden': hidden} | tojson }}`

// HiddenDetails describes what schedule.list hides on one minion. The zero value means that nothing is known.
type HiddenDetails struct {
	SDBEntries   []string `json:"entries"`       // the entries that have an sdb:// value in their arguments
	PillarFailed bool     `json:"pillar_failed"` // the pillar has errors, so its entries are missing
	// Fields holds the omitted keys of each entry, with their values.
	Fields map[string]map[string]any `json:"hidden"`
}

// restoreHiddenFields adds the keys that schedule.list has omitted to the entries of a minion's schedule.
func (r *sourceReader) restoreHiddenFields(minion string, schedule map[string]any) {
	for name, fields := range r.src.Hidden[minion].Fields {
		entry, ok := schedule[name].(*mapping)
		if !ok {
			continue
		}
		for _, key := range sortedKeys(fields) {
			entry.set(key, fields[key])
		}
	}
}

// mayHaveHiddenFields reports whether the entry comes from schedule.list, and its omitted keys are unknown.
func (e *scheduleEntry) mayHaveHiddenFields() bool {
	isUnchecked := func(minion string) bool { return e.src.Hidden[minion].Fields == nil }
	return e.listed && (len(e.targets.minions) == 0 || slices.ContainsFunc(e.targets.minions, isUnchecked))
}

// dropSDBEntries removes the entries with resolved sdb:// values from a minion's schedule.
func (r *sourceReader) dropSDBEntries(minion string, schedule map[string]any) {
	for _, name := range r.src.Hidden[minion].SDBEntries {
		if schedule[name] != nil {
			r.noteSkipped("%s: %s: has sdb:// arguments, which schedule.list shows in clear text: "+
				"import the configuration file, and use secrets; see spctl help jobs", minion, name)
			delete(schedule, name)
		}
	}
}

// mayHaveDecryptedArguments reports whether the entry's arguments could contain what Salt has decrypted from a pillar,
// or read from sdb through an included file. Nothing on the minion shows which values those are.
func (e *scheduleEntry) mayHaveDecryptedArguments() bool {
	return e.listed && (isTruthy(e.fields["args"]) || isTruthy(e.fields["kwargs"]))
}
