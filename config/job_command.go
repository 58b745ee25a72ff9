package config

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/script"
)

// readCommand reads the job's command or function, and the environment in which it runs.
func (r jobReader) readCommand() {
	if r.callsSaltFunction() {
		r.readFunction()
	} else {
		r.readShellCommand()
	}

	r.job.Cwd = r.readString("cwd", "")
	if f, ok := r.lookUpKey("cwd"); ok && r.job.Cwd != "" && !r.isAbsolutePath(r.job.Cwd) {
		r.warn(f, "write an absolute path, or leave it out for the user's home",
			"is not an absolute path: the command would not start")
	}

	r.readEnv()
	if f, ok := r.lookUpKey("command"); ok && !r.callsSaltFunction() {
		r.checkShellCommand(f)
	}
	r.readSecrets()
	r.readProcessLimits()
	if r.job.Function != "" {
		r.warnIfFunctionExposesSecret()
	}
}

func (r jobReader) readShellCommand() {
	r.job.Command = r.readCommandText()

	f, ok := r.lookUpKey("command")
	isBlank := ok && f.val.kind == kindString && strings.TrimSpace(f.val.text) == ""
	if !ok || isBlank {
		r.reportMissingKey("command", "write command: 'what to run', or function: state.apply")
	}
	r.job.User = r.readString("user", "")
}

// readCommandText returns the text of the "command" key. If curly quotes or invisible characters surround the whole
// command, it removes them with a warning.
func (r jobReader) readCommandText() string {
	// readString cleans the ends of the text, but also warns about lookalikes of ASCII characters inside it, such as
	// curly quotes. A command may use them on purpose, within quotes. So bypass readString if the ends are already
	// clean, and leave the inside to checkShellCommand.
	f, ok := r.lookUpKey("command")
	mayHaveLookalikes := ok && f.val.kind == kindString && !f.val.quoted && !f.val.src.asciiOnly
	if mayHaveLookalikes && trimUnicodeSpacesOrQuotes(f.val.text) == f.val.text {
		return f.val.text
	}
	return r.readString("command", "")
}

// htmlEntityPattern matches HTML entities such as &amp; and &gt;. A command may contain them if it was pasted from a
// web page.
var htmlEntityPattern = regexp.MustCompile(`&(?:amp|lt|gt|quot|apos|nbsp|#39|#34);`)

// checkShellCommand reports likely mistakes in the command, such as joined lines or characters pasted from a web page.
func (r jobReader) checkShellCommand(f yamlField) {
	command := script.Parse(r.job.Command, r.job.Env)
	r.warnIfSaltCallIsQueued(f, command)
	if r.job.Shell != "" { // set only for Windows shells; the checks below assume /bin/sh
		r.checkWindowsCommand(f)
		return
	}

	if f.val.hasDroppedNegation() {
		r.markMisread(r.warn(f, "put the whole value in quotes", droppedNegationText))
	}
	if change := r.describeLegacyEscapingBug(r.job.Command); change != "" {
		r.noteLegacyDifference(f, "check that it does what you mean", "is run as it is written (%s)", change)
	}
	r.checkScript(f, command)
	if engine := command.FindUnstoppedContainer(); engine != "" {
		r.warnPreexistingIssuef(f.pos(), r.keyPath(f.name), "use the recipe with trap and wait: spctl help stopping",
			"the container of %s run can outlive a timeout or kill", engine)
	}
	if found := htmlEntityPattern.FindString(r.job.Command); found != "" && command.IsShellScript() {
		warning := r.warn(f, "write the character itself", "contains %s, which is an HTML entity", found)
		if isUnquoted := len(command.FindCalls(strings.Trim(found, "&;"))) > 0; isUnquoted {
			r.markMisread(warning)
		}
	}

	if f.val.src.asciiOnly || f.val.kind != kindString {
		return
	}
	offset := command.FindUnquotedText(changesArgument)
	isMisread := offset >= 0
	if !isMisread {
		offset = command.FindUnquotedText(func(_, text string) bool { return strings.ContainsFunc(text, isLookalike) })
	}
	if offset >= 0 {
		within, found := findLookalikeChar(r.job.Command[offset:])
		warning := r.warnf(f.posAtOffset(offset+within), r.keyPath(f.name), "retype it, or quote it",
			"contains %s, which the shell treats as an ordinary character", found.description)
		if isMisread {
			r.markMisread(warning)
		}
	}
}

// changesArgument reports whether unquoted text has a false space, or a false dash or quote where an option or a value
// begins. Elsewhere these are ordinary typography.
func changesArgument(program, text string) bool {
	_, value, _ := strings.Cut(text, "=")
	beginsFalsely := func(s string) bool {
		return strings.IndexFunc(s, isLookalike) == 0 && utf8.RuneCountInString(s) > 1
	}
	isFalseSpace := func(c rune) bool { return isLookalike(c) && !unicode.IsPunct(c) && !unicode.IsSymbol(c) }
	return program != "echo" &&
		(beginsFalsely(text) || beginsFalsely(value) || strings.ContainsFunc(text, isFalseSpace))
}

// checkScript reports where a command doesn't do what its text says, and notes if it needs more than /bin/sh.
func (r *mapReader) checkScript(f yamlField, command *script.Command) {
	path := r.keyPath(f.name)
	if command.Runner != (script.Runner{}) {
		r.noteRunner(f, "runs with "+command.Runner.String())
	}
	if failure, isHidden := command.HiddenFailure(); isHidden {
		r.warnPreexistingIssuef(f.pos(), path, failure.Fix,
			"can succeed even if %s fails in its pipe", failure.Program)
	}

	layout := f.val.findLayout()
	if f.val.text != command.Text { // pasted quotes have been removed, so the offsets don't fit
		layout = scalarLayout{}
	}
	if mistake, found := command.FindMistake(layout.joins, layout.isFolded); found {
		pos := f.pos()
		if i, _ := slices.BinarySearch(layout.offsets, mistake.Offset+1); i > 0 {
			line := layout.lines[i-1]
			pos = f.val.src.locateScalar(line, 1, strings.TrimSpace(f.val.src.line(line)))
		}
		r.markMisread(r.warnPreexistingIssuef(pos, path, mistake.Fix, "%s", mistake.Message))
	}
}

// noteRunner adds one of the [Result.RunnerNotes].
func (r *mapReader) noteRunner(f yamlField, message string) {
	if !r.isUntrusted {
		note := model.Diagnostic{File: f.key.src.name, Line: f.key.line, Col: f.key.charCol, Path: r.keyPath(f.name)}
		note.Level, note.Message = LevelNote, message
		r.runnerNotes = append(r.runnerNotes, note)
	}
}

// scalarLayout says where the lines of the file are in a scalar's text. It leaves out the line of the key.
type scalarLayout struct {
	lines    []int // the numbers of the lines that aren't empty
	offsets  []int // where each of them begins in the text
	joins    []int // the offsets where YAML has turned a line break into a space
	isFolded bool  // the scalar begins with >
}

// findLayout stops at the first line that the text doesn't have as written.
func (v *yamlValue) findLayout() (layout scalarLayout) {
	first := v.src.line(v.line)[v.src.byteOffsetOfChar(v.line, v.charCol-1):]
	if anchor, rest, _ := strings.Cut(first, " "); strings.HasPrefix(anchor, "&") {
		first = strings.TrimSpace(rest)
	}
	layout.isFolded = strings.HasPrefix(first, ">")
	if layout.isFolded || strings.HasPrefix(first, "|") {
		first = ""
	} else if v.quoted && first != "" {
		first = first[1:]
	}

	rest, isAsWritten := strings.CutPrefix(v.text, strings.TrimSpace(first))
	for n := v.line + 1; isAsWritten && strings.TrimSpace(rest) != "" && n <= len(v.src.lines); n++ {
		line := strings.TrimSpace(v.src.line(n))
		if line == "" {
			continue
		}
		after := strings.TrimLeft(rest, " \t\n")
		gap, offset := rest[:len(rest)-len(after)], len(v.text)-len(after)
		if gap != "" && len(rest) < len(v.text) && !strings.Contains(gap, "\n") {
			layout.joins = append(layout.joins, offset-1)
		}
		layout.lines = append(layout.lines, n)
		layout.offsets = append(layout.offsets, offset)
		rest, isAsWritten = strings.CutPrefix(after, line)
	}
	return layout
}

const droppedNegationText = "begins with a ! that YAML drops, which reverses the command's result"

// hasDroppedNegation reports whether the value is written as "! command". To YAML, that is an empty tag.
func (v *yamlValue) hasDroppedNegation() bool {
	return strings.HasPrefix(v.src.line(v.line)[v.src.byteOffsetOfChar(v.line, v.charCol-1):], "! ")
}
