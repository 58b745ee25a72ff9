package script

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// Mistake is a part of a command that no [Runner] makes do what it says.
type Mistake struct {
	Offset  int // in the command's text
	Message string
	Fix     string
}

// FindMistake returns a place where YAML or the shell joins, cuts or misreads the command. joins has the offset of each
// space that was a line break in the file, in order. isFolded is true for a value that begins with >.
func (c *Command) FindMistake(joins []int, isFolded bool) (mistake Mistake, found bool) {
	if mistake, found = c.findWrongJoin(joins); found {
		return mistake, true
	}
	if c.parseErr != nil {
		return c.explainParseError(joins)
	}
	if match := lateInterpreterPattern.FindStringIndex(c.Text); match != nil && c.Runner.Interpreter == "" {
		return Mistake{match[1] - 1, "#! has an effect only in the command's first line",
			"move this line to the top"}, true
	}
	if isFolded {
		if mistake, found = c.findUnjoinedLine(); found {
			return mistake, true
		}
	}
	if c.language != "" && c.language != "bash" {
		if what, offset := c.findBashSyntax(); what != "" {
			return Mistake{offset, what + " needs Bash, but this script runs in sh", "run it with bash instead"}, true
		}
	}

	walk(c.stmts, func(node syntax.Node) bool {
		if redirect, ok := node.(*syntax.Redirect); ok && !found && redirect.Hdoc != nil {
			mistake, found = c.findMissedDelimiter(redirect)
		}
		if call, isCall := node.(*syntax.CallExpr); isCall && !found && len(call.Args) > 0 {
			if mistake, found = c.findCutLine(call); !found {
				mistake, found = c.findNestedMistake(call, joins)
			}
		}
		return !found
	})
	return mistake, found
}

// lateInterpreterPattern matches a #! line after comments.
var lateInterpreterPattern = regexp.MustCompile(`^(\s*#.*\n)+?\s*#! ?/`)

// arithmeticErrorPattern matches the parser's errors about arithmetic and subscripts. A shell reads those only after it
// has expanded their variables, so they may well be valid.
var arithmeticErrorPattern = regexp.MustCompile("arithmetic|`\\$?\\(\\(`|`\\[`|followed by an expression|must follow a")

func (c *Command) explainParseError(joins []int) (mistake Mistake, found bool) {
	mistake = Mistake{Message: c.parseErr.Error(), Fix: "correct it, or call a script file"}
	if parseErr, ok := errors.AsType[syntax.ParseError](c.parseErr); ok {
		mistake.Offset, mistake.Message = min(offsetOf(parseErr.Pos), len(c.Text)), parseErr.Text
	}
	if arithmeticErrorPattern.MatchString(mistake.Message) {
		return Mistake{}, false
	}
	mistake.Message = "the shell can't parse this: " + mistake.Message

	lines := []byte(c.Text)
	for _, offset := range joins {
		lines[offset] = '\n'
	}
	if _, err := parseScript(string(lines)); err == nil {
		mistake.Message, mistake.Fix = "YAML joins these lines into one, which the shell can't parse", useLiteralBlock
	}
	return mistake, true
}

// findUnjoinedLine looks for an indented line that runs as a command of its own, in a value that begins with >.
func (c *Command) findUnjoinedLine() (mistake Mistake, found bool) {
	for i := 1; i < len(c.stmts); i++ {
		previous, offset := c.stmts[i-1], offsetOf(c.stmts[i].Pos())
		gap := c.Text[min(offsetOf(previous.End()), offset):offset]
		isIndented := strings.Contains(gap, "\n") && !strings.HasSuffix(gap, "\n")
		if isIndented && !previous.Semicolon.IsValid() {
			return Mistake{offset,
				"YAML doesn't join a line that is indented further, so the line above runs without it",
				"indent all lines alike, or write | instead of > for a script"}, true
		}
	}
	return Mistake{}, false
}

// These patterns match the text after a command's last word, if its author meant it to continue.
var (
	spaceAfterBackslashPattern = regexp.MustCompile(`^[ \t]*\n[ \t]*\S`)
	urlParameterPattern        = regexp.MustCompile(`^&\w+=`)
	commentedOptionPattern     = regexp.MustCompile(`^[ \t]*(\\\n[ \t]*#.*|#.*\\)(\n[ \t]*#.*)*\\?\n[ \t]+[^\s#]`)
)

// findCutLine looks for a call that has lost its last lines, or that consists of such lines.
func (c *Command) findCutLine(call *syntax.CallExpr) (mistake Mistake, found bool) {
	const fix = `end the line above with \, and put no comment or space after a \`
	end := min(offsetOf(call.End()), len(c.Text))
	before, after := c.Text[:end], c.Text[end:]
	next := strings.TrimLeft(after, " \t")
	switch {
	case strings.HasSuffix(c.Text[:offsetOf(call.Pos())], "time "): // the parser ends that word before its options
	case strings.HasPrefix(call.Args[0].Lit(), "-"), strings.HasPrefix(c.Text[offsetOf(call.Pos()):], "--"):
		return Mistake{offsetOf(call.Pos()),
			"this option is run as a command, after the command has run without it", fix}, true
	case urlParameterPattern.MatchString(after):
		return Mistake{end, "this & ends the command, and starts it in the background",
			"put the argument in quotes"}, true
	case strings.HasSuffix(before, ` \ `) && spaceAfterBackslashPattern.MatchString(after):
		return Mistake{end - 1, "the space after this backslash ends the command", "delete the space"}, true
	case (strings.HasPrefix(next, `\`) || strings.HasPrefix(next, "#")) && commentedOptionPattern.MatchString(after):
		return Mistake{end + strings.IndexByte(after, '#'), "this comment ends the command before its last lines",
			"move the comment above the command"}, true
	}
	return Mistake{}, false
}

// findMissedDelimiter looks for a here-document that takes the rest of the script, because its last line is indented.
func (c *Command) findMissedDelimiter(redirect *syntax.Redirect) (mistake Mistake, found bool) {
	offset, delimiter := offsetOf(redirect.Hdoc.Pos()), wordText(redirect.Word)
	for line := range strings.Lines(c.Text[offset:]) {
		line, lineOffset := strings.TrimSuffix(line, "\n"), offset
		offset += len(line) + 1
		if line == delimiter || (redirect.Op == syntax.DashHdoc && strings.TrimLeft(line, "\t") == delimiter) {
			return Mistake{}, false
		}
		if !found && strings.TrimSpace(line) == delimiter {
			mistake, found = Mistake{lineOffset + strings.Index(line, delimiter),
				"this line doesn't end its here-document, because of the spaces around it", "delete them"}, true
		}
	}
	return mistake, found
}

// findNestedMistake checks the SCRIPT of a call such as "sh -c SCRIPT".
func (c *Command) findNestedMistake(call *syntax.CallExpr, joins []int) (mistake Mistake, found bool) {
	args := callArgs(call)
	i := nestedScriptIndex(args)
	if i == 0 || len(call.Args[i].Parts) > 1 {
		return Mistake{}, false
	}

	// Keep the script's offsets, and blank out what the outer shell replaces.
	start, end := offsetOf(call.Args[i].Pos())+1, offsetOf(call.Args[i].End())-1
	var text []byte
	isExact := false
	switch quoted := call.Args[i].Parts[0].(type) {
	case *syntax.SglQuoted:
		text, isExact = []byte(c.Text[start:end]), !quoted.Dollar
	case *syntax.DblQuoted:
		text = []byte(c.Text[start:end])
		for _, part := range quoted.Parts {
			if _, isLiteral := part.(*syntax.Lit); !isLiteral {
				copy(text[offsetOf(part.Pos())-start:], strings.Repeat("_", offsetOf(part.End())-offsetOf(part.Pos())))
			}
		}
	}
	nested := &Command{Text: string(text), env: c.env}
	nested.stmts, nested.parseErr = parseScript(nested.Text)
	if nested.parseErr != nil && (!isExact || slices.Contains(args[:i], "zsh") || slices.Contains(args[:i], "ksh")) {
		return Mistake{}, false
	}
	if runsPlainShell(args[:i]) {
		nested.language = "sh"
	}

	first, _ := slices.BinarySearch(joins, start)
	last, _ := slices.BinarySearch(joins, end)
	var nestedJoins []int
	for _, offset := range joins[first:max(first, last)] {
		nestedJoins = append(nestedJoins, offset-start)
	}
	mistake, found = nested.FindMistake(nestedJoins, false)
	mistake.Offset += start
	return mistake, found
}

// runsPlainShell reports whether the words before a script pass it to this machine's /bin/sh. su and flock use
// the user's shell instead.
func runsPlainShell(words []string) bool {
	command := StripPrefixCommands(words)
	return len(command) > 0 && (command[0] == "sh" || command[0] == "dash")
}
