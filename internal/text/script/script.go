// Package script parses shell commands. It decides how a command must run to do what its text says (see [Runner]), and
// finds common mistakes. It never runs a command and starts no goroutines.
package script

import (
	"errors"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"

	"mvdan.cc/sh/v3/syntax"
)

// Command is a parsed command of a job.
type Command struct {
	Text   string
	Runner Runner

	env      map[string]string
	language string // the program that the #! line names, or ""
	stmts    []*syntax.Stmt
	parseErr error
	pipes    pipeFinder
}

// Parse reads a command, and decides how it runs. env has the job's variables.
func Parse(text string, env map[string]string) *Command {
	c := &Command{Text: text, env: env}
	c.Runner.Interpreter = interpreterOf(text)
	for word := range strings.FieldsSeq(c.Runner.Interpreter) {
		if name := path.Base(word); name != "env" && word[0] != '-' && !strings.Contains(word, "=") {
			c.language = name
			break
		}
	}
	if !c.IsShellScript() {
		return c
	}

	c.stmts, c.parseErr = parseScript(text)
	c.pipes = findPipes(text, c.stmts)
	if c.language == "" {
		c.Runner.BashSyntax, _ = c.findBashSyntax()
	}
	if c.language == "" || c.language == "bash" {
		c.Runner.Pipefail = len(c.pipes.curable) > 0
	}
	return c
}

// interpreterOf returns the text after the #! with which a command begins, or "".
func interpreterOf(text string) string {
	firstLine, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if interpreter, found := strings.CutPrefix(firstLine, "#!"); found {
		interpreter, _, _ = strings.Cut(interpreter, " #")
		return strings.TrimSpace(interpreter)
	}
	return ""
}

// IsShellScript reports whether the command is in the language of /bin/sh or Bash.
func (c *Command) IsShellScript() bool {
	return slices.Contains([]string{"", "sh", "dash", "ash", "bash"}, c.language)
}

var arrayKeyPattern = regexp.MustCompile(`\[[\w./:@-]+\]`)

var bashParsers = sync.Pool{New: func() any { return syntax.NewParser(syntax.KeepComments(true)) }}

// parseScript returns the statements of a script for Bash or /bin/sh, or the syntax error that Bash would find.
func parseScript(text string) ([]*syntax.Stmt, error) {
	parser := bashParsers.Get().(*syntax.Parser)
	defer bashParsers.Put(parser)
	file, err := parser.Parse(shallowReader{strings.NewReader(text)}, "")
	if err == nil {
		return file.Stmts, nil
	}
	if file, posixErr := parsePOSIX(text); posixErr == nil {
		return file.Stmts, nil
	}

	// The parser takes every subscript for arithmetic, but the key of an associative array can be any word.
	blankOut := func(key string) string { return "[" + strings.Repeat("_", len(key)-2) + "]" }
	withoutKeys := arrayKeyPattern.ReplaceAllStringFunc(text, blankOut)
	if file, keyErr := parser.Parse(shallowReader{strings.NewReader(withoutKeys)}, ""); keyErr == nil {
		return file.Stmts, nil
	}
	return nil, err
}

func parsePOSIX(text string) (*syntax.File, error) {
	parser := syntax.NewParser(syntax.Variant(syntax.LangPOSIX), syntax.KeepComments(true))
	return parser.Parse(shallowReader{strings.NewReader(text)}, "")
}

// maxParserFrames limits the parser's stack to a few megabytes. That allows several hundred levels of parentheses.
const maxParserFrames = 5000

// shallowReader stops a parser that has recursed too deeply. The parser reads a kilobyte at a time.
type shallowReader struct{ text *strings.Reader }

func (r shallowReader) Read(p []byte) (int, error) {
	var frame [1]uintptr
	if r.text.Size() > int64(len(p)) && runtime.Callers(maxParserFrames, frame[:]) > 0 {
		return 0, errors.New("it is nested too deeply")
	}
	return r.text.Read(p)
}

// walk calls visit for each node of the statements, and skips the children of a node for which it returns false.
func walk(stmts []*syntax.Stmt, visit func(syntax.Node) bool) {
	for _, stmt := range stmts {
		syntax.Walk(stmt, visit)
	}
}

func offsetOf(pos syntax.Pos) int { return int(pos.Offset()) }

// isCallTo reports whether stmt is a call to one of the named commands.
func isCallTo(stmt *syntax.Stmt, names ...string) bool {
	call, ok := stmt.Cmd.(*syntax.CallExpr)
	return ok && len(call.Args) > 0 && slices.Contains(names, wordText(call.Args[0]))
}
