package crontab

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/syscollective/saltpeter/internal/script"
)

// defaultShells are the SHELL values that need no conversion, because Saltpeter uses that shell anyway.
var defaultShells = []string{"", "/bin/sh", "/usr/bin/sh", "sh"}

// convertCommand converts text, the command part of a crontab line, to a plain shell command and stores it in e. It
// reports whether the line can become a job.
//
// The input after cron's % becomes a here-document. If the crontab sets SHELL to a non-default shell, the command is
// run with that shell's -c option.
func (r *crontabParser) convertCommand(e *cronEntry, text string) bool {
	command, input, hasInput := cutStdin(text)
	parsed, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(strings.NewReader(command), "")
	switch {
	case err != nil && hasInput:
		r.addNote(e.line, true,
			"never worked under cron: a %% without a backslash ends the command, and the shell was given %q", command)
		return false
	case err != nil:
		r.addNote(e.line, false, "the shell can't parse this command: %v", err)
	case hasTemplatePlaceholder(parsed):
		r.addNote(e.line, true, "a template placeholder was not filled in")
		return false
	}
	e.originalCommand = command
	shell := ""
	for _, v := range e.env {
		if v.Name == "SHELL" {
			shell = v.Value
		}
	}
	if !slices.Contains(defaultShells, shell) {
		quoted, err := syntax.Quote(command, syntax.LangPOSIX)
		if err != nil {
			r.addNote(e.line, true, "can't be quoted for %s: %v", shell, err)
			return false
		}
		command, parsed = shell+" -c "+quoted, nil
	}
	e.command = command
	if hasInput {
		e.command = withHeredoc(command, parsed, input)
	}
	if failure, hidden := script.FindHiddenFailure(e.command); hidden {
		r.addNote(e.line, false,
			"the job succeeds even if %s fails: only the exit code of the pipe's last command counts; "+
				"run the pipe with %s", failure.Program, failure.SuggestedCommand())
	}
	return true
}

// cutStdin splits a crontab command into the command proper and its standard input. As in cron, the first unescaped %
// separates the two, and each further one becomes a newline.
func cutStdin(text string) (command, input string, hasInput bool) {
	var commandBuf, inputBuf strings.Builder
	current := &commandBuf
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch {
		case c == '\\' && i+1 < len(text) && text[i+1] == '%':
			current.WriteByte('%')
			i++
		case c == '%' && !hasInput:
			hasInput = true
			current = &inputBuf
		case c == '%':
			current.WriteByte('\n')
		default:
			current.WriteByte(c)
		}
	}
	return strings.TrimRight(commandBuf.String(), " \t"), inputBuf.String(), hasInput
}

// withHeredoc returns a shell script that runs command with the given input as a here-document. parsedCommand is the
// command's syntax tree, or nil. If the tree shows more than a simple command, such as a pipeline, the command is
// wrapped in braces.
func withHeredoc(command string, parsedCommand *syntax.File, input string) string {
	delimiter := "INPUT"
	for strings.Contains("\n"+input+"\n", "\n"+delimiter+"\n") {
		delimiter += "_"
	}
	if parsedCommand != nil && !isSimpleCommand(parsedCommand) {
		command = "{ " + command + "\n}"
	}
	if !strings.HasSuffix(input, "\n") {
		input += "\n"
	}
	return command + " <<'" + delimiter + "'\n" + input + delimiter + "\n"
}

// isSimpleCommand reports whether a shell script is just one program call, without pipes or lists. Only then does an
// appended redirection apply to the whole script.
func isSimpleCommand(script *syntax.File) bool {
	if len(script.Stmts) != 1 || len(script.Last) > 0 {
		return false
	}
	call, ok := script.Stmts[0].Cmd.(*syntax.CallExpr)
	return ok && len(call.Args) > 0 && !script.Stmts[0].Background && len(script.Stmts[0].Comments) == 0
}

// hasTemplatePlaceholder reports whether script has an unquoted template placeholder such as {{ name }}, which has no
// meaning in any shell.
func hasTemplatePlaceholder(script *syntax.File) (found bool) {
	syntax.Walk(script, func(n syntax.Node) bool {
		if w, ok := n.(*syntax.Word); ok && w.Lit() == "{{" {
			found = true
		}
		return !found
	})
	return found
}
