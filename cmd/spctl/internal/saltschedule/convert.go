package saltschedule

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/internal/units"
)

// handledKeys are the keys of a Salt schedule entry that are either converted or irrelevant to Saltpeter.
var handledKeys = []string{
	"function", "args", "kwargs", "seconds", "minutes", "hours", "days", "when", "cron", "once", "once_fmt", "splay",
	"range", "skip_during_range", "maxrunning", "enabled", "name", "jid_include", "metadata", "saved", "return_job",
	"dry_run",
}

// unsupportedKeyNotes holds the note to show for each well-known key that can't be converted.
var unsupportedKeyNotes = map[string]string{
	"run_on_start":         "it also ran when the minion started: use a systemd unit for that",
	"run_after_skip_range": "it also ran after each skipped range",
	"returner":             "results went to a returner; Saltpeter keeps them, and can write them to a search server",
	"return_config":        "results went to a returner; Saltpeter keeps them, and can write them to a search server",
	"return_kwargs":        "results went to a returner; Saltpeter keeps them, and can write them to a search server",
	"until":                "it ended by itself at a date: delete the job then",
	"after":                "it began at a date",
	"run_explicit":         "it ran at fixed times that are not carried over",
}

// convertEntry converts a Salt schedule entry to jobs, one for each schedule that it needs. It adds notes about
// anything that it can't convert.
func (c *converter) convertEntry(e *scheduleEntry) {
	if enabled, ok := e.fields["enabled"].(bool); ok && !enabled {
		c.addNote(e, true, "is disabled")
		return
	}
	command, user, cwd, env, err := e.buildCommand()
	if err != nil {
		c.addNote(e, true, "%v", err)
		return
	}
	times, err := c.schedulesFor(e)
	if err == nil {
		err = validateSchedules(times)
	}
	if err != nil {
		c.addNote(e, true, "%v", err)
		return
	}
	reported := make(map[string]bool)
	for _, key := range slices.Sorted(maps.Keys(e.fields)) {
		if slices.Contains(handledKeys, key) || strings.HasPrefix(key, "_") {
			continue
		}
		text := cmp.Or(unsupportedKeyNotes[key], key+" is not carried over")
		if !reported[text] {
			reported[text] = true
			c.addNote(e, false, "%s", text)
		}
	}
	if maxRunning, ok := toNumber(e.fields["maxrunning"]); ok && maxRunning > 1 {
		c.addNote(e, false, "up to %s could run at the same time; now only one can",
			units.FormatCount(int(maxRunning), "command"))
	}
	for _, t := range times {
		job := crontab.Job{
			Name:     c.reserveJobName(e.name),
			File:     "salt-schedule",
			Origins:  []string{e.src.Name + ": " + e.name},
			Schedule: t.expr,
			DayMatch: t.dayMatch,
			Timezone: e.src.Zone,
			Machines: e.targets,
			Command:  command,
			User:     user,
			Cwd:      cwd,
			Env:      env,
			Every:    t.every,
		}
		if splay := e.splay(t); splay > 0 {
			job.Splay = units.FormatDuration(splay)
		}
		slices.Sort(job.Machines)
		c.jobs = append(c.jobs, job)
	}
}

var invalidNameChars = regexp.MustCompile(`[^\pL\pN._-]+`)

// reserveJobName derives a valid, unused job name from saltName and marks it as used.
func (c *converter) reserveJobName(saltName string) string {
	base := strings.Trim(invalidNameChars.ReplaceAllString(saltName, "-"), "-.")
	if saltpeter.CheckJobName(base) != nil {
		base = "salt-job"
	}
	return crontab.ReserveUniqueName(c.usedNames, base)
}
