package config

import (
	"regexp"
	"strconv"
	"strings"
)

// Saltpeter replaces an earlier program, the Python Saltpeter, and accepts its files. This file finds places where a
// job now behaves differently, and "legacy" always refers to that program. The differences are reported as notes. If
// the files seem to be written for the Python Saltpeter, the notes become warnings.

// describeLegacyEscapingBug describes how the Python Saltpeter would have corrupted text when sending it to a machine.
// It returns "" if the text would have arrived intact.
func (r jobReader) describeLegacyEscapingBug(text string) string {
	// The Python Saltpeter escaped the text with backslashes and embedded it in a YAML string. The escapes were decoded
	// again only if the text contained a single quote.
	hasSingleQuote := strings.Contains(text, "'")
	switch {
	case !strings.ContainsAny(text, "'\"\\\n\t\r"):
		return ""
	case r.wrapperDisabled():
		return "" // only text for the wrapper was escaped
	case hasSingleQuote && strings.Contains(text, `"`):
		return `the Python program failed to start jobs with both ' and " in one value`
	case hasSingleQuote:
		return "" // the escapes were decoded again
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

// legacyVariablePattern matches the names of the environment variables that only the Python Saltpeter passed to
// commands. If the name is being assigned, the match includes the "=".
var legacyVariablePattern = regexp.MustCompile(
	`\bSP_(?:COMMAND|TIMEOUT|CWD|USER|LOCKFILE|ALLOW_OVERLAP|WEBSOCKET_URL|WRAPPER_LOGLEVEL|WRAPPER_LOGDIR)\b=?`)

// noteLegacyEnvVariables adds a note for each variable in the job's command, such as SP_TIMEOUT, that only the Python
// Saltpeter provided.
func (r jobReader) noteLegacyEnvVariables() {
	f, ok := r.lookUpKey("command")
	if !ok || r.wrapperDisabled() {
		return
	}

	seen := map[string]bool{}
	for _, found := range legacyVariablePattern.FindAllString(r.job.Command, -1) {
		name, isAssignment := strings.CutSuffix(found, "=")
		if seen[name] {
			continue
		}
		seen[name] = true

		_, inEnv := r.job.Env[name]
		if inEnv || isAssignment {
			continue // the job sets the variable itself
		}
		// Unrelated software may use SP_USER too, so only the other names show that the file is an old one.
		if name != "SP_USER" {
			r.isLegacy = true // sets the field of the shared diagnosticReport, which r embeds by pointer
		}
		r.noteLegacyDifference(f, r.legacyVariableHint(name),
			"%s is empty now (the Python program passed it to commands)", name)
	}
}

// legacyVariableHint returns advice on replacing a variable that only the Python Saltpeter provided.
func (r jobReader) legacyVariableHint(name string) string {
	var replacement string
	switch name {
	case "SP_TIMEOUT":
		replacement = strconv.Itoa(int(r.job.Timeout.Seconds()))
	case "SP_CWD":
		replacement = "$PWD"
	case "SP_USER":
		replacement = "$(id -un)"
	case "SP_COMMAND":
		replacement = "the intended text"
	default:
		return "there is no replacement: remove it"
	}
	return "write " + replacement + " instead"
}

// legacyKeys lists keys that are common in files written for the Python Saltpeter and rare in other files.
var legacyKeys = []string{
	"elasticsearch", "opensearch", "default_wrapper_loglevel", "default_saltpeter_server_host", "utc", "hard_timeout",
}

// detectLegacyConfig sets r.isLegacy if the mapping m seems to be written for this program's predecessor, the Python
// Saltpeter.
func (r *diagnosticReport) detectLegacyConfig(m *yamlValue) {
	r.isLegacy = r.isLegacy || hasLegacyKeys(m)
}

// hasLegacyKeys reports whether the keys of the mapping m are typical of files written for the Python Saltpeter.
func hasLegacyKeys(m *yamlValue) bool {
	if len(missingKeys(m, legacyKeys...)) < len(legacyKeys) {
		return true // at least one of legacyKeys is present
	}
	// Old files write a schedule as five separate keys (min, hour and so on), rather than as one cron expression.
	return len(missingKeys(m, requiredScheduleFields...)) == 0
}
