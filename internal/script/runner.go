package script

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/cache"
	"github.com/syscollective/saltpeter/internal/plain"
)

// Wrappers and Salt pass a command to /bin/sh. If it needs something else, it gets a few lines of POSIX shell around it.
// So the same text works with every wrapper, and without one.

// Runner says how a command runs. The zero value is a plain /bin/sh.
type Runner struct {
	Interpreter string // the program and options of the command's #! line
	BashSyntax  string // the first part of a command without such a line that needs Bash, such as "&>"
	Pipefail    bool   // a pipe fails if any of its programs does
}

// String describes the runner for people, as in "Bash, because of &>".
func (r Runner) String() string {
	pipefail := ""
	if r.Pipefail {
		pipefail = " and pipefail"
	}
	switch {
	case r.Interpreter != "":
		return r.Interpreter + pipefail + ", because of the #! line"
	case r.BashSyntax != "":
		return "Bash" + pipefail + ", because of " + r.BashSyntax
	case r.Pipefail:
		return "pipefail, because a pipe would hide a failure"
	}
	return "/bin/sh"
}

type runnerKey struct{ command, bashVariablesInEnv string }

// runners saves parsing a command again for each of its machines.
var runners = cache.New[runnerKey, Runner](1000)

// RunnerOf returns the [Command.Runner] of a command.
func RunnerOf(command string, env map[string]string) Runner {
	key := runnerKey{command: command}
	for _, name := range bashVariables {
		if _, isSet := env[name]; isSet {
			key.bashVariablesInEnv += name + " "
		}
	}
	if runner, ok := runners.Get(key); ok {
		return runner
	}
	return runners.Add(key, Parse(command, env).Runner)
}

// CommandLine returns the text with which /bin/sh runs a command under its [Runner]. The text has the command only
// once, as $1, because the kernel limits the length of an argument.
func CommandLine(command string, env map[string]string) string {
	r := RunnerOf(command, env)
	switch {
	case r.Interpreter != "":
		return "set -- " + plain.ShellQuote(strings.TrimLeft(command, " \t\n")) + "\n" + r.interpreterLines()
	case r.BashSyntax != "":
		return "set -- " + plain.ShellQuote(command) + "\n" + r.bashLines()
	case r.Pipefail:
		return "set -- " + plain.ShellQuote(command) + "\n" + pipefailLines
	}
	return command
}

const (
	findBash     = `sp_bash=/bin/bash; [ -x $sp_bash ] || sp_bash=$(command -v bash)` + "\n"
	tryPipefail  = `command set -o pipefail 2> /dev/null`
	evalArgument = `eval "shift; $1"`

	// pipefailLines changes as little else as possible. It keeps /bin/sh if that has the option. Otherwise Bash takes
	// the place of dash, and must also end at a missing "." file and expand the backslashes of echo.
	pipefailLines = findBash + tryPipefail + ` || [ ! -x "$sp_bash" ] ||
exec "$sp_bash" --posix -o pipefail -c 'echo() { builtin echo -e "$@"; }; '"$1" "$0"
` + evalArgument
)

// bashLines falls back on a /bin/sh that knows [[, such as BusyBox's, because that knows much of Bash's syntax.
func (r Runner) bashLines() string {
	options, fallbackOptions := "", ""
	if r.Pipefail {
		options, fallbackOptions = "-o pipefail ", tryPipefail+"\n"
	}
	message := "error: the command needs Bash, because of " + r.BashSyntax + ", but Bash is not installed"
	return findBash + `[ -x "$sp_bash" ] && exec "$sp_bash" --norc ` + options + `-c "$1" "$0"
command -v '[[' > /dev/null || { echo ` + plain.ShellQuote(message) + ` >&2; exit 127; }
` + fallbackOptions + evalArgument
}

// interpreterLines writes the script to a private file, because many interpreters can't read one from a pipe. The file
// is in memory if possible, so that a full disk doesn't matter. It isn't executed, since that memory may be noexec.
func (r Runner) interpreterLines() string {
	words := strings.Fields(r.Interpreter)
	if len(words) > 1 && strings.HasPrefix(words[1], "-S") { // env splits the rest by its own rules
		words = []string{words[0], strings.TrimSpace(r.Interpreter[len(words[0]):])}
	}
	if r.Pipefail {
		words = slices.DeleteFunc(words, func(word string) bool { return word == "-" || word == "--" })
		words = append(words, "-o", "pipefail")
	}
	for i, word := range words {
		words[i] = plain.ShellQuote(word)
	}

	// The shell outlasts a TERM, so that it removes the file after the script has ended.
	return `sp_script=$(command -p mktemp /dev/shm/saltpeter.XXXXXX 2> /dev/null || command -p mktemp) || exit 126
trap 'command -p rm -f "$sp_script"' EXIT
printf '%s\n' "$1" > "$sp_script" || exit 126
trap : TERM INT HUP
command -- ` + strings.Join(words, " ") + ` "$sp_script"`
}
