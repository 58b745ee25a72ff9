// Package saltschedule converts the entries of Salt's own scheduler to Saltpeter jobs. [Convert] accepts the `schedule`
// key of a pillar, minion or master configuration, `schedule.present` states, and the output of `schedule.list`. The
// package reads no files and no clock, and starts no goroutines.
//
// Each entry becomes a job that calls the same function with the same arguments, on the same machines and at the same
// times. A note names each difference, and an entry that Salt would not run is left out. The package follows Salt's
// code in salt/utils/schedule.py, even where Salt's manual says otherwise. The tests in integration/salt/schedule
// compare the converted jobs with that code.
package saltschedule

import (
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
)

// Source is the YAML or JSON text of one file that contains Salt schedules.
type Source struct {
	// Name is the name shown in notes.
	Name string
	// Targets is a glob or compound expression that selects the minions. Empty means all minions. It is ignored for the
	// output of salt's schedule.list, which names the minions itself.
	Targets string
	// Zone is the time zone of the schedules. Empty means UTC.
	Zone string
	// Text is the file's content.
	Text []byte
	// Master is true if the schedule belongs to a Salt master. Its functions are then runners, which run on the master.
	Master bool
	// Minion is true if the schedule belongs to minions, even if the file has settings that are typical of a master.
	Minion bool
	// Rendered is true if the text is not a template, as in a configuration file. Its braces are then not Jinja tags.
	Rendered bool
	// SaltFile is true if the file's name shows that it is a pillar, state or configuration file.
	SaltFile bool
	// IsScheduleList is true if the text is known to be the output of schedule.list.
	IsScheduleList bool
	// UnlistedDetails holds the details that schedule.list doesn't show, by minion, if the text is that function's
	// output. They come from each minion's response to [MinionDetailsTemplate].
	UnlistedDetails map[string]UnlistedScheduleDetails
}

// Options holds the conversion settings that can't be derived from the sources.
type Options struct {
	// Today is the current time. It decides which dates have passed. An interval of several days is counted from it.
	Today         time.Time
	ReservedNames []string // job names that are already in use
}

// scheduleEntry is one job in a Salt schedule, with the machines that run it.
type scheduleEntry struct {
	src              *Source
	name             string
	targets          targetSet
	master           bool   // true if the entry belongs to a Salt master
	fromScheduleList bool   // true if the entry comes from the output of schedule.list
	stateID          string // the ID of the Salt state that defines the entry, or empty

	// fields holds the entry's keys, such as "function". It includes the schedule's defaults for all entries.
	fields map[string]any
	// inherited holds the subset of fields that comes from the schedule's defaults.
	inherited map[string]any
	// differences lists how the job differs from the entry. They are reported only if the entry is converted.
	differences []string
	// obstacle is set if something outside the entry keeps Salt from running it, such as a missing function.
	obstacle error
}

func (e *scheduleEntry) has(key string) bool {
	_, ok := e.fields[key]
	return ok
}

// hasTruthy reports whether the entry has the key, with a value that Python treats as true.
func (e *scheduleEntry) hasTruthy(key string) bool { return isTruthy(e.fields[key]) }

// hasFalsy reports whether the entry has the key, with a value that Python treats as false.
func (e *scheduleEntry) hasFalsy(key string) bool { return e.has(key) && !e.hasTruthy(key) }

// isFromState reports whether a schedule.present state defines the entry.
func (e *scheduleEntry) isFromState() bool { return e.stateID != "" }

// addDifference records a warning about one way in which the converted job behaves differently from the Salt
// entry. It is shown only if the entry is converted.
func (e *scheduleEntry) addDifference(format string, args ...any) {
	e.differences = append(e.differences, fmt.Sprintf(format, args...))
}

// converter accumulates the jobs and notes of one call of Convert.
type converter struct {
	Options
	usedNames crontab.UsedNames
	jobs      []crontab.Job
	notes     []crontab.Note
	converted []*scheduleEntry
	counts    jobCountsByWarning
}

// Convert converts Salt schedules to jobs. Identical entries on several minions become one job. It returns an error if
// a source is not valid YAML or JSON.
func Convert(sources []Source, opts Options) ([]crontab.Job, []crontab.Note, error) {
	c := &converter{Options: opts, usedNames: crontab.NewUsedNames(opts.ReservedNames)}

	var entries []*scheduleEntry
	var overrides []entryOverride // Salt settings that disable, remove or change entries
	for _, src := range sources {
		r := sourceReader{src: &src}
		if err := r.read(); err != nil {
			return nil, nil, fmt.Errorf("read %s: %w", src.Name, err)
		}
		entries = append(entries, r.entries...)
		overrides = append(overrides, r.overrides...)
		c.notes = append(c.notes, r.notes...)
	}

	// One file can disable or change the entries of another, so convert only after all files have been read.
	entries = c.dropOverriddenEntries(entries, overrides)
	for _, e := range mergeEntries(entries) {
		if err := c.convertEntry(e); err != nil {
			c.recordSkippedEntry(e, err)
		}
	}
	return c.jobs, slices.Concat(c.notes, c.differenceNotes(), c.counts.notes()), nil
}

// mergeKey returns the key by which entries are merged into one job. Two entries have the same key if they differ only
// in their targets.
func (e *scheduleEntry) mergeKey() string {
	return fmt.Sprintf("%q %q %v %v %s", e.name, e.src.Zone, e.master, e.obstacle, newSortedMap(e.fields))
}

// mergeEntries combines identical entries of several machines into one entry that targets all of them.
func mergeEntries(entries []*scheduleEntry) (merged []*scheduleEntry) {
	index := make(map[string]*scheduleEntry)
	for _, e := range entries {
		key := e.mergeKey()
		if existing := index[key]; existing != nil {
			existing.targets.add(e.targets)
			existing.differences = sortedUnique(slices.Concat(existing.differences, e.differences))
			continue
		}
		// The entries of one schedule share their initial slices.
		e.targets.minions = slices.Clip(e.targets.minions)
		e.targets.expressions = slices.Clip(e.targets.expressions)
		index[key] = e
		merged = append(merged, e)
	}
	return merged
}
