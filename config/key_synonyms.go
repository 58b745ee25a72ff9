package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// Users who know other schedulers often write keys that Saltpeter doesn't have, such as "cmd" for "command". Such keys
// have no effect. The tables in this file separate them from notes, and say what to write instead.

// keySynonyms maps job keys that other schedulers use to their Saltpeter equivalents.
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
	"run_as_user":               "user",
	"become_user":               "user",
	"chdir":                     "cwd",
	"working_dir":               "cwd",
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
	"timeout_seconds":           "timeout",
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
	"cwd":               "the command runs in the user's home",
	"timezone":          "the schedule is in UTC",
	"after":             "the job doesn't follow another one",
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

// commandKeys lists the keys with which other schedulers add arguments or conditions.
var commandKeys = []string{"args", "arguments", "options", "job_args", "dry_run", "onlyif", "unless"}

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
	"suspend":  true,
}

const indentedJobHint = "write its name at the left margin"

// warnUnknownKey warns about a key that jobs don't have, and guesses what the user meant.
func (r jobReader) warnUnknownKey(f yamlField) {
	key := canonicalKey(f.name)
	r.suspectIndentedJob(f)
	var hint string
	message, isMisread := f.name+" is not a key of a job", true
	intended := intendedKey(f.name, jobKeys)
	switch afterKey := nextJobKeySynonyms[key]; {
	case triesToDisableJob(f):
		hint = "write schedule: never instead, or pause it: spctl jobs pause"
		message = f.name + " does nothing: the job still runs"
	case afterKey != "" && f.val.kind == kindString:
		hint = fmt.Sprintf("write in %s: %s: %s", replaceUnprintable(f.val.text), afterKey, r.job.Name)
		message = f.name + " does nothing: the later job must name the earlier one"
	case slices.Contains(commandKeys, key):
		hint, isMisread = "make it a part of command", !f.val.isEmptyOrFalse()
	case f.val.kind == kindNull && f.followsComma():
		hint, message = "put the whole value in quotes", "a comma has ended the value before "+f.name
	case isJob(f.val) || key == maintenanceKey:
		hint = indentedJobHint
	case intended == "":
		hint, isMisread = "it is kept and shown, and does nothing", false
	default:
		hint = "write " + intended + "?"
		if keySynonyms[key] == "" {
			hint = suggest.DidYouMean(f.name, jobKeys)
		}
		r.suspectMisspelledKey(f, intended)

		// A key that is merged from above may be meant to be overridden. "environment: production" is only a label.
		other, hasIntended := r.mapping.field(intended)
		isLabel := intended == "env" && !f.val.isListOrMap() && !strings.Contains(f.val.text, "=")
		isMisread = hasEffect(intended) && !isLabel && (!hasIntended || other.key.line < r.mapping.line)
		if isMisread && !f.hasDisablingPrefix() && missingKeyEffects[intended] == "" {
			hint += " If it is only a note, write _" + f.name
		}
		if !hasIntended && missingKeyEffects[intended] != "" {
			message += ": " + missingKeyEffects[intended]
		}
	}

	if !isMisread || f.hasDisablingPrefix() {
		r.warnIgnoredf(f.key.pos(), r.keyPath(f.name), hint, "%s", message)
		return
	}
	r.markMisread(r.warnIgnoredf(f.key.pos(), r.keyPath(f.name), hint, "%s", message), intended)
}

// followsComma reports whether f is the rest of a value, as the b in {command: echo a, b}.
func (f yamlField) followsComma() bool {
	before := f.key.src.line(f.key.line)[:f.key.src.byteOffsetOfChar(f.key.line, f.key.charCol-1)]
	return f.val.text == "" && strings.HasSuffix(strings.TrimSpace(before), ",")
}

// intendedKey returns the key that name is a synonym of, or else the most similar one of keys, or "".
func intendedKey(name string, keys []string) string {
	if synonym := keySynonyms[canonicalKey(name)]; synonym != "" {
		return synonym
	}
	return append(suggest.Nearest(name, keys), "")[0]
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
	value := resolveScalar(f.val.text) // also if it is quoted
	if f.val.text == "0" || f.val.text == "1" {
		value = yamlScalar{kind: kindBool, boolVal: f.val.text == "1"}
	}
	return ok && value.kind == kindBool && value.boolVal == disablingValue
}
