package saltschedule

import (
	"errors"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// commandPolicy limits the shell commands that a minion may run through Salt functions such as cmd.run. It holds the
// minion's cmd_blacklist_glob and cmd_whitelist_glob settings. The settings are read from a file, or from the minion's
// JSON response (see UnlistedScheduleDetails).
type commandPolicy struct {
	Blacklist any `json:"blacklist"`
	Whitelist any `json:"whitelist"`
}

// check returns an error if the entry calls a function such as cmd.run with a command that the policy forbids.
func (p commandPolicy) check(e *scheduleEntry) error {
	call, err := e.readFunctionCall()
	isShellCall := err == nil && slices.Contains(shellFunctions, call.function)
	if !isShellCall {
		return nil
	}

	// The command is the first positional argument, or else the keyword argument "cmd".
	command, _ := call.kwargs["cmd"].(string)
	if len(call.args) > 0 {
		command, _ = call.args[0].(string)
	}
	if matchesAnyGlob(p.Blacklist, command) {
		return errors.New("its command matches cmd_blacklist_glob, so Salt doesn't run it")
	}
	if isTruthy(p.Whitelist) && !matchesAnyGlob(p.Whitelist, command) {
		return errors.New("its command doesn't match cmd_whitelist_glob, so Salt doesn't run it")
	}
	return nil
}

// matchesAnyGlob reports whether command matches one of the globs. globs is the value of a Salt setting, and should be
// a list of strings.
func matchesAnyGlob(globs any, command string) bool {
	list, _ := globs.([]any)
	if text, isText := globs.(string); isText {
		// Salt iterates over a string too, so each of its characters is a glob.
		for _, char := range text {
			list = append(list, string(char))
		}
	}
	return slices.ContainsFunc(list, func(v any) bool {
		glob, isText := v.(string)
		return isText && model.MatchPattern(glob, command)
	})
}

// readCommandPolicy reads cmd_blacklist_glob and cmd_whitelist_glob from a Salt configuration or pillar file. If these
// settings forbid the command of a schedule entry, that entry is excluded from the import.
func (r *sourceReader) readCommandPolicy(document map[string]any) {
	policy := commandPolicy{Blacklist: document["cmd_blacklist_glob"], Whitelist: document["cmd_whitelist_glob"]}
	if isTruthy(policy.Blacklist) || isTruthy(policy.Whitelist) {
		r.excludeAffectedEntries(
			"forbids its command with cmd_blacklist_glob or cmd_whitelist_glob, so Salt doesn't run it",
			func(e *scheduleEntry) bool { return policy.check(e) != nil })
	}
}
