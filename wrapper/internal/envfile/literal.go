package envfile

import (
	"fmt"
	"regexp"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// Not every environment file is written for a shell. Docker takes the text after "=" literally, and so did earlier
// versions of the wrapper. The shell's reading comes first, and the literal one serves files that it can't handle.

// Value returns the value of a variable in the environment file that text holds. warning is set if the value was taken
// literally, or differs from the literal one. Like errors, it names a line but never quotes the file.
func Value(text, name string) (value, warning string, err error) {
	file, err := Parse(text)
	if err == nil {
		value, err = file.Lookup(name)
	}

	line := findLastAssignment(text, name)
	switch {
	case err == nil && value == "":
		return "", "its value is empty", nil
	case line.number == 0 || (err == nil && value == line.value):
		return value, "", err
	case err == nil:
		return value, fmt.Sprintf("line %d is read as a shell reads it, which gives another value than the text after "+
			"the =: check it, and put it in single quotes on a line of its own", line.number), nil
	case line.needsShell(text) || (file != nil && file.choosesBetweenValues(name)):
		return "", "", err
	}
	return line.value, fmt.Sprintf("line %d is taken literally (%v)", line.number, err), nil
}

// assignmentLine is a line of the form "[export] NAME=text", read without a shell's rules.
type assignmentLine struct {
	number int    // counted from 1; 0 if there is no such line
	value  string // the text after "=", without trailing spaces or a pair of enclosing quotes
	source string // the file from the "=" on, including all later lines
}

// quotedValuePattern matches text in single or double quotes, which a comment may follow.
var quotedValuePattern = regexp.MustCompile(`^(?:'(.*?)'|"(.*?)")(?:\s+#.*)?$`)

// findLastAssignment returns the last line of text that assigns to the variable.
func findLastAssignment(text, name string) (last assignmentLine) {
	number, offset := 0, 0
	for line := range strings.Lines(text) {
		number++
		if assigned, value, found := cutAssignment(line); found && assigned == name {
			if quoted := quotedValuePattern.FindStringSubmatch(value); quoted != nil {
				value = quoted[1] + quoted[2]
			}
			last = assignmentLine{number, value, text[offset+strings.Index(line, "="):]}
		}
		offset += len(line)
	}
	return last
}

// cutAssignment splits a line at its first "=". Like systemd, it also accepts "NAME = text".
func cutAssignment(line string) (name, text string, found bool) {
	name, text, found = strings.Cut(strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line), "export ")), "=")
	if trimmed := strings.TrimSpace(name); trimmed != name {
		return trimmed, strings.TrimSpace(text), found
	}
	return name, text, found
}

func startsWithQuote(text string) bool { return strings.IndexAny(text, `"'`) == 0 }

// needsShell reports whether the line's literal text is clearly not the intended value. That is so if the line has
// $(...), `...` or ${...}, refers to a variable that fileText sets, or opens a quote that a later line closes. Any
// other $ is likely to be part of a password.
func (l assignmentLine) needsShell(fileText string) (needed bool) {
	isAssigned := make(map[string]bool)
	for line := range strings.Lines(fileText) {
		name, _, found := cutAssignment(line)
		isAssigned[name] = isAssigned[name] || found
	}

	source := encodeForShellParser("NAME" + strings.ReplaceAll(l.source, "\r\n", "\n"))
	for stmt, err := range syntax.NewParser().StmtsSeq(strings.NewReader(source)) {
		if err != nil {
			break
		}
		for node := range syntax.Preorder(stmt) {
			if node.Pos().Line() > 1 {
				continue
			}
			switch node := node.(type) {
			case *syntax.CmdSubst:
				// A backquote within a password may happen to pair with one on a later line.
				isAccident := node.Backquotes && node.End().Line() > 1 && !strings.HasPrefix(l.value, "`")
				needed = needed || !isAccident
			case *syntax.ArithmExp:
				return true
			case *syntax.ParamExp:
				if !node.Short || isAssigned[node.Param.Value] {
					return true
				}
			case *syntax.Assign:
				needed = needed || (node.End().Line() > 1 && startsWithQuote(l.value))
			}
		}
		break // only the first statement belongs to the line
	}
	return needed
}

// choosesBetweenValues reports whether the file assigns to the variable more than once, and has an if, a case, a +=
// or an assignment after && or || that may decide the result.
func (f *File) choosesBetweenValues(name string) bool {
	assignments, hasLogic := 0, false
	for node := range syntax.Preorder(f.script) {
		switch node := node.(type) {
		case *syntax.IfClause, *syntax.CaseClause:
			hasLogic = true
		case *syntax.BinaryCmd:
			hasLogic = hasLogic || strings.Contains(f.source[node.Y.Pos().Offset():node.Y.End().Offset()], name+"=")
		case *syntax.Assign:
			if !node.Naked && node.Name.Value == name {
				assignments++
				hasLogic = hasLogic || node.Append
			}
		}
	}
	return assignments > 1 && hasLogic
}
