package saltschedule

import (
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/internal/text/script"
)

// The warnings in this file are recorded with addDifference, and are shown only if the entry is converted. An entry
// with an invalid function call is not converted, so the error of readFunctionCall is ignored here.

// passwordUse matches commands and Salt calls that are known to take a password, such as "mysqldump -pX" and
// shadow.set_password.
var passwordUse = regexp.MustCompile(strings.Join([]string{
	`\b(mysql|mariadb)[\w-]*\s(.*\s)?-p\S`,
	`\bsshpass\s`,
	`\w\.\w*passw`, // a Salt function such as shadow.set_password
	`\bcurl\s(.*\s)?(-u|--user)\s`,
	`\bredis-cli\s(.*\s)?-a\s`,
	`\bmongo\w*\s(.*\s)?-p\s`,
	`\bldap\w+\s(.*\s)?-w\s`,
	`\bipmitool\s(.*\s)?-P\s?\S`,
	`\b(sqlplus|expdp|impdp|rman)\s(.*\s)?\w+/\S`, // Oracle's user/password
	`\bchpasswd\b`,
	`(?i:identified by)`, // SQL that sets a password
	`(?i:authorization|api.?key|(_|\b)pw\b)`,
	`hooks\.slack\.com/`,
	`\bslack\w*\.call_hook\b`,
}, "|"))

// warnAboutSecrets adds a warning if the entry's arguments or environment variables look like secrets. The warning
// never includes their values.
func (e *scheduleEntry) warnAboutSecrets() {
	arguments := []any{e.fields["args"], e.fields["kwargs"]}
	call, _ := e.readFunctionCall()
	callText := formatValue([]any{call.function, arguments})
	secretNames := findNestedKeys(arguments, func(name string, value any) bool {
		// A boolean is no secret. Neither is "key", which many functions use for the name of a value to look up.
		_, isBool := value.(bool)
		return !isBool && name != "key" && script.IsSecretName(name)
	})

	var subject string
	switch {
	case len(secretNames) > 0:
		subject = strings.Join(sortedUnique(secretNames), ", ")
	case script.MayContainSecret(formatValue(arguments)) || passwordUse.MatchString(callText):
		subject = "an argument"
	default:
		return
	}
	e.addDifference("%s may be secret, but anyone who can read the job sees it: use secrets; see spctl help jobs",
		subject)
}

// warnAboutChangedArguments adds a warning for each argument that behaves differently in the converted job than under
// Salt's scheduler.
func (e *scheduleEntry) warnAboutChangedArguments(job crontab.Job) {
	call, _ := e.readFunctionCall()
	argumentText := formatValue([]any{e.fields["args"], e.fields["kwargs"]})
	if strings.Contains(argumentText, `"sdb://`) { // a quoted string that refers to a value in an external store
		e.addDifference("Salt resolves sdb:// values in configuration files, but the job passes them as text")
	}
	if scheduleChange.MatchString(call.function) {
		e.addDifference("%s changes Salt's schedule, and has no effect on jobs", call.function)
	}

	// The remaining warnings are about functions such as cmd.run.
	if !strings.HasPrefix(call.function, "cmd.") {
		return
	}
	if call.function == "cmd.run_bg" || isTruthy(call.kwargs["bg"]) {
		e.addDifference("Salt left the command in the background, but the job waits for it, and skips starts meanwhile")
	}
	if job.Timeout != "" {
		e.addDifference("Salt's timeout killed only the shell; the job's also kills the processes that it started")
	} else if isTruthy(call.kwargs["timeout"]) {
		e.addDifference("the job also waits for processes that outlive Salt's timeout: set the job's timeout")
	}
	if isTruthy(call.kwargs["hide_output"]) {
		e.addDifference("despite hide_output, a failed command's output is stored: redirect it in the command")
	}
}
