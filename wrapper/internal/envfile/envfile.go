// Package envfile reads variables from files such as /etc/default/NAME, without running them. The package starts no
// goroutines.
//
// In a [File], a variable has the value that a shell would assign to it. If that value depends on the environment or on
// a command, the lookup returns an error instead. [Value] then falls back on the literal text of the variable's line.
// Errors name a line, but never quote the file, which holds secrets.
package envfile

import (
	"errors"
	"fmt"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// variableValue is the value of a shell variable, or the reason why the value is unknown. It reflects the last
// statement that may set the variable.
type variableValue struct {
	value string
	err   error // why the value is unknown
}

// File holds the variables that an environment file (a file of shell assignments) sets. It is created by [Parse].
type File struct {
	source    string // the file's text, after encodeForShellParser
	script    *syntax.File
	variables map[string]variableValue
	functions map[string]bool // the names of the shell functions that the file defines
	// declared holds an error for each name that appears in a readonly, declare or typeset command. Those commands can
	// change what later assignments do, so the values of such variables are unknown.
	declared map[string]error
	// unlistedErr is the error for a name that is not in the variables map. It is nil until the file has a command that
	// may set any variable.
	unlistedErr error
	// skippedErr is the error for assignments that a shell may never reach. It is nil until the file has a command such
	// as exit.
	skippedErr error
	// expanded counts the bytes that references to variables have produced.
	expanded int
}

// Parse reads text as a file of shell assignments, and returns the variables that it sets. It runs no commands. Unlike
// a shell, it treats CRLF as a line ending.
func Parse(text string) (*File, error) {
	if before, _, found := strings.Cut(text, "\x00"); found {
		return nil, fmt.Errorf("line %d: has a NUL character", 1+strings.Count(before, "\n"))
	}

	// The parser library reads some bytes differently from a real shell, so encode them. Lookup decodes the values.
	source := encodeForShellParser(strings.ReplaceAll(text, "\r\n", "\n"))
	script, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(strings.NewReader(source), "")
	if err != nil {
		return nil, redactSyntaxError(err)
	}

	f := &File{
		source:    source,
		script:    script,
		variables: make(map[string]variableValue),
		functions: make(map[string]bool),
		declared:  make(map[string]error),
	}
	f.applyStatements(script.Stmts)
	return f, nil
}

// Lookup returns the value of a variable. It returns an error if the file does not set the variable, or if only a real
// shell could compute the value.
func (f *File) Lookup(name string) (string, error) {
	if v, ok := f.variables[name]; ok {
		return decodeParsedValue(v.value), v.err
	}
	if f.unlistedErr != nil {
		return "", f.unlistedErr
	}
	return "", fmt.Errorf("has no line %s=", name)
}

// applyStatements goes through the file's statements in order, and records how each one affects the variables.
func (f *File) applyStatements(stmts []*syntax.Stmt) {
	var onSameLine []*syntax.Assign // the assignments that precede stmt on its line
	var lastLine uint
	for _, stmt := range stmts {
		if stmt.Pos().Line() != lastLine {
			onSameLine = nil
		}
		lastLine = stmt.End().Line()
		if assigns, ok := f.applyAssignments(stmt); ok {
			onSameLine = append(onSameLine, assigns...)
			continue
		}

		// stmt is a command. In a line such as "KEY=abc;def", the command "def" was most likely meant as part of the
		// value, so don't trust the assignments before it.
		for _, assign := range onSameLine {
			f.variables[assign.Name.Value] = variableValue{err: errorAtLine(stmt, notPlainText)}
		}
		onSameLine = nil
		f.invalidateChangedVariables(stmt)
		f.recordDeclaredVariables(stmt)
	}
}

// recordDeclaredVariables remembers the variable names in a statement such as `readonly` or `declare`. Such a statement
// may change what later assignments to those variables do. All other statements are ignored.
func (f *File) recordDeclaredVariables(stmt *syntax.Stmt) {
	decl, ok := stmt.Cmd.(*syntax.DeclClause)
	if !ok || decl.Variant.Value == "export" {
		return
	}
	for _, arg := range decl.Args {
		if arg.Name != nil {
			f.declared[arg.Name.Value] = errorAtLine(stmt, notPlainText)
		}
	}
}

// applyAssignments applies a statement of the form "[export] NAME=VALUE...", and returns its assignments and true. For
// any other statement, it does nothing and returns false.
func (f *File) applyAssignments(stmt *syntax.Stmt) ([]*syntax.Assign, bool) {
	if stmt.Background || stmt.Negated || len(stmt.Redirs) > 0 {
		return nil, false
	}
	switch cmd := stmt.Cmd.(type) {
	case *syntax.CallExpr:
		if len(cmd.Args) > 0 {
			return nil, false
		}
		for _, assign := range cmd.Assigns {
			f.variables[assign.Name.Value] = f.evaluateAssignment(assign)
		}
		return cmd.Assigns, true
	case *syntax.DeclClause:
		return f.applyExport(cmd)
	}
	return nil, false
}

// applyExport applies a command of the form "export NAME=VALUE...", and returns its assignments and true. For any other
// command, it does nothing and returns false.
func (f *File) applyExport(cmd *syntax.DeclClause) ([]*syntax.Assign, bool) {
	if cmd.Variant.Value != "export" {
		return nil, false
	}
	var assigns []*syntax.Assign
	for _, arg := range cmd.Args {
		if arg.Name == nil {
			return nil, false
		}
		if !arg.Naked { // a naked argument is a name without "="
			assigns = append(assigns, arg)
		}
	}

	// Like a shell, expand all values before assigning any.
	results := make([]variableValue, len(assigns))
	for i, assign := range assigns {
		results[i] = f.evaluateAssignment(assign)
	}
	for i, assign := range assigns {
		f.variables[assign.Name.Value] = results[i]
	}

	// In "export KEY=two words", the last word was most likely meant as part of the value, so don't trust the value.
	if len(assigns) > 0 && cmd.Args[len(cmd.Args)-1].Naked {
		last := assigns[len(assigns)-1]
		f.variables[last.Name.Value] = variableValue{err: errorAtLine(last, notPlainText)}
	}
	return assigns, true
}

// evaluateAssignment returns the value that an assignment gives its variable, or the reason why the value is unknown.
// If the assignment may change other variables, such as B in A=${B:=x}, it marks them as unknown.
func (f *File) evaluateAssignment(assign *syntax.Assign) variableValue {
	if f.skippedErr != nil {
		return variableValue{err: f.skippedErr}
	}
	if err := f.declared[assign.Name.Value]; err != nil {
		f.invalidateChangedVariables(assign)
		return variableValue{err: err}
	}
	if assign.Append || assign.Index != nil || assign.Array != nil { // A+=x, A[0]=x or A=(x y)
		f.invalidateChangedVariables(assign)
		return variableValue{err: errorAtLine(assign, notPlainText)}
	}
	if assign.Value == nil {
		return variableValue{}
	}

	var value strings.Builder
	if err := f.expandWordParts(&value, assign.Value.Parts, unquoted); err != nil {
		f.invalidateVarsAssignedInWord(assign.Value)
		return variableValue{err: fmt.Errorf("line %d: %w", assign.Pos().Line(), err)}
	}
	return variableValue{value: value.String()}
}

// notPlainText is the error text for a line that is more than a simple assignment.
const notPlainText = "is not a plain NAME=VALUE; if it is meant to be one, put the value in single quotes"

func errorAtLine(node syntax.Node, problem string) error {
	return fmt.Errorf("line %d: %s", node.Pos().Line(), problem)
}

// redactSyntaxError replaces a parser error, which may quote secrets from the file, with an error that gives only the
// line number.
func redactSyntaxError(err error) error {
	const problem = "is not valid shell syntax: check the quotes, and that comments begin with #"
	if e, ok := errors.AsType[syntax.ParseError](err); ok {
		return fmt.Errorf("line %d: %s", e.Pos.Line(), problem)
	}
	if e, ok := errors.AsType[syntax.LangError](err); ok {
		return fmt.Errorf("line %d: %s", e.Pos.Line(), problem)
	}
	return errors.New(problem)
}
