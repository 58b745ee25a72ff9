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

// known are the keys whose meaning is carried over, or that mean nothing here.
var known = []string{
	"function", "args", "kwargs", "seconds", "minutes", "hours", "days", "when", "cron", "once", "once_fmt", "splay", "range", "skip_during_range", "maxrunning", "enabled",
	"name", "jid_include", "metadata", "saved", "return_job", "dry_run",
}

// otherwise says what to do about the rest.
var otherwise = map[string]string{
	"run_on_start":         "it also ran when the minion started: use a systemd unit for that",
	"run_after_skip_range": "it also ran after each skipped range",
	"returner":             "results went to a returner; Saltpeter keeps them, and can write them to a search server",
	"return_config":        "results went to a returner; Saltpeter keeps them, and can write them to a search server",
	"return_kwargs":        "results went to a returner; Saltpeter keeps them, and can write them to a search server",
	"until":                "it ended by itself at a date: delete the job then",
	"after":                "it began at a date",
	"run_explicit":         "it ran at fixed times that are not carried over",
}

// convert makes the jobs of one entry.
func (c *converter) convert(e *entry) {
	if on, ok := e.fields["enabled"].(bool); ok && !on {
		c.note(e, true, "is disabled")
		return
	}
	command, user, cwd, env, err := e.command()
	if err != nil {
		c.note(e, true, "%v", err)
		return
	}
	times, err := c.times(e)
	if err == nil {
		err = checkTimes(times)
	}
	if err != nil {
		c.note(e, true, "%v", err)
		return
	}
	told := make(map[string]bool)
	for _, key := range slices.Sorted(maps.Keys(e.fields)) {
		if slices.Contains(known, key) || strings.HasPrefix(key, "_") {
			continue
		}
		text := cmp.Or(otherwise[key], key+" is not carried over")
		if !told[text] {
			told[text] = true
			c.note(e, false, "%s", text)
		}
	}
	if most, ok := number(e.fields["maxrunning"]); ok && most > 1 {
		c.note(e, false, "up to %s could run at the same time; now only one can", units.Count(int(most), "command"))
	}
	for _, t := range times {
		j := crontab.Job{
			Name: c.name(e.name), File: "salt-schedule", From: []string{e.src.Name + ": " + e.name}, Schedule: t.expr, DayMatch: t.match, Timezone: e.src.Zone, Machines: e.targets,
			Command: command, User: user, Cwd: cwd, Env: env, Every: t.every,
		}
		if splay := e.splay(t); splay > 0 {
			j.Splay = units.ShowDuration(splay)
		}
		slices.Sort(j.Machines)
		c.jobs = append(c.jobs, j)
	}
}

var notInNames = regexp.MustCompile(`[^\pL\pN._-]+`)

// name makes a name that a job may have, and that none has.
func (c *converter) name(of string) string {
	base := strings.Trim(notInNames.ReplaceAllString(of, "-"), "-.")
	if saltpeter.CheckJobName(base) != nil {
		base = "salt-job"
	}
	return crontab.Unique(c.names, base)
}
