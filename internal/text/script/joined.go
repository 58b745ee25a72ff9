package script

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// Unless a value begins with |, YAML joins its lines with spaces. That is right for one long command, and wrong for a
// script. Most programs could take a line as further arguments, so only the cases in this file count as mistakes.

const useLiteralBlock = "write | after the key, and the lines below it"

// findWrongJoin returns the first line break that the command needed. joins has the offset of each space that was a
// line break, in order.
func (c *Command) findWrongJoin(joins []int) (mistake Mistake, found bool) {
	if len(joins) == 0 {
		return Mistake{}, false
	}
	effects := make(map[int]string) // by the offset at which a line begins
	endComment := func(start, end int) {
		if i, _ := slices.BinarySearch(joins, start); i < len(joins) && joins[i] < end {
			effects[joins[i]+1] = "it becomes part of a comment"
		}
	}
	if c.Runner.Interpreter != "" {
		endComment(0, strings.Index(c.Text, c.Runner.Interpreter)+len(c.Runner.Interpreter))
	}
	stmts := c.stmts
	if len(stmts) > 0 && strings.Contains(c.Text, "export") { // only the POSIX parser takes that for a call
		if file, err := parsePOSIX(c.Text); err == nil {
			stmts = file.Stmts
		}
	}
	walk(stmts, func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.Comment:
			endComment(offsetOf(n.Pos()), offsetOf(n.End()))
		case *syntax.Stmt:
			if call, ok := n.Cmd.(*syntax.CallExpr); ok {
				findSwallowedWords(call, n.Redirs, joins, effects)
			}
		}
		return true
	})
	if len(c.stmts) == 0 && strings.HasPrefix(c.Text, "#") {
		endComment(0, strings.Index(c.Text+"\n", "\n"))
	}

	for _, offset := range joins {
		if effect := effects[offset+1]; effect != "" {
			return Mistake{offset + 1, "YAML joins this line to the one above, so " + effect,
				useLiteralBlock + "; if it does belong there, move it up"}, true
		}
	}
	return Mistake{}, false
}

// findSwallowedWords adds to effects the places in a call where the beginning of a line would be a mistake.
func findSwallowedWords(call *syntax.CallExpr, redirects []*syntax.Redirect, joins []int, effects map[int]string) {
	args := callArgs(call)
	firstOutput := slices.IndexFunc(redirects, func(r *syntax.Redirect) bool {
		return strings.Contains(r.Op.String(), ">")
	})
	for i, word := range call.Args {
		offset := offsetOf(word.Pos())
		first, isUnquoted := word.Parts[0].(*syntax.Lit)
		_, beginsLine := slices.BinarySearch(joins, offset-1)
		switch {
		case isUnquoted && strings.HasPrefix(first.Value, `\ `):
			effects[offset+len(`\ `)] = "the backslash puts a space into its first word"
		case !beginsLine:
		case i == 0 && usesOwnAssignment(call):
			effects[offset] = "its variable isn't set yet"
		case i == 0 || strings.HasPrefix(args[i], "-"):
		case firstOutput >= 0 && offsetOf(redirects[firstOutput].Pos()) < offset,
			endsBefore(args[:i], args[i], word.Lit() != ""),
			(programPattern.MatchString(args[i]) || (i > 1 && slices.Contains(commonPrograms, args[i]))) &&
				!takesProgram(args[:i]):
			effects[offset] = "it becomes arguments of " + path.Base(args[0]) + " and doesn't run"
			return
		}
	}
}

// programPattern matches a path that is plainly a program.
var programPattern = regexp.MustCompile(`^[^\s=:]*(\bs?bin/[\w-]+(\d\.\d+|\.(py|pl|rb|php))?|[^\s/*]\.(sh|bash))$`)

// commonPrograms are seldom the name of a file, a package or a subcommand.
var commonPrograms = []string{"systemctl", "apt-get", "cd", "echo", "chown", "chmod", "find", "pg_dump", "mysqldump"}

// programRunnerPattern matches the programs that run another one after some operands, or that read scripts.
var programRunnerPattern = regexp.MustCompile(`lock|wrap|cron|^(ssh|su|sg|docker.*|podman|kubectl|lxc|chroot|ip|` +
	`nsenter|salt.*|ansible|bundle|uv|poetry|pipenv|conda|npx|scl|envdir|dotenv|gosu|su-exec|setuidgid|chpst|` +
	`setpriv|unshare|eatmydata|aws-vault|run-.*|.*-run|with-.*|runitor|parallel|shellcheck)$`)

// takesProgram reports whether the next argument of a call with these words may well be a program.
func takesProgram(words []string) bool {
	last := words[len(words)-1]
	if last == "exec" || last == "run" || (strings.HasPrefix(last, "-") && !strings.Contains(last, "=")) {
		return true
	}
	if len(words) > maxPrefixWords { // a long list of files
		return programPattern.MatchString(last)
	}
	command := StripPrefixCommands(words)
	if len(command) == 0 {
		return true
	}
	operands := slices.DeleteFunc(command[1:], func(word string) bool {
		return strings.HasPrefix(word, "-") || strings.Contains(word, "=")
	})
	switch program := strings.TrimRight(command[0], "0123456789."); program { // as in php8.3; "." becomes ""
	case "install":
		return len(operands) < 3 || programPattern.MatchString(last) // the first is probably a mode
	case "cp", "mv", "ln", "rsync", "scp", "chmod", "chown", "tar":
		return len(operands) < 2 || programPattern.MatchString(last)
	case "rm":
		return len(operands) == 0 || programPattern.MatchString(last)
	case "sh", "bash", "dash", "ksh", "zsh", "python", "php", "perl", "ruby", "node", "test", "[", "", "source", "cat":
		return len(operands) == 0 || slices.Equal(operands, []string{"pipefail"})
	default:
		return programRunnerPattern.MatchString(program)
	}
}

// maxPrefixWords is the length of the longest call whose program takesProgram looks for. That keeps it linear.
const maxPrefixWords = 100

// usesOwnAssignment reports whether a call has the form NAME=value PROGRAM $NAME.
func usesOwnAssignment(call *syntax.CallExpr) (uses bool) {
	isAssigned := make(map[string]bool)
	for _, assignment := range call.Assigns {
		isAssigned[assignment.Name.Value] = true
	}
	for _, word := range call.Args {
		syntax.Walk(word, func(node syntax.Node) bool {
			p, ok := node.(*syntax.ParamExp)
			uses = uses || (ok && p.Param != nil && isAssigned[p.Param.Value])
			return true
		})
	}
	return uses
}

// endsBefore reports whether a call with these words is complete, so that next must be meant as another command.
// isPlain is true if next has no quotes or variables.
func endsBefore(words []string, next string, isPlain bool) bool {
	last := words[len(words)-1]
	hasOperand := len(words) > 1 && !strings.HasPrefix(last, "-")
	switch words[0] {
	case "true", ":":
		return len(words) == 1
	case "cd", "umask", "sleep", ".", "source":
		return hasOperand
	case "exit":
		return hasOperand || strings.Trim(next, "0123456789$?") != ""
	case "set":
		return len(words) > 1 && !strings.HasSuffix(last, "o") && !slices.Contains(words, "--")
	case "export", "unset":
		return hasOperand && !strings.Contains(next, "=") && next != strings.ToUpper(next)
	case "echo":
		return hasOperand && isPlain
	case "mkdir", "rm", "touch", "chmod", "chown":
		return isPlain && strings.Contains(last, "/") && !strings.ContainsAny(next, "/.*")
	}
	return next == words[0]
}
