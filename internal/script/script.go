// Package script parses shell commands to detect common mistakes, such as a pipeline that hides a failure (see
// [HiddenFailure]) or an unquoted variable. It never runs a command and starts no goroutines.
package script

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// maxCommandLen is the maximum length in bytes of a command that is analyzed. It bounds the parser's recursion depth.
const maxCommandLen = 32 << 10

// HiddenFailure describes a pipeline that succeeds even if one of its programs fails.
type HiddenFailure struct {
	Program          string // the program whose failure is hidden
	HasLaterCommands bool   // more commands follow, so the pipeline does not determine the script's exit code
}

// SuggestedCommand returns the way to run the script so that the failure is no longer hidden, such as "bash -o pipefail
// -c '…'".
func (h HiddenFailure) SuggestedCommand() string {
	if h.HasLaterCommands {
		return "bash -e -o pipefail -c '…'"
	}
	return "bash -o pipefail -c '…'"
}

// FindHiddenFailure returns the first pipeline in command that hides an important failure. For example,
// "pg_dump | gzip" succeeds even if pg_dump fails. It ignores harmless programs such as echo or grep. It also ignores
// pipelines inside arguments, as in kill $(…).
func FindHiddenFailure(command string) (HiddenFailure, bool) {
	if !strings.Contains(command, "|") {
		return HiddenFailure{}, false
	}
	var finder hiddenFailureFinder
	if stmts := parseScript(command); !handlesPipeFailures(stmts) {
		finder.visitStmts(stmts, false)
	}
	return finder.found, finder.found.Program != ""
}

// parseScript returns the statements of a bash script, or nil if the script is too long or has a syntax error.
func parseScript(text string) []*syntax.Stmt {
	if len(text) > maxCommandLen {
		return nil
	}
	file, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(strings.NewReader(text), "")
	if err != nil {
		return nil
	}
	return file.Stmts
}

// handlesPipeFailures reports whether a script detects pipeline failures itself, with pipefail or PIPESTATUS.
func handlesPipeFailures(stmts []*syntax.Stmt) (handles bool) {
	for _, stmt := range stmts {
		syntax.Walk(stmt, func(n syntax.Node) bool {
			switch n := n.(type) {
			case *syntax.CallExpr:
				args := callArgs(n)
				setsOptions := len(args) > 1 && (args[0] == "set" || args[0] == "shopt")
				if setsOptions && slices.Contains(args, "pipefail") {
					handles = true
				}
			case *syntax.ParamExp:
				handles = handles || (n.Param != nil && n.Param.Value == "PIPESTATUS")
			}
			return !handles
		})
	}
	return handles
}

// hiddenFailureFinder walks a script until it finds a pipeline that hides a failure.
type hiddenFailureFinder struct{ found HiddenFailure }

// visitStmts searches a sequence of statements. hasLaterCommands is true if more commands run after the sequence.
func (f *hiddenFailureFinder) visitStmts(stmts []*syntax.Stmt, hasLaterCommands bool) {
	for i, stmt := range stmts {
		f.visitStmt(stmt, hasLaterCommands || i < len(stmts)-1)
	}
}

func (f *hiddenFailureFinder) visitStmt(stmt *syntax.Stmt, hasLaterCommands bool) {
	if f.found.Program != "" || stmt == nil || stmt.Background {
		return
	}
	switch cmd := stmt.Cmd.(type) {
	case *syntax.BinaryCmd:
		f.visitPipeOrAndOrList(cmd, hasLaterCommands)
	case *syntax.CallExpr:
		if len(cmd.Args) == 0 {
			f.visitAssignment(cmd, hasLaterCommands)
		} else if inner, ok := nestedShellScript(callArgs(cmd)); ok {
			f.found, _ = FindHiddenFailure(inner)
			f.found.HasLaterCommands = f.found.HasLaterCommands || hasLaterCommands
		}
	case *syntax.Subshell:
		f.visitStmts(cmd.Stmts, hasLaterCommands)
	case *syntax.Block:
		f.visitStmts(cmd.Stmts, hasLaterCommands)
	case *syntax.FuncDecl:
		f.visitStmt(cmd.Body, hasLaterCommands)
	case *syntax.TimeClause:
		f.visitStmt(cmd.Stmt, hasLaterCommands)
	case *syntax.IfClause:
		for c := cmd; c != nil; c = c.Else {
			f.visitStmts(c.Cond, false)
			f.visitStmts(c.Then, hasLaterCommands)
		}
	case *syntax.WhileClause:
		f.visitStmts(cmd.Cond, false)
		f.visitStmts(cmd.Do, true)
	case *syntax.ForClause:
		f.visitStmts(cmd.Do, true)
	case *syntax.CaseClause:
		for _, item := range cmd.Items {
			f.visitStmts(item.Stmts, hasLaterCommands)
		}
	}
}

// visitAssignment searches the command substitutions in a variable assignment for hidden failures. For example,
// x=$(dump | gzip) has only the exit code of gzip.
func (f *hiddenFailureFinder) visitAssignment(call *syntax.CallExpr, hasLaterCommands bool) {
	syntax.Walk(call, func(n syntax.Node) bool {
		inner, ok := n.(*syntax.CmdSubst)
		if ok {
			f.visitStmts(inner.Stmts, hasLaterCommands)
		}
		return !ok
	})
}

func (f *hiddenFailureFinder) visitPipeOrAndOrList(cmd *syntax.BinaryCmd, hasLaterCommands bool) {
	isPipe := cmd.Op == syntax.Pipe || cmd.Op == syntax.PipeAll
	// With "|| true", the script ignores a failure on purpose.
	ignoresFailure := cmd.Op == syntax.OrStmt && isCallTo(cmd.Y, "true", ":")
	if isPipe && !mayStopReadingEarly(cmd.Y) {
		f.found = HiddenFailure{firstCriticalProgram(cmd.X), hasLaterCommands}
		if f.found.Program != "" {
			return
		}
	} else if !ignoresFailure {
		f.visitStmt(cmd.X, hasLaterCommands)
	}
	f.visitStmt(cmd.Y, hasLaterCommands)
}

// mayStopReadingEarly reports whether the last command of a pipeline may exit before reading all its input, as head
// does. The preceding command is then killed, but has not really failed.
func mayStopReadingEarly(last *syntax.Stmt) bool {
	call, ok := last.Cmd.(*syntax.CallExpr)
	if !ok {
		return false
	}
	args := stripPrefixCommands(callArgs(call))
	if len(args) == 0 {
		return false
	}
	if args[0] == "head" {
		return true
	}
	return strings.HasSuffix(args[0], "grep") && slices.ContainsFunc(args[1:], func(arg string) bool {
		return arg == "--quiet" || (isShortOption(arg) && strings.ContainsAny(arg, "qm"))
	})
}

// firstCriticalProgram returns the first program in pipelineStage whose failure would matter, or "" if there is
// none. Failures of programs such as echo and grep don't matter.
func firstCriticalProgram(pipelineStage *syntax.Stmt) (name string) {
	syntax.Walk(pipelineStage, func(n syntax.Node) bool {
		if name != "" {
			return false
		}
		switch n := n.(type) {
		case *syntax.CmdSubst, *syntax.ProcSubst, *syntax.FuncDecl:
			return false
		case *syntax.BinaryCmd:
			// The right side handles a failure of the left side.
			if n.Op == syntax.OrStmt && !isCallTo(n.Y, "exit", "return", "false") {
				name = firstCriticalProgram(n.Y)
				return false
			}
		case *syntax.CallExpr:
			args := callArgs(n)
			if inner, ok := nestedShellScript(args); ok {
				for _, stmt := range parseScript(inner) {
					if name == "" {
						name = firstCriticalProgram(stmt)
					}
				}
				return false
			}
			args = stripPrefixCommands(args)
			if len(args) > 0 && !slices.Contains(harmlessPrograms, args[0]) {
				name = args[0]
			}
		}
		return name == ""
	})
	return name
}

// isCallTo reports whether stmt is a call to one of the named commands.
func isCallTo(stmt *syntax.Stmt, names ...string) bool {
	call, ok := stmt.Cmd.(*syntax.CallExpr)
	return ok && len(call.Args) > 0 && slices.Contains(names, wordText(call.Args[0]))
}
