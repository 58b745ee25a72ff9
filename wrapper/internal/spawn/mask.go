package spawn

import (
	"errors"
	"io"
	"strings"
)

// minMaskedLength is the length from which a line of a secret is masked. Shorter lines would match too much ordinary
// output.
const minMaskedLength = 6

// span is a range of offsets in a command's output.
type span struct{ start, end int64 }

// maskedProcess is a Process whose output has the lines of secrets replaced by ***. Lines that overlap in the output
// share one mask. The result does not depend on how the output is split into reads.
type maskedProcess struct {
	Process
	matcher   *matcher
	state     int32  // the matcher's state after the last byte read
	bytesRead int64  // bytes read from Process
	pending   []byte // the last bytes read, held back because a secret may begin there
	matches   []span // found but not yet masked; in order and disjoint
	ready     []byte // masked output for the caller
	err       error  // returned once ready is empty
}

// maskSecrets returns p with the secrets masked in its output, or p itself if no line is long enough to mask.
func maskSecrets(p Process, secrets map[string]string) Process {
	var lines []string
	for _, value := range secrets {
		for line := range strings.Lines(value) {
			line = strings.TrimSpace(line)
			if len(line) >= minMaskedLength {
				lines = append(lines, line)
			}
		}
	}
	if len(lines) == 0 {
		return p
	}
	return &maskedProcess{Process: p, matcher: newMatcher(lines)}
}

// Read implements Process.
func (m *maskedProcess) Read(p []byte) (int, error) { return m.readMasked(m.Process.Read, p) }

// ReadRest implements Process.
func (m *maskedProcess) ReadRest(p []byte) (int, error) { return m.readMasked(m.Process.ReadRest, p) }

func (m *maskedProcess) readMasked(read func([]byte) (int, error), p []byte) (int, error) {
	for len(m.ready) == 0 {
		if err := m.err; err != nil {
			m.err = nil
			return 0, err
		}
		var n int
		n, m.err = read(p)
		m.scan(p[:n])
		if errors.Is(m.err, io.EOF) {
			m.state = 0
		}
		m.release(m.bytesRead - int64(m.matcher.nodes[m.state].partial))
	}
	n := copy(p, m.ready)
	m.ready = m.ready[n:]
	return n, nil
}

// scan appends output to pending, and records the matches that end in it.
func (m *maskedProcess) scan(output []byte) {
	m.pending = append(m.pending, output...)
	for _, c := range output {
		m.bytesRead++
		m.state = m.matcher.next(m.state, c)
		length := m.matcher.nodes[m.state].matched
		if length == 0 {
			continue
		}
		match := span{m.bytesRead - int64(length), m.bytesRead}
		for last := len(m.matches) - 1; last >= 0 && m.matches[last].end > match.start; last-- {
			match.start = min(match.start, m.matches[last].start)
			m.matches = m.matches[:last]
		}
		m.matches = append(m.matches, match)
	}
}

// release moves the output before the offset limit from pending to ready. No future match may start before limit.
func (m *maskedProcess) release(limit int64) {
	offset := m.bytesRead - int64(len(m.pending))
	for len(m.matches) > 0 && m.matches[0].start < max(limit, offset) {
		match := m.matches[0]
		m.matches = m.matches[1:]
		if match.start >= offset { // otherwise it extends a mask that was already released
			m.ready = append(m.ready, m.pending[:match.start-offset]...)
			m.ready = append(m.ready, "***"...)
		}
		m.pending = m.pending[match.end-offset:]
		offset = match.end
	}
	if limit > offset {
		m.ready = append(m.ready, m.pending[:limit-offset]...)
		m.pending = m.pending[limit-offset:]
	}
}
