package script

import (
	"cmp"
	"math"
	"path"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// A pipeline's exit code is that of its last program, so an earlier failure goes unnoticed. The shell's pipefail option
// cures that, but would also fail "report | head" and "grep x log | wc -l". So the option is set for single pipelines:
// those that hide a failure, and that it can't fail wrongly.

// HiddenFailure describes a pipeline after whose failure a command can still succeed.
type HiddenFailure struct {
	Program string // the program whose failure is hidden
	Fix     string
}

// errexitPattern matches an option that ends a script at a failure.
var errexitPattern = regexp.MustCompile(`(^| )(-[a-zA-Z]*e|errexit)`)

// noticesFailures reports whether the script seems to notice a failure before its last command.
func (c *Command) noticesFailures() bool {
	setsErrexit := func(args []string) bool { return errexitPattern.MatchString(strings.Join(args, " ")) }
	return strings.Contains(c.Text, "$?") || errexitPattern.MatchString(c.Runner.Interpreter) ||
		slices.ContainsFunc(c.FindCalls("set"), setsErrexit)
}

// HiddenFailure returns a failure that stays hidden although the command runs with its [Runner].
func (c *Command) HiddenFailure() (failure HiddenFailure, found bool) {
	switch {
	case c.pipes.incurable.Program != "":
		return c.pipes.incurable, true
	case !c.Runner.Pipefail && len(c.pipes.curable) > 0:
		return HiddenFailure{c.pipes.curable[0].program, "write bash in place of sh in the first line"}, true
	}
	i := slices.IndexFunc(c.pipes.curable, func(p curablePipe) bool { return p.hasLaterCommands })
	if i < 0 || c.noticesFailures() {
		return HiddenFailure{}, false
	}
	return HiddenFailure{c.pipes.curable[i].program, "begin the script with set -e"}, true
}

// textWithPipefail returns the command with a subshell around each pipeline that needs pipefail. A pipeline's programs
// run in subshells anyway. A shell that lacks the option ignores it.
func (c *Command) textWithPipefail() string {
	var b strings.Builder
	copied := 0
	for _, pipe := range c.pipes.curable {
		if pipe.start >= copied { // an inner pipeline has the option already
			b.WriteString(c.Text[copied:pipe.start] + " (command set -o pipefail 2> /dev/null; ")
			b.WriteString(c.Text[pipe.start:pipe.end] + " )")
			copied = pipe.end
		}
	}
	return b.String() + c.Text[copied:]
}

// curablePipe is a pipeline that hides a failure of program, and whose other results pipefail doesn't change.
type curablePipe struct {
	start, end       int // offsets in the command
	program          string
	hasLaterCommands bool
}

// pipeFinder visits the pipelines whose exit codes a script may use. That leaves out those in arguments, as in
// kill $(…), those in the background, and those before "|| true".
type pipeFinder struct {
	curable   []curablePipe // in the order of their beginnings
	incurable HiddenFailure // the first failure that pipefail can't show, also because it is in sh -c or ssh

	isHandled bool                      // the script itself uses pipefail or PIPESTATUS
	functions map[string]pipefailHazard // the shell functions declared so far
	depth     int                       // how many pipelines enclose the current statement
}

// maxPipelineDepth keeps the search linear, because each pipeline reads everything within its stages.
const maxPipelineDepth = 10

func findPipes(text string, stmts []*syntax.Stmt) (f pipeFinder) {
	if strings.Contains(text, "|") {
		f.isHandled = handlesPipeFailures(text, stmts)
		f.functions = make(map[string]pipefailHazard)
		f.visitStmts(stmts, noLaterCommands)
	}
	return f
}

// handlesPipeFailures reports whether a script takes care of its pipelines itself, as with pipefail or PIPESTATUS.
func handlesPipeFailures(text string, stmts []*syntax.Stmt) (handles bool) {
	if !strings.Contains(text, "pipe") && !strings.Contains(text, "PIPESTATUS") {
		return false
	}
	handles = strings.Contains(interpreterOf(text), "pipefail")
	walk(stmts, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.Stmt:
			if isCallTo(n, "set", "shopt") {
				args := callArgs(n.Cmd.(*syntax.CallExpr))
				handles = handles || slices.Contains(args, "pipefail") || slices.Contains(args, "lastpipe")
			}
		case *syntax.ParamExp:
			if n.Param != nil && n.Param.Value == "PIPESTATUS" {
				handles = true
			}
		}
		return !handles
	})
	return handles
}

// These constants name the values of the hasLaterCommands argument of pipeFinder's methods.
const (
	withLaterCommands = true
	noLaterCommands   = false
)

// visitStmts searches a sequence of statements. hasLaterCommands is true if more commands run after the sequence.
func (f *pipeFinder) visitStmts(stmts []*syntax.Stmt, hasLaterCommands bool) {
	for i, stmt := range stmts {
		isLast := i == len(stmts)-1
		f.visitStmt(stmt, hasLaterCommands || !isLast)
	}
}

func (f *pipeFinder) visitStmt(stmt *syntax.Stmt, hasLaterCommands bool) {
	if stmt == nil || stmt.Background || f.depth > maxPipelineDepth {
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
		if cmd.Name != nil {
			f.functions[cmd.Name.Value] = f.hazardOf(cmd.Body)
		}
		f.visitInner(cmd.Body, hasLaterCommands)
	case *syntax.TimeClause:
		i := len(f.curable)
		f.visitStmt(cmd.Stmt, hasLaterCommands)
		if i < len(f.curable) && f.curable[i].start == offsetOf(cmd.Stmt.Pos()) {
			f.curable[i].start = offsetOf(cmd.Pos()) // to dash, time is just the pipeline's first word
		}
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

// visitInner visits a statement that has been searched for hazards as a whole.
func (f *pipeFinder) visitInner(stmt *syntax.Stmt, hasLaterCommands bool) {
	f.depth++
	f.visitStmt(stmt, hasLaterCommands)
	f.depth--
}

// visitAssignment searches a variable assignment for hidden failures. For example, x=$(dump | gzip) succeeds even
// if dump fails.
func (f *pipeFinder) visitAssignment(call *syntax.CallExpr, hasLaterCommands bool) {
	syntax.Walk(call, func(n syntax.Node) bool {
		subst, isSubst := n.(*syntax.CmdSubst)
		if isSubst {
			f.visitStmts(subst.Stmts, hasLaterCommands)
		}
		return !isSubst // visitStmts has already searched inside a substitution
	})
}

// visitNestedScript looks for hidden failures in the SCRIPT of a call such as "bash -c SCRIPT". It ignores other calls.
func (f *pipeFinder) visitNestedScript(call *syntax.CallExpr, hasLaterCommands bool) {
	args := callArgs(call)
	script, shouldCheck := nestedShellScript(args)
	if !shouldCheck {
		return
	}
	stmts, _ := parseScript(script)
	inner := pipeFinder{functions: map[string]pipefailHazard{}, depth: f.depth + 1}
	inner.isHandled = handlesPipeFailures(script, stmts)
	inner.visitStmts(stmts, hasLaterCommands)
	f.incurable = cmp.Or(f.incurable, inner.incurable)

	// Between single quotes, the option can be added in the same way. But only Bash is certain to have it.
	i := nestedScriptIndex(args)
	quoted, isQuoted := call.Args[i].Parts[0].(*syntax.SglQuoted)
	isBash := slices.ContainsFunc(args[:i], func(arg string) bool { return path.Base(arg) == "bash" })
	for _, pipe := range inner.curable {
		if !isBash || !isQuoted || quoted.Value != script || quoted.Dollar {
			f.incurable = cmp.Or(f.incurable, newIncurableFailure(pipe.program, pipe.hasLaterCommands))
			break
		}
		pipe.start += offsetOf(quoted.Pos()) + 1
		pipe.end += offsetOf(quoted.Pos()) + 1
		pipe.hasLaterCommands = pipe.hasLaterCommands && !errexitPattern.MatchString(strings.Join(args, " "))
		f.curable = append(f.curable, pipe)
	}
}

func newIncurableFailure(program string, hasLaterCommands bool) HiddenFailure {
	if hasLaterCommands {
		return HiddenFailure{program, "run the pipe with bash -e -o pipefail -c '…'"}
	}
	return HiddenFailure{program, "run the pipe with bash -o pipefail -c '…'"}
}

// visitBinaryCmd visits a command of the form "a | b", "a && b" or "a || b".
func (f *pipeFinder) visitBinaryCmd(cmd *syntax.BinaryCmd, hasLaterCommands bool) {
	switch {
	case isPipe(cmd):
		f.visitPipeline(appendStages(nil, cmd), hasLaterCommands)
		return
	case cmd.Op == syntax.AndStmt:
		f.visitStmt(cmd.X, hasLaterCommands)
	case !isPipe(cmd.X.Cmd) || !isCallTo(cmd.Y, "true", ":"): // with "|| true", a failure is ignored on purpose
		f.visitStmt(cmd.X, noLaterCommands)
	}
	f.visitStmt(cmd.Y, hasLaterCommands)
}

func isPipe(cmd syntax.Command) bool {
	binary, ok := cmd.(*syntax.BinaryCmd)
	return ok && (binary.Op == syntax.Pipe || binary.Op == syntax.PipeAll)
}

func appendStages(stages []*syntax.Stmt, pipe *syntax.BinaryCmd) []*syntax.Stmt {
	if isPipe(pipe.X.Cmd) {
		return append(appendStages(stages, pipe.X.Cmd.(*syntax.BinaryCmd)), pipe.Y)
	}
	return append(stages, pipe.X, pipe.Y)
}

func (f *pipeFinder) visitPipeline(stages []*syntax.Stmt, hasLaterCommands bool) {
	last := stages[len(stages)-1]
	program, isCurable := "", true
	for i, stage := range stages {
		hazard := f.hazardOf(stage)
		hazard.add(pipefailHazard{stopsReading: i > 0 && isCallTo(stage, "echo", "true", ":")})
		_, isCall := stage.Cmd.(*syntax.CallExpr)
		answerCounts := isCall || hazard.hasPipe || i < len(stages)-1 // a last loop may test what it likes
		if (hazard.stopsReading && (i > 0 || !isCall)) || (hazard.answers && answerCounts) {
			isCurable = false
		}
		if i > 0 && program == "" && !hazard.stopsReading && !f.isHandled {
			program = hiddenProgram(stages[i-1], stage, last)
		}
	}

	if program != "" && isCurable {
		start, _ := extentOf(stages[0])
		_, end := extentOf(last)
		f.curable = append(f.curable, curablePipe{start, end, program, hasLaterCommands})
	} else if program != "" {
		f.incurable = cmp.Or(f.incurable, newIncurableFailure(program, hasLaterCommands))
	}
	for _, stage := range stages {
		f.visitInner(stage, hasLaterCommands)
	}
}

// extentOf returns the offsets of a statement's command and redirections, without a ! or a here-document's lines.
func extentOf(stmt *syntax.Stmt) (start, end int) {
	start = math.MaxInt
	if stmt.Cmd != nil {
		start, end = offsetOf(stmt.Cmd.Pos()), offsetOf(stmt.Cmd.End())
	}
	for _, redirect := range stmt.Redirs {
		start, end = min(start, offsetOf(redirect.Pos())), max(end, offsetOf(redirect.Word.End()))
	}
	return start, end
}

// hiddenProgram returns the program in one stage of a pipeline whose failure would matter, or "".
func hiddenProgram(stage, next, last *syntax.Stmt) string {
	// In "cat dump.sql | psql" and "find /srv | cpio -o", a missing file means that the work isn't done. But a pattern
	// may well match nothing.
	isCopied := isCallTo(stage, "cat") && firstCriticalProgram(next, last) != ""
	isArchived := isCallTo(stage, "find") && isCallTo(next, "tar", "cpio", "pax", "zip", "rsync")
	if (isCopied || isArchived) && !discardsErrors(stage) {
		args := callArgs(stage.Cmd.(*syntax.CallExpr))
		if len(args) > 1 && !strings.ContainsAny(args[1], "*?[") {
			return args[0]
		}
	}
	return firstCriticalProgram(stage)
}

// firstCriticalProgram returns the first program in the statements whose failure would matter, or "" if there is
// none. Failures of programs such as echo and grep don't matter.
func firstCriticalProgram(stmts ...*syntax.Stmt) (name string) {
	walk(stmts, func(n syntax.Node) bool {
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
				nested, _ := parseScript(script)
				name = firstCriticalProgram(nested...)
				return false
			}
			args = StripPrefixCommands(args)
			if len(args) > 0 && !harmlessPrograms[args[0]] && !slices.Equal(args, []string{"exit", "0"}) {
				name = args[0]
			}
		}
		return name == ""
	})
	return name
}
