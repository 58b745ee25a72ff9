package crontab

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// setupCommands are shell commands that only prepare for a later command on the same line, so a job is never named
// after them.
var setupCommands = []string{
	"cd", "test", "[", "true", ":", "exec", "eval", "export", "source", ".", "set", "sleep",
}

// commandRunners are programs that run another command or script. A job is named after what they run, not after them.
var commandRunners = []string{
	"sh", "bash", "dash", "ksh", "zsh", "env", "nice", "ionice", "timeout", "flock", "sudo", "su", "runuser",
	"setsid", "nohup", "chronic", "time", "python", "python2", "python3", "perl", "php", "ruby", "node", "java",
	"make", "bundle", "rake", "systemctl", "service", "docker", "podman", "salt-call",
}

// genericPrograms are programs whose name alone says too little about a job, so the job's name also includes their
// first argument.
var genericPrograms = []string{
	"find", "rm", "cp", "mv", "tar", "rsync", "curl", "wget", "mail", "date", "echo", "printf", "run-parts",
}

// maxNameLength keeps generated job names short enough to type.
const maxNameLength = 48

// usedJobNames is the set of job names that are already in use.
type usedJobNames map[string]bool

// reserveNameFor derives an unused job name from a shell command, adds the name to the set and returns it.
func (n usedJobNames) reserveNameFor(command string) string {
	parts := jobNameWordsFromCommand(command)
	name := "job"
	if len(parts) > 0 {
		name = parts[0]
	}
	for _, part := range parts[min(1, len(parts)):] {
		if !n[name] || len(name)+1+len(part) > maxNameLength {
			break
		}
		name += "-" + part
	}
	return ReserveUniqueName(n, name)
}

// ReserveUniqueName picks a name that is not in usedNames, adds it to that set and returns it. The name is baseName,
// with a numeric suffix if necessary.
func ReserveUniqueName(usedNames map[string]bool, baseName string) string {
	name := baseName
	for i := 2; usedNames[name]; i++ {
		name = fmt.Sprintf("%s-%d", baseName, i)
	}
	usedNames[name] = true
	return name
}

// jobNameWordsFromCommand returns the words of a shell command that are suitable for a job name, most descriptive
// first.
func jobNameWordsFromCommand(command string) (parts []string) {
	script, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(strings.NewReader(command), "")
	if err != nil {
		return nil
	}
	syntax.Walk(script, func(node syntax.Node) bool {
		if _, isSubstitution := node.(*syntax.CmdSubst); isSubstitution {
			return false
		}
		if call, ok := node.(*syntax.CallExpr); ok && len(parts) == 0 {
			parts = jobNameWordsFromCall(call)
		}
		return len(parts) == 0
	})
	return parts
}

// jobNameWordsFromCall returns the words of one program call that are suitable for a job name. It returns nil for setup
// commands such as cd.
func jobNameWordsFromCall(call *syntax.CallExpr) (parts []string) {
	var args []string
	for _, w := range call.Args {
		args = append(args, literalText(w))
	}
	if len(args) == 0 || (args[0] != "" && slices.Contains(setupCommands, path.Base(args[0]))) {
		return nil
	}
	for _, arg := range args {
		base, _, _ := strings.Cut(path.Base(arg), "@")
		for _, extension := range []string{".sh", ".py", ".php", ".pl"} {
			base = strings.TrimSuffix(base, extension)
		}
		if arg == "" || arg[0] == '-' || strings.ContainsAny(arg, "=*") || slices.Contains(commandRunners, base) {
			continue
		}
		if slug := slugify(base); slug != "" {
			parts = append(parts, slug)
		}
	}
	if len(parts) > 1 && slices.Contains(genericPrograms, parts[0]) {
		parts = append([]string{parts[0] + "-" + parts[1]}, parts[2:]...)
	}
	return parts
}

// literalText returns the unquoted literal parts of w, without its quoted strings and expansions.
func literalText(w *syntax.Word) string {
	var b strings.Builder
	for _, p := range w.Parts {
		if lit, ok := p.(*syntax.Lit); ok {
			b.WriteString(lit.Value)
		}
	}
	return b.String()
}

// slugify replaces every character except ASCII letters, digits, _ and - with a hyphen, so that the result never needs
// quoting. It trims leading and trailing hyphens.
func slugify(text string) string {
	var b strings.Builder
	for _, c := range text {
		isLetter := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
		isDigit := c >= '0' && c <= '9'
		if isLetter || isDigit || c == '_' || c == '-' {
			b.WriteRune(c)
		} else {
			b.WriteByte('-')
		}
	}
	return strings.Trim(b.String(), "-")
}
