package crontab

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/plain"
)

// Job is a converted job, ready to be written to a configuration file. Most fields hold the job setting of the same
// name.
type Job struct {
	Name        string
	File        string // name of the output file, without an extension
	Description string
	Comment     []string // comment lines to write above the job
	Origins     []string // positions of the source lines, such as "/etc/crontab:3"
	Schedule    string
	DayMatch    string
	Timezone    string
	Machines    []string // the job's targets
	Command     string
	User        string
	Cwd         string
	Env         []Variable
	Every       string
	Splay       string
	Except      string
	Overlap     string
	Timeout     string // empty means no limit
	Function    string // a Salt function call to run instead of Command
	// TargetType is the job's target_type. Empty means a glob if Machines has one item, and otherwise a list.
	TargetType string

	originalCommand string // the command as written in the crontab, used to name the job
}

// mergeEntries converts crontab entries to jobs. Identical entries on several machines become one job. No job gets a
// name that is in reservedNames.
func mergeEntries(entries []cronEntry, reservedNames []string) (jobs []Job, notes []Note) {
	jobIndexByKey := map[string]int{}
	for i := range entries {
		e := &entries[i]
		// Entries are identical if they agree in these values.
		key := fmt.Sprintf("%q", []any{e.schedule.expr, e.schedule.dayMatch, e.zone, e.user, e.command, e.env})
		jobIndex, found := jobIndexByKey[key]
		if !found {
			jobIndexByKey[key] = len(jobs)
			jobs = append(jobs, e.toJob())
			continue
		}

		job := &jobs[jobIndex]
		if slices.Contains(job.Machines, e.source.Machine) {
			notes = append(notes, Note{
				Source: e.source.Name,
				Line:   e.line,
				Text:   "is identical to " + job.Origins[0] + "; merged into one job",
			})
			continue
		}
		job.Machines = append(job.Machines, e.source.Machine)
		job.Origins = append(job.Origins, e.position())
	}

	names := usedJobNames{}
	for _, name := range reservedNames {
		names[name] = true
	}
	for i := range jobs {
		job := &jobs[i]
		slices.Sort(job.Machines)
		isGlob := strings.ContainsAny(job.Machines[0], "*?[")
		if len(job.Machines) > 1 || isGlob {
			// As under cron, a machine that is still running the job must not hold up the others.
			job.Overlap = saltpeter.OverlapMachine
		}
		job.Name = names.reserveNameFor(job.originalCommand)
	}
	return jobs, notes
}

func (e *cronEntry) position() string { return fmt.Sprintf("%s:%d", e.source.Name, e.line) }

func (e *cronEntry) toJob() Job {
	j := Job{
		File:            outputFileName(e.source),
		Comment:         e.comment,
		Origins:         []string{e.position()},
		Schedule:        e.schedule.expr,
		DayMatch:        e.schedule.dayMatch,
		Timezone:        e.zone,
		Machines:        []string{e.source.Machine},
		Command:         e.command,
		User:            e.user,
		originalCommand: e.originalCommand,
	}
	if isUsableAsDescription(e.comment) {
		j.Description = plain.MultiLine(strings.Join(e.comment, "\n"))
		j.Comment = nil
	}

	for _, v := range e.env {
		switch {
		case v.Name == "SHELL" && slices.Contains(defaultShells, v.Value):
			continue // Saltpeter uses /bin/sh anyway
		case v.Name == "HOME":
			j.Cwd = v.Value // cron starts commands in $HOME
		}
		j.Env = append(j.Env, v)
	}
	slices.SortFunc(j.Env, func(a, b Variable) int { return cmp.Compare(a.Name, b.Name) })
	return j
}

// maxDescriptionLines is the most lines that a crontab comment can have and still become a job's description. A longer
// comment is usually the file's header.
const maxDescriptionLines = 3

// isUsableAsDescription reports whether the comment above a crontab line is suitable as the job's description.
func isUsableAsDescription(comment []string) bool {
	if len(comment) > maxDescriptionLines {
		return false
	}
	// An assignment may be a commented-out password, and every user can see descriptions.
	return !slices.ContainsFunc(comment, assignmentPattern.MatchString)
}

// assignmentPattern matches text such as "NAME=" or "--option=". It doesn't match a parameter in a URL.
var assignmentPattern = regexp.MustCompile(`(^|\s)[\w"'-]+\s*=`)

// outputFileName returns the name of the file for a crontab's jobs. It is the base name of the crontab's path, without
// extensions.
func outputFileName(src *Source) string {
	path := cmp.Or(src.Path, src.Name)
	base := path[strings.LastIndexByte(path, '/')+1:]
	base, _, _ = strings.Cut(base, ".")
	return cmp.Or(slugify(base), "crontab")
}
