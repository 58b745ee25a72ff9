package config

import (
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/internal/script"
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
	if f, ok := r.lookUpKey("command"); ok && r.job.Function == "" && r.job.Shell == "" {
		r.warnOfShellTraps(f, r.job.Env)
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
	if ok {
		r.checkShellCommand(f)
		r.warnIfSaltCallIsQueued(f)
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

// checkShellCommand reports likely mistakes in the command, such as a pipeline that hides a failure or characters
// pasted from a web page.
func (r jobReader) checkShellCommand(f yamlField) {
	if r.job.Shell != "" { // set only for Windows shells; the checks below assume /bin/sh
		r.checkWindowsCommand(f)
		return
	}

	if f.val.hasDroppedNegation() {
		r.warn(f, "put the whole value in quotes", droppedNegationText)
	}
	if change := r.describeLegacyEscapingBug(r.job.Command); change != "" {
		r.noteLegacyDifference(f, "check that it does what you mean", "is run as it is written (%s)", change)
	}
	r.warnOfHiddenFailure(f, r.job.Command, "run")
	if engine := script.FindUnstoppedContainer(r.job.Command); engine != "" {
		r.warnPreexistingIssuef(f.pos(), r.keyPath(f.name), "use the recipe with trap and wait: spctl help stopping",
			"the container of %s run can outlive a timeout or kill", engine)
	}
	if found := htmlEntityPattern.FindString(r.job.Command); found != "" {
		r.warn(f, "write the character itself", "contains %s, which is an HTML entity", found)
	}

	if f.val.src.asciiOnly || f.val.kind != kindString {
		return
	}
	if offset, found := findUnquotedLookalikeChar(r.job.Command); offset >= 0 {
		r.warnf(f.posAtOffset(offset), r.keyPath(f.name), "retype it",
			"contains %s, which the shell treats as an ordinary character", found.description)
	}
}

// warnOfHiddenFailure warns if a pipe in command lets the subject succeed although a program has failed.
func (r *mapReader) warnOfHiddenFailure(f yamlField, command, subject string) {
	if failure, hidden := script.FindHiddenFailure(command); hidden {
		r.warnPreexistingIssuef(f.pos(), r.keyPath(f.name), "run the pipe with "+failure.SuggestedCommand(),
			"the %s succeeds even if %s fails: only the exit code of the pipe's last command counts",
			subject, failure.Program)
	}
}

// warnOfShellTraps warns if YAML's joining of lines, or Bash's syntax, makes a command do something else than it says.
func (r *mapReader) warnOfShellTraps(f yamlField, env map[string]string) {
	path := r.keyPath(f.name)
	joins, lines := f.val.findJoinedLines()
	if i, trap, found := script.FindWrongJoin(f.val.text, joins); found {
		pos := f.val.src.locateScalar(lines[i], 1, strings.TrimSpace(f.val.src.line(lines[i])))
		r.warnPreexistingIssuef(pos, path, trap.Fix, "%s", trap.Problem)
	}
	if trap, found := script.FindBashSyntax(f.val.text, env); found {
		r.warnPreexistingIssuef(f.pos(), path, trap.Fix, "%s", trap.Problem)
	}
}

// findJoinedLines returns the offsets in a scalar's text where YAML has turned a line break into a space, and the
// number of the line after each. It stops at the first line that the text doesn't have as written.
func (v *yamlValue) findJoinedLines() (offsets, lines []int) {
	first := v.src.line(v.line)[v.src.byteOffsetOfChar(v.line, v.charCol-1):]
	if anchor, rest, _ := strings.Cut(first, " "); strings.HasPrefix(anchor, "&") {
		first = strings.TrimSpace(rest)
	}
	if strings.HasPrefix(first, ">") {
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
		gap := rest[:len(rest)-len(after)]
		if gap != "" && len(rest) < len(v.text) && !strings.Contains(gap, "\n") {
			offsets = append(offsets, len(v.text)-len(after)-1)
			lines = append(lines, n)
		}
		rest, isAsWritten = strings.CutPrefix(after, line)
	}
	return offsets, lines
}

const droppedNegationText = "begins with a ! that YAML drops, which reverses the command's result"

// hasDroppedNegation reports whether the value is written as "! command". To YAML, that is an empty tag.
func (v *yamlValue) hasDroppedNegation() bool {
	return strings.HasPrefix(v.src.line(v.line)[v.src.byteOffsetOfChar(v.line, v.charCol-1):], "! ")
}
