// Package script parses shell commands to detect common mistakes, such as a pipeline that hides a failure (see
// [HiddenPipelineFailure]) or an unquoted variable. It never runs a command and starts no goroutines.
package script

import (
	"slices"
	"strings"
	"sync"

	"mvdan.cc/sh/v3/syntax"
)

// A pipeline's exit code is that of its last program, so a failure earlier in the pipeline goes unnoticed. This file
// walks a script's syntax tree to find such a pipeline. The usual fix is bash's pipefail option. If more commands
// follow the pipeline, the script also needs the -e option to stop at the failure.

// maxCommandLen is the length in bytes of the longest command that is analyzed. The limit keeps the parser from
// recursing too deeply.
const maxCommandLen = 32 << 10

// HiddenPipelineFailure describes a pipeline that succeeds even if one of its programs fails.
type HiddenPipelineFailure struct {
	Program          string // the program whose failure is hidden
	HasLaterCommands bool   // more commands follow, so the pipeline does not determine the script's exit code
}

// SuggestedCommand returns a command-line template that makes the script fail when its pipeline fails, such as "bash -o
// pipefail -c '…'".
func (h HiddenPipelineFailure) SuggestedCommand() string {
	if h.HasLaterCommands {
		return "bash -e -o pipefail -c '…'"
	}
	return "bash -o pipefail -c '…'"
}

// FindHiddenFailure returns the first pipeline in command that hides an important failure. For example, "pg_dump |
// gzip" succeeds even if pg_dump fails.
//
// Failures of harmless programs, such as echo or grep, are ignored. So are pipelines inside arguments, as in kill $(…).
func FindHiddenFailure(command string) (failure HiddenPipelineFailure, found bool) {
	if !strings.Contains(command, "|") {
		return HiddenPipelineFailure{}, false
	}
	stmts := parseScript(command)
	if handlesPipeFailures(stmts) {
		return HiddenPipelineFailure{}, false
	}

	var finder hiddenFailureFinder
	finder.visitStmts(stmts, noLaterCommands)
	return finder.found, finder.found.Program != ""
}

var parsers = sync.Pool{New: func() any { return syntax.NewParser(syntax.Variant(syntax.LangBash)) }}

// parseScript returns the statements of a bash script, or nil if the script is too long or has a syntax error.
func parseScript(text string) []*syntax.Stmt {
	if len(text) > maxCommandLen {
		return nil
	}
	parser := parsers.Get().(*syntax.Parser)
	defer parsers.Put(parser)
	file, err := parser.Parse(strings.NewReader(text), "")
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
				if n.Param != nil && n.Param.Value == "PIPESTATUS" {
					handles = true
				}
			}
			return !handles
		})
	}
	return handles
}

// hiddenFailureFinder walks a script until it finds a pipeline that hides a failure.
type hiddenFailureFinder struct {
	found HiddenPipelineFailure // its Program is empty until a failure is found
}

// These constants name the values of the hasLaterCommands argument of hiddenFailureFinder's methods.
const (
	withLaterCommands = true
	noLaterCommands   = false
)

// visitStmts searches a sequence of statements. hasLaterCommands is true if more commands run after the sequence.
func (f *hiddenFailureFinder) visitStmts(stmts []*syntax.Stmt, hasLaterCommands bool) {
	for i, stmt := range stmts {
		isLast := i == len(stmts)-1
		f.visitStmt(stmt, hasLaterCommands || !isLast)
	}
}

func (f *hiddenFailureFinder) visitStmt(stmt *syntax.Stmt, hasLaterCommands bool) {
	if f.found.Program != "" || stmt == nil || stmt.Background {
		return
	}
	switch cmd := stmt.Cmd.(type) {
	case *syntax.BinaryCmd:
		f.visitBinaryCmd(cmd, hasLaterCommands)
	case *syntax.CallExpr:
		if len(cmd.Args) == 0 {
			f.visitAssignment(cmd, hasLaterCommands)
		} else {
			f.visitNestedScript(cmd, hasLaterCommands)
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
		for branch := cmd; branch != nil; branch = branch.Else {
			f.visitStmts(branch.Cond, noLaterCommands) // the shell tests a condition's exit code directly
			f.visitStmts(branch.Then, hasLaterCommands)
		}
	case *syntax.WhileClause:
		f.visitStmts(cmd.Cond, noLaterCommands)
		f.visitStmts(cmd.Do, withLaterCommands) // another iteration may follow
	case *syntax.ForClause:
		f.visitStmts(cmd.Do, withLaterCommands)
	case *syntax.CaseClause:
		for _, item := range cmd.Items {
			f.visitStmts(item.Stmts, hasLaterCommands)
		}
	}
}

// visitAssignment searches a variable assignment for hidden failures. For example, x=$(dump | gzip) succeeds even
// if dump fails.
func (f *hiddenFailureFinder) visitAssignment(call *syntax.CallExpr, hasLaterCommands bool) {
	syntax.Walk(call, func(n syntax.Node) bool {
		subst, isSubst := n.(*syntax.CmdSubst)
		if isSubst {
			f.visitStmts(subst.Stmts, hasLaterCommands)
		}
		return !isSubst // visitStmts has already searched inside a substitution
	})
}

// visitNestedScript looks for hidden failures in the SCRIPT of a call such as "bash -c SCRIPT". It ignores other calls.
func (f *hiddenFailureFinder) visitNestedScript(call *syntax.CallExpr, hasLaterCommands bool) {
	script, shouldCheck := nestedShellScript(callArgs(call))
	if !shouldCheck {
		return
	}
	f.found, _ = FindHiddenFailure(script)
	if hasLaterCommands {
		f.found.HasLaterCommands = true
	}
}

// visitBinaryCmd looks for a hidden failure in a command of the form "a | b", "a && b" or "a || b".
func (f *hiddenFailureFinder) visitBinaryCmd(cmd *syntax.BinaryCmd, hasLaterCommands bool) {
	left, right := cmd.X, cmd.Y
	isPipe := cmd.Op == syntax.Pipe || cmd.Op == syntax.PipeAll
	switch {
	case isPipe && !mayStopReadingEarly(right):
		// The pipe hides any failure on its left side.
		f.found = HiddenPipelineFailure{Program: firstCriticalProgram(left), HasLaterCommands: hasLaterCommands}
		if f.found.Program != "" {
			return
		}
	case cmd.Op == syntax.OrStmt && isCallTo(right, "true", ":"):
		// With "|| true", the script ignores a failure of the left side on purpose.
	default:
		// This operator hides nothing that matters, but the left side may contain a pipeline that does.
		f.visitStmt(left, hasLaterCommands)
	}
	f.visitStmt(right, hasLaterCommands)
}

// mayStopReadingEarly reports whether the last command of a pipeline may exit before it has read all its input, as head
// does. The command that writes to it is then killed by SIGPIPE, which is not a real failure.
func mayStopReadingEarly(last *syntax.Stmt) bool {
	call, ok := last.Cmd.(*syntax.CallExpr)
	if !ok {
		return false
	}
	args := StripPrefixCommands(callArgs(call))
	if len(args) == 0 {
		return false
	}
	if args[0] == "head" {
		return true
	}

	// grep exits at the first match with -q, and after a given number of matches with -m.
	isGrep := strings.HasSuffix(args[0], "grep")
	isEarlyExitOption := func(arg string) bool {
		return arg == "--quiet" || (isShortOption(arg) && strings.ContainsAny(arg, "qm"))
	}
	return isGrep && slices.ContainsFunc(args[1:], isEarlyExitOption)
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
			return false // commands inside these don't set the stage's exit code
		case *syntax.BinaryCmd:
			// In "a || b", b handles a failure of a, so only b matters. That isn't so if b just fails too.
			if n.Op == syntax.OrStmt && !isCallTo(n.Y, "exit", "return", "false") {
				name = firstCriticalProgram(n.Y)
				return false
			}
		case *syntax.CallExpr:
			args := callArgs(n)
			if script, shouldCheck := nestedShellScript(args); shouldCheck {
				name = firstCriticalProgramInScript(script)
				return false
			}
			args = StripPrefixCommands(args)
			if len(args) > 0 && !slices.Contains(harmlessPrograms, args[0]) {
				name = args[0]
			}
		}
		return name == ""
	})
	return name
}

func firstCriticalProgramInScript(script string) string {
	for _, stmt := range parseScript(script) {
		if name := firstCriticalProgram(stmt); name != "" {
			return name
		}
	}
	return ""
}

// isCallTo reports whether stmt is a call to one of the named commands.
func isCallTo(stmt *syntax.Stmt, names ...string) bool {
	call, ok := stmt.Cmd.(*syntax.CallExpr)
	return ok && len(call.Args) > 0 && slices.Contains(names, wordText(call.Args[0]))
}
