package config

import (
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/suggest"
)

// Users who know other schedulers often write keys that Saltpeter doesn't have, such as "cmd" for "command". Such keys
// have no effect. The tables in this file let a warning say what to write instead.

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

// missingKeyEffects says what happens to a job that lacks a key. The warning about a misspelled key includes this text.
// Only keys that affect when, where or how a job runs are listed.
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

// nextJobKeySynonyms maps the keys that other schedulers use for chaining jobs to the closest Saltpeter key. The
// Saltpeter key goes on the other job. For example, "on_success: B" in job A becomes "after: A" in job B.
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

// disablingValueByKey recognizes attempts to disable a job, such as "enabled: false" or "paused: true". It maps each
// such key to the value that means "disabled".
var disablingValueByKey = map[string]bool{
	"enabled":  false,
	"enable":   false,
	"active":   false,
	"disabled": true,
	"disable":  true,
	"paused":   true,
	"pause":    true,
}

// warnUnknownKey warns about a key that jobs don't have, and guesses what the user meant.
func (r jobReader) warnUnknownKey(f yamlField) {
	pos, path := f.key.pos(), r.keyPath(f.name)
	key := canonicalKey(f.name)
	r.suspectIndentedJob(f)
	if triesToDisableJob(f) {
		hint := "write schedule: never, or pause it: spctl jobs pause"
		r.warnIgnoredf(pos, path, hint, "%s does nothing: the job still runs", f.name)
		return
	}
	if afterKey := nextJobKeySynonyms[key]; afterKey != "" && f.val.kind == kindString {
		thisJob, nextJob := r.path, replaceUnprintable(f.val.text) // a job's path is just its name
		hint := fmt.Sprintf("write in %s: %s: %s", nextJob, afterKey, thisJob)
		r.warnIgnoredf(pos, path, hint, "%s does nothing: the later job must name the earlier one", f.name)
		return
	}

	hint := "it is kept and shown, and does nothing"
	if slices.Contains(argumentKeys, key) {
		hint = "write the arguments into command; " + hint
	}
	intended := keySynonyms[key]
	if intended != "" {
		hint = "write " + intended + "? " + hint
	} else if nearest := suggest.Nearest(f.name, jobKeys); len(nearest) > 0 {
		hint = suggest.DidYouMean(f.name, jobKeys) + " " + hint
		intended = nearest[0]
	}
	r.suspectMisspelledKey(f, intended)

	message := f.name + " is not a key of a job"
	_, hasIntendedKey := r.mapping.field(intended)
	if !hasIntendedKey && missingKeyEffects[intended] != "" {
		message += ": " + missingKeyEffects[intended]
	}
	r.warnIgnoredf(pos, path, hint, "%s", message)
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
