package crontab

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// Crontab lines have no names, so each job is named after its command. For example, the job for
// "cd /srv && nice ./backup.sh daily" is named "backup", or "backup-daily" if that name is already in use.

// setupCommands are shell commands that only prepare for a later command on the same line, so a job is never named
// after them.
var setupCommands = []string{
	"cd", "test", "[", "true", ":", "exec", "eval", "export", "source", ".", "set", "sleep",
}

// commandRunners are programs that run another command or script, as sudo and python do. They are left out of job
// names.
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
	words := jobNameWordsFromCommand(command)
	if len(words) == 0 {
		return ReserveUniqueName(n, "job")
	}

	// Use only as many words as it takes to get an unused name.
	name := words[0]
	for _, word := range words[1:] {
		isUsed := n[name]
		longerName := name + "-" + word
		if !isUsed || len(longerName) > maxNameLength {
			break
		}
		name = longerName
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
func jobNameWordsFromCommand(command string) (words []string) {
	script, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(strings.NewReader(command), "")
	if err != nil {
		return nil
	}

	// Use the first program call that has suitable words. Ignore the calls inside $(...).
	syntax.Walk(script, func(node syntax.Node) bool {
		if _, isSubstitution := node.(*syntax.CmdSubst); isSubstitution {
			return false
		}
		if call, ok := node.(*syntax.CallExpr); ok && len(words) == 0 {
			words = jobNameWordsFromCall(call)
		}
		return len(words) == 0
	})
	return words
}

// jobNameWordsFromCall returns the words of one program call that are suitable for a job name. It returns nil for setup
// commands such as cd.
func jobNameWordsFromCall(call *syntax.CallExpr) (words []string) {
	var args []string
	for _, w := range call.Args {
		args = append(args, literalText(w))
	}
	if len(args) == 0 {
		return nil
	}
	program := args[0]
	if program != "" && slices.Contains(setupCommands, path.Base(program)) {
		return nil
	}

	for _, arg := range args {
		if arg == "" || arg[0] == '-' || strings.ContainsAny(arg, "=*") {
			continue // options, assignments and globs make poor names
		}
		base, _, _ := strings.Cut(path.Base(arg), "@")
		for _, extension := range []string{".sh", ".py", ".php", ".pl"} {
			base = strings.TrimSuffix(base, extension)
		}
		if slices.Contains(commandRunners, base) {
			continue
		}
		if slug := slugify(base); slug != "" {
			words = append(words, slug)
		}
	}

	if len(words) > 1 && slices.Contains(genericPrograms, words[0]) {
		programWithArgument := words[0] + "-" + words[1]
		words = append([]string{programWithArgument}, words[2:]...)
	}
	return words
}

// literalText returns the plain text of the shell word w, leaving out quoted strings and expansions such as $HOME.
func literalText(w *syntax.Word) string {
	var b strings.Builder
	for _, p := range w.Parts {
		if lit, ok := p.(*syntax.Lit); ok {
			b.WriteString(lit.Value)
		}
	}
	return b.String()
}

var invalidSlugChar = regexp.MustCompile(`[^A-Za-z0-9_-]`)

// slugify replaces every character except ASCII letters, digits, _ and - with a hyphen, so that the result never needs
// quoting. It trims leading and trailing hyphens.
func slugify(text string) string {
	return strings.Trim(invalidSlugChar.ReplaceAllString(text, "-"), "-")
}
