package script

import (
	"errors"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// [SplitWords] returns these errors for a valid script that is more than a list of words.
var (
	// ErrNotSimple means that a script is more than a program and its arguments. For example, it has a pipe.
	ErrNotSimple = errors.New("is more than one simple command")
	// ErrComment means that a script contains a shell comment.
	ErrComment = errors.New("has a comment")
)

// SplitWords splits a single POSIX shell command into words, and removes their quotes. Variables are written as $NAME.
//
// It returns [ErrNotSimple] if text has several commands, a pipe, a redirection or an assignment. It returns
// [ErrComment] if text has a comment.
func SplitWords(text string) ([]string, error) {
	file, err := parsePOSIX(text)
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
	call, isCall := stmt.Cmd.(*syntax.CallExpr)
	if !isCall || stmt.Negated || stmt.Background || len(stmt.Redirs) > 0 || len(call.Assigns) > 0 {
		return nil, ErrNotSimple
	}
	trailingComments := file.Last
	if len(stmt.Comments) > 0 || len(trailingComments) > 0 {
		return nil, ErrComment
	}
	return callArgs(call), nil
}

// SingleQuotedTexts returns the content of each pair of single quotes in a shell command.
func SingleQuotedTexts(command string) (texts []string) {
	stmts, _ := parseScript(command)
	walk(stmts, func(node syntax.Node) bool {
		if quoted, ok := node.(*syntax.SglQuoted); ok {
			texts = append(texts, quoted.Value)
		}
		return true
	})
	return texts
}

// FindCalls finds every place where the command runs program, and returns the arguments of each call.
func (c *Command) FindCalls(program string) (calls [][]string) {
	if !strings.Contains(c.Text, program) {
		return nil
	}
	walk(c.stmts, func(node syntax.Node) bool {
		call, ok := node.(*syntax.CallExpr)
		if !ok {
			return true
		}
		args := StripPrefixCommands(callArgs(call))
		if len(args) > 0 && args[0] == program {
			calls = append(calls, args[1:])
		}
		return true
	})
	return calls
}
