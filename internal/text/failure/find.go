package failure

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/saltstate"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// Programs print the cause of a failure first, and then its consequences and their closing remarks. So findMessage
// looks for the last block of errors, and takes the first of them. It ignores the lines that the job also prints when
// it succeeds. classify.go has the kinds of line.

const (
	// TailBytes is how many bytes at the end of a command's output are searched for a failure message. That is enough
	// for most stack traces.
	TailBytes = 16 << 10
	// MaxSearchedBytes is how many bytes are searched if the tail has no error.
	MaxSearchedBytes = 256 << 10
	// MaxMessageBytes is the length to which [Shorten] reduces a message for display.
	MaxMessageBytes = 300
	// maxWholeMessageBytes limits a message before that, while it is rated and compared with others.
	maxWholeMessageBytes = 2000

	// maxLookBack is the number of lines at the end of an output that are all rated, not counting stack traces. Further
	// up, only those with one of errorStems are.
	maxLookBack = 30
	// maxGap is the number of ordinary lines that may separate a report of failure from the one that explains it.
	maxGap = 2
)

// Shorten returns a message in the length in which it is shown.
func Shorten(message string) string { return plain.ElideMiddle(message, MaxMessageBytes) }

// TailReader returns up to maxBytes from the end of a machine's output, beginning with a whole line.
type TailReader func(maxBytes uint64) string

// MessageForTarget returns a line that explains a run's result on one machine. It comes either from tail, which is the
// end of the machine's output, or from the reason recorded in t.Text. The line may be long; see [Shorten].
//
// If tail doesn't explain a failure, readMore is asked for more output. It may be nil, and so may usual.
func MessageForTarget(t *model.Target, tail string, readMore TailReader, usual UsualLines) string {
	recordedReason := plain.SingleLine(t.Text, MaxMessageBytes)
	switch {
	case t.EndReason.IsRebootFailure():
		// The job's own command has succeeded, so the output matters only if the reason names another one.
		// Released records name that command, such as reboot.if, only in their text.
		if last := LastLine(tail); last != "" && strings.Contains(recordedReason, ": reboot.") {
			return recordedReason + "; last output: " + last
		}
		return recordedReason
	case t.State == model.Failed && t.Signal != 0 && recordedReason == "":
		// The last line may well say that all is fine.
		return strings.TrimSuffix(fmt.Sprintf("ended by signal %d, after: %s", t.Signal, LastLine(tail)), ", after: ")
	case t.State == model.Failed && t.Signal == 0:
		// The command exited with an error, so its output most likely names the cause.
		message, isCause := findMessage(tail, t.Machine, usual)
		if !isCause && readMore != nil && t.StoredBytes > TailBytes {
			if earlier, isCause := findMessage(readMore(MaxSearchedBytes), t.Machine, usual); isCause {
				message = earlier
			}
		}
		// The command can't know that its secret may have been misread. Released wrappers report that only as text.
		if message != "" && strings.HasPrefix(recordedReason, "secret ") {
			return message + " (" + recordedReason + ")"
		}
		return cmp.Or(message, recordedReason)
	case t.State == model.OK || !t.State.Final():
		return cmp.Or(LastLine(tail), recordedReason)
	}

	// In other cases, such as a timeout, the recorded reason says more than the output. But a state run says where it
	// was.
	last := LastLine(tail)
	if line, ok := saltstate.ParseSummaryLine(last); ok && line.Outcome == saltstate.Error && recordedReason != "" {
		return recordedReason + "; " + line.Cause
	}
	return cmp.Or(recordedReason, last)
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
func WasCanceledBeforeStart(t *model.Target) bool {
	return t.State == model.NotStarted && t.EndReason == model.ReasonCanceled
}

// LastLine returns the last line of output that is not blank, as plain text of limited length.
func LastLine(output string) string {
	for output != "" {
		start := strings.LastIndexByte(output, '\n') + 1
		if line := visibleText(output[start:]); line != "" {
			return Shorten(line)
		}
		output = strings.TrimSuffix(output[:start], "\n")
	}
	return ""
}

// visibleText returns what a terminal would show of a line of output.
func visibleText(rawLine string) string {
	visible := trimProgressMeter(plain.RenderTerminalLine(rawLine))
	return plain.ElideMiddle(plain.SingleLine(visible, math.MaxInt), maxWholeMessageBytes)
}

// stateLinePattern matches a line about a Salt state that failed or would change, such as "failed pkg.installed web".
var stateLinePattern = regexp.MustCompile(
	`^(` + string(saltstate.Failed) + `|` + string(saltstate.WouldChange) + `) \w+\.\w+ `)

// findMessage returns the line of a failed command's output that most likely explains the failure, and whether it names
// a cause. If no line does, it joins the two most promising ones. It ignores the usual lines.
func findMessage(output, machine string, usual UsualLines) (message string, isCause bool) {
	last := LastLine(output)
	if last == "" {
		return "", false
	}
	if stateLinePattern.MatchString(last) { // a job that applies Salt states always prints the cause last
		return last, true
	}

	lines := classifyLastLines(output, machine, usual) // the last line comes first
	if !slices.ContainsFunc(lines, outputLine.isMeaningful) {
		// Only a number may differ from a success, such as an HTTP status.
		lines = classifyLastLines(output, machine, nil)
	}
	best := findCause(lines)
	if best < 0 {
		return cmp.Or(joinPromisingLines(lines), last), false
	}

	message = lines[best].text
	if strings.HasSuffix(message, ":") && best > 0 { // the message continues on the next line
		message += " " + lines[best-1].text
	}
	return message, true
}

// outputLine is a non-blank line of output with its classification.
type outputLine struct {
	text string
	kind lineKind
}

func (l outputLine) isMeaningful() bool   { return l.kind >= kindOther }
func (l outputLine) reportsFailure() bool { return l.kind >= kindSummary }
func (l outputLine) namesCause() bool     { return l.kind >= kindError }

// errorStems holds parts of words that nearly every error contains. Testing for them is much faster than classify.
var errorStems = []string{"err", "fail", "fatal", "exception", "cannot", "denied", "no such", "no space", "unable"}

// classifyLastLines classifies the lines of output from the last one upward, until it has passed the last block of
// errors. It leaves out blank and usual lines.
func classifyLastLines(output, machine string, usual UsualLines) (lines []outputLine) {
	rawLines := strings.Split(output, "\n")
	hasCause := false
	rated := 0
	for i, rawLine := range slices.Backward(rawLines) {
		isFarUp := rated >= maxLookBack && !hasCause
		if isFarUp && !containsAny(strings.ToLower(rawLine), errorStems) {
			continue
		}
		text := visibleText(rawLine)
		if text == "" || usual.has(text, machine) {
			continue
		}
		line := outputLine{text: text, kind: classify(text)}
		if isQuotedPythonSource(rawLines[:i+1]) {
			line.kind = kindLeadingFrame
		}

		// The block of errors ends at an ordinary line. A frame or a wrapped exception that leads up to the cause ends
		// it too, because what comes before was handled.
		if hasCause && (line.kind == kindOther || line.kind == kindLeadingFrame || rated >= 3*maxLookBack) {
			break
		}
		if isFarUp && !line.namesCause() {
			continue
		}
		lines = append(lines, line)
		if hasWordPrefix(text, "Caused by") {
			break
		}
		if line.namesCause() && !hasCause {
			hasCause = true
			rated = 0
		}
		if line.kind > kindFrame {
			rated++
		}
	}
	return lines
}

func containsAny(text string, parts []string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}

// findCause returns the index of the line that names the cause, or -1. lines has the last line first.
func findCause(lines []outputLine) int {
	// A well-known reason is best. Among equal lines, the first to be printed wins.
	best := -1
	for i, line := range lines {
		if line.namesCause() && (best < 0 || line.kind >= lines[best].kind) {
			best = i
		}
	}
	if best >= 0 {
		return best
	}
	return slices.IndexFunc(lines, func(l outputLine) bool {
		return l.kind == kindOther && fileErrorPattern.MatchString(l.text)
	})
}

// joinPromisingLines returns a message for an output in which no line names a cause. It joins the first report of
// failure with its longer neighbor. If there is no such report, it joins the last two lines.
func joinPromisingLines(lines []outputLine) string {
	lines = slices.DeleteFunc(slices.Clone(lines), func(l outputLine) bool { return !l.isMeaningful() })

	// Follow the reports of failure upward from the last one.
	newer := slices.IndexFunc(lines, outputLine.reportsFailure)
	for i := newer + 1; newer >= 0 && i < len(lines) && i <= newer+maxGap+1; i++ {
		if lines[i].reportsFailure() {
			newer = i
		}
	}

	// The message is lines[newer] and the line that was printed before it.
	nextIsLonger := newer > 0 && (newer == len(lines)-1 ||
		(!lines[newer-1].reportsFailure() && len(lines[newer-1].text) > len(lines[newer+1].text)))
	if nextIsLonger {
		newer--
	}
	pair := lines[max(newer, 0):min(max(newer, 0)+2, len(lines))]

	var texts []string
	for _, line := range slices.Backward(pair) {
		texts = append(texts, plain.ElideMiddle(line.text, MaxMessageBytes/len(pair)-len(" … ")))
	}
	return strings.Join(texts, " / ")
}
