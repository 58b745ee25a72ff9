package crontab

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/syscollective/saltpeter/internal/text/script"
)

// defaultShells are the values of SHELL that mean /bin/sh. Saltpeter uses that shell anyway, so they need no
// conversion.
var defaultShells = []string{"", "/bin/sh", "/usr/bin/sh", "sh"}

// convertCommand converts the command part of a crontab line to a plain shell command, and stores the result in e. It
// reports whether the line can become a job.
func (r *crontabParser) convertCommand(e *cronEntry, text string) bool {
	command, input, hasInput := cutStdin(text)
	command = r.unescapeCommand(e.line, command)
	if endsInBackslash(text) || (!hasInput && endsInBackslash(command)) {
		r.addSkipNote(e.line, "ends in a backslash, but cron never joins lines: write the whole command on one line")
		return false
	}
	parser := syntax.NewParser(syntax.Variant(syntax.LangBash), syntax.KeepComments(true)) // for isSimpleCommand
	parsed, err := parser.Parse(strings.NewReader(command), "")
	switch {
	case err != nil && hasInput:
		r.addSkipNote(e.line,
			"never worked under cron: a %% without a backslash ends the command, and the shell was given %q", command)
		return false
	case err != nil:
		r.addNote(e.line, "the shell can't parse this command: %v", err)
	case hasTemplatePlaceholder(parsed):
		r.addSkipNote(e.line, "a template placeholder was not filled in")
		return false
	}
	e.originalCommand = command

	// Cron runs the command in the shell that SHELL names. The job has to call that shell explicitly.
	shell, _ := lookUpVariable(e.env, "SHELL")
	hasCustomShell := !slices.Contains(defaultShells, shell)
	if hasCustomShell {
		quoted, err := syntax.Quote(command, syntax.LangPOSIX)
		if err != nil {
			r.addSkipNote(e.line, "can't be quoted for %s: %v", shell, err)
			return false
		}
		command = shell + " -c " + quoted
	}

	// The text after cron's % becomes a here-document. Braces make it the input of a whole pipeline or list.
	if hasInput { // parsed is valid, because a parse error with input returned above
		if endsInBackslash(command) {
			command += `\` // or it would escape the text that follows
		}
		if !hasCustomShell && !isSimpleCommand(parsed) {
			command = "{ " + command + "\n}"
		}
		command = withHeredoc(command, input)
	}
	e.command = command

	env := make(map[string]string)
	for _, v := range e.env {
		env[v.Name] = v.Value
	}
	converted := script.Parse(e.command, env)
	if converted.Runner != (script.Runner{}) {
		r.addNote(e.line, "unlike under cron, the job runs with %s", converted.Runner)
	}
	if failure, isHidden := converted.HiddenFailure(); isHidden {
		r.addNote(e.line, "the job can succeed even if %s fails in its pipe; %s", failure.Program, failure.Fix)
	}
	return true
}

// cutStdin splits a crontab command into the shell command and its standard input. As in cron, the first unescaped %
// separates the two, and each further % becomes a newline. The command keeps its backslashes.
func cutStdin(text string) (command, input string, hasInput bool) {
	command = text
	for i := 0; i < len(text) && !hasInput; i++ {
		switch text[i] {
		case '\\':
			i++ // the next character is escaped, even if it is another backslash
		case '%':
			command, input, hasInput = text[:i], text[i+1:], true
		}
	}
	return strings.TrimRight(command, " \t"), strings.NewReplacer(`\%`, "%", "%", "\n").Replace(input), hasInput
}

// unescapeCommand removes the backslashes that cron removes before it passes a command to the shell. Every cron turns
// \% into %. Debian's cron also turns two backslashes into one.
func (r *crontabParser) unescapeCommand(line int, command string) string {
	const twoBackslashes = `\\`
	replacement, effect := twoBackslashes, "stays as it is"
	if r.flavor == Debian {
		replacement, effect = `\`, "becomes one backslash"
	}
	if !r.flavorCertain && strings.Contains(command, twoBackslashes) {
		r.addNote(line, `\\ %s, as under %s%s`, effect, r.cronFlavorName(), r.cronFlavorHint())
	}
	return strings.NewReplacer(`\%`, "%", twoBackslashes, replacement).Replace(command)
}

// endsInBackslash reports whether text ends in a backslash that isn't itself escaped.
func endsInBackslash(text string) bool {
	backslashCount := len(text) - len(strings.TrimRight(text, `\`))
	return backslashCount%2 == 1
}

// withHeredoc returns a shell script that runs command with the given input as a here-document.
func withHeredoc(command, input string) string {
	// The delimiter must differ from every line of the input.
	delimiter := "INPUT"
	for strings.Contains("\n"+input+"\n", "\n"+delimiter+"\n") {
		delimiter += "_"
	}

	if !strings.HasSuffix(input, "\n") {
		input += "\n"
	}
	return command + " <<'" + delimiter + "'\n" + input + delimiter + "\n"
}

// isSimpleCommand reports whether a shell script is just one program call, without pipes, lists or comments. Only
// then does an appended redirection apply to the whole script.
func isSimpleCommand(file *syntax.File) bool {
	hasTrailingComment := len(file.Last) > 0
	if len(file.Stmts) != 1 || hasTrailingComment {
		return false
	}
	stmt := file.Stmts[0]
	call, isCall := stmt.Cmd.(*syntax.CallExpr)
	hasTerminator := stmt.Semicolon.IsValid() // ";" or "&"
	return isCall && len(call.Args) > 0 && !hasTerminator && len(stmt.Comments) == 0
}

// hasTemplatePlaceholder reports whether a shell script has an unquoted template placeholder such as {{ name }}, which
// has no meaning in any shell.
func hasTemplatePlaceholder(file *syntax.File) (found bool) {
	syntax.Walk(file, func(n syntax.Node) bool {
		if w, ok := n.(*syntax.Word); ok && w.Lit() == "{{" {
			found = true
		}
		return !found
	})
	return found
}
