package saltschedule

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// override records that something in a Salt file disables, removes or changes schedule entries, possibly those of other
// files. The affected entries are not converted, because the result depends on the order in which Salt merges the
// files, and that order is unknown.
type override struct {
	targets targetSet
	master  bool
	reason  string
	affects func(*scheduleEntry) bool
	// warnOnly keeps the affected entries, and reports the reason as a difference.
	warnOnly bool
}

// addOverride records that the current file disables or changes the entries for which affects returns true, so that
// they are not converted. This applies only to entries whose minions may also be targets of the file.
//
// reason is shown after the file's name, so it must start with a verb, as in "disables it".
func (r *sourceReader) addOverride(reason string, affects func(*scheduleEntry) bool) {
	if r.listed {
		return // a response describes only its own minion
	}
	r.overrides = append(r.overrides, override{
		targets: parseTargets(r.src.Targets), master: r.master, reason: r.src.Name + " " + reason, affects: affects,
	})
}

// addWarning records a warning for the entries for which affects returns true. It takes the same arguments as
// addOverride, but the entries still become jobs.
func (r *sourceReader) addWarning(reason string, affects func(*scheduleEntry) bool) {
	if !r.listed {
		r.addOverride(reason, affects)
		r.overrides[len(r.overrides)-1].warnOnly = true
	}
}

// warnAboutInheritedKeys warns about the keys, such as "splay", that a file sets for the whole schedule rather than for
// one entry. Salt also applies them to the entries of other files, but the import doesn't.
func (r *sourceReader) warnAboutInheritedKeys(schedule map[string]any, hasEntries bool) {
	inherited := inheritedFields(schedule)
	for _, key := range sortedKeys(inherited) {
		if !hasEntries && !r.listed {
			r.noteSkipped("%s: Salt applies it to the entries of other files, but the import doesn't", key)
		}
		r.addWarning("sets "+key+" for the whole schedule"+mergeAdvice+"; this job ignores it",
			func(e *scheduleEntry) bool {
				_, isInherited := e.inherited[key]
				return !e.has(key) || (isInherited && formatValue(e.fields[key]) != formatValue(inherited[key]))
			})
	}
}

// overrideMainFile keeps the entries of Salt's main configuration file from being converted if the current source is
// one of its drop-in files, such as minion.d/x.conf. Salt merges the schedules of drop-in files with each other, and
// the result replaces the main file's schedule.
func (r *sourceReader) overrideMainFile() {
	mainFile, isDropIn := strings.CutSuffix(filepath.Dir(r.src.Name), ".d")
	if isDropIn && r.src.Rendered {
		r.addOverride("replaces this file's whole schedule, so Salt doesn't run it",
			func(e *scheduleEntry) bool { return filepath.Clean(e.src.Name) == mainFile })
	}
}

func entryNameMatcher(name string) func(*scheduleEntry) bool {
	return func(e *scheduleEntry) bool { return e.name == name }
}

// readBlackout checks whether a pillar sets minion_blackout, which makes a minion refuse all but a few allowed
// functions. If so, it keeps the entries with other functions from being converted.
func (r *sourceReader) readBlackout(document map[string]any) {
	if r.src.Rendered || !isTruthy(document["minion_blackout"]) {
		return
	}
	allowed, _ := document["minion_blackout_whitelist"].([]any)
	r.addOverride("sets minion_blackout, so Salt doesn't run it", func(e *scheduleEntry) bool {
		call, _ := e.readCall()
		return call.function != "saltutil.refresh_pillar" && !slices.Contains(allowed, any(call.function))
	})
}

// overrideIfUnusable keeps other entries with e's name from being converted if e is disabled, or lacks a time or a
// function. Salt merges entries of the same name, so e may disable or change them.
func (r *sourceReader) overrideIfUnusable(e *scheduleEntry) {
	switch {
	case e.isDisabled():
		r.addOverride("disables it"+mergeAdvice, entryNameMatcher(e.name))
	case !e.isComplete():
		r.addOverride("defines a part of it"+mergeAdvice, entryNameMatcher(e.name))
	}
}

const mergeAdvice = ", possibly on the same minions: import the merged result, with --minions"

func (e *scheduleEntry) isDisabled() bool {
	return (e.has("enabled") && !isTruthy(e.fields["enabled"])) || isTruthy(e.fields["dry_run"])
}

func (e *scheduleEntry) isComplete() bool {
	hasTime := e.hasInterval() || slices.ContainsFunc([]string{kindCron, kindWhen, kindOnce}, e.has)
	return hasTime && slices.ContainsFunc(functionKeys, e.has)
}

// dropOverriddenEntries returns the entries that can be converted as they are written. It drops those that an override
// affects, or that another file defines differently, and adds a note for each.
func (c *converter) dropOverriddenEntries(entries []*scheduleEntry, overrides []override) (kept []*scheduleEntry) {
	definitions := make(map[string][]*scheduleEntry)
	for _, e := range entries {
		if !e.listed && e.isComplete() && !e.isDisabled() {
			definitions[e.name] = append(definitions[e.name], e)
		}
	}
	for _, e := range entries {
		// Responses are already merged, and disabled or incomplete entries have their own reason.
		if slices.Contains(definitions[e.name], e) {
			if err := e.checkOverrides(overrides, definitions[e.name]); err != nil {
				c.noteLeftOut(e, err)
				continue
			}
		}
		kept = append(kept, e)
	}
	return kept
}

// checkOverrides returns an error if one of the overrides affects the entry, or if the same minions get a different
// entry of the same name. definitions holds all entries with that name. If the targets of two such entries only might
// overlap, it adds a warning instead.
func (e *scheduleEntry) checkOverrides(overrides []override, definitions []*scheduleEntry) error {
	for _, o := range overrides {
		if o.master != e.master || !o.affects(e) || !o.targets.mayOverlap(e.targets) {
			continue
		}
		if !o.warnOnly {
			return errors.New(o.reason)
		}
		if !slices.Contains(e.differences, o.reason) {
			e.addDifference("%s", o.reason)
		}
	}
	for _, other := range definitions {
		if other.master != e.master || !other.targets.mayOverlap(e.targets) || other.mergeKey() == e.mergeKey() {
			continue
		}
		if e.targets.matchesAll() || other.targets.matchesAll() || e.src.Targets == other.src.Targets {
			return fmt.Errorf("%s defines it differently%s", other.src.Name, mergeAdvice)
		}
		e.addDifference("%s defines it differently: a minion that matches both targets ran one merged entry, "+
			"but will run both jobs", other.src.Name)
	}
	return nil
}
