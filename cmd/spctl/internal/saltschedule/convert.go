package saltschedule

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// handledKeys are the keys of a Salt schedule entry that are either converted or irrelevant to Saltpeter.
var handledKeys = []string{
	"function", "func", "fun", "args", "kwargs", "seconds", "minutes", "hours", "days", "when", "cron", "once",
	"once_fmt", "splay", "range", "skip_during_range", "skip_function", "after", "until", "maxrunning", "enabled",
	"name", "jid_include", "metadata", "return_job", "description",
}

const returnerNote = "results went to a returner; Saltpeter keeps them, and can write them to a search server"

// unsupportedKeyNotes holds a warning for each Salt schedule key that the import can't convert.
var unsupportedKeyNotes = map[string]string{
	"run_on_start":         "it also ran when the minion started: use a systemd unit for that",
	"run_after_skip_range": "it also ran after each skipped range; the job doesn't",
	"run_explicit":         "it also ran at the times in run_explicit; the job doesn't",
	"returner":             returnerNote,
	"return_config":        returnerNote,
	"return_kwargs":        returnerNote,
}

// convertEntry converts a Salt schedule entry to a job, and records how the job behaves differently. The entry becomes
// several jobs if one list of schedules can't express all its times. After an error, c is unchanged.
func (c *converter) convertEntry(e *scheduleEntry) error {
	if err := e.checkEnabled(); err != nil {
		return err
	}
	if e.obstacle != nil { // something outside the entry keeps Salt from running it
		return e.obstacle
	}
	if err := e.checkNotEncrypted(); err != nil {
		return err
	}

	// Work out what to run, and when.
	job, err := e.buildCommand()
	if err != nil {
		return err
	}
	if appliesStates(job) {
		job.Timeout = stateJobTimeout
	}
	plan, err := e.translateStartTimes(c.Today)
	if err != nil {
		return err
	}
	schedules, err := plan.toJobSchedules()
	if err != nil {
		return err
	}
	lists := groupSchedules(schedules)
	jobCount := c.addJobs(e, job, plan, lists)

	e.warnIfNotLinux(cmp.Or(job.Command, job.Function))
	e.warnAboutSecrets()
	e.warnAboutChangedArguments(job)
	e.warnAboutUnsupportedKeys()
	e.warnAboutConcurrentRuns(len(lists))
	c.converted = append(c.converted, e)
	c.counts.add(e, job, plan, jobCount)
	return nil
}

// maxSchedulesInList is the most entries that a job's schedule can have.
const maxSchedulesInList = 20

// groupSchedules puts the schedules into as few lists as possible. Those in a list differ only in their expressions.
func groupSchedules(schedules []jobSchedule) (lists [][]jobSchedule) {
	lastList := map[jobSchedule]int{} // by the options, without an expression
	for _, s := range schedules {
		options := s
		options.expr = ""
		if i, ok := lastList[options]; !ok || len(lists[i]) == maxSchedulesInList {
			lastList[options] = len(lists)
			lists = append(lists, nil)
		}
		lists[lastList[options]] = append(lists[lastList[options]], s)
	}
	return lists
}

// addJobs adds a copy of the given job for each list of schedules, and returns how many jobs it has added. The caller
// must already have set what the job runs.
func (c *converter) addJobs(e *scheduleEntry, job crontab.Job, plan *startPlan, lists [][]jobSchedule) (count int) {
	job.File = "salt-schedule"
	job.Origins = []string{e.src.Name + ": " + e.name}
	job.Description = e.findDescription()
	job.Timezone = e.src.Zone
	job.Machines, job.TargetType = e.targets.toJobTargets()
	job.Overlap = model.OverlapMachine // Salt counts maxrunning on each minion
	if plan.splay > 0 {
		job.Splay = units.FormatSeconds(plan.splay)
	}

	for _, list := range lists {
		job.Schedule = list[0].expr
		job.DayMatch = list[0].dayMatch
		job.Every = list[0].every
		job.Except = list[0].except
		job.MoreSchedules = nil
		for _, s := range list[1:] {
			job.MoreSchedules = append(job.MoreSchedules, s.expr)
		}
		for _, part := range job.SplitByMachines() {
			part.Name = c.reserveJobName(e.name)
			c.jobs = append(c.jobs, part)
			count++
		}
	}
	return count
}

// findDescription returns the entry's description, or "" if it has none. Salt ignores the "description" key, but
// accepts it both in the entry and in the entry's metadata.
func (e *scheduleEntry) findDescription() string {
	metadata, _ := asMap(e.fields["metadata"])
	inEntry, _ := e.fields["description"].(string)
	inMetadata, _ := metadata["description"].(string)
	return plain.MultiLine(cmp.Or(inEntry, inMetadata))
}

// checkEnabled returns an error if the entry is disabled. It adds a warning if "enabled" is a string such as "false",
// which Salt treats as true.
func (e *scheduleEntry) checkEnabled() error {
	if e.fromScheduleList && e.fields["enabled"] == false {
		return errors.New("is disabled, unless it has enabled: 'false' in quotes, which Salt lists alike but runs")
	}
	if e.hasFalsy("enabled") {
		return errors.New("is disabled")
	}
	if e.hasTruthy("dry_run") {
		return errors.New("has dry_run, so Salt doesn't run it")
	}
	text, isText := e.fields["enabled"].(string)
	looksTrue := yamlWords[text] == true // such as "yes" or "on"
	if isText && !looksTrue {
		e.addDifference("enabled is the text %q, which Salt reads as true, so the job is active", text)
	}
	return nil
}

// warnAboutUnsupportedKeys adds a warning for each key of the entry that is in use but has no equivalent in a job.
func (e *scheduleEntry) warnAboutUnsupportedKeys() {
	if e.hasFalsy("return_job") {
		e.addDifference("return_job kept its output from the master, but Saltpeter stores it")
	}
	for _, key := range sortedKeys(e.fields) {
		if slices.Contains(handledKeys, key) || strings.HasPrefix(key, "_") {
			continue
		}
		// A false value has no effect, but "active: False" was probably meant to disable the entry.
		if !e.hasTruthy(key) && !resemblesEnabledKey(key) {
			continue
		}
		text := cmp.Or(unsupportedKeyNotes[key], e.describeIgnoredKey(key))
		if !slices.Contains(e.differences, text) {
			e.addDifference("%s", text)
		}
	}
}

// resemblesEnabledKey reports whether key is a word such as "disabled" or "active", which a user might write to switch
// a schedule entry on or off. Salt honors only the exact key "enabled".
func resemblesEnabledKey(key string) bool {
	return slices.Contains([]string{"enable", "enabled", "disable", "disabled", "active"}, strings.ToLower(key))
}

// describeIgnoredKey returns the note for a key that has no meaning in Salt's scheduler.
func (e *scheduleEntry) describeIgnoredKey(key string) string {
	text := "Salt ignores " + key + ", and so does the job"
	if resemblesEnabledKey(key) {
		return text + ", which is active: only enabled: False disables an entry"
	}
	if kwargs, _ := asMap(e.fields["kwargs"]); key == "test" && !isTruthy(kwargs["test"]) {
		return text + ", which applies its changes for real: to test states, put test in kwargs"
	}
	return text
}

// warnAboutConcurrentRuns warns if the imported jobs will allow a different number of concurrent runs than the Salt
// schedule entry did. jobCount is the number of jobs created from the entry.
func (e *scheduleEntry) warnAboutConcurrentRuns(jobCount int) {
	maxRunning, _ := toInteger(e.fields["maxrunning"])
	switch {
	case e.hasFalsy("jid_include"):
		e.addDifference("without jid_include, any number could run at the same time; now only one can")
	case maxRunning > 1:
		e.addDifference("up to %s could run at the same time; now only one can",
			units.FormatCount(maxRunning, "command"))
	}
	if jobCount > 1 {
		e.addDifference("its times need %d jobs, which don't wait for each other", jobCount)
	}
}

var invalidNameChars = regexp.MustCompile(`[^\pL\pN._-]+`)

// reserveJobName derives a valid, unused job name from saltName and marks it as used.
func (c *converter) reserveJobName(saltName string) string {
	base := strings.Trim(invalidNameChars.ReplaceAllString(saltName, "-"), "-.")
	if strings.HasPrefix(base, "saltpeter_") { // this prefix is reserved for sections of the configuration
		base = "salt-" + base
	}
	if model.CheckJobName(base) != nil {
		base = "salt-job"
	}
	return c.usedNames.Reserve(base)
}
