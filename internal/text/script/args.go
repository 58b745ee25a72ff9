package script

import (
	"path"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// This file finds out what a command really runs. The program of interest may follow a prefix command, as in "sudo -u
// backup nice pg_dump". It may also be inside a nested script, as in "bash -c 'pg_dump | gzip'".

// harmlessPrograms lists programs that only print, inspect or filter data. They rarely fail, and little is lost if they
// do.
var harmlessPrograms = sets.Of(strings.Fields(`
	echo printf cat tac head tail sort uniq cut tr sed awk gawk mawk grep egrep fgrep zgrep rg wc nl rev paste column
	fold fmt expand seq yes true : test [ read cd export return set shift local sleep date cal hostname uname
	whoami id who w last lastlog uptime free df du ls stat file find locate which type ps pgrep top vmstat iostat mpstat
	sar netstat ss ip ifconfig lsof mount printenv pwd basename dirname realpath readlink history jobs dmesg journalctl
	crontab getent lsblk sensors md5sum sha1sum sha256sum strings xxd od hexdump base64 bc expr jq shuf tee logger nproc
	tput dig host nslookup ping mailq postqueue exim dpkg dpkg-query rpm trap wait umask ulimit
`))

// prefixCommandSyntax describes the arguments of a prefix command: a program such as nice or sudo that runs another
// program.
type prefixCommandSyntax struct {
	optionsWithValue string // the letters of the short options that take a value
	positionalArgs   int    // number of positional arguments before the other program's name
}

// prefixCommands lists the programs that run another program, such as sudo and nice. It maps each name to the syntax of
// that program's arguments.
var prefixCommands = map[string]prefixCommandSyntax{
	"nice":        {optionsWithValue: "n"},
	"ionice":      {optionsWithValue: "cnpPu"},
	"timeout":     {optionsWithValue: "ks", positionalArgs: 1},
	"sudo":        {optionsWithValue: "ughpCrtTDR"},
	"doas":        {optionsWithValue: "uC"},
	"env":         {optionsWithValue: "uCS"},
	"flock":       {optionsWithValue: "wE", positionalArgs: 1},
	"setsid":      {},
	"nohup":       {},
	"chronic":     {},
	"stdbuf":      {optionsWithValue: "ioe"},
	"exec":        {optionsWithValue: "a"},
	"command":     {},
	"runuser":     {optionsWithValue: "ugGs"},
	"chrt":        {optionsWithValue: "TPD", positionalArgs: 1},
	"taskset":     {positionalArgs: 1},
	"xargs":       {optionsWithValue: "aEdIiLlnPs"},
	"time":        {optionsWithValue: "fo"},
	"eval":        {},
	"systemd-cat": {optionsWithValue: "tp"},
}

// sshCommand describes the arguments that ssh takes before the remote command: options and a host name.
var sshCommand = prefixCommandSyntax{optionsWithValue: "BbcDEeFIiJLlmOopQRSWw", positionalArgs: 1}

// extractInnerCommand takes the arguments of a program such as sudo or nice, and returns the command that the program
// runs. It returns nil if there is none.
func (c prefixCommandSyntax) extractInnerCommand(args []string) []string {
	positionalLeft := c.positionalArgs
	for i := 0; i < len(args); i++ {
		arg := args[i]
		takesValue := len(arg) == 2 && arg[0] == '-' && strings.Contains(c.optionsWithValue, arg[1:])
		switch {
		case takesValue:
			i++ // skip the option's value too
		case strings.HasPrefix(arg, "-") || strings.Contains(arg, "="):
			// Skip any other option, or an assignment as in "env NAME=value".
		case positionalLeft > 0:
			positionalLeft--
		default:
			return args[i:]
		}
	}
	return nil
}

// StripPrefixCommands removes prefixes such as sudo and nice from a command. For example, "sudo nice /bin/tar -c"
// becomes "tar -c". The program's directory is removed too.
func StripPrefixCommands(args []string) []string {
	for len(args) > 0 {
		name := path.Base(args[0])
		prefix, ok := prefixCommands[name]
		if !ok {
			return append([]string{name}, args[1:]...)
		}
		args = prefix.extractInnerCommand(args[1:])
	}
	return nil
}

// shells lists the programs that accept a script with -c, and the arguments that may come before it. The list includes
// su, runuser and flock, because they pass the script to a shell.
var shells = map[string]prefixCommandSyntax{
	"sh": shellCommand, "bash": shellCommand, "dash": shellCommand, "ash": shellCommand,
	"ksh": shellCommand, "zsh": shellCommand, "su": suCommand, "runuser": suCommand,
	"flock": prefixCommands["flock"],
}

var (
	shellCommand = prefixCommandSyntax{optionsWithValue: "oO"}
	suCommand    = prefixCommandSyntax{optionsWithValue: "sgGw", positionalArgs: 1}
)

// findScript returns the index of the script among a shell's arguments, or 0 if there is none. A -c after a further
// operand belongs to that program, as in "flock FILE psql -c QUERY".
func (c prefixCommandSyntax) findScript(args []string) int {
	positionalLeft := c.positionalArgs
	for i := 0; i+1 < len(args) && positionalLeft >= 0; i++ {
		// An option may end a group of options, as in "bash -ec SCRIPT".
		switch arg := args[i]; {
		case arg == "--command" || (isShortOption(arg) && strings.HasSuffix(arg, "c")):
			return i + 1
		case isShortOption(arg) && strings.Contains(c.optionsWithValue, arg[len(arg)-1:]),
			slices.Contains([]string{"--timeout", "--wait", "--conflict-exit-code", "--shell", "--group"}, arg):
			i++
		case !strings.HasPrefix(arg, "-") && !strings.HasPrefix(arg, "+"):
			positionalLeft--
		}
	}
	return 0
}

// nestedShellScript extracts SCRIPT from a command such as "bash -c SCRIPT" or "ssh HOST SCRIPT". shouldCheck is false
// if there is no script, or if the script needs no check for hidden failures, as with "bash -o pipefail".
func nestedShellScript(args []string) (script string, shouldCheck bool) {
	if command := StripPrefixCommands(args); len(command) > 0 && command[0] == "ssh" {
		// A remote command can hide a failure only if it has a pipe.
		script = strings.Join(sshCommand.extractInnerCommand(command[1:]), " ")
		return script, strings.Contains(script, "|")
	}
	i := nestedScriptIndex(args)
	if i == 0 {
		return "", false
	}
	return args[i], !slices.Contains(args[:i], "pipefail")
}

// nestedScriptIndex returns the index of SCRIPT in a command such as "bash -c SCRIPT", or 0 if there is none.
func nestedScriptIndex(args []string) int {
	if command := StripPrefixCommands(args); len(command) > 0 && harmlessPrograms[command[0]] {
		return 0 // for example, "echo sh -c …" runs no shell
	}
	// Search the original arguments, because flock and runuser are both prefix commands and shells.
	for i, arg := range args {
		if shell, isShell := shells[path.Base(arg)]; isShell {
			if script := shell.findScript(args[i+1:]); script > 0 {
				return i + 1 + script
			}
		}
	}
	return 0
}

func isShortOption(arg string) bool {
	return strings.HasPrefix(arg, "-") && !strings.HasPrefix(arg, "--")
}
