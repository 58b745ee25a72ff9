package script

import (
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// Unless a value begins with |, YAML joins its lines with spaces. That is right for one long command, and wrong for a
// script. Most programs could take a line as further arguments, so only the cases in this file count as mistakes.

// FindWrongJoin returns the first line break that command needed. joins has the offset of each space that was a line
// break, in order, and index refers to it.
func FindWrongJoin(command string, joins []int) (index int, trap Trap, found bool) {
	if len(joins) == 0 || len(command) > maxCommandLen {
		return 0, Trap{}, false
	}
	const fix = "write | after the key, and the lines below it"
	parser := syntax.NewParser(syntax.Variant(syntax.LangPOSIX), syntax.KeepComments(true))
	file, err := parser.Parse(strings.NewReader(command), "")
	if err != nil {
		lines := []byte(command)
		for _, offset := range joins {
			lines[offset] = '\n'
		}
		found = parseScript(command) == nil && parseScript(string(lines)) != nil
		return 0, Trap{"YAML joins these lines into one, which the shell can't parse", fix}, found
	}

	effects := make(map[int]string) // by the offset at which a line begins
	syntax.Walk(file, func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.Comment:
			if i, _ := slices.BinarySearch(joins, offsetOf(n.Pos())); i < len(joins) && joins[i] < offsetOf(n.End()) {
				effects[joins[i]+1] = "it becomes part of a comment"
			}
		case *syntax.Stmt:
			if call, ok := n.Cmd.(*syntax.CallExpr); ok {
				findSwallowedWords(call, n.Redirs, effects)
			}
		}
		return true
	})
	for i, offset := range joins {
		if effect := effects[offset+1]; effect != "" {
			return i, Trap{"YAML joins this line to the one above, so " + effect, fix}, true
		}
	}
	return 0, Trap{}, false
}

func offsetOf(pos syntax.Pos) int { return int(pos.Offset()) }

// findSwallowedWords adds to effects the places in a call where the beginning of a line would be a mistake.
func findSwallowedWords(call *syntax.CallExpr, redirects []*syntax.Redirect, effects map[int]string) {
	args := callArgs(call)
	for i, word := range call.Args {
		offset := offsetOf(word.Pos())
		followsRedirect := slices.ContainsFunc(redirects, func(r *syntax.Redirect) bool {
			return strings.HasPrefix(r.Op.String(), ">") && offsetOf(r.Pos()) < offset
		})
		first, isUnquoted := word.Parts[0].(*syntax.Lit)
		switch {
		case isUnquoted && strings.HasPrefix(first.Value, `\ `):
			effects[offset+len(`\ `)] = "the backslash puts a space into its first word"
		case i == 0 && usesOwnAssignment(call):
			effects[offset] = "its variable isn't set yet"
		case i == 0 || strings.HasPrefix(args[i], "-"):
		case followsRedirect || endsBefore(args[:i], args[i], word.Lit() != ""):
			effects[offset] = "it becomes arguments of " + path.Base(args[0]) + " and doesn't run"
		}
	}
}

// usesOwnAssignment reports whether a call has the form NAME=value PROGRAM $NAME.
func usesOwnAssignment(call *syntax.CallExpr) (uses bool) {
	for _, word := range call.Args {
		syntax.Walk(word, func(node syntax.Node) bool {
			p, ok := node.(*syntax.ParamExp)
			isAssigned := func(a *syntax.Assign) bool { return a.Name.Value == p.Param.Value }
			uses = uses || (ok && p.Param != nil && slices.ContainsFunc(call.Assigns, isAssigned))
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
