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

const (
	// TailBytes is how much of the end of an output is searched for a message. It fits most stack traces.
	TailBytes = 16 << 10
	// MaxMessageBytes is the length at which a message is truncated.
	MaxMessageBytes = 300

	// maxLookBack is the number of lines at the end of an output to search for a failure message. Stack frames don't
	// count.
	maxLookBack = 30
	// joinedLines is the number of lines to show from the end of an output when the cause of a failure can't be found.
	joinedLines = 2
)

// MessageForTarget returns a one-line message that explains a target's result. tail is the end of the target's output.
// The message depends on the result:
//   - Exited with an error: the most likely cause in tail (see [FindMessage]), or else t.Text.
//   - Succeeded or unfinished: the last line of tail, or else t.Text.
//   - Anything else, such as a timeout: t.Text, or else the last line of tail.
func MessageForTarget(t *saltpeter.Target, tail string) string {
	reason := plain.SingleLine(t.Text, MaxMessageBytes)
	switch {
	case t.State == saltpeter.Failed && t.Signal == 0:
		return cmp.Or(FindMessage(tail), reason)
	case t.State == saltpeter.OK || !t.State.Final():
		return cmp.Or(LastLine(tail), reason)
	}
	return cmp.Or(reason, LastLine(tail))
}

// TrimPartialFirstLine removes the first line of tail, because that line may be incomplete. tail is the end of an
// output of outputSize bytes. The line is kept if tail is the whole output, or if all other lines are blank.
func TrimPartialFirstLine(tail []byte, outputSize uint64) string {
	text := string(tail)
	if _, rest, _ := strings.Cut(text, "\n"); outputSize > uint64(len(tail)) && strings.TrimSpace(rest) != "" {
		return rest
	}
	return text
}

// WasCanceledBeforeStart reports whether target t was canceled while it was waiting to start. This does not count as a
// failure of the machine.
func WasCanceledBeforeStart(t *saltpeter.Target) bool {
	return t.State == saltpeter.NotStarted && t.EndReason == saltpeter.ReasonCanceled
}

// LastLine returns the last line of output that shows any text.
func LastLine(output string) string {
	for output != "" {
		start := strings.LastIndexByte(output, '\n') + 1
		if line := plain.SingleLine(plain.RenderTerminalLine(output[start:]), MaxMessageBytes); line != "" {
			return line
		}
		output = output[:max(start-1, 0)]
	}
	return ""
}

var stateLinePattern = regexp.MustCompile(
	`^(` + string(saltstate.Failed) + `|` + string(saltstate.WouldChange) + `) \w+\.\w+ `)

// FindMessage returns the line near the end of a failed command's output that most likely explains the failure. If no
// line names a cause, it joins the last two meaningful lines. Stack frames and closing remarks such as "cleaning up"
// don't count as meaningful.
func FindMessage(output string) string {
	last := LastLine(output)
	if last == "" || stateLinePattern.MatchString(last) { // the summary of a state run ends with the cause
		return last
	}
	lines := classifyLastLines(output)
	if i := slices.IndexFunc(lines, outputLine.explainsFailure); i >= 0 {
		i += indexOfMostInformativeError(lines[i:])
		if strings.HasSuffix(lines[i].text, ":") && i > 0 { // the reason is on the next line
			return plain.SingleLine(lines[i].text+" "+lines[i-1].text, MaxMessageBytes)
		}
		return lines[i].text
	}
	return cmp.Or(joinLastLines(lines), last)
}

// outputLine is a non-blank line of output with its classification.
type outputLine struct {
	text string
	kind lineKind
}

func (l outputLine) explainsFailure() bool { return l.kind >= kindError }

// classifyLastLines classifies the lines at the end of output, and returns them last line first. It reads backward to
// the nearest error that gives a cause. It also includes any errors directly above that line. It reads at most
// maxLookBack lines, not counting stack frames.
func classifyLastLines(output string) (lines []outputLine) {
	raw := strings.Split(output, "\n")
	foundCause := false
	for i, counted := len(raw)-1, 0; i >= 0 && counted < maxLookBack; i-- {
		text := plain.SingleLine(trimProgressMeter(plain.RenderTerminalLine(raw[i])), MaxMessageBytes)
		if text == "" {
			continue
		}
		kind := classify(text)
		if isQuotedPythonSource(raw[:i+1]) {
			kind = kindFrame
		}
		if foundCause && kind < kindSummary {
			break
		}
		foundCause = foundCause || kind >= kindError
		if kind != kindFrame {
			counted++
		}
		lines = append(lines, outputLine{text, kind})
	}
	return lines
}

// indexOfMostInformativeError returns the index of the most informative of several consecutive error lines. The lines
// are ordered newest first.
//
// It picks the newest line with a well-known reason, such as "permission denied". Later errors are often just
// consequences. If no line has a well-known reason, it returns 0.
func indexOfMostInformativeError(lines []outputLine) int {
	for i, line := range lines {
		if line.kind == kindReason {
			return i
		}
	}
	return 0
}

// joinLastLines joins the last meaningful lines of an output into one message. It is the fallback when the cause of a
// failure can't be found. The lines are ordered newest first. Output after a summary such as "backup failed" is
// ignored.
func joinLastLines(lines []outputLine) string {
	if i := slices.IndexFunc(lines, func(l outputLine) bool { return l.kind == kindSummary }); i >= 0 {
		lines = lines[i:]
	}
	var texts []string
	for _, line := range lines {
		if line.kind > kindClosing && len(texts) < joinedLines {
			texts = append(texts, line.text)
		}
	}
	for i := range texts {
		texts[i] = plain.SingleLine(texts[i], MaxMessageBytes/len(texts))
	}
	slices.Reverse(texts)
	return strings.Join(texts, " / ")
}
