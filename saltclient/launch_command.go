package saltclient

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// This file builds the command line with which a minion starts the wrapper. All minions receive the same Jinja
// template, and each one fills in its own settings. The result looks like this:
//
//	/usr/bin/env SP_MINION_CONFIG_DIR=/etc/salt ... /bin/sh -c SCRIPT /path/to/sp_wrapper launch --id ID ...
//
// SCRIPT checks that the wrapper exists and executes it. The wrapper's path is $0, and its arguments are "$@".

const (
	// machineTemplate is a Jinja template that each minion renders as its own ID.
	machineTemplate = `{{ opts['id'] | string | quote }}`
	// keyPathTemplate is a Jinja template that each minion renders as the path of its private key.
	keyPathTemplate = `{{ (opts['pki_dir'] ~ '/minion.pem') | quote }}`
	// stateFlagTemplate is a Jinja template that a minion renders as " --state DIR" if its configuration sets
	// StateDirOption, and as nothing otherwise.
	stateFlagTemplate = `{{ (' --state ' ~ opts['` + StateDirOption + `'] | string | quote) ` +
		`if opts.get('` + StateDirOption + `') else '' }}`
)

// minionEnvTemplate is a Jinja template for the start of a command line. Each minion renders it as the environment
// variables that describe the minion to the wrapper.
var minionEnvTemplate = "/usr/bin/env " +
	envTemplate(wire.MinionConfigDirEnv, `opts.get('config_dir')`) +
	envTemplate(wire.MinionPythonEnv, `grains.get('pythonexecutable')`) +
	envTemplate(wire.MinionScriptDirEnv, `(grains.get('pythonpath') or ['']) | first`) +
	envTemplate(wire.MinionModuleDirsEnv, `(opts.get('module_dirs') or []) | join(':')`) +
	envTemplate(wire.MinionSudoUserEnv, `opts.get('sudo_user')`) +
	envTemplate(wire.MinionEventsEnv, `opts.get('tcp_pub_port' if opts.get('ipc_mode') == 'tcp' else 'sock_dir')`)

// envTemplate returns a Jinja template that assigns the value of a Jinja expression to an environment variable.
func envTemplate(name, expression string) string {
	return name + "={{ (" + expression + " or '') | string | quote }} "
}

const (
	// MsgIsDirectory is part of the start script's error message if the wrapper's path is a directory. The script then
	// exits with ExitUnusable.
	MsgIsDirectory = "is a directory"
	// MsgNotExecutable is part of the start script's error message if the wrapper is not an executable file. The script
	// then exits with ExitUnusable.
	MsgNotExecutable = "has no mode that lets it be executed"
)

// wrapperStartScript is a shell script that executes the wrapper at the path in $0. If $0 is one of the wrapper's two
// standard paths, the script also tries the other one.
//
// If there is no executable wrapper, the script prints the cause and the fix. This avoids Salt's own error, which in
// some versions leaks the minion's whole environment into the job cache.
const wrapperStartScript = `w=$0; ` + findWrapperScript + `exec "$w" "$@"`

// findWrapperScript is a shell fragment that sets $w to the path of an executable wrapper, or exits with an error
// message. Before it runs, both $0 and $w must hold the configured path.
const findWrapperScript = `u() { [ -f "$w" ] && [ -x "$w" ]; }; ` +
	// The function u tests whether $w is usable. If it isn't, try the other standard path of the wrapper.
	`u || case $w in ` +
	model.WrapperPath + `) w=` + model.PackagedWrapperPath + `;; ` +
	model.PackagedWrapperPath + `) w=` + model.WrapperPath + `;; esac; ` +
	// If $w is still not usable, report on the configured path if that exists. $s is the command that fixes it.
	`u || { [ -e "$0" ] && w=$0; s="salt MINION state.apply saltpeter.wrapper"; ` +
	// Neither path exists: exit with ExitWrapperMissing (127).
	`[ -e "$w" ] || { echo "sp_wrapper is not at $0: $s" >&2; exit 127; }; ` +
	// The path is a directory, or is not executable: exit with ExitUnusable (126).
	`[ -d "$w" ] && echo "$w ` + MsgIsDirectory + `: remove it, then $s" >&2 || ` +
	`echo "$w ` + MsgNotExecutable + `: $s" >&2; exit 126; }; `

// commandTemplate returns the command that starts the wrapper, as a Jinja template. Each minion fills in its own
// settings, such as its ID.
func (p *launchPayload) commandTemplate() string {
	// The minion splits the rendered command into arguments. A quoted value stays one argument, because every supported
	// Salt version quotes with Python's shlex.quote and splits with shlex.split.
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

	// The job's target uses grains or pillar, so start the wrapper only if the minion's own data matches.
	reportMismatch := func(reason string) string { return "/bin/sh -c " + shellQuote(declineScript(reason)) }
	return jinjaIfMinionMatches(p.matchTerms, start, reportMismatch)
}

// wrapperShellCommand returns a command line that runs the given shell script. The script's arguments are the wrapper's
// path, followed by args. Flags for the minion's key and state directory are appended if needed.
func (p *launchPayload) wrapperShellCommand(script string, args ...string) string {
	if p.identity == model.IdentitySaltKey {
		args = append(args, "--key", keyPathTemplate)
	}
	flags := strings.Join(args, " ") + stateFlagTemplate
	return minionEnvTemplate + "/bin/sh -c " + shellQuote(script) + " " + shellQuote(p.wrapperPath) + " " + flags
}

// shellQuote quotes word, if necessary, so that a command line parser reads it back unchanged.
func shellQuote(word string) string {
	if isSafeUnquoted(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'"'"'`) + "'"
}
