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
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cache"
	"github.com/syscollective/saltpeter/internal/failure"
	"github.com/syscollective/saltpeter/internal/plain"
)

// Limits on reading the ends of outputs.
const (
	tailBytes       = 4 << 10 // bytes read from the end of an output, unless the command failed
	maxLineBytes    = failure.MaxMessageBytes
	comparedLines   = 10     // last lines that are compared to group failed machines
	maxCacheEntries = 50_000 // entries in each map of an outputTailCache
	maxCachedCauses = 2 * maxFailureReads
	lastLineTimeout = 150 * time.Millisecond
)

// lastOutputLineReader reads the last lines of machines' output for one API response. It stops reading at its deadline.
// Its results are cached across requests, so a repeated request can cover more machines in the same time.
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
		Machine: target.Machine, State: target.State.String(), Code: target.Code, Line: l.messageOf(&target),
	}
}

// messageOf returns the one-line message that explains a machine's result, such as the error in its output. If the
// output can't be read, it returns the reason that was recorded with the result (t.Text).
func (l *lastOutputLineReader) messageOf(t *saltpeter.Target) string {
	if tail, ok := l.outputTailOf(t); ok {
		return tail.message
	}
	return failure.MessageForTarget(t, "")
}

// tailSizeOf returns how many bytes are read from the end of t's output.
func tailSizeOf(t *saltpeter.Target) uint64 {
	if t.State == saltpeter.Failed {
		return failure.TailBytes
	}
	return tailBytes
}

// outputTailOf returns a summary of the end of t's output. It returns false if the output could not be read before the
// deadline.
func (l *lastOutputLineReader) outputTailOf(t *saltpeter.Target) (outputTail, bool) {
	if t.Stored == 0 {
		message := failure.MessageForTarget(t, "")
		if earlier, ok := l.findEarlierAttempt(t); ok {
			message = cmp.Or(l.messageOf(&earlier), earlier.State.String()) + " (not retried: " + message + ")"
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
	data, err := l.service.readOutputTail(ctx, t, tailSizeOf(t))
	if err != nil {
		return outputTail{}, false
	}
	tail := summarizeOutputTail(data, t)
	l.service.tails.byTarget.Add(key, tail)
	return tail, true
}

// findEarlierAttempt finds the failure behind a retry that never started. For example, maintenance may have blocked the
// retry on t's machine. The machine's failure in the earlier attempt then tells the user more than t does.
func (l *lastOutputLineReader) findEarlierAttempt(t *saltpeter.Target) (earlier saltpeter.Target, found bool) {
	if t.State != saltpeter.NotStarted || failure.WasCanceledBeforeStart(t) {
		return earlier, false
	}
	for r, ok := l.view.Run(t.Ref.Run); ok && r.Cause == saltpeter.CauseRetry; {
		if r, ok = l.view.RunByID(r.Parent); !ok {
			break
		}
		if earlier, found = l.view.FindTarget(r.Num, t.Machine); found && earlier.State != saltpeter.NotStarted {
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

// outputTail summarizes the end of a machine's output.
type outputTail struct {
	// normalizedDigest is equal for machines whose last lines are the same, apart from numbers, IDs and times. It
	// omits the text of lines that are like the message, so the message must be compared too.
	normalizedDigest saltpeter.Digest
	// nameAsTextDigest is like normalizedDigest, but treats the machine's own name as ordinary text.
	nameAsTextDigest saltpeter.Digest
	// exactDigest also covers the numbers, IDs and times.
	exactDigest saltpeter.Digest
	message     string // see failure.MessageForTarget
	lineCount   int    // whole lines in the part that was read
}

type outputTailKey struct {
	ref    saltpeter.TargetRef
	stored uint64
	state  saltpeter.TargetState
}

func summarizeOutputTail(data []byte, t *saltpeter.Target) outputTail {
	text := failure.TrimPartialFirstLine(data, t.Stored)
	var normalized, nameAsText []byte
	var message, parsed failure.ParsedLine
	message.Parse(failure.MessageForTarget(t, text), t.Machine)
	lines := strings.Split(strings.TrimSpace(text), "\n")
	for _, line := range lines[max(len(lines)-comparedLines, 0):] {
		parsed.Parse(plain.RenderTerminalLine(line), t.Machine)
		if bytes.Equal(parsed.Key, message.Key) {
			normalized = append(normalized, 0)
			nameAsText = append(nameAsText, 0)
			continue
		}
		normalized = append(append(normalized, parsed.Key...), '\n')
		parsed.Parse(parsed.Line, "")
		nameAsText = append(append(nameAsText, parsed.Key...), '\n')
	}
	return outputTail{
		normalizedDigest: saltpeter.DigestOf(normalized),
		nameAsTextDigest: saltpeter.DigestOf(nameAsText),
		exactDigest:      saltpeter.DigestOf([]byte(strings.ReplaceAll(text, t.Machine, "\x00"))),
		message:          message.Line,
		lineCount:        len(lines),
	}
}

// sanitizeLine converts text to a single printable line of at most maxLineBytes.
func sanitizeLine(text string) string { return plain.SingleLine(text, maxLineBytes) }

// outputTailCache caches a summary of the end of each machine's output. For each run, it also caches the first failed
// machine and the most frequent cause of failure.
type outputTailCache struct {
	byTarget      *cache.Map[outputTailKey, outputTail]
	firstFailures *cache.Map[runResultsCacheKey, uint32]
	mainCauses    *cache.Map[runResultsCacheKey, mainFailureCause]
}

func newOutputTailCache() outputTailCache {
	return outputTailCache{
		byTarget:      cache.New[outputTailKey, outputTail](maxCacheEntries),
		firstFailures: cache.New[runResultsCacheKey, uint32](maxCacheEntries),
		mainCauses:    cache.New[runResultsCacheKey, mainFailureCause](maxCachedCauses),
	}
}

// runResultsCacheKey is the cache key for data that is derived from a run's results. It includes the number of machines
// in each state, so the key changes when a new result arrives.
type runResultsCacheKey struct {
	run     uint64
	claimed int64 // distinguishes runs that have the same number before and after a restore
	counts  saltpeter.Counts
}

func runResultsCacheKeyOf(r *saltpeter.Run) runResultsCacheKey {
	return runResultsCacheKey{r.Num, r.ClaimedMillis, r.Counts}
}

// firstFailedTarget returns the first target on which r failed.
func (c *outputTailCache) firstFailedTarget(v View, r *saltpeter.Run) (found saltpeter.Target, ok bool) {
	key := runResultsCacheKeyOf(r)
	from, _ := c.firstFailures.Get(key)
	v.TargetsOf(r.Num, from, func(t saltpeter.Target) bool {
		ok = index.IsFailureInRun(r, t.State)
		if ok {
			found = t
		}
		return !ok
	})
	if ok {
		c.firstFailures.Add(key, found.Ref.Target)
	}
	return found, ok
}
