// Package saltschedule makes Saltpeter's jobs of what Salt's own scheduler runs: the key `schedule` of pillars, minions and masters, and what
// `schedule.list` answers. It is pure: no files, no clock.
//
// What Salt would run becomes a job that runs the same function on the same machines, at the same times or the nearest that a schedule can say. What
// can't be carried over is named.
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

// Source is one text with schedules.
type Source struct {
	Name    string // as it is shown
	Targets string // where its jobs run; empty = all minions. What schedule.list says has the minions' names
	Zone    string // in which its times are meant; empty = UTC
	Text    []byte
	Master  bool // it is a master's: its functions are runners
}

// Options are what the texts can't say themselves.
type Options struct {
	Today time.Time // from which a number of days is counted
	Taken []string  // names that the jobs must not have
}

// entry is a job of Salt's scheduler on some machines.
type entry struct {
	src     *Source
	name    string
	targets []string
	fields  map[string]any
}

// converter gathers jobs and notes.
type converter struct {
	Options
	names map[string]bool
	jobs  []crontab.Job
	notes []crontab.Note
}

// Convert makes jobs. Equal ones of several minions become one.
func Convert(sources []Source, o Options) ([]crontab.Job, []crontab.Note) {
	c := &converter{Options: o, names: make(map[string]bool)}
	for _, name := range o.Taken {
		c.names[name] = true
	}
	var entries []*entry
	for i := range sources {
		entries = append(entries, c.read(&sources[i])...)
	}
	for _, e := range merge(entries) {
		c.convert(e)
	}
	return c.jobs, c.notes
}

func (c *converter) note(e *entry, left bool, format string, args ...any) {
	c.notes = append(c.notes, crontab.Note{Source: e.src.Name, Left: left, Text: e.name + ": " + fmt.Sprintf(format, args...)})
}

// read finds the jobs of a text.
func (c *converter) read(src *Source) (list []*entry) {
	left := func(format string, args ...any) {
		c.notes = append(c.notes, crontab.Note{Source: src.Name, Left: true, Text: fmt.Sprintf(format, args...)})
	}
	if bytes.Contains(src.Text, []byte("{%")) || bytes.Contains(src.Text, []byte("{{")) {
		left("is a template: import the rendered result, with salt MINION schedule.list --out=json, or --minions")
		return nil
	}
	var top map[string]any
	if err := yaml.Unmarshal(src.Text, &top); err != nil {
		left("%v", err)
		return nil
	}
	take := func(targets string, found map[string]any) {
		if on, ok := found["enabled"].(bool); ok && !on {
			left("%s: the whole schedule is disabled", targets)
			return
		}
		list = append(list, jobsOf(src, targets, found)...)
	}
	if found, ok := schedules(top); ok {
		take(cmp.Or(src.Targets, "*"), found)
		return list
	}
	for _, minion := range slices.Sorted(maps.Keys(top)) {
		found, ok := answered(top[minion])
		if !ok {
			if _, state := top[minion].(map[string]any); state {
				left("%s: has no schedule; for a state, import its result: salt MINION schedule.list --out=json", minion)
				continue
			}
			left("%s: has no schedule: %.80v", minion, top[minion])
			continue
		}
		take(minion, found)
	}
	if len(top) == 0 {
		left("has no schedule")
	}
	return list
}

// schedules gives the jobs of a mapping: below its key schedule, or as it is.
func schedules(m map[string]any) (map[string]any, bool) {
	if in, ok := m["schedule"].(map[string]any); ok {
		return in, true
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

// answered reads what schedule.list says for one minion: a mapping, or YAML in a text.
func answered(v any) (map[string]any, bool) {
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
	if in, there := m["schedule"]; there && (in == nil || len(m) == 1) {
		m, _ = in.(map[string]any)
		return m, true
	}
	for _, v := range m {
		if _, job := v.(map[string]any); job {
			return schedules(m)
		}
	}
	return nil, true // the minion has none
}

// jobsOf lists jobs by name, without those that Salt has for itself.
func jobsOf(src *Source, targets string, found map[string]any) (list []*entry) {
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if fields, ok := found[name].(map[string]any); ok && !strings.HasPrefix(name, "__") {
			list = append(list, &entry{src: src, name: name, targets: []string{targets}, fields: fields})
		}
	}
	return list
}

// merge makes one entry of those that say the same on several machines.
func merge(entries []*entry) (out []*entry) {
	index := make(map[string]*entry)
	for _, e := range entries {
		told, err := json.Marshal(e.fields)
		if err != nil { // a mapping whose keys are no texts
			told = fmt.Appendf(nil, "%v", e.fields)
		}
		key := fmt.Sprintf("%s %s %v %s", e.name, e.src.Zone, e.src.Master, told)
		if known := index[key]; known != nil {
			if !slices.Contains(known.targets, e.targets[0]) {
				known.targets = append(known.targets, e.targets[0])
			}
			continue
		}
		index[key] = e
		out = append(out, e)
	}
	return out
}
