// Package saltschedule converts the entries of Salt's own scheduler to Saltpeter jobs. [Convert] accepts the `schedule`
// key of a pillar, minion or master configuration, and the output of `schedule.list`. The package reads no files and no
// clock, and starts no goroutines.
//
// Each entry becomes a job that runs the same function on the same machines. It runs at the same times, or at the
// closest times that a Saltpeter schedule can express. Anything that can't be converted is reported in a note.
package saltschedule

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
)

// Source is one YAML or JSON document that contains Salt schedules.
type Source struct {
	Name string // the name shown in notes
	// Targets selects the minions that run the jobs. Empty means all minions. It is ignored for the output of
	// schedule.list, which names the minions itself.
	Targets string
	Zone    string // time zone of the schedules; empty means UTC
	Text    []byte
	Master  bool // the schedule belongs to a Salt master, so its functions are runners
}

// Options holds the conversion settings that can't be derived from the sources.
type Options struct {
	Today         time.Time // start date for intervals of several days
	ReservedNames []string  // job names that are already in use
}

// scheduleEntry is one job in a Salt schedule, with the machines that run it.
type scheduleEntry struct {
	src     *Source
	name    string
	targets []string
	fields  map[string]any
}

// converter accumulates the jobs and notes of one call of Convert.
type converter struct {
	Options
	usedNames map[string]bool
	jobs      []crontab.Job
	notes     []crontab.Note
}

// Convert converts Salt schedules to jobs. Identical entries on several minions become one job.
func Convert(sources []Source, opts Options) ([]crontab.Job, []crontab.Note) {
	c := &converter{Options: opts, usedNames: make(map[string]bool)}
	for _, name := range opts.ReservedNames {
		c.usedNames[name] = true
	}
	var entries []*scheduleEntry
	for i := range sources {
		entries = append(entries, c.readSource(&sources[i])...)
	}
	for _, e := range mergeEntries(entries) {
		c.convertEntry(e)
	}
	return c.jobs, c.notes
}

func (c *converter) addNote(e *scheduleEntry, skipped bool, format string, args ...any) {
	c.notes = append(c.notes, crontab.Note{
		Source: e.src.Name, Skipped: skipped, Text: e.name + ": " + fmt.Sprintf(format, args...),
	})
}

// readSource parses src and returns its schedule entries. It adds a note for each part that it skips.
func (c *converter) readSource(src *Source) (entries []*scheduleEntry) {
	noteSkipped := func(format string, args ...any) {
		c.notes = append(c.notes, crontab.Note{Source: src.Name, Skipped: true, Text: fmt.Sprintf(format, args...)})
	}
	if bytes.Contains(src.Text, []byte("{%")) || bytes.Contains(src.Text, []byte("{{")) {
		noteSkipped(
			"is a template: import the rendered result, with salt MINION schedule.list --out=json, or --minions")
		return nil
	}
	var document map[string]any
	if err := yaml.Unmarshal(src.Text, &document); err != nil {
		noteSkipped("%v", err)
		return nil
	}
	addSchedule := func(targets string, schedule map[string]any) {
		if enabled, ok := schedule["enabled"].(bool); ok && !enabled {
			noteSkipped("%s: the whole schedule is disabled", targets)
			return
		}
		entries = append(entries, scheduleEntries(src, targets, schedule)...)
	}
	if schedule, ok := findSchedule(document); ok {
		addSchedule(cmp.Or(src.Targets, "*"), schedule)
		return entries
	}
	for _, minion := range slices.Sorted(maps.Keys(document)) {
		schedule, ok := parseScheduleListResponse(document[minion])
		if !ok {
			if _, isState := document[minion].(map[string]any); isState {
				noteSkipped("%s: has no schedule; for a state, import its result: salt MINION schedule.list --out=json",
					minion)
				continue
			}
			noteSkipped("%s: has no schedule: %.80v", minion, document[minion])
			continue
		}
		addSchedule(minion, schedule)
	}
	if len(document) == 0 {
		noteSkipped("has no schedule")
	}
	return entries
}

// findSchedule returns the Salt schedule in a YAML map: the value of its "schedule" key, or else the map itself if it
// contains jobs. It returns false if there is no schedule.
func findSchedule(m map[string]any) (map[string]any, bool) {
	if inner, ok := m["schedule"].(map[string]any); ok {
		return inner, true
	}
	for _, v := range m {
		if job, ok := v.(map[string]any); ok {
			if _, ok := job["function"]; ok {
				return m, true
			}
		}
	}
	return nil, false
}

// parseScheduleListResponse returns the schedule in one minion's response to schedule.list. The response is either a
// map or a string that contains YAML.
func parseScheduleListResponse(v any) (map[string]any, bool) {
	if text, ok := v.(string); ok {
		var m map[string]any
		if yaml.Unmarshal([]byte(text), &m) != nil {
			return nil, false
		}
		v = m
	}
	m, ok := v.(map[string]any)
	if !ok {
		return nil, false
	}
	if inner, hasKey := m["schedule"]; hasKey && (inner == nil || len(m) == 1) {
		m, _ = inner.(map[string]any)
		return m, true
	}
	for _, v := range m {
		if _, isJob := v.(map[string]any); isJob {
			return findSchedule(m)
		}
	}
	return nil, true // the minion's schedule is empty
}

// scheduleEntries returns the entries of a schedule, sorted by name. It omits Salt's internal jobs, whose names begin
// with "__".
func scheduleEntries(src *Source, targets string, schedule map[string]any) (entries []*scheduleEntry) {
	for _, name := range slices.Sorted(maps.Keys(schedule)) {
		if fields, ok := schedule[name].(map[string]any); ok && !strings.HasPrefix(name, "__") {
			entries = append(entries, &scheduleEntry{src: src, name: name, targets: []string{targets}, fields: fields})
		}
	}
	return entries
}

// mergeEntries combines identical entries of several machines into one entry that targets all of them.
func mergeEntries(entries []*scheduleEntry) (merged []*scheduleEntry) {
	index := make(map[string]*scheduleEntry)
	for _, e := range entries {
		encoded, err := json.Marshal(e.fields)
		if err != nil { // the entry has a map with non-string keys
			encoded = fmt.Appendf(nil, "%v", e.fields)
		}
		key := fmt.Sprintf("%s %s %v %s", e.name, e.src.Zone, e.src.Master, encoded)
		if existing := index[key]; existing != nil {
			if !slices.Contains(existing.targets, e.targets[0]) {
				existing.targets = append(existing.targets, e.targets[0])
			}
			continue
		}
		index[key] = e
		merged = append(merged, e)
	}
	return merged
}
