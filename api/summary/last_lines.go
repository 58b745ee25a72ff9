package summary

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/failure"
	"github.com/syscollective/saltpeter/internal/plain"
)

// Summaries show one line for each machine that explains its result, such as the error that it printed. That line is
// the machine's message. It is taken from the end of the output (the tail), or from the reason recorded with the
// result.
//
// A run may have thousands of machines. So each response reads output only until a deadline, and caches what it found.

const (
	// tailBytes is how many bytes to read from the end of a machine's output. If the command failed, failure.TailBytes
	// is used instead.
	tailBytes = 4 << 10
	// maxLineBytes limits the length of an output line or message in a response.
	maxLineBytes = failure.MaxMessageBytes
	// comparedLines is the number of final output lines that are compared between machines. If these lines match, the
	// machines count as having the same output.
	comparedLines = 10
	// lastLineTimeout is the normal time limit for reading the machines' last lines of output. It applies to one API
	// response as a whole.
	lastLineTimeout = 150 * time.Millisecond
)

// lastOutputLineReader reads the last lines of machines' output for one API response. It stops reading at its deadline.
// Its results are cached across requests, so a repeated request can cover more machines in the same time.
type lastOutputLineReader struct {
	ctx      context.Context //nolint:containedctx // the reader lives for only one request
	service  *Service
	view     View
	deadline time.Time
}

func (s *Summarizer) newLastOutputLineReader(ctx context.Context) *lastOutputLineReader {
	return &lastOutputLineReader{ctx: ctx, service: s.service, view: s.View, deadline: time.Now().Add(lastLineTimeout)}
}

// firstFailure describes what went wrong on the run's first failed machine. If no machine failed, it uses the reason
// recorded for the whole run (r.Text). It returns nil if there is neither.
func (l *lastOutputLineReader) firstFailure(r *saltpeter.Run) *api.FirstFailure {
	target, ok := l.service.tails.firstFailedTarget(l.view, r)
	if !ok {
		if r.Text == "" {
			return nil
		}
		return &api.FirstFailure{State: r.State.String(), Line: sanitizeLine(r.Text)}
	}
	return &api.FirstFailure{
		Machine: target.Machine, State: target.State.String(), Code: target.Code, Line: l.messageOf(&target),
	}
}

// messageOf returns the one-line message that explains a machine's result, such as the error in its output. If the
// output can't be read, it returns the reason that was recorded with the result (t.Text).
func (l *lastOutputLineReader) messageOf(t *saltpeter.Target) string {
	if tail, ok := l.outputTailOf(t); ok {
		return tail.message
	}
	return fallbackResultMessage(t)
}

// fallbackResultMessage returns the one-line message that explains a machine's result when no output is available.
func fallbackResultMessage(t *saltpeter.Target) string { return failure.MessageForTarget(t, "") }

// tailBytesToRead returns how many bytes are read from the end of t's output.
func tailBytesToRead(t *saltpeter.Target) uint64 {
	if t.State == saltpeter.Failed {
		return failure.TailBytes
	}
	return tailBytes
}

// outputTailOf returns a summary of the end of t's output. It returns false if the output could not be read before the
// deadline.
func (l *lastOutputLineReader) outputTailOf(t *saltpeter.Target) (outputTail, bool) {
	if t.Stored == 0 {
		message := fallbackResultMessage(t)
		if earlier, ok := l.findEarlierAttempt(t); ok {
			earlierMessage := cmp.Or(l.messageOf(&earlier), earlier.State.String())
			message = earlierMessage + " (not retried: " + message + ")"
		}
		return outputTail{message: message}, true
	}

	key := outputTailKey{t.Ref, t.Stored, t.State}
	if tail, ok := l.service.tails.byTarget.Get(key); ok {
		return tail, true
	}
	if time.Now().After(l.deadline) {
		return outputTail{}, false
	}
	ctx, cancel := context.WithDeadline(l.ctx, l.deadline)
	defer cancel()
	data, err := l.service.readOutputTail(ctx, t, tailBytesToRead(t))
	if err != nil {
		return outputTail{}, false
	}
	tail := summarizeOutputTail(data, t)
	l.service.tails.byTarget.Add(key, tail)
	return tail, true
}

// findEarlierAttempt returns the original failure behind a retry that never started on its machine, for example because
// of maintenance. This lets users see the real error. t is the machine's target in the retry. If the retry did start,
// the method returns false.
func (l *lastOutputLineReader) findEarlierAttempt(t *saltpeter.Target) (earlier saltpeter.Target, found bool) {
	if t.State != saltpeter.NotStarted || failure.WasCanceledBeforeStart(t) {
		return earlier, false
	}
	// Go back through the attempts, to the last one that got further on this machine.
	r, ok := l.view.Run(t.Ref.Run)
	for ok && r.Cause == saltpeter.CauseRetry {
		r, ok = l.view.RunByID(r.Parent)
		if !ok {
			break
		}
		earlier, found = l.view.FindTarget(r.Num, t.Machine)
		if found && earlier.State != saltpeter.NotStarted {
			return earlier, targetFailed(&earlier)
		}
	}
	return earlier, false
}

// readOutputTail reads up to maxBytes from the end of t's output.
func (s *Service) readOutputTail(ctx context.Context, t *saltpeter.Target, maxBytes uint64) ([]byte, error) {
	if t.Stored == 0 {
		return nil, nil
	}
	out, err := s.Node.Output(ctx, t.Ref)
	if err != nil {
		return nil, err
	}
	buf := make([]byte, min(t.Stored, maxBytes))
	n, err := out.ReadAt(buf, int64(t.Stored)-int64(len(buf)))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return buf[:n], nil
}

// outputTail summarizes the end of a machine's output. Its digests are used to find machines with the same output.
type outputTail struct {
	// normalizedDigest identifies the last lines, ignoring numbers, IDs, times and the machine's own name. It leaves
	// out the text of the message, which must be compared separately.
	normalizedDigest saltpeter.Digest
	// nameAsTextDigest is like normalizedDigest, but treats the machine's own name as ordinary text.
	nameAsTextDigest saltpeter.Digest
	// exactDigest identifies all the text that was read, ignoring only the machine's own name.
	exactDigest saltpeter.Digest
	// message is the line that explains the machine's result. See [failure.MessageForTarget].
	message string
	// lineCount is the number of whole lines that were read.
	lineCount int
}

// summarizeOutputTail builds the summary of data, which is the end of t's output.
func summarizeOutputTail(data []byte, t *saltpeter.Target) outputTail {
	text := failure.TrimPartialFirstLine(data, t.Stored)
	lines := strings.Split(strings.TrimSpace(text), "\n")
	lastLines := lines[max(len(lines)-comparedLines, 0):]

	var message failure.ParsedLine
	message.Parse(failure.MessageForTarget(t, text), t.Machine)

	// Parsing a line gives its Key: the line with placeholders for numbers, IDs, times and the machine's name.
	const messagePlaceholder = 0
	const noMachineName = ""
	var normalized, nameAsText []byte
	var parsed failure.ParsedLine
	for _, line := range lastLines {
		parsed.Parse(plain.RenderTerminalLine(line), t.Machine)
		if bytes.Equal(parsed.Key, message.Key) {
			normalized = append(normalized, messagePlaceholder)
			nameAsText = append(nameAsText, messagePlaceholder)
			continue
		}
		normalized = append(normalized, parsed.Key...)
		normalized = append(normalized, '\n')

		parsed.Parse(parsed.Line, noMachineName)
		nameAsText = append(nameAsText, parsed.Key...)
		nameAsText = append(nameAsText, '\n')
	}

	textWithoutName := strings.ReplaceAll(text, t.Machine, "\x00")
	return outputTail{
		normalizedDigest: saltpeter.DigestOf(normalized),
		nameAsTextDigest: saltpeter.DigestOf(nameAsText),
		exactDigest:      saltpeter.DigestOf([]byte(textWithoutName)),
		message:          message.Line,
		lineCount:        len(lines),
	}
}

// sanitizeLine converts text to a single printable line of at most maxLineBytes.
func sanitizeLine(text string) string { return plain.SingleLine(text, maxLineBytes) }
