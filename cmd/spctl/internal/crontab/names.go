package crontab

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/syscollective/saltpeter/internal/script"
)

// Crontab lines have no names, so each job is named after its command. For example, the job for
// "cd /srv && nice ./backup.sh daily" is named "backup", or "backup-daily" if that name is already in use. Names appear
// in notifications and metrics, so they use no argument that could be a credential.

// setupCommands are shell commands that only prepare for a later command on the same line, so a job is never named
// after them.
var setupCommands = []string{
	"cd", "test", "[", "true", ":", "exec", "eval", "export", "source", ".", "set", "sleep",
}

// commandRunners are programs that run a script or another command, as python does. They are left out of job
// names.
var commandRunners = []string{
	"sh", "bash", "dash", "ksh", "zsh", "su", "python", "python2", "python3", "perl", "php", "ruby", "node", "java",
	"make", "bundle", "rake", "systemctl", "service", "docker", "podman", "exec", "salt-call",
}

// genericPrograms are programs whose name alone says too little about a job, so the job's name also includes their
// first path.
var genericPrograms = []string{
	"find", "rm", "cp", "mv", "tar", "rsync", "curl", "wget", "mail", "date", "echo", "printf", "run-parts",
}

// maxNameLength keeps generated job names short enough to type.
const maxNameLength = 48

// UsedNames holds the job names that are in use. The value is the highest number that was tried as a name's suffix.
type UsedNames map[string]int

// NewUsedNames returns a set with the given names.
func NewUsedNames(names []string) UsedNames {
	used := UsedNames{}
	for _, name := range names {
		used[name] = 1
	}
	return used
}

// Reserve adds a name to the set and returns it. The name is base, with a numeric suffix if necessary.
func (n UsedNames) Reserve(base string) string {
	name := base
	for n[name] > 0 {
		n[base]++
		name = fmt.Sprintf("%s-%d", base, n[base])
	}
	n[name] = 1
	return name
}

// reserveNameFor derives an unused job name from a shell command, adds the name to the set and returns it.
func (n UsedNames) reserveNameFor(command string) string {
	words := jobNameWordsFromCommand(command)
	if len(words) == 0 {
		return n.Reserve("job")
	}

	// Use only as many words as it takes to get an unused name.
	name := words[0]
	for _, word := range words[1:] {
		isUsed := n[name] > 0
		longerName := name + "-" + word
		if !isUsed || len(longerName) > maxNameLength {
			break
		}
		name = longerName
	}
	return n.Reserve(name)
}

// jobNameWordsFromCommand returns the words of a shell command that are suitable for a job name, most descriptive
// first.
func jobNameWordsFromCommand(command string) (words []string) {
	file, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(strings.NewReader(command), "")
	if err != nil {
		return nil
	}

	// Use the first program call that has suitable words, or else the first program. Ignore the calls inside $(...).
	var programs []string
	syntax.Walk(file, func(node syntax.Node) bool {
		if _, isSubstitution := node.(*syntax.CmdSubst); isSubstitution {
			return false
		}
		if call, ok := node.(*syntax.CallExpr); ok && len(words) == 0 {
			var args []string
			for _, w := range call.Args {
				args = append(args, literalText(w))
			}
			args = script.StripPrefixCommands(args)
			if len(args) > 0 && !slices.Contains(setupCommands, args[0]) {
				programs = append(programs, args[0])
				words = jobNameWordsFromCall(args)
			}
			if len(args) == 3 && shellCall.MatchString(args[0]+" "+args[1]) {
				text := call.Args[len(call.Args)-1]
				inner := jobNameWordsFromCommand(strings.Trim(command[text.Pos().Offset():text.End().Offset()], `'"`))
				words = inner[:min(len(inner), 1)]
			}
		}
		return len(words) == 0
	})
	if len(words) == 0 && len(programs) > 0 && slugify(programs[0]) != "" {
		return []string{slugify(programs[0])}
	}
	return words
}

var (
	scriptExtension = regexp.MustCompile(`\.(sh|py|php|pl|rb|js|jar)$`)
	localPath       = regexp.MustCompile(`^[.~]*/[^=*@:]*$`)
	plainWord       = regexp.MustCompile(`^[a-z][a-z_.-]*$`)
	subjectWord     = regexp.MustCompile(`^\w[\w.-]*$`)
	shellCall       = regexp.MustCompile(`(^|/)(ba|da)?sh -[elux]*c$`)
)

// jobNameWordsFromCall returns the words of one program call that are suitable for a job name: the program, its paths,
// and plain words before the first option.
func jobNameWordsFromCall(args []string) (words []string) {
	program := args[0]
	isGeneric := slices.Contains(genericPrograms, program)
	isRunner := slices.Contains(commandRunners, path.Base(program))
	hasOption := false
	for i, arg := range args {
		mayBeValue := i > 0 && strings.HasPrefix(args[i-1], "-") && program != "run-parts"
		hasOption = hasOption || strings.HasPrefix(arg, "-")
		isScript := len(words) == 0 && scriptExtension.MatchString(arg) && !strings.ContainsAny(arg, "=:")
		isPath := localPath.MatchString(arg) && !mayBeValue
		isSubject := isRunner && i == 1 && subjectWord.MatchString(arg) // such as a service
		isPlain := (plainWord.MatchString(arg) || isSubject) && !hasOption && !isGeneric
		word := slugify(scriptExtension.ReplaceAllString(path.Base(arg), ""))
		if (i == 0 || isScript || isPath || isPlain) && word != "" && !slices.Contains(commandRunners, word) {
			words = append(words, word)
		}
	}

	if len(words) > 1 && isGeneric {
		return append([]string{words[0] + "-" + words[1]}, words[2:]...)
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
