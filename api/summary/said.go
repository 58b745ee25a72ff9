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

// Bounds of what is read of outputs.
const (
	tailBytes  = 4 << 10 // of an output are looked at for its last line
	maxLine    = 300     // bytes of a line that is shown
	sameLines  = 10      // last lines that tell failed machines apart
	maxHeard   = 50_000  // outputs whose last line is remembered
	listenTime = 150 * time.Millisecond
)

// listener reads the last lines of outputs, for one answer. It stops to read when that takes too long: the rest is there the next time.
type listener struct {
	ctx   context.Context //nolint:containedctx // of the one answer that it is made for
	m     *Service
	v     View
	until time.Time
}

func (sc *Summarizer) listen(ctx context.Context) *listener {
	return &listener{ctx, sc.m, sc.View, time.Now().Add(listenTime)}
}

// first gives the first machine on which a run failed; nil if there is none.
func (l *listener) first(r *saltpeter.Run) *api.FirstFailure {
	at, ok := l.m.lines.firstOf(l.v, r)
	if !ok {
		if r.Text == "" {
			return nil
		}
		return &api.FirstFailure{State: r.State.String(), Line: oneLine(r.Text)}
	}
	return &api.FirstFailure{Machine: at.Machine, State: at.State.String(), Code: at.Code, Line: l.lastLine(&at)}
}

// lastLine gives the last line that a machine printed, or else why it ended.
func (l *listener) lastLine(t *saltpeter.Target) string {
	end, ok := l.end(t)
	if ok && end.line != "" && (t.State == saltpeter.OK || t.State == saltpeter.Failed || !t.State.Final()) {
		return end.line
	}
	if t.Text != "" {
		return oneLine(t.Text)
	}
	return end.line
}

// end gives how a machine's output ends. It is not known yet where that could not be read in time.
func (l *listener) end(t *saltpeter.Target) (ending, bool) {
	if t.Stored == 0 {
		return ending{}, true
	}
	key := endingKey{t.Ref, t.Stored, t.State == saltpeter.OK}
	if e, ok := l.m.lines.get(key); ok {
		return e, true
	}
	if time.Now().After(l.until) {
		return ending{}, false
	}
	ctx, cancel := context.WithDeadline(l.ctx, l.until)
	defer cancel()
	tail, err := l.m.tail(ctx, t, tailBytes)
	if err != nil {
		return ending{}, false
	}
	e := endingOf(tail, t)
	l.m.lines.put(key, e)
	return e, true
}

// tail reads the last bytes of a machine's output.
func (m *Service) tail(ctx context.Context, t *saltpeter.Target, most uint64) ([]byte, error) {
	if t.Stored == 0 {
		return nil, nil
	}
	out, err := m.Node.Output(ctx, t.Ref)
	if err != nil {
		return nil, err
	}
	p := make([]byte, min(t.Stored, most))
	n, err := out.ReadAt(p, int64(t.Stored)-int64(len(p)))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return p[:n], nil
}

// ending is how an output ends.
type ending struct {
	sum   saltpeter.Digest // equal for machines that printed the same, apart from numbers, ids and times
	exact saltpeter.Digest // of a machine that succeeded, with the numbers: a number, such as a version, may be the result
	line  string
}

type endingKey struct {
	ref    saltpeter.TargetRef
	stored uint64
	ok     bool
}

func endingOf(tail []byte, t *saltpeter.Target) ending {
	text := string(tail)
	if t.Stored > tailBytes { // it begins within a line
		_, text, _ = strings.Cut(text, "\n")
	}
	var same []byte
	lines := strings.Split(strings.TrimSpace(cmp.Or(text, string(tail))), "\n")
	for _, line := range lines[max(len(lines)-sameLines, 0):] {
		same = append(grep.Message(same, line, t.Machine), '\n')
	}
	e := ending{sum: saltpeter.DigestOf(same), line: lastLine(string(tail))}
	if t.State == saltpeter.OK {
		e.exact = saltpeter.DigestOf([]byte(strings.ReplaceAll(text, t.Machine, "\x00")))
	}
	return e
}

// lastLine gives the last line with something in it, as text without control characters.
func lastLine(text string) string {
	text = strings.TrimRightFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
	if i := strings.LastIndexAny(text, "\n\r"); i >= 0 {
		text = text[i+1:]
	}
	return oneLine(text)
}

// oneLine makes a text fit for one line of a bounded length.
func oneLine(text string) string { return plain.Line(text, maxLine) }

// lines remembers how outputs end, and on which machine runs failed first.
type lines struct {
	mu     sync.Mutex // guards what follows
	ends   map[endingKey]ending
	firsts map[firstKey]uint32
}

type firstKey struct {
	run    uint64
	counts saltpeter.Counts
}

func (m *lines) get(key endingKey) (ending, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e, ok := m.ends[key]
	return e, ok
}

func (m *lines) put(key endingKey, e ending) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ends == nil || len(m.ends) >= maxHeard {
		m.ends = map[endingKey]ending{}
	}
	m.ends[key] = e
}

// firstOf finds the first machine on which a run went wrong.
func (m *lines) firstOf(v View, r *saltpeter.Run) (found saltpeter.Target, ok bool) {
	key := firstKey{r.Num, r.Counts}
	m.mu.Lock()
	from := m.firsts[key]
	m.mu.Unlock()
	v.TargetsOf(r.Num, from, func(t saltpeter.Target) bool {
		if ok = index.IsFailure(t.State); ok {
			found = t
		}
		return !ok
	})
	if !ok {
		return found, false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.firsts == nil || len(m.firsts) >= maxHeard {
		m.firsts = map[firstKey]uint32{}
	}
	m.firsts[key] = found.Ref.Target
	return found, true
}
