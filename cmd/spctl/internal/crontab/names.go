package crontab

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/syscollective/saltpeter/internal/text/script"
)

// Crontab lines have no names, so each job is named after its command. For example, the job for
// "cd /srv && nice ./backup.sh daily" is named "backup", or "backup-daily" if that name is already in use. Names appear
// in notifications and metrics, so they use only words that can't be credentials: programs, scripts, tasks, paths, and
// a few common words such as "daily".

// setupCommands are shell commands that only prepare for a later command on the same line, so a job is never named
// after them.
var setupCommands = []string{
	"cd", "test", "[", "true", ":", "exec", "eval", "export", "source", ".", "set", "sleep",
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
func (n UsedNames) reserveNameFor(command string, env []Variable) string {
	words := jobNameWordsFromCommand(command, env)
	if len(words) == 0 {
		return n.Reserve("job")
	}

	// Use only as many words as it takes to get an unused name.
	name := strings.Replace(words[0], "saltpeter_", "saltpeter-", 1) // that prefix is for settings
	name = name[:min(len(name), maxNameLength)]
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

// jobNameWordsFromCommand returns the shortest name for a shell command, followed by the words that can extend it.
func jobNameWordsFromCommand(command string, env []Variable) (words []string) {
	file, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(strings.NewReader(command), "")
	if err != nil {
		return nil
	}

	// Use the first program call that has suitable words, or else the first program. Ignore the calls inside $(...).
	var firstProgram string
	syntax.Walk(file, func(node syntax.Node) bool {
		call, isCall := node.(*syntax.CallExpr)
		if !isCall || len(words) > 0 {
			_, isSubstitution := node.(*syntax.CmdSubst)
			return !isSubstitution
		}

		args := expandArgs(call, env)
		inner := shellCall.FindStringSubmatch(strings.Join(args, "\n"))
		if inner != nil && len(inner[1]) < len(command) { // a variable may refer to itself
			words = jobNameWordsFromCommand(inner[1], env)
		}
		args = script.StripPrefixCommands(args)
		if len(words) == 0 && len(args) > 0 && !slices.Contains(setupCommands, args[0]) {
			firstProgram = cmp.Or(firstProgram, slugify(args[0]))
			words = jobNameWordsFromCall(args)
		}
		return false
	})
	if len(words) == 0 {
		return strings.Fields(firstProgram)
	}
	return words
}

// shellCall matches arguments, one per line, that pass a script to a shell. The script is the first group.
var shellCall = regexp.MustCompile(
	`(?m)(?:^|/)(?:(?:ba|da|k|z)?sh|(?:su|runuser|flock)` + shellOptions + `(?:\n.*)??)` + shellOptions +
		`\n-[a-z]*c\n(.*)`)

const shellOptions = `(?:\n(?:-.*|\d+|pipefail|/bin/\w*sh))*?`

// These patterns match a word after the program that it belongs to, as in "python3 -u" or "bundle exec".
var (
	// commandRunner matches words that are followed by a script, a task or another command. Names omit them.
	commandRunner = regexp.MustCompile(`( ((ba|da|k|z)?sh|(python|php|perl|ruby)[\d.]*|node|java|make|bundle|rake|` +
		`npm|yarn|poetry|pipenv|uv|systemctl|service|docker(-compose)?|podman|salt-call)|` +
		`(bundle|npm|yarn|poetry|pipenv|uv|docker|podman|compose) (exec|run|compose))$`)
	// taskRunner matches words that are followed by a task or a service. Names have both.
	taskRunner = regexp.MustCompile(`( (console|artisan|manage|django(-admin)?|flask|rails|occ|magento|drush|wp|yii)|` +
		`rails runner|systemctl (start|stop|restart|reload))$`)
	optionWithoutValue = regexp.MustCompile(`^(\w*sh -[eluxv]+|python\S* -[BEIOmsu]+|php\S* -[fn]|(perl|ruby) -[wT]+|` +
		`java -(jar|X.*)|(exec|run) -[itT]+|make -s|console -[nv]+|run-parts .*|` +
		`\S+ (-q|-.*=.*|--(no-.*|quiet|silent|trace|login|local|rm)))$`)
	optionWithValue = regexp.MustCompile(`^(\w*sh -\w*o|python\S* -[WX]|php\S* -[cd]|java -cp|(make|rake) -[Cf]|` +
		`(exec|run) -[euvw]|\S*compose -f|(console|runner) -e|\S+ --(env|settings|name))$`)
)

var (
	scriptExtension = regexp.MustCompile(`\.(sh|py|php|pl|rb|js|jar)$`)
	// scriptOrTask matches a file, module or task, but no URL. Its group omits the directory and rake's arguments.
	scriptOrTask = regexp.MustCompile(`^(?:[^\s=@:]*/)?(\w[\w.:-]*)(?:\[.*)?$`)
	localPath    = regexp.MustCompile(`^([.~]*|\$HOME)/[^\s=*@:]*$`)
	commonWord   = regexp.MustCompile(`^((hour|night|week|month|year)(ly)?|day|daily|all|full|incr(emental)?|diff|` +
		`start|stop|restart|reload|backup|check|clean(up)?|prune|purge|renew|sync|update|upgrade|import|export)$`)
)

// jobNameWordsFromCall is like jobNameWordsFromCommand for one program call. The shortest name has the program, or the
// script that it runs, and the task.
func jobNameWordsFromCall(args []string) []string {
	var name, extra []string
	var program string // the program or script that the next word belongs to
	isExpected := true // the next operand is a program, a script or a task, so it is no password
	isInContainer := strings.HasPrefix(args[0], "docker") || args[0] == "podman"
	mayBeValue := false
	for _, arg := range args {
		isValue := mayBeValue
		isOption := strings.HasPrefix(arg, "-")
		mayBeValue = isOption && !optionWithoutValue.MatchString(program+" "+arg)
		if mayBeValue && !optionWithValue.MatchString(program+" "+arg) {
			isExpected = false // after an unknown option, any word may be the script
		}
		match := scriptOrTask.FindStringSubmatch(arg)
		if isOption || match == nil {
			isExpected = isExpected && (isOption || isValue || strings.Contains(arg, "="))
			continue
		}

		word := slugify(scriptExtension.ReplaceAllString(match[1], ""))
		hasTasks := taskRunner.MatchString(program + " " + word)
		isScript := len(name) == 0 && (hasTasks || scriptExtension.MatchString(arg))
		switch {
		case isValue && (isExpected || !isScript):
			continue
		case (isExpected || isInContainer) && commandRunner.MatchString(program+" "+match[1]):
			program = match[1]
			isExpected = true
		case isExpected || isScript:
			name = append(name, word)
			program = word
			isExpected = hasTasks
		case localPath.MatchString(arg) && len(name) == 1 && slices.Contains(genericPrograms, program):
			name = append(name, word)
		case localPath.MatchString(arg) || commonWord.MatchString(arg):
			extra = append(extra, word)
		}
	}

	if len(name) == 0 {
		return extra
	}
	return append([]string{strings.Join(name, "-")}, extra...)
}

// maxExpandedLength is the length of the longest variable that may name a program or a script.
const maxExpandedLength = 200

// expandArgs returns the words of a program call without their quotes. A word that is just a variable of env becomes
// the words of its value. Other expansions are written as $NAME or $.
func expandArgs(call *syntax.CallExpr, env []Variable) (args []string) {
	for _, word := range call.Args {
		var text strings.Builder
		syntax.Walk(word, func(node syntax.Node) bool {
			switch node := node.(type) {
			case *syntax.Lit:
				text.WriteString(strings.ReplaceAll(node.Value, `\`, ""))
			case *syntax.SglQuoted:
				text.WriteString(node.Value)
			case *syntax.ParamExp:
				text.WriteByte('$')
			case *syntax.CmdSubst:
				text.WriteByte('$')
				return false
			}
			return true
		})

		name, isVariable := strings.CutPrefix(text.String(), "$")
		value, isSet := lookUpVariable(env, name)
		if isVariable && isSet && len(value) <= maxExpandedLength && !script.IsSecretName(name) {
			args = append(args, strings.Fields(value)...)
		} else {
			args = append(args, text.String())
		}
	}
	return args
}

var invalidSlugChar = regexp.MustCompile(`[^A-Za-z0-9_-]`)

// slugify replaces every character except ASCII letters, digits, _ and - with a hyphen, so that the result never needs
// quoting. It trims leading and trailing hyphens.
func slugify(text string) string {
	return strings.Trim(invalidSlugChar.ReplaceAllString(text, "-"), "-")
}
