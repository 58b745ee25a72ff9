package script

import (
	"errors"
	"path"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// ErrNotSimple is returned by [SplitWords] for a valid script that is more than a list of words.
var ErrNotSimple = errors.New("is more than one simple command")

// SplitWords returns the words of a single POSIX shell command, without their quotes. Variables are written as $NAME.
// It returns [ErrNotSimple] if text has several commands, a pipe, a redirection or an assignment.
func SplitWords(text string) ([]string, error) {
	if len(text) > maxCommandLen {
		return nil, errors.New("is too long")
	}
	file, err := syntax.NewParser(syntax.Variant(syntax.LangPOSIX)).Parse(strings.NewReader(text), "")
	if parseErr, ok := errors.AsType[syntax.ParseError](err); ok {
		return nil, errors.New(parseErr.Text)
	}
	if err != nil {
		return nil, err
	}
	if len(file.Stmts) != 1 {
		return nil, ErrNotSimple
	}
	stmt := file.Stmts[0]
	call, ok := stmt.Cmd.(*syntax.CallExpr)
	if !ok || stmt.Negated || stmt.Background || len(stmt.Redirs)+len(call.Assigns) > 0 {
		return nil, ErrNotSimple
	}
	return callArgs(call), nil
}

// FindCalls returns the arguments of each call of program in a shell command.
func FindCalls(command, program string) (calls [][]string) {
	if !strings.Contains(command, program) {
		return nil
	}
	for _, stmt := range parseScript(command) {
		syntax.Walk(stmt, func(node syntax.Node) bool {
			if call, ok := node.(*syntax.CallExpr); ok {
				if args := effectiveCommand(callArgs(call)); len(args) > 0 && path.Base(args[0]) == program {
					calls = append(calls, args[1:])
				}
			}
			return true
		})
	}
	return calls
}
