package config

import (
	"regexp"
	"strconv"
	"strings"
)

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

// wrapperDisabled reports whether the job runs its command without the wrapper (sp_wrapper). That is the case if the
// job sets use_wrapper: false or the "shell" key.
func (r jobReader) wrapperDisabled() bool {
	f, ok := r.mapping.field("use_wrapper")
	return r.job.Shell != "" || (ok && f.val.kind == kindBool && !f.val.boolVal)
}

// legacyVariablePattern matches the environment variables that only the Python Saltpeter passed to commands.
var legacyVariablePattern = regexp.MustCompile(
	`\bSP_(?:COMMAND|TIMEOUT|CWD|USER|LOCKFILE|ALLOW_OVERLAP|WEBSOCKET_URL|WRAPPER_LOGLEVEL|WRAPPER_LOGDIR)\b=?`)

// noteLegacyEnvVariables adds a note if the job's command uses an environment variable that the Python Saltpeter
// provided but this version does not, such as SP_TIMEOUT. Each note suggests a replacement, if there is one.
func (r jobReader) noteLegacyEnvVariables() {
	f, ok := r.lookUpKey("command")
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

// detectLegacyConfig sets r.isLegacy if m seems to be written for the Python Saltpeter. It assumes so if m has a key
// from legacyKeys, or has all five cron fields as separate keys. With r.isLegacy set, notes about changed behavior
// become warnings.
func (r *problemReport) detectLegacyConfig(m *yamlValue) {
	r.isLegacy = r.isLegacy || hasLegacyKeys(m)
}

func hasLegacyKeys(m *yamlValue) bool {
	return len(missingKeys(m, legacyKeys...)) < len(legacyKeys) || len(missingKeys(m, requiredScheduleFields...)) == 0
}
