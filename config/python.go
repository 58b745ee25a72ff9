package config

import (
	"regexp"
	"strconv"
	"strings"
)

// changedByPython says what the Python program did to a text on its way to the machine: it put it into a YAML text of its own, in which a
// backslash stands for itself unless the text has a ' in it. It is empty where the text arrived.
func (r jobReader) changedByPython(text string) string {
	single := strings.Contains(text, "'")
	switch {
	case !strings.ContainsAny(text, "'\"\\\n\t\r"):
		return ""
	case r.saltAlone():
		return ""
	case single && strings.Contains(text, `"`):
		return `the Python program never started a job with both ' and " in one text`
	case single:
		return ""
	}
	var changed []string
	if strings.Contains(text, `\`) {
		changed = append(changed, "doubled the backslashes")
	}
	if strings.Contains(text, "\n") {
		changed = append(changed, `turned each line break into the characters \n`)
	}
	if strings.Contains(text, "\t") {
		changed = append(changed, `turned each tab into the characters \t`)
	}
	if len(changed) == 0 {
		return ""
	}
	return "the Python program " + strings.Join(changed, " and ")
}

// saltAlone reports whether the job has use_wrapper: false. Its text did not go through a wrapper's variables.
func (r jobReader) saltAlone() bool {
	f, ok := r.m.field("use_wrapper")
	return ok && f.val.kind == kindBool && !f.val.yes
}

// formerVariable finds the variables that commands got from the Python program, and get no more.
var formerVariable = regexp.MustCompile(`\bSP_(?:COMMAND|TIMEOUT|CWD|USER|LOCKFILE|ALLOW_OVERLAP|WEBSOCKET_URL|WRAPPER_LOGLEVEL|WRAPPER_LOGDIR)\b=?`)

// formerVariables names those that a command uses, and what does the same now.
func (r jobReader) formerVariables() {
	f, ok := r.get("command")
	if !ok || r.saltAlone() {
		return
	}
	told := map[string]bool{}
	for _, found := range formerVariable.FindAllString(r.job.Command, -1) {
		name, sets := strings.CutSuffix(found, "=")
		if _, own := r.job.Env[name]; own || sets || told[name] {
			told[name] = true
			continue
		}
		told[name] = true
		instead := map[string]string{
			"SP_TIMEOUT": strconv.Itoa(int(r.job.Timeout.Seconds())), "SP_CWD": "$PWD", "SP_USER": "$(id -un)", "SP_COMMAND": "the intended text",
		}[name]
		hint := "there is no replacement: remove it"
		if instead != "" {
			hint = "write " + instead + " instead"
		}
		r.former = r.former || name != "SP_USER" // which others may use, too
		r.python(f, hint, "%s is empty now (the Python program passed it to commands)", name)
	}
}

// formerKeys are found in files that were written for the Python program, and hardly in others.
var formerKeys = []string{"elasticsearch", "opensearch", "default_wrapper_loglevel", "default_saltpeter_server_host", "utc", "hard_timeout"}

// noteFormer notes whether a mapping has what the Python program's files had: then it matters what that one did otherwise.
func (r *report) noteFormer(m *value) {
	r.former = r.former || len(absent(m, formerKeys...)) < len(formerKeys) || len(absent(m, requiredFields...)) == 0
}
