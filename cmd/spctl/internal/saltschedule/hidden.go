package saltschedule

import (
	"fmt"
	"slices"
)

// Salt's schedule.list doesn't show everything that the import needs, so each minion is asked for more details:
//   - schedule.list omits dry_run and keys without a value, although both can keep an entry from running.
//   - It doesn't show whether the minion can run an entry's function.
//   - It replaces sdb:// references, which point into a store of secrets, with the secrets themselves.

// MinionDetailsTemplate is a Jinja template that outputs a minion's [UnlistedScheduleDetails] as JSON. It is rendered
// on the minion, with Salt's slsutil.renderer. This keeps the arguments of scheduled jobs, which may be secret, out of
// the master's job cache.
const MinionDetailsTemplate = "" +
	// "entries": the entries in the minion's configuration files that have sdb:// arguments.
	`{% set names = [] %}` +
	`{% set dropins = salt['file.join'](salt['file.dirname'](opts.conf_file), opts.default_include) %}` +
	`{% for file in [opts.conf_file] + salt['file.find'](dropins) if salt['file.file_exists'](file) %}` +
	`{% set schedule = (salt['file.read'](file) | load_yaml or {}).get('schedule') or {} %}` +
	`{% for name, entry in schedule.items() if entry is mapping %}` +
	`{% if 'sdb://' in [entry.get('args'), entry.get('kwargs')] | string %}` +
	`{% do names.append(name | string) %}` +
	`{% endif %}{% endfor %}{% endfor %}` +

	// Go through the schedules in the pillar and in the configuration.
	`{% set hidden = {} %}` +
	`{% set order = [] %}` +
	`{% set missing = [] %}` +
	`{% for schedule in [pillar.get('schedule'), opts.get('schedule')] if schedule is mapping %}` +

	// "order": the names of the entries.
	`{% do order.extend(schedule | map('string')) %}` +
	`{% for name, entry in schedule.items() if entry is mapping %}` +

	// "missing": the functions that the minion lacks.
	`{% set function = entry.get('function') %}` +
	`{% if function is string and function.count('.') == 1 and ' ' not in function and function not in salt %}` +
	`{% do missing.append(function) %}` +
	`{% endif %}` +

	// "hidden": each entry's dry_run, and its keys without a value.
	`{% set keys = {'dry_run': true} if entry.get('dry_run') else {} %}` +
	`{% for key in ['args', 'kwargs', 'when', 'cron', 'once'] if key in entry and entry[key] is none %}` +
	`{% do keys.update({key: none}) %}` +
	`{% endfor %}` +
	`{% do hidden.update({name | string: keys}) %}` +
	`{% endfor %}{% endfor %}` +

	// "whens": the named times. The pillar overrides the grains.
	`{% set whens = {} %}` +
	`{% for source in [grains, pillar] if source.get('whens') is mapping %}` +
	`{% for name, time in source['whens'].items() if name is string and time is string %}` +
	`{% do whens.update({name: time}) %}` +
	`{% endfor %}{% endfor %}` +

	// Print the result.
	`{{ {'entries': names, 'pillar_failed': '_errors' in pillar, ` +
	`'hidden': hidden, 'order': order, 'whens': whens, 'missing': missing, ` +
	`'commands': {'blacklist': salt['config.get']('cmd_blacklist_glob'), ` +
	`'whitelist': salt['config.get']('cmd_whitelist_glob')}} | tojson }}`

// UnlistedScheduleDetails holds facts about one minion's schedule that the output of Salt's schedule.list doesn't show,
// such as omitted keys and the order of the entries. The zero value means that nothing is known.
type UnlistedScheduleDetails struct {
	// SDBEntries names the entries that have an sdb:// reference in their arguments.
	SDBEntries []string `json:"entries"`
	// PillarFailed is true if the minion's pillar has errors. The pillar's entries are then missing.
	PillarFailed bool `json:"pillar_failed"`
	// Fields maps each entry's name to the keys that schedule.list omits, with their values.
	Fields map[string]map[string]any `json:"hidden"`
	// Order lists the entries' names in the order in which Salt evaluates them.
	Order []string `json:"order"`
	// MissingFunctions lists the scheduled functions that the minion lacks.
	MissingFunctions []string `json:"missing"`
	// NamedTimes maps the names that an entry's "when" key can use, such as "tea time", to their times.
	NamedTimes map[string]any `json:"whens"`
	// Commands limits the shell commands that the minion may run.
	Commands commandPolicy `json:"commands"`
}

// checkRunnable returns an error if the minion can't run the entry.
func (d UnlistedScheduleDetails) checkRunnable(e *scheduleEntry) error {
	function, _ := e.fields["function"].(string)
	if slices.Contains(d.MissingFunctions, function) {
		return fmt.Errorf("the function %s is not available, so Salt doesn't run it", function)
	}
	return d.Commands.check(e)
}

// restoreOmittedFields adds missing keys to the entries of a minion's schedule. Salt's schedule.list function leaves
// these keys out.
func (d UnlistedScheduleDetails) restoreOmittedFields(schedule map[string]any) {
	for name, fields := range d.Fields {
		entry, ok := schedule[name].(*orderedMap)
		if !ok {
			continue
		}
		for _, key := range sortedKeys(fields) {
			entry.set(key, fields[key])
		}
	}
}

// hasDetailsFromAllMinions reports whether each of the entry's minions has provided its [UnlistedScheduleDetails]. It
// returns false if the entry has no list of minions.
func (e *scheduleEntry) hasDetailsFromAllMinions() bool {
	for _, minion := range e.targets.minions {
		details := e.src.UnlistedDetails[minion]
		if details.Fields == nil { // the template always sets Fields, so this minion has not answered
			return false
		}
	}
	return len(e.targets.minions) > 0
}

// dropSDBEntries removes entries from a minion's schedule if their arguments have an sdb:// reference, and adds a note
// for each. Such a reference often points to a secret, which Salt's schedule.list shows in clear text.
func (r *sourceReader) dropSDBEntries(minion string, schedule map[string]any) {
	for _, name := range r.minionDetails.SDBEntries {
		if schedule[name] != nil {
			r.addSkipNote("%s: %s: has sdb:// arguments, which schedule.list shows in clear text: "+
				"import the configuration file, and use secrets; see spctl help jobs", minion, name)
			delete(schedule, name)
		}
	}
}

// mayHavePlaintextSecrets reports whether the entry's arguments could contain secrets in clear text. That is true of
// any arguments from Salt's schedule.list, which prints decrypted secrets like ordinary values.
func (e *scheduleEntry) mayHavePlaintextSecrets() bool {
	return e.fromScheduleList && (e.hasTruthy("args") || e.hasTruthy("kwargs"))
}
