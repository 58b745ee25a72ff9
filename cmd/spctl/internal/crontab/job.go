package crontab

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Job is a job as it will stand in a file.
type Job struct {
	Name     string
	File     string // the name of the file it belongs into, without its ending
	Comment  []string
	From     []string // the lines that it was made of
	Schedule string
	DayMatch string
	Timezone string
	Machines []string
	Command  string
	User     string
	Cwd      string
	Env      []Variable
	Every    string
	Splay    string

	about string
}

// merge makes jobs of entries: lines that say the same on several machines become one.
func merge(entries []entry, taken []string) (jobs []Job, notes []Note) {
	index := map[string]int{}
	names := namer{}
	for _, name := range taken {
		names[name] = true
	}
	for i := range entries {
		e := &entries[i]
		key := fmt.Sprintf("%q", []any{e.schedule.text, e.schedule.match, e.zone, e.user, e.command, e.env})
		if at, ok := index[key]; ok {
			j := &jobs[at]
			if slices.Contains(j.Machines, e.source.Machine) {
				notes = append(notes, Note{Source: e.source.Name, Line: e.line, Text: "says the same as " + j.From[0] + ": it is one job now"})
				continue
			}
			j.Machines = append(j.Machines, e.source.Machine)
			j.From = append(j.From, e.place())
			continue
		}
		index[key] = len(jobs)
		jobs = append(jobs, e.job())
	}
	for i := range jobs {
		slices.Sort(jobs[i].Machines)
		jobs[i].Name = names.name(jobs[i].about)
	}
	return jobs, notes
}

func (e *entry) place() string { return fmt.Sprintf("%s:%d", e.source.Name, e.line) }

func (e *entry) job() Job {
	j := Job{
		File: fileOf(e.source), Comment: e.comment, From: []string{e.place()}, Schedule: e.schedule.text, DayMatch: e.schedule.match,
		Timezone: e.zone, Machines: []string{e.source.Machine}, Command: e.command, User: e.user, about: e.about,
	}
	for _, v := range e.env {
		switch {
		case v.Name == "SHELL" && slices.Contains(plainShells, v.Value):
			continue
		case v.Name == "HOME":
			j.Cwd = v.Value // cron begins there
		}
		j.Env = append(j.Env, v)
	}
	slices.SortFunc(j.Env, func(a, b Variable) int { return cmp.Compare(a.Name, b.Name) })
	return j
}

// fileOf names the file for a crontab's jobs: the last part of its path, without endings.
func fileOf(src *Source) string {
	path := cmp.Or(src.Path, src.Name)
	base := path[strings.LastIndexByte(path, '/')+1:]
	base, _, _ = strings.Cut(base, ".")
	return cmp.Or(slug(base), "crontab")
}
