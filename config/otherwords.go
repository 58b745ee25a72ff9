package config

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// otherWords are what people who come from other programs call the keys of a job.
var otherWords = map[string]string{
	"cmd": "command", "run": "command", "script": "command", "exec": "command", "shell": "command",
	"target": "targets", "tgt": "targets", "host": "targets", "hosts": "targets", "machine": "targets", "machines": "targets", "minion": "targets", "minions": "targets",
	"tgt_type": "target_type", "expr_form": "target_type",
	"cron": "schedule", "when": "schedule", "at": "schedule", "every": "schedule", "cron_expression": "schedule",
	"minute": "min", "day": "dom", "month": "mon", "weekday": "dow", "second": "sec",
	"tz": "timezone", "time_zone": "timezone", "environment": "env", "environ": "env", "vars": "env",
	"dir": "cwd", "directory": "cwd", "workdir": "cwd", "working_directory": "cwd", "runas": "user", "run_as": "user", "username": "user",
	"depends_on": "after", "needs": "after", "run_after": "after",
	"pool": "uses", "pools": "uses", "lock": "uses", "locks": "uses", "semaphore": "uses", "resource": "uses", "resources": "uses", "concurrency_group": "uses",
	"params": "parameters", "inputs": "parameters",
	"holidays": "except", "exclude": "except", "calendar": "except", "blackout": "except", "interval": "every", "concurrency_policy": "overlap", "concurrency": "overlap",
	"starting_deadline_seconds": "start_within", "startingdeadlineseconds": "start_within", "deadline": "start_within", "not_after": "start_within", "serial": "batch_size", "max_parallel": "batch_size",
	"concurrencypolicy": "overlap", "credentials": "secrets", "password": "secrets", "ulimit": "limits", "rlimits": "limits", "retries": "retry", "max_time": "timeout", "time_limit": "timeout", "batch": "batch_size",
}

// without says what a job does that lacks a key, for those without which it runs when, where or as it must not.
var without = map[string]string{
	"except": "the job also runs on the days that you meant to skip", "every": "the job runs at every time of its schedule", "start_within": "the job starts however late it is",
	"uses": "the job waits for no resource", "limits": "the command has no limits", "secrets": "the command gets no secrets", "user": "the command runs as the minion's user, usually root",
	"number_of_targets": "the job runs on all machines that match", "batch_size": "the job starts on all its machines at once",
}

// followers are keys by which other programs name what comes next; here the one that comes next names the one before it.
var followerWords = map[string]string{
	"on_failure": "after_failure", "onfailure": "after_failure", "on_error": "after_failure", "on_success": "after", "onsuccess": "after", "then": "after", "trigger": "after", "triggers": "after",
}

// argumentWords are keys by which other programs give a command its arguments.
var argumentWords = []string{"args", "arguments", "options", "job_args"}

// offWords are keys by which people mean to turn a job off, with the value that would.
var offWords = map[string]bool{"enabled": false, "enable": false, "active": false, "disabled": true, "disable": true, "paused": true, "pause": true}

// otherWord gives the key of a mapping that somebody wrote for a known one.
func otherWord(m *value, known string) (field, bool) {
	for _, f := range m.fields {
		if otherWords[canonical(f.name)] == known {
			return f, true
		}
	}
	return field{}, false
}

// turnsOff reports whether a key is meant to turn the job off.
func turnsOff(f field) bool {
	off, ok := offWords[canonical(f.name)]
	return ok && f.val.kind == kindBool && f.val.yes == off
}

var (
	clockForm = regexp.MustCompile(`^([01]?\d|2[0-3]):([0-5]\d)$`)
	everyForm = regexp.MustCompile(`^(?i:every +)?(\d+) *(?i:(m|min|minutes?)|(h|hours?)|(s|seconds?))$`)
)

// scheduleFor gives the schedule that a text of another form probably means, empty if there is none.
func scheduleFor(text string) string {
	text = strings.ToLower(strings.TrimSpace(text))
	switch text {
	case "yearly", "monthly", "weekly", "daily", "hourly", "midnight":
		return "@" + text
	case "every minute", "minutely":
		return "* * * * *"
	case "every hour", "every day", "every week", "every month":
		return map[string]string{"hour": "@hourly", "day": "@daily", "week": "@weekly", "month": "@monthly"}[text[6:]]
	}
	if m := clockForm.FindStringSubmatch(text); m != nil {
		return fmt.Sprintf("%s %s * * *", strings.TrimPrefix(m[2], "0"), strings.TrimPrefix(m[1], "0"))
	}
	m := everyForm.FindStringSubmatch(text)
	if m == nil {
		return ""
	}
	n, err := strconv.Atoi(m[1])
	switch {
	case err != nil || n == 0 || m[3] == "" && 60%n != 0 || m[3] != "" && 24%n != 0: // it would not go on evenly
		return ""
	case m[2] != "":
		return "*/" + m[1] + " * * * *"
	case m[3] != "":
		return "0 */" + m[1] + " * * *"
	default:
		return "*/" + m[1] + " * * * * *"
	}
}
