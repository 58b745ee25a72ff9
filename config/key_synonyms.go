package config

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// keySynonyms maps job keys that other schedulers use to their Saltpeter equivalents. It is used only for hints.
var keySynonyms = map[string]string{
	"cmd":                       "command",
	"run":                       "command",
	"script":                    "command",
	"exec":                      "command",
	"target":                    "targets",
	"tgt":                       "targets",
	"host":                      "targets",
	"hosts":                     "targets",
	"machine":                   "targets",
	"machines":                  "targets",
	"minion":                    "targets",
	"minions":                   "targets",
	"tgt_type":                  "target_type",
	"expr_form":                 "target_type",
	"cron":                      "schedule",
	"when":                      "schedule",
	"at":                        "schedule",
	"every":                     "schedule",
	"cron_expression":           "schedule",
	"minute":                    "min",
	"day":                       "dom",
	"month":                     "mon",
	"weekday":                   "dow",
	"second":                    "sec",
	"tz":                        "timezone",
	"time_zone":                 "timezone",
	"environment":               "env",
	"environ":                   "env",
	"vars":                      "env",
	"dir":                       "cwd",
	"directory":                 "cwd",
	"workdir":                   "cwd",
	"working_directory":         "cwd",
	"runas":                     "user",
	"run_as":                    "user",
	"username":                  "user",
	"depends_on":                "after",
	"needs":                     "after",
	"run_after":                 "after",
	"pool":                      "uses",
	"pools":                     "uses",
	"lock":                      "uses",
	"locks":                     "uses",
	"semaphore":                 "uses",
	"resource":                  "uses",
	"resources":                 "uses",
	"concurrency_group":         "uses",
	"params":                    "parameters",
	"inputs":                    "parameters",
	"holidays":                  "except",
	"exclude":                   "except",
	"calendar":                  "except",
	"blackout":                  "except",
	"interval":                  "every",
	"concurrency_policy":        "overlap",
	"concurrency":               "overlap",
	"concurrencypolicy":         "overlap",
	"starting_deadline_seconds": "start_within",
	"startingdeadlineseconds":   "start_within",
	"deadline":                  "start_within",
	"not_after":                 "start_within",
	"serial":                    "batch_size",
	"max_parallel":              "batch_size",
	"batch":                     "batch_size",
	"credentials":               "secrets",
	"password":                  "secrets",
	"ulimit":                    "limits",
	"rlimits":                   "limits",
	"retries":                   "retry",
	"max_time":                  "timeout",
	"time_limit":                "timeout",
	"desc":                      "description",
	"descr":                     "description",
	"comment":                   "description",
	"comments":                  "description",
	"note":                      "description",
	"notes":                     "description",
	"doc":                       "description",
	"documentation":             "description",
	"summary":                   "description",
	"owner":                     "description",
	"runbook":                   "description",
}

// missingKeyEffects maps a job key to the consequence of leaving it out. Warnings about misspelled keys quote this
// text. Only keys that affect when, where or how a job runs are listed.
var missingKeyEffects = map[string]string{
	"except":            "the job also runs on the days that you meant to skip",
	"every":             "the job runs at every time of its schedule",
	"start_within":      "the job starts however late it is",
	"uses":              "the job waits for no resource",
	"limits":            "the command has no limits",
	"secrets":           "the command gets no secrets",
	"user":              "the command runs as the minion's user, usually root",
	"number_of_targets": "the job runs on all machines that match",
	"batch_size":        "the job starts on all its machines at once",
}

// nextJobKeySynonyms maps other schedulers' keys for "run that job next" to their Saltpeter equivalents. Saltpeter
// works the other way round: the later job names the earlier one.
var nextJobKeySynonyms = map[string]string{
	"on_failure": "after_failure",
	"onfailure":  "after_failure",
	"on_error":   "after_failure",
	"on_success": "after",
	"onsuccess":  "after",
	"then":       "after",
	"trigger":    "after",
	"triggers":   "after",
}

// argumentKeys lists the keys with which other schedulers pass arguments to a command.
var argumentKeys = []string{"args", "arguments", "options", "job_args"}

// disablingValueByKey lists the ways in which users try to disable a job, such as "enabled: false" or "paused: true".
var disablingValueByKey = map[string]bool{
	"enabled":  false,
	"enable":   false,
	"active":   false,
	"disabled": true,
	"disable":  true,
	"paused":   true,
	"pause":    true,
}

// findKeySynonym returns the first field of m whose name is a synonym of key.
func findKeySynonym(m *yamlValue, key string) (yamlField, bool) {
	for _, f := range m.fields {
		if keySynonyms[canonicalKey(f.name)] == key {
			return f, true
		}
	}
	return yamlField{}, false
}

// triesToDisableJob reports whether f is a key with which the user apparently meant to disable the job, such as
// enabled: false.
func triesToDisableJob(f yamlField) bool {
	disablingValue, ok := disablingValueByKey[canonicalKey(f.name)]
	return ok && f.val.kind == kindBool && f.val.boolVal == disablingValue
}

var (
	timeOfDayPattern = regexp.MustCompile(`^([01]?\d|2[0-3]):([0-5]\d)$`)
	intervalPattern  = regexp.MustCompile(`^(?i:every +)?(\d+) *(?i:(m|min|minutes?)|(h|hours?)|(s|seconds?))$`)
)

// suggestSchedule returns the cron expression for an informal schedule such as "daily", "12:30" or "every 5 minutes".
// It returns "" if there is no equivalent.
func suggestSchedule(text string) string {
	text = strings.ToLower(strings.TrimSpace(text))
	switch text {
	case "yearly", "monthly", "weekly", "daily", "hourly", "midnight":
		return "@" + text
	case "every minute", "minutely":
		return "* * * * *"
	case "every hour", "every day", "every week", "every month":
		return map[string]string{"hour": "@hourly", "day": "@daily", "week": "@weekly", "month": "@monthly"}[text[6:]]
	}
	if m := timeOfDayPattern.FindStringSubmatch(text); m != nil {
		return fmt.Sprintf("%s %s * * *", strings.TrimPrefix(m[2], "0"), strings.TrimPrefix(m[1], "0"))
	}
	m := intervalPattern.FindStringSubmatch(text)
	if m == nil {
		return ""
	}
	n, err := strconv.Atoi(m[1])
	unitsPerCycle := 60
	if m[3] != "" { // hours
		unitsPerCycle = 24
	}
	switch {
	case err != nil || n == 0 || unitsPerCycle%n != 0:
		// The interval must divide the minute, hour or day evenly.
		return ""
	case m[2] != "":
		return "*/" + m[1] + " * * * *"
	case m[3] != "":
		return "0 */" + m[1] + " * * *"
	default:
		return "*/" + m[1] + " * * * * *"
	}
}
