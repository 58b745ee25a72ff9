package script

import (
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// harmlessPrograms lists programs that only print, inspect or filter data. They rarely fail, and little is lost if they
// do.
var harmlessPrograms = strings.Fields(`
	echo printf cat tac head tail sort uniq cut tr sed awk gawk mawk grep egrep fgrep zgrep rg wc nl rev paste column
	fold fmt expand seq yes true false : test [ read cd export exit return set shift local sleep date cal hostname uname
	whoami id who w last lastlog uptime free df du ls stat file find locate which type ps pgrep top vmstat iostat mpstat
	sar netstat ss ip ifconfig lsof mount printenv pwd basename dirname realpath readlink history jobs dmesg journalctl
	crontab getent lsblk sensors md5sum sha1sum sha256sum strings xxd od hexdump base64 bc expr jq shuf tee logger nproc
	tput dig host nslookup ping mailq postqueue exim dpkg dpkg-query rpm trap wait umask ulimit
`)

// prefixCommandSyntax describes the arguments of a prefix command: a program such as nice or sudo that runs another
// program.
type prefixCommandSyntax struct {
	optionsWithValue string // the letters of the short options that take a value
	positionalArgs   int    // number of positional arguments before the other program's name
}

var prefixCommands = map[string]prefixCommandSyntax{
	"nice":        {"n", 0},
	"ionice":      {"cnpPu", 0},
	"timeout":     {"ks", 1},
	"sudo":        {"ughpCrtTDR", 0},
	"doas":        {"uC", 0},
	"env":         {"uCS", 0},
	"flock":       {"wE", 1},
	"setsid":      {},
	"nohup":       {},
	"chronic":     {},
	"stdbuf":      {"ioe", 0},
	"exec":        {"a", 0},
	"command":     {},
	"runuser":     {"ugGs", 0},
	"chrt":        {"TPD", 1},
	"taskset":     {"", 1},
	"xargs":       {"aEdIiLlnPs", 0},
	"time":        {"fo", 0},
	"eval":        {},
	"systemd-cat": {"tp", 0},
}

var sshCommand = prefixCommandSyntax{"BbcDEeFIiJLlmOopQRSWw", 1}

// extractInnerCommand skips the arguments of a prefix command such as sudo or nice. It returns the command that
// follows.
func (c prefixCommandSyntax) extractInnerCommand(args []string) []string {
	for remaining := c.positionalArgs; len(args) > 0; args = args[1:] {
		arg := args[0]
		takesValue := len(arg) == 2 && arg[0] == '-' && strings.Contains(c.optionsWithValue, arg[1:])
		if takesValue && len(args) > 1 {
			args = args[1:]
			continue
		}
		if strings.HasPrefix(arg, "-") || strings.Contains(arg, "=") {
			continue
		}
		if remaining <= 0 {
			return args
		}
		remaining--
	}
	return nil
}

// stripPrefixCommands returns the command that args finally runs, after removing prefixes such as sudo and nice. The
// result is the program's base name followed by its arguments.
func stripPrefixCommands(args []string) []string {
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

// shells lists the programs that run a script passed with -c.
var shells = []string{"sh", "bash", "dash", "ash", "ksh", "zsh", "su", "runuser", "flock"}

// nestedShellScript extracts SCRIPT from a command such as "bash -c SCRIPT" or "ssh HOST SCRIPT". The caller checks the
// script for pipelines that hide a failure. ok is false if there is nothing to check:
//   - The command has no script.
//   - The shell is started with pipefail.
//   - The script is passed to ssh and has no pipe.
func nestedShellScript(args []string) (script string, ok bool) {
	if command := stripPrefixCommands(args); len(command) > 0 && command[0] == "ssh" {
		script = strings.Join(sshCommand.extractInnerCommand(command[1:]), " ")
		return script, strings.Contains(script, "|")
	} else if len(command) > 0 && slices.Contains(harmlessPrograms, command[0]) {
		return "", false
	}
	shellIndex := slices.IndexFunc(args, func(arg string) bool { return slices.Contains(shells, path.Base(arg)) })
	if shellIndex < 0 {
		return "", false
	}
	for i, arg := range args[shellIndex:] {
		takesScript := arg == "--command" || (isShortOption(arg) && strings.HasSuffix(arg, "c"))
		if takesScript && shellIndex+i+1 < len(args) {
			return args[shellIndex+i+1], !slices.Contains(args[shellIndex:shellIndex+i], "pipefail")
		}
	}
	return "", false
}

func isShortOption(arg string) bool {
	return strings.HasPrefix(arg, "-") && !strings.HasPrefix(arg, "--")
}

func callArgs(call *syntax.CallExpr) []string {
	out := make([]string, len(call.Args))
	for i, w := range call.Args {
		out[i] = wordText(w)
	}
	return out
}

// wordText returns a shell word with its quotes removed. Variables are written as $NAME, and any other expansion as an
// underscore.
func wordText(w *syntax.Word) string {
	var b strings.Builder
	var add func(parts []syntax.WordPart, quoted bool)
	add = func(parts []syntax.WordPart, quoted bool) {
		for _, p := range parts {
			switch p := p.(type) {
			case *syntax.Lit:
				writeUnescaped(&b, p.Value, quoted)
			case *syntax.SglQuoted:
				b.WriteString(p.Value)
			case *syntax.DblQuoted:
				add(p.Parts, true)
			case *syntax.ParamExp:
				if p.Param != nil {
					b.WriteString("$" + p.Param.Value)
				}
			default:
				b.WriteByte('_')
			}
		}
	}
	add(w.Parts, false)
	return b.String()
}

// writeUnescaped writes lit to b without the backslashes that the shell would remove.
func writeUnescaped(b *strings.Builder, lit string, quoted bool) {
	for i := 0; i < len(lit); i++ {
		isEscape := lit[i] == '\\' && i+1 < len(lit)
		if isEscape && (!quoted || strings.IndexByte("\\\"$`", lit[i+1]) >= 0) {
			i++
		}
		b.WriteByte(lit[i])
	}
}
