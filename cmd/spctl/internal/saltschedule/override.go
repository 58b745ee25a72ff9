package saltschedule

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// Salt merges the schedules of all files that apply to a minion, so one file can disable or change the entries of
// another. The result depends on the order of the files, which the importer doesn't know. While it reads each file, it
// records such settings as overrides. After the last file, it leaves out the entries that the overrides affect.

// mergeAdvice is appended to messages about one schedule file overriding another. It tells the user how to import the
// merged schedule, which is what Salt really runs.
const mergeAdvice = ", possibly on the same minions: import the merged result, with --minions"

// entryOverride is a Salt setting that disables, removes or changes schedule entries, possibly in other files. The
// importer leaves out the affected entries, unless warnOnly is set.
type entryOverride struct {
	targets targetSet                 // the minions that the file applies to
	master  bool                      // true if the file belongs to a Salt master
	reason  string                    // the explanation for the user
	affects func(*scheduleEntry) bool // selects the affected entries
	// warnOnly is true if the affected entries are still imported, with reason as a warning.
	warnOnly bool
}

// excludeAffectedEntries keeps some schedule entries out of the import, because the current file disables or changes
// them. An entry is excluded if affects(entry) is true and the entry may run on one of the file's minions.
//
// The reason is shown after the file's name, so it must start with a verb, as in "disables it".
func (r *sourceReader) excludeAffectedEntries(reason string, affects func(*scheduleEntry) bool) {
	r.recordOverride(entryOverride{reason: reason, affects: affects})
}

// addWarningForEntries attaches the given reason as a warning to each entry for which the affects function returns
// true. The entries are still imported.
func (r *sourceReader) addWarningForEntries(reason string, affects func(*scheduleEntry) bool) {
	r.recordOverride(entryOverride{reason: reason, affects: affects, warnOnly: true})
}

// recordOverride adds an override from the current file to r.overrides. It first fills in the file's name and the
// minions that the file applies to.
func (r *sourceReader) recordOverride(o entryOverride) {
	if r.fromScheduleList {
		return // a minion's response to schedule.list can't affect other sources
	}
	o.targets = parseTargets(r.src.Targets)
	o.master = r.master
	o.reason = r.src.Name + " " + o.reason
	r.overrides = append(r.overrides, o)
}

// warnAboutInheritedKeys warns if a file sets a default, such as "splay", for the whole schedule. Salt applies the
// default to the entries of all files. The import applies it only within this file.
func (r *sourceReader) warnAboutInheritedKeys(schedule map[string]any, hasEntries bool) {
	defaults := inheritedFields(schedule)
	for _, key := range sortedKeys(defaults) {
		if !hasEntries && !r.fromScheduleList {
			r.addSkipNote("%s: Salt applies it to the entries of other files, but the import doesn't", key)
		}

		// The default matters to an entry that lacks the key, or that inherits a different value in its own file.
		affects := func(e *scheduleEntry) bool {
			if !e.has(key) {
				return true
			}
			_, fromOwnFileDefault := e.inherited[key]
			return fromOwnFileDefault && formatValue(e.fields[key]) != formatValue(defaults[key])
		}
		r.addWarningForEntries("sets "+key+" for the whole schedule"+mergeAdvice+"; this job ignores it", affects)
	}
}

// excludeMainFileIfDropIn checks whether the current file is a drop-in file, such as minion.d/x.conf. If so, it
// excludes the entries of the main file ("minion") from the import. Salt ignores those entries, because a drop-in's
// schedule replaces the main schedule.
func (r *sourceReader) excludeMainFileIfDropIn() {
	mainFile, isDropIn := strings.CutSuffix(filepath.Dir(r.src.Name), ".d")
	if isDropIn && r.isConfigFile() {
		r.excludeAffectedEntries("replaces this file's whole schedule, so Salt doesn't run it",
			func(e *scheduleEntry) bool { return filepath.Clean(e.src.Name) == mainFile })
	}
}

// anyEntry selects every entry, for an override that affects the whole schedule.
func anyEntry(*scheduleEntry) bool { return true }

// entryNameMatcher returns a function that selects the entries with the given name.
func entryNameMatcher(name string) func(*scheduleEntry) bool {
	return func(e *scheduleEntry) bool { return e.name == name }
}

// readMinionBlackout reads Salt's minion_blackout pillar setting, which lets a minion call only a few allowed
// functions. If the setting is on, a schedule entry that calls any other function is not imported.
func (r *sourceReader) readMinionBlackout(document map[string]any) {
	if r.isConfigFile() || !isTruthy(document["minion_blackout"]) {
		return
	}
	allowed, _ := document["minion_blackout_whitelist"].([]any)
	r.excludeAffectedEntries("sets minion_blackout, so Salt doesn't run it", func(e *scheduleEntry) bool {
		call, _ := e.readFunctionCall()
		// Salt always allows a pillar refresh, which is the way to end a blackout.
		isAllowed := call.function == "saltutil.refresh_pillar" || slices.Contains(allowed, any(call.function))
		return !isAllowed
	})
}

// excludeNameIfUnrunnable excludes all entries with e's name from the import if e is disabled or incomplete. Salt
// merges entries that share a name, so the purpose of e may be to disable or modify an entry in another file.
func (r *sourceReader) excludeNameIfUnrunnable(e *scheduleEntry) {
	switch {
	case e.isDisabled():
		r.excludeAffectedEntries("disables it"+mergeAdvice, entryNameMatcher(e.name))
	case !e.hasTimeAndFunction():
		r.excludeAffectedEntries("defines a part of it"+mergeAdvice, entryNameMatcher(e.name))
	}
}

func (e *scheduleEntry) isDisabled() bool {
	return e.hasFalsy("enabled") || e.hasTruthy("dry_run")
}

func (e *scheduleEntry) hasTimeAndFunction() bool {
	hasTime := e.hasInterval() || slices.ContainsFunc([]string{kindCron, kindWhen, kindOnce}, e.has)
	return hasTime && slices.ContainsFunc(functionKeys, e.has)
}

// dropOverriddenEntries drops each entry that is disabled, changed or redefined elsewhere, and adds a note about it. It
// returns the remaining entries.
func (c *converter) dropOverriddenEntries(entries []*scheduleEntry, overrides []entryOverride) (kept []*scheduleEntry) {
	// Group the complete, enabled entries by name. The others need no check: Salt has already merged the entries from
	// schedule.list, and a disabled or incomplete entry is rejected later.
	definitions := make(map[string][]*scheduleEntry)
	for _, e := range entries {
		if !e.fromScheduleList && e.hasTimeAndFunction() && !e.isDisabled() {
			definitions[e.name] = append(definitions[e.name], e)
		}
	}

	for _, e := range entries {
		needsCheck := slices.Contains(definitions[e.name], e)
		if !needsCheck {
			kept = append(kept, e)
			continue
		}
		err := e.applyOverrides(overrides)
		if err == nil {
			err = e.checkOtherDefinitions(definitions[e.name])
		}
		if err != nil {
			c.recordSkippedEntry(e, err)
			continue
		}
		kept = append(kept, e)
	}
	return kept
}

// applyOverrides applies the overrides that affect the entry. If an override excludes the entry from the import, it
// returns an error. If an override is only a warning, it adds the warning to e.differences.
func (e *scheduleEntry) applyOverrides(overrides []entryOverride) error {
	for _, o := range overrides {
		applies := o.master == e.master && o.affects(e) && o.targets.mayOverlap(e.targets)
		if !applies {
			continue
		}
		if !o.warnOnly {
			return errors.New(o.reason)
		}
		if !slices.Contains(e.differences, o.reason) {
			e.addDifference("%s", o.reason)
		}
	}
	return nil
}

// checkOtherDefinitions returns an error if e conflicts with another entry of the same name. Two entries conflict if
// they differ and apply to the same minion. If a conflict is possible but not certain, the method only adds a warning
// to e.
//
// The definitions argument holds all entries with that name, including e.
func (e *scheduleEntry) checkOtherDefinitions(definitions []*scheduleEntry) error {
	for _, other := range definitions {
		mayShareMinion := other.master == e.master && other.targets.mayOverlap(e.targets)
		// Equal merge keys mean that the entries differ only in their targets.
		if !mayShareMinion || other.mergeKey() == e.mergeKey() {
			continue
		}
		sharesMinion := e.targets.matchesAll() || other.targets.matchesAll() || e.src.Targets == other.src.Targets
		if sharesMinion {
			return fmt.Errorf("%s defines it differently%s", other.src.Name, mergeAdvice)
		}
		e.addDifference("%s defines it differently: a minion that matches both targets ran one merged entry, "+
			"but will run both jobs", other.src.Name)
	}
	return nil
}
