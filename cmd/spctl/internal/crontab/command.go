package crontab

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/syscollective/saltpeter/internal/script"
)

// plainShells are what runs a job's command anyway.
var plainShells = []string{"", "/bin/sh", "/usr/bin/sh", "sh"}

// command takes a line's command over: what cron does with % and SHELL is written out. It reports whether there is a job.
func (r *reader) command(e *entry, text string) bool {
	command, input, hasInput := cutInput(text)
	parsed, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(strings.NewReader(command), "")
	switch {
	case err != nil && hasInput:
		r.note(e.line, true, "never worked under cron: a %% without a backslash ends the command, and the shell was given %q", command)
		return false
	case err != nil:
		r.note(e.line, false, "the shell can't read this command: %v", err)
	case hasPlaceholder(parsed):
		r.note(e.line, true, "a template's placeholder was not filled in")
		return false
	}
	e.about = command
	shell := ""
	for _, v := range e.env {
		if v.Name == "SHELL" {
			shell = v.Value
		}
	}
	if !slices.Contains(plainShells, shell) {
		quoted, err := syntax.Quote(command, syntax.LangPOSIX)
		if err != nil {
			r.note(e.line, true, "can't be quoted for %s: %v", shell, err)
			return false
		}
		command, parsed = shell+" -c "+quoted, nil
	}
	e.command = command
	if hasInput {
		e.command = withInput(command, parsed, input)
	}
	if h, hidden := script.FindHiddenFailure(e.command); hidden {
		r.note(e.line, false, "the job is ok even if %s fails: only the exit code of the pipe's last command counts; run the pipe with %s", h.Program, h.Fix())
	}
	return true
}

// cutInput cuts a command at its first % without a backslash: what follows is its input, and further ones end lines there.
func cutInput(text string) (command, input string, has bool) {
	var b, in strings.Builder
	to := &b
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\' && i+1 < len(text) && text[i+1] == '%':
			to.WriteByte('%')
			i++
		case c == '%' && !has:
			has, to = true, &in
		case c == '%':
			to.WriteByte('\n')
		default:
			to.WriteByte(c)
		}
	}
	return strings.TrimRight(b.String(), " \t"), in.String(), has
}

// withInput gives a command its input in the text of the script.
func withInput(command string, script *syntax.File, input string) string {
	mark := "INPUT"
	for strings.Contains("\n"+input+"\n", "\n"+mark+"\n") {
		mark += "_"
	}
	if script != nil && !isSimple(script) {
		command = "{ " + command + "\n}"
	}
	if !strings.HasSuffix(input, "\n") {
		input += "\n"
	}
	return command + " <<'" + mark + "'\n" + input + mark + "\n"
}

// isSimple reports whether a script is one command, so that a redirection behind it is that command's.
func isSimple(script *syntax.File) bool {
	if len(script.Stmts) != 1 || len(script.Last) > 0 {
		return false
	}
	call, ok := script.Stmts[0].Cmd.(*syntax.CallExpr)
	return ok && len(call.Args) > 0 && !script.Stmts[0].Background && len(script.Stmts[0].Comments) == 0
}

// hasPlaceholder finds {{ name }} outside of quotes, where no shell means anything by it.
func hasPlaceholder(script *syntax.File) (found bool) {
	syntax.Walk(script, func(n syntax.Node) bool {
		if w, ok := n.(*syntax.Word); ok && w.Lit() == "{{" {
			found = true
		}
		return !found
	})
	return found
}
