package crontab

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/script"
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
	// MoreSchedules makes the schedule a list.
	MoreSchedules []string
	DayMatch      string
	Timezone      string
	Machines      []string // the job's targets
	Command       string
	User          string
	Cwd           string
	Env           []Variable
	Every         string
	Splay         string
	Except        string
	Overlap       string
	Timeout       string // empty means no limit
	Function      string // a Salt function call to run instead of Command
	// TargetType is the job's target_type. Empty means a glob if Machines has one item, and otherwise a list.
	TargetType string

	entry *cronEntry // the job's first crontab line; nil if the job is not from a crontab
}

// mergeEntries converts crontab entries to jobs. Identical entries on several machines become one job. No job gets a
// name that is in reservedNames.
func mergeEntries(entries []cronEntry, reservedNames []string) (jobs []Job, notes []Note) {
	jobIndexByKey := map[string]int{}
	isOnMachine := map[[2]string]bool{} // by key and machine
	for i := range entries {
		e := &entries[i]
		// Entries are identical if they agree in these values.
		key := fmt.Sprintf("%q", []any{e.schedule.expr, e.schedule.dayMatch, e.zone, e.user, e.command, e.env})
		jobIndex, found := jobIndexByKey[key]
		isRepeat := isOnMachine[[2]string{key, e.source.Machine}]
		isOnMachine[[2]string{key, e.source.Machine}] = true
		if !found {
			jobIndexByKey[key] = len(jobs)
			jobs = append(jobs, e.toJob())
			continue
		}

		job := &jobs[jobIndex]
		if isRepeat {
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

	names := NewUsedNames(reservedNames)
	var named []Job
	for _, job := range jobs {
		slices.Sort(job.Machines)
		isGlob := strings.ContainsAny(job.Machines[0], "*?[")
		if len(job.Machines) > 1 || isGlob {
			// As under cron, a machine that is still running the job must not hold up the others.
			job.Overlap = model.OverlapMachine
		}
		for _, part := range job.SplitByMachines() {
			if job.Name != "" {
				part.Name = names.Reserve(job.Name)
			} else {
				part.Name = names.reserveNameFor(job.entry.originalCommand, job.entry.env)
			}
			named = append(named, part)
		}
	}
	return named, notes
}

// maxMachineListBytes keeps a job within its size limit, which counts the list of machines twice.
const maxMachineListBytes = 80 << 10

// SplitByMachines returns as many copies of the job as its list of machines needs, each with a part of the list.
func (j *Job) SplitByMachines() (parts []Job) {
	size := maxMachineListBytes
	for _, machine := range j.Machines {
		if size >= maxMachineListBytes {
			parts = append(parts, *j)
			parts[len(parts)-1].Machines = nil
			size = 0
		}
		last := &parts[len(parts)-1]
		last.Machines = append(last.Machines, machine)
		size += len(machine) + len(`"",`)
	}
	for i := range parts {
		if len(parts) > 1 {
			note := fmt.Sprintf("part %d of %d, because one job can't list so many machines", i+1, len(parts))
			parts[i].Comment = append(slices.Clip(j.Comment), note)
		}
	}
	return parts
}

func (e *cronEntry) position() string { return fmt.Sprintf("%s:%d", e.source.Name, e.line) }

func (e *cronEntry) toJob() Job {
	j := Job{
		Name:     e.identifier,
		File:     outputFileName(e.source),
		Origins:  []string{e.position()},
		Schedule: e.schedule.expr,
		DayMatch: e.schedule.dayMatch,
		Timezone: e.zone,
		Machines: []string{e.source.Machine},
		User:     e.user,
		entry:    e,
	}

	// A comment above a commented-out line describes this job only if that line has the same name.
	var description []string
	words := jobNameWordsFromCommand(e.originalCommand, nil)
	for _, line := range e.comment {
		if line.disabledJob == nil || slices.Equal(line.disabledJob, words) {
			description = append(description, line.text)
		} else {
			j.Comment = append(j.Comment, line.text)
		}
	}
	if isUsableAsDescription(description, e.originalCommand) {
		j.Description = strings.Join(description, "\n")
	} else {
		j.Comment = append(j.Comment, description...)
	}

	isDefined := func(name string) bool {
		_, found := lookUpVariable(e.env, name)
		return found
	}
	var exports strings.Builder
	for _, v := range e.env {
		switch {
		case v.Name == "SHELL" && slices.Contains(defaultShells, v.Value):
			continue // Saltpeter uses /bin/sh anyway
		case v.Name == "HOME":
			j.Cwd = v.Value // cron starts commands in $HOME
		}
		// The configuration refuses a value such as $HOME/bin in env. Cron passes it on as it is written.
		if script.IsMisreadInEnv(v.Name, v.Value, isDefined) && syntax.ValidName(v.Name) {
			fmt.Fprintf(&exports, "export %s=%s; ", v.Name, plain.ShellQuote(v.Value))
		} else {
			j.Env = append(j.Env, v)
		}
	}
	j.Command = exports.String() + e.command
	return j
}

// maxDescriptionLines is the most lines that a crontab comment can have and still become a job's description. A longer
// comment is usually the file's header.
const maxDescriptionLines = 3

// isUsableAsDescription reports whether the comment above a crontab line is suitable as the job's description.
func isUsableAsDescription(comment []string, command string) bool {
	if len(comment) > maxDescriptionLines {
		return false
	}
	// A command or an assignment may have a password, and descriptions go into notifications.
	return !slices.ContainsFunc(comment, func(line string) bool {
		hasCommand := strings.Contains(command, " ") && strings.Contains(line, command)
		return hasCommand || commandPattern.MatchString(line) || script.MayContainSecret(line)
	})
}

// commandPattern matches "NAME=", an option, or a path at the start of a line. It doesn't match a parameter in a URL.
var commandPattern = regexp.MustCompile(`(^|\s)([\w"'-]+\s*=|--?[A-Za-z])|^\.?/`)

// outputFileName returns the name of the file for a crontab's jobs. It is the base name of the crontab's path, without
// extensions.
func outputFileName(src *Source) string {
	path := cmp.Or(src.Path, src.Name)
	base := path[strings.LastIndexByte(path, '/')+1:]
	base, _, _ = strings.Cut(base, ".")
	return cmp.Or(slugify(base), "crontab")
}
