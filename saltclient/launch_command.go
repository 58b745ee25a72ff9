package saltclient

import (
	"strings"

	"github.com/syscollective/saltpeter"
)

// Each minion renders these Jinja templates with its own configuration.
const (
	machineTemplate   = `{{ opts['id'] | string | quote }}`
	keyPathTemplate   = `{{ (opts['pki_dir'] ~ '/minion.pem') | quote }}`
	stateFlagTemplate = `{{ (' --state ' ~ opts['` + StateDirOption + `'] | string | quote) ` +
		`if opts.get('` + StateDirOption + `') else '' }}`
)

// These messages accompany ExitUnusable when the start script, rather than the operating system, rejects the wrapper's
// path.
const (
	MsgIsDirectory   = "is a directory"
	MsgNotExecutable = "has no mode that lets it be executed"
)

// wrapperStartScript is a shell script that finds and executes the wrapper. It looks at the path in $0, and at its
// alternative from saltpeter.WrapperSearchPaths.
//
// If there is no executable wrapper, the script prints the cause and the fix. This avoids Salt's own error, which in
// some versions leaks the minion's whole environment into the job cache.
const wrapperStartScript = `w=$0; ` + findWrapperScript + `exec "$w" "$@"`

// findWrapperScript is a shell fragment that sets $w to an executable wrapper, or exits with an error message. $w must
// initially equal $0.
const findWrapperScript = `u() { [ -f "$w" ] && [ -x "$w" ]; }; ` +
	// The function u tests whether $w is usable. If it isn't, try the other standard path of the wrapper.
	`u || case $w in ` +
	saltpeter.WrapperPath + `) w=` + saltpeter.PackagedWrapperPath + `;; ` +
	saltpeter.PackagedWrapperPath + `) w=` + saltpeter.WrapperPath + `;; esac; ` +
	// If $w is still not usable, print the cause and the fix ($s). Exit with ExitMissing or ExitUnusable.
	`u || { [ -e "$0" ] && w=$0; s="salt MINION state.apply saltpeter.wrapper"; ` +
	`[ -e "$w" ] || { echo "sp_wrapper is not at $0: $s" >&2; exit 127; }; ` +
	`[ -d "$w" ] && echo "$w ` + MsgIsDirectory + `: remove it, then $s" >&2 || ` +
	`echo "$w ` + MsgNotExecutable + `: $s" >&2; exit 126; }; `

// commandTemplate returns the command that starts the wrapper, as a Jinja template. Each minion fills in its own
// settings, such as its ID, and then splits the command into arguments. A quoted value stays one argument, because
// every supported Salt version quotes with Python's shlex.quote and splits with shlex.split.
func (p *launchPayload) commandTemplate() string {
	start := p.wrapperShellCommand(wrapperStartScript,
		"launch",
		"--id", p.id,
		"--machine", machineTemplate,
		"--cluster", p.cluster,
		"--urls", shellQuote(strings.Join(p.urls, ",")),
		"--token", shellQuote(p.token),
		"--pin", p.pin,
		"--window", p.window.String(),
		"--identity", p.identity,
	)
	if p.matchTerms == nil {
		return start
	}
	reportMismatch := "/bin/sh -c " + shellQuote(unmatchedScript)
	return jinjaIfMinionMatches(p.matchTerms, start, reportMismatch)
}

// wrapperShellCommand returns a command line that starts the wrapper by running the given shell script with args. It
// appends the minion's key path if the wrapper_identity setting is "salt-key". It also appends the minion's state
// directory, if it has one.
func (p *launchPayload) wrapperShellCommand(script string, args ...string) string {
	if p.identity == saltpeter.IdentitySaltKey {
		args = append(args, "--key", keyPathTemplate)
	}
	flags := strings.Join(args, " ") + stateFlagTemplate
	return "/bin/sh -c " + shellQuote(script) + " " + shellQuote(p.wrapperPath) + " " + flags
}

// shellQuote quotes word, if necessary, so that a command line parser reads it back unchanged.
func shellQuote(word string) string {
	if isPlainWord(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'"'"'`) + "'"
}
