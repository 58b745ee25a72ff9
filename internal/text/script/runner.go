package script

import (
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/internal/sys/cache"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// Wrappers and Salt pass a command to /bin/sh. If it needs something else, it gets a few lines of POSIX shell around
// it. So the same text works with every wrapper, and without one.

// Runner says how a command runs. The zero value is a plain /bin/sh.
type Runner struct {
	Interpreter string // the program and options of the command's #! line
	BashSyntax  string // the first part of a command without such a line that needs Bash, such as "&>"
	Pipefail    bool   // the pipes that would hide a failure fail if any of their programs does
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

type planKey struct{ command, bashVariablesInEnv string }

type plan struct {
	runner Runner
	line   string
}

// plans saves parsing a command again for each of its machines.
var plans = cache.New[planKey, plan](1000)

func planOf(command string, env map[string]string) (p plan) {
	// Each leader in turn reads the command of a run, so a text that the parser mishandles must not crash it.
	defer func() {
		if recover() != nil {
			p = plan{line: command}
		}
	}()

	key := planKey{command: command}
	for _, name := range bashVariables {
		if _, isSet := env[name]; isSet {
			key.bashVariablesInEnv += name + " "
		}
	}
	if cached, ok := plans.Get(key); ok {
		return cached
	}
	c := Parse(command, env)
	planned := plan{c.Runner, c.line()}
	plans.Add(key, planned)
	return planned
}

// RunnerOf returns the [Command.Runner] of a command.
func RunnerOf(command string, env map[string]string) Runner { return planOf(command, env).runner }

// CommandLine returns the text with which /bin/sh runs a command under its [Runner].
func CommandLine(command string, env map[string]string) string { return planOf(command, env).line }

// line has the command only once, as $1, because the kernel limits the length of an argument.
func (c *Command) line() string {
	text, lines := c.Text, pipefailLines
	if c.Runner.Pipefail {
		text = c.textWithPipefail()
	}
	switch {
	case c.Runner.Interpreter != "":
		text, lines = strings.TrimLeft(text, " \t\n"), c.Runner.interpreterLines()
	case c.Runner.BashSyntax != "":
		lines = c.bashLines()
	case !c.Runner.Pipefail:
		return text
	}
	return "set -- " + plain.ShellQuote(text) + "\n" + lines
}

const (
	findBash     = `sp_bash=/bin/bash; [ -x $sp_bash ] || sp_bash=$(command -v bash)` + "\n"
	evalArgument = `eval "shift; $1"`

	// pipefailLines keeps /bin/sh if that has the option. Otherwise Bash takes the place of dash. It must then expand
	// the backslashes of echo, and let the command assign UID, EUID and GROUPS, as it does if it inherits them.
	pipefailLines = findBash + `command set +o pipefail 2> /dev/null || [ ! -x "$sp_bash" ] ||
UID=$UID EUID=$EUID GROUPS=$GROUPS exec "$sp_bash" --posix -c 'echo() { builtin echo -e "$@"; }; ` +
		`[ "$UID" ] || unset UID; [ "$EUID" ] || unset EUID; [ "$GROUPS" ] || unset GROUPS; '"$1" "$0"
` + evalArgument
)

// notPOSIXPattern matches what Bash's POSIX mode forbids: <(…), a source in the current directory, and f-g().
var notPOSIXPattern = regexp.MustCompile(`[<>]\(|\bsource\s+[\w.-]+(\s|;|$)|function\s+\w*[-.:]|[-.:]\w+ ?\(\)`)

// bashLines prefers Bash's POSIX mode, which like any /bin/sh ends a script at a missing "." file. It falls back on a
// /bin/sh that knows [[, such as BusyBox's, because that knows much of Bash's syntax.
func (c *Command) bashLines() string {
	mode := "--posix"
	if notPOSIXPattern.MatchString(c.Text) {
		mode = "--norc"
	} else if len(c.FindCalls("source")) > 0 && len(c.FindCalls(".")) == 0 {
		mode = "--norc ${BASH_VERSION:+--posix}" // only a /bin/sh that is Bash ends a script at a missing source
	}
	message := "error: the command needs Bash, because of " + c.Runner.BashSyntax + ", but Bash is not installed"
	return findBash + `[ -x "$sp_bash" ] && exec "$sp_bash" ` + mode + ` -c "$1" "$0"
command -v '[[' > /dev/null || { echo ` + plain.ShellQuote(message) + ` >&2; exit 127; }
` + evalArgument
}

// interpreterLines writes the script to a private file, because many interpreters can't read one from a pipe. The file
// is in memory if possible, so that a full disk doesn't matter. It isn't executed, since that memory may be noexec. It
// has a directory of its own, because Python imports from there.
func (r Runner) interpreterLines() string {
	words := strings.Fields(r.Interpreter)
	if len(words) > 1 && strings.HasPrefix(words[1], "-S") { // env splits the rest by its own rules
		words = []string{words[0], strings.TrimSpace(r.Interpreter[len(words[0]):])}
	}
	for i, word := range words {
		words[i] = plain.ShellQuote(word)
	}

	// The shell outlasts a TERM, so that it removes the file after the script has ended. Anything else in that
	// directory is the script's work, so it stays, and fails the command.
	return `sp_dir=$(command -p mktemp -d /dev/shm/saltpeter.XXXXXX 2> /dev/null || command -p mktemp -d) || exit 126
sp_script=$sp_dir/script
trap 'sp_code=$?; command -p rm -f "$sp_script"; [ ! -d "$sp_dir" ] || command -p rmdir "$sp_dir" 2> /dev/null ||
{ echo "the script wrote files into its temporary directory $sp_dir: use another path" >&2
[ $sp_code != 0 ] || exit 1; }; exit $sp_code' EXIT
printf '%s\n' "$1" > "$sp_script" || exit 126
trap : TERM INT HUP
command -- ` + strings.Join(words, " ") + ` "$sp_script"`
}
