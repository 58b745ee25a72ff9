package summary

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
	"github.com/syscollective/saltpeter/internal/text/plain"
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
	// usual is the last result of usualLinesFor, and usualOfRun the number of the run that it applies to.
	usual      failure.UsualLines
	usualOfRun uint64
}

func (s *Summarizer) newLastOutputLineReader(ctx context.Context) *lastOutputLineReader {
	return &lastOutputLineReader{ctx: ctx, service: s.service, view: s.View, deadline: time.Now().Add(lastLineTimeout)}
}

// firstFailure describes what went wrong on the run's first failed machine. If no machine failed, it uses the reason
// recorded for the whole run (r.Text). It returns nil if there is neither.
func (l *lastOutputLineReader) firstFailure(r *model.Run) *api.FirstFailure {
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
func (l *lastOutputLineReader) messageOf(t *model.Target) string {
	return failure.Shorten(l.wholeMessageOf(t))
}

// wholeMessageOf is like messageOf, but doesn't shorten the message. Use it to group messages.
func (l *lastOutputLineReader) wholeMessageOf(t *model.Target) string {
	if tail, ok := l.outputTailOf(t); ok {
		return tail.message
	}
	return fallbackResultMessage(t)
}

// fallbackResultMessage returns the one-line message that explains a machine's result when no output is available.
func fallbackResultMessage(t *model.Target) string {
	return failure.MessageForTarget(t, "", nil, nil)
}

// tailBytesToRead returns how many bytes are read from the end of t's output.
func tailBytesToRead(t *model.Target) uint64 {
	if t.State == model.Failed {
		return failure.TailBytes
	}
	return tailBytes
}

// outputTailOf returns a summary of the end of t's output. It returns false if the output could not be read before the
// deadline.
func (l *lastOutputLineReader) outputTailOf(t *model.Target) (outputTail, bool) {
	// Stored is the size of the output in bytes. Without output, the message comes from the recorded result.
	if t.StoredBytes == 0 {
		message := fallbackResultMessage(t)
		if earlier, ok := l.findEarlierAttempt(t); ok {
			earlierMessage := cmp.Or(l.messageOf(&earlier), earlier.State.String())
			message = earlierMessage + " (not retried: " + message + ")"
		}
		return outputTail{message: message}, true
	}

	// Use the cache, or else read the output if there is still time.
	key := outputTailKey{t.Ref, t.StoredBytes, t.State}
	if tail, ok := l.service.tails.byTarget.Get(key); ok {
		return tail, true
	}
	if time.Now().After(l.deadline) {
		return outputTail{}, false
	}
	ctx, cancel := context.WithDeadline(l.ctx, l.deadline)
	defer cancel()
	data, err := l.service.readOutputTail(ctx, t, tailBytesToRead(t))
	if model.CodeOf(err) == model.CodeForbidden { // a later try wouldn't help
		return outputTail{message: cmp.Or(fallbackResultMessage(t), "(only admins read this output)")}, true
	}
	if err != nil {
		return outputTail{}, false
	}
	text := failure.TrimPartialFirstLine(data, t.StoredBytes)
	readMore := func(maxBytes uint64) string {
		data, err = l.service.readOutputTail(ctx, t, maxBytes)
		return failure.TrimPartialFirstLine(data, t.StoredBytes)
	}
	usual, isReadable := l.usualLinesFor(ctx, t)
	message := failure.MessageForTarget(t, text, readMore, usual)
	tail := summarizeOutputTail(text, message, t)
	if isReadable && err == nil { // otherwise a later request may find a better message
		l.service.tails.byTarget.Add(key, tail)
	}
	return tail, true
}

// usualLinesFor returns what the job printed when it last succeeded before t failed. It returns false if that output
// can't be read now.
func (l *lastOutputLineReader) usualLinesFor(ctx context.Context, t *model.Target) (failure.UsualLines, bool) {
	if t.State != model.Failed {
		return nil, true
	}
	if t.Ref.Run == l.usualOfRun {
		return l.usual, true
	}

	var usual failure.UsualLines
	r, _ := l.view.Run(t.Ref.Run)
	if success, ok := failure.FindLastSuccess(l.view, r); ok {
		key := outputTailKey{success.Ref, success.StoredBytes, success.State}
		if usual, ok = l.service.tails.usual.Get(key); !ok {
			data, err := l.service.readOutputTail(ctx, &success, failure.MaxSearchedBytes)
			if err != nil {
				return nil, false
			}
			usual = failure.ParseUsualLines(string(data), success.Machine)
			l.service.tails.usual.Add(key, usual)
		}
	}
	l.usual, l.usualOfRun = usual, t.Ref.Run
	return usual, true
}

// findEarlierAttempt returns the failed attempt that led to the retry t, so that users can see the real error. It
// applies only if the retry never started on its machine, for example because of maintenance. It returns false for any
// other target, or if it finds no failed attempt.
func (l *lastOutputLineReader) findEarlierAttempt(t *model.Target) (model.Target, bool) {
	if t.State != model.NotStarted || failure.WasCanceledBeforeStart(t) {
		return model.Target{}, false
	}

	// A retry's Parent is the attempt before it. Go back to the last attempt that got further on this machine.
	run, inHistory := l.view.Run(t.Ref.Run)
	for inHistory && run.Cause == model.CauseRetry {
		run, inHistory = l.view.RunByID(run.Parent)
		if !inHistory {
			break
		}
		earlier, hasMachine := l.view.FindTarget(run.Num, t.Machine)
		if hasMachine && earlier.State != model.NotStarted {
			return earlier, earlier.State.IsUnsuccessful()
		}
	}
	return model.Target{}, false
}

// readOutputTail reads up to maxBytes from the end of t's output.
func (s *Service) readOutputTail(ctx context.Context, t *model.Target, maxBytes uint64) ([]byte, error) {
	if t.StoredBytes == 0 {
		return nil, nil
	}
	out, err := s.Node.Output(ctx, t.Ref)
	if err != nil {
		return nil, err
	}
	buf := make([]byte, min(t.StoredBytes, maxBytes))
	n, err := out.ReadAt(buf, int64(t.StoredBytes)-int64(len(buf)))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return buf[:n], nil
}

// outputTail summarizes the end of a machine's output. Its digests are used to find machines with the same output.
type outputTail struct {
	// normalizedDigest identifies the last lines, ignoring numbers, IDs, times and the machine's own name. It leaves
	// out the text of the message, which must be compared separately.
	normalizedDigest model.Digest
	// nameAsTextDigest is like normalizedDigest, but treats the machine's own name as ordinary text. It matches if all
	// machines print the same name, which happens to belong to one of them.
	nameAsTextDigest model.Digest
	// exactDigest identifies all the text that was read, ignoring only the machine's own name.
	exactDigest model.Digest
	// message is the line that explains the machine's result. See [failure.MessageForTarget].
	message string
	// lineCount is the number of whole lines that were read.
	lineCount int
}

// summarizeOutputTail builds the summary of text, which is the end of t's output and has the given message.
func summarizeOutputTail(text, messageLine string, t *model.Target) outputTail {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	lastLines := lines[max(len(lines)-comparedLines, 0):]

	var message failure.ParsedLine
	message.Parse(messageLine, t.Machine)

	normalizedDigest, nameAsTextDigest := digestOutputLines(lastLines, message.Key, t.Machine)
	textWithoutName := strings.ReplaceAll(text, t.Machine, "\x00")
	return outputTail{
		normalizedDigest: normalizedDigest,
		nameAsTextDigest: nameAsTextDigest,
		exactDigest:      model.DigestOf([]byte(textWithoutName)),
		message:          message.Line,
		lineCount:        len(lines),
	}
}

// digestOutputLines returns two hashes of a machine's output lines, for grouping machines with similar output. Both
// hashes ignore numbers, IDs and times. The first one also ignores the machine's name.
//
// messageKey is the normalized form of the line that explains the machine's result. The text of that line is not
// hashed.
func digestOutputLines(lines []string, messageKey []byte, machine string) (normalized, nameAsText model.Digest) {
	var normalizedKeys, nameAsTextKeys []byte
	var parsed failure.ParsedLine // each call of Parse overwrites it
	for _, line := range lines {
		parsed.Parse(plain.RenderTerminalLine(line), machine)

		// The message is compared separately, so only mark its position.
		if bytes.Equal(parsed.Key, messageKey) {
			const messageMarker = '\x00'
			normalizedKeys = append(normalizedKeys, messageMarker)
			nameAsTextKeys = append(nameAsTextKeys, messageMarker)
			continue
		}
		normalizedKeys = append(normalizedKeys, parsed.Key...)
		normalizedKeys = append(normalizedKeys, '\n')

		// Parse the line again, to get a key in which the machine's name is not replaced.
		const noMachineName = ""
		parsed.Parse(parsed.Line, noMachineName)
		nameAsTextKeys = append(nameAsTextKeys, parsed.Key...)
		nameAsTextKeys = append(nameAsTextKeys, '\n')
	}
	return model.DigestOf(normalizedKeys), model.DigestOf(nameAsTextKeys)
}

// sanitizeLine converts text to a single printable line of at most maxLineBytes.
func sanitizeLine(text string) string { return plain.SingleLine(text, maxLineBytes) }
