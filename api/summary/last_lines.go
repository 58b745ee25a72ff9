package summary

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/grep"
	"github.com/syscollective/saltpeter/internal/plain"
)

// Limits on reading the ends of outputs.
const (
	tailBytes       = 4 << 10 // bytes read from the end of an output to find its last line
	maxLineBytes    = 300     // longest line that is shown
	comparedLines   = 10      // last lines that are compared to group failed machines
	maxCacheEntries = 50_000  // entries in each map of an outputTailCache
	lastLineTimeout = 150 * time.Millisecond
)

// lastOutputLineReader reads the last output line of machines while one API response is built. It stops reading at its
// deadline. Lines that it has read are cached, so a later request gets further.
type lastOutputLineReader struct {
	ctx      context.Context //nolint:containedctx // of the one answer that it is made for
	service  *Service
	view     View
	deadline time.Time
}

func (s *Summarizer) newLastOutputLineReader(ctx context.Context) *lastOutputLineReader {
	return &lastOutputLineReader{ctx, s.service, s.View, time.Now().Add(lastLineTimeout)}
}

// firstFailure describes the first machine on which a run failed. If no machine failed, it describes the failure of the
// whole run, taken from r.Text. It returns nil if r.Text is also empty.
func (l *lastOutputLineReader) firstFailure(r *saltpeter.Run) *api.FirstFailure {
	target, ok := l.service.tails.firstFailedTarget(l.view, r)
	if !ok {
		if r.Text == "" {
			return nil
		}
		return &api.FirstFailure{State: r.State.String(), Line: sanitizeLine(r.Text)}
	}
	return &api.FirstFailure{
		Machine: target.Machine, State: target.State.String(), Code: target.Code, Line: l.lastLine(&target),
	}
}

// lastLine returns the last line of a machine's output. It prefers the recorded reason for the machine's result if
// there is no output, or if the command did not exit normally.
func (l *lastOutputLineReader) lastLine(t *saltpeter.Target) string {
	tail, ok := l.outputTailOf(t)
	preferOutput := t.State == saltpeter.OK || t.State == saltpeter.Failed || !t.State.Final()
	if ok && tail.lastLine != "" && preferOutput {
		return tail.lastLine
	}
	if t.Text != "" {
		return sanitizeLine(t.Text)
	}
	return tail.lastLine
}

// outputTailOf returns a summary of the end of t's output. It returns false if the output could not be read before the
// deadline.
func (l *lastOutputLineReader) outputTailOf(t *saltpeter.Target) (outputTail, bool) {
	if t.Stored == 0 {
		return outputTail{}, true
	}
	key := outputTailKey{t.Ref, t.Stored, t.State == saltpeter.OK}
	if tail, ok := l.service.tails.get(key); ok {
		return tail, true
	}
	if time.Now().After(l.deadline) {
		return outputTail{}, false
	}
	ctx, cancel := context.WithDeadline(l.ctx, l.deadline)
	defer cancel()
	data, err := l.service.readOutputTail(ctx, t, tailBytes)
	if err != nil {
		return outputTail{}, false
	}
	tail := summarizeOutputTail(data, t)
	l.service.tails.put(key, tail)
	return tail, true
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

// outputTail summarizes the end of a machine's output.
type outputTail struct {
	// normalizedDigest is equal for machines whose last lines are the same, apart from numbers, IDs and times.
	normalizedDigest saltpeter.Digest
	// exactDigest also covers the numbers. It is set only for a successful machine, where a number such as a version
	// may be the result.
	exactDigest saltpeter.Digest
	lastLine    string
	// lineCount is the number of whole lines in the last tailBytes of the output.
	lineCount int
}

type outputTailKey struct {
	ref       saltpeter.TargetRef
	stored    uint64
	succeeded bool
}

func summarizeOutputTail(data []byte, t *saltpeter.Target) outputTail {
	text := string(data)
	if t.Stored > tailBytes { // the data starts in the middle of a line
		_, text, _ = strings.Cut(text, "\n")
	}
	var normalized []byte
	lines := strings.Split(strings.TrimSpace(cmp.Or(text, string(data))), "\n")
	for _, line := range lines[max(len(lines)-comparedLines, 0):] {
		normalized = append(grep.AppendNormalized(normalized, line, t.Machine), '\n')
	}
	tail := outputTail{normalizedDigest: saltpeter.DigestOf(normalized), lastLine: lastNonBlankLine(string(data))}
	tail.lineCount = len(lines)
	if t.State == saltpeter.OK {
		tail.exactDigest = saltpeter.DigestOf([]byte(strings.ReplaceAll(text, t.Machine, "\x00")))
	}
	return tail
}

// lastNonBlankLine returns the last line of text that is not blank, without control characters.
func lastNonBlankLine(text string) string {
	text = strings.TrimRightFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
	if i := strings.LastIndexAny(text, "\n\r"); i >= 0 {
		text = text[i+1:]
	}
	return sanitizeLine(text)
}

// sanitizeLine converts text to a single printable line of at most maxLineBytes.
func sanitizeLine(text string) string { return plain.SingleLine(text, maxLineBytes) }

// outputTailCache caches the last lines of each machine's output. It also caches which machine failed first in each
// run.
type outputTailCache struct {
	mu            sync.Mutex // guards the fields below
	tails         map[outputTailKey]outputTail
	firstFailures map[firstFailedTargetCacheKey]uint32
}

type firstFailedTargetCacheKey struct {
	run    uint64
	counts saltpeter.Counts
}

func (c *outputTailCache) get(key outputTailKey) (outputTail, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	tail, ok := c.tails[key]
	return tail, ok
}

func (c *outputTailCache) put(key outputTailKey, tail outputTail) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tails == nil || len(c.tails) >= maxCacheEntries {
		c.tails = map[outputTailKey]outputTail{}
	}
	c.tails[key] = tail
}

// firstFailedTarget returns the first target on which r failed.
func (c *outputTailCache) firstFailedTarget(v View, r *saltpeter.Run) (found saltpeter.Target, ok bool) {
	key := firstFailedTargetCacheKey{r.Num, r.Counts}
	c.mu.Lock()
	from := c.firstFailures[key]
	c.mu.Unlock()
	v.TargetsOf(r.Num, from, func(t saltpeter.Target) bool {
		ok = index.IsFailureInRun(r, t.State)
		if ok {
			found = t
		}
		return !ok
	})
	if !ok {
		return found, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.firstFailures == nil || len(c.firstFailures) >= maxCacheEntries {
		c.firstFailures = map[firstFailedTargetCacheKey]uint32{}
	}
	c.firstFailures[key] = found.Ref.Target
	return found, true
}
