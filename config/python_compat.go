package config

import (
	"regexp"
	"strconv"
	"strings"
)

// describePythonMangling describes how the Python Saltpeter altered text on its way to the machine, or returns "" if
// the text arrived unchanged.
//
// The Python Saltpeter embedded the text in a YAML string. If the text had no single quote, backslash escapes in that
// string were taken literally.
func (r jobReader) describePythonMangling(text string) string {
	hasSingleQuote := strings.Contains(text, "'")
	switch {
	case !strings.ContainsAny(text, "'\"\\\n\t\r"):
		return ""
	case r.wrapperDisabled():
		return ""
	case hasSingleQuote && strings.Contains(text, `"`):
		return `the Python program failed to start jobs with both ' and " in one value`
	case hasSingleQuote:
		return ""
	}
	var changes []string
	if strings.Contains(text, `\`) {
		changes = append(changes, "doubled the backslashes")
	}
	if strings.Contains(text, "\n") {
		changes = append(changes, `turned each line break into the characters \n`)
	}
	if strings.Contains(text, "\t") {
		changes = append(changes, `turned each tab into the characters \t`)
	}
	if len(changes) == 0 {
		return ""
	}
	return "the Python program " + strings.Join(changes, " and ")
}

// wrapperDisabled reports whether the job has use_wrapper: false. The Python Saltpeter did not pass the command of such
// a job through the wrapper's variables.
func (r jobReader) wrapperDisabled() bool {
	f, ok := r.mapping.field("use_wrapper")
	return ok && f.val.kind == kindBool && !f.val.boolVal
}

// legacyVariablePattern matches the environment variables that only the Python Saltpeter passed to commands.
var legacyVariablePattern = regexp.MustCompile(
	`\bSP_(?:COMMAND|TIMEOUT|CWD|USER|LOCKFILE|ALLOW_OVERLAP|WEBSOCKET_URL|WRAPPER_LOGLEVEL|WRAPPER_LOGDIR)\b=?`)

// noteLegacyVariables reports where the command uses an environment variable that only the Python Saltpeter provided,
// and suggests a replacement.
func (r jobReader) noteLegacyVariables() {
	f, ok := r.get("command")
	if !ok || r.wrapperDisabled() {
		return
	}
	seen := map[string]bool{}
	for _, found := range legacyVariablePattern.FindAllString(r.job.Command, -1) {
		name, isAssignment := strings.CutSuffix(found, "=")
		if _, inEnv := r.job.Env[name]; inEnv || isAssignment || seen[name] {
			seen[name] = true
			continue
		}
		seen[name] = true
		replacement := map[string]string{
			"SP_TIMEOUT": strconv.Itoa(int(r.job.Timeout.Seconds())),
			"SP_CWD":     "$PWD",
			"SP_USER":    "$(id -un)",
			"SP_COMMAND": "the intended text",
		}[name]
		hint := "there is no replacement: remove it"
		if replacement != "" {
			hint = "write " + replacement + " instead"
		}
		// Unrelated software may use SP_USER too, so it is no evidence of a legacy file.
		r.isLegacy = r.isLegacy || name != "SP_USER"
		r.noteLegacyDifference(f, hint, "%s is empty now (the Python program passed it to commands)", name)
	}
}

// legacyKeys lists keys that are common in files written for the Python Saltpeter and rare in other files.
var legacyKeys = []string{
	"elasticsearch", "opensearch", "default_wrapper_loglevel", "default_saltpeter_server_host", "utc", "hard_timeout",
}

// detectLegacyConfig marks the configuration as written for the Python Saltpeter if the mapping m has one of legacyKeys
// or all five schedule fields. In such a configuration, differences from the Python Saltpeter are warnings instead of
// notes.
func (r *report) detectLegacyConfig(m *value) {
	r.isLegacy = r.isLegacy || len(missingKeys(m, legacyKeys...)) < len(legacyKeys) ||
		len(missingKeys(m, requiredScheduleFields...)) == 0
}
