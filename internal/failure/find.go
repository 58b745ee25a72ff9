package failure

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/plain"
	"github.com/syscollective/saltpeter/internal/saltstate"
)

// Each line of output has one of these kinds, from least to most informative (see classify.go):
//
//	kindFrame    a line of a stack trace
//	kindClosing  a closing remark, such as "cleaning up"
//	kindOther    an ordinary line
//	kindSummary  says that something failed, but not why, such as "backup failed"
//	kindError    says what went wrong
//	kindReason   says what went wrong with a well-known reason, such as "permission denied"

const (
	// TailBytes is how many bytes at the end of a command's output are searched for a failure message. That is enough
	// for most stack traces.
	TailBytes = 16 << 10
	// MaxMessageBytes is the length at which a failure message is truncated.
	MaxMessageBytes = 300

	// maxLookBack is the number of lines at the end of an output to search for a failure message. The lines of a stack
	// trace don't count toward the limit.
	maxLookBack = 30
	// joinedLines is how many lines from the end of a command's output are joined into a fallback failure message. The
	// fallback is used when no line explains the failure.
	joinedLines = 2
)

// MessageForTarget returns a one-line message that explains a run's result on one machine. The message comes either
// from tail, which is the end of the machine's output, or from the reason recorded in t.Text.
func MessageForTarget(t *saltpeter.Target, tail string) string {
	recordedReason := plain.SingleLine(t.Text, MaxMessageBytes)
	switch {
	case t.State == saltpeter.Failed && t.Signal == 0:
		// The command exited with an error, so its output most likely names the cause.
		return cmp.Or(FindMessage(tail), recordedReason)
	case t.State == saltpeter.OK || !t.State.Final():
		return cmp.Or(LastLine(tail), recordedReason)
	default:
		// In other cases, such as a timeout, the recorded reason says more than the output.
		return cmp.Or(recordedReason, LastLine(tail))
	}
}

// TrimPartialFirstLine removes the first line of tail, because that line may be incomplete. tail is the end of a
// command's output, and outputSize is the output's full size. The line is kept if tail is the whole output, or if all
// other lines are blank.
func TrimPartialFirstLine(tail []byte, outputSize uint64) string {
	text := string(tail)
	_, otherLines, _ := strings.Cut(text, "\n")
	isWholeOutput := outputSize <= uint64(len(tail))
	if isWholeOutput || strings.TrimSpace(otherLines) == "" {
		return text
	}
	return otherLines
}

// WasCanceledBeforeStart reports whether target t was canceled while it was waiting to start. This does not count as a
// failure of the machine.
func WasCanceledBeforeStart(t *saltpeter.Target) bool {
	return t.State == saltpeter.NotStarted && t.EndReason == saltpeter.ReasonCanceled
}

// LastLine returns the last line of output that is not blank, as plain text of limited length.
func LastLine(output string) string {
	for output != "" {
		start := strings.LastIndexByte(output, '\n') + 1
		line := plain.SingleLine(plain.RenderTerminalLine(output[start:]), MaxMessageBytes)
		if line != "" {
			return line
		}
		output = strings.TrimSuffix(output[:start], "\n")
	}
	return ""
}

// stateLinePattern matches a line about a Salt state that failed or would change, such as "failed pkg.installed web".
var stateLinePattern = regexp.MustCompile(
	`^(` + string(saltstate.Failed) + `|` + string(saltstate.WouldChange) + `) \w+\.\w+ `)

// FindMessage returns the line near the end of a failed command's output that most likely explains the failure. If no
// line names a cause, it joins the last two meaningful lines. Stack frames and closing remarks such as "cleaning up"
// don't count as meaningful.
func FindMessage(output string) string {
	last := LastLine(output)
	if last == "" {
		return ""
	}
	if stateLinePattern.MatchString(last) { // a job that applies Salt states always prints the cause last
		return last
	}

	lines := classifyLastLines(output) // the last line comes first
	newestCause := slices.IndexFunc(lines, outputLine.namesCause)
	if newestCause < 0 {
		return cmp.Or(joinLastLines(lines), last)
	}

	// Prefer a well-known reason, because the errors that are printed after it are often just its consequences.
	best := newestCause
	if newestReason := slices.IndexFunc(lines, outputLine.hasWellKnownReason); newestReason >= 0 {
		best = newestReason
	}

	message := lines[best].text
	if strings.HasSuffix(message, ":") && best > 0 { // the message continues on the next line
		printedNext := lines[best-1].text
		return plain.SingleLine(message+" "+printedNext, MaxMessageBytes)
	}
	return message
}

// outputLine is a non-blank line of output with its classification.
type outputLine struct {
	text string
	kind lineKind
}

func (l outputLine) isMeaningful() bool       { return l.kind >= kindOther }
func (l outputLine) reportsFailure() bool     { return l.kind >= kindSummary }
func (l outputLine) namesCause() bool         { return l.kind >= kindError }
func (l outputLine) hasWellKnownReason() bool { return l.kind == kindReason }

// classifyLastLines classifies the non-blank lines at the end of output, as far back as needed to find the cause of a
// failure. It returns them in reverse order, with the last line first.
func classifyLastLines(output string) (lines []outputLine) {
	rawLines := strings.Split(output, "\n")
	foundCause := false
	nonFrameLines := 0
	for i := len(rawLines) - 1; i >= 0 && nonFrameLines < maxLookBack; i-- {
		visible := trimProgressMeter(plain.RenderTerminalLine(rawLines[i]))
		text := plain.SingleLine(visible, MaxMessageBytes)
		if text == "" {
			continue
		}
		line := outputLine{text: text, kind: classify(text)}
		if isQuotedPythonSource(rawLines[:i+1]) {
			line.kind = kindFrame
		}

		// After finding a cause, include only the reports of failure directly above it.
		if foundCause && !line.reportsFailure() {
			break
		}
		if line.namesCause() {
			foundCause = true
		}

		if line.kind != kindFrame {
			nonFrameLines++
		}
		lines = append(lines, line)
	}
	return lines
}

// joinLastLines joins the last meaningful lines of an output into one message. It is the fallback when the cause of a
// failure can't be found. lines must be ordered newest first.
func joinLastLines(lines []outputLine) string {
	// Ignore everything that was printed after a summary such as "backup failed".
	if i := slices.IndexFunc(lines, func(l outputLine) bool { return l.kind == kindSummary }); i >= 0 {
		lines = lines[i:]
	}

	var texts []string
	for _, line := range lines {
		if line.isMeaningful() && len(texts) < joinedLines {
			texts = append(texts, line.text)
		}
	}

	// Share the length limit between the lines, and put them back in the order in which they were printed.
	for i := range texts {
		texts[i] = plain.SingleLine(texts[i], MaxMessageBytes/len(texts))
	}
	slices.Reverse(texts)
	return strings.Join(texts, " / ")
}
