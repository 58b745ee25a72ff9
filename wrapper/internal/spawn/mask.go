package spawn

import (
	"errors"
	"io"
	"strings"
)

// minMaskedLength is the minimum length that a line of a secret must have to be masked in output. Shorter lines would
// match too much ordinary output.
const minMaskedLength = 6

// outputRange is a range of offsets in a command's output.
type outputRange struct{ start, end int64 }

// secretMasker hides secrets in a stream. Each line of a secret is replaced by ***, and overlapping matches become a
// single ***. The result does not depend on how the stream is split into parts.
type secretMasker struct {
	matcher   *patternMatcher
	state     int32 // the matcher's state after the last byte read
	split     fragmentedSecretFinder
	bytesRead int64         // length of the stream so far
	pending   []byte        // the last bytes read, held back because a secret may begin there
	matches   []outputRange // found but not yet masked; in order and disjoint
	ready     []byte        // masked output for the caller
}

// maskChunk processes the next part of the stream, and appends the masked output to m.ready. It holds back any trailing
// bytes that may be the start of a secret.
func (m *secretMasker) maskChunk(part []byte) {
	m.scanForSecrets(part)

	// Stop before the earliest partial match, whether or not invisible bytes interrupt it.
	endOffset := m.bytesRead - int64(m.matcher.nodes[m.state].partial)
	if len(m.split.offsets) > 0 {
		endOffset = min(endOffset, m.split.offsets[0])
	}
	m.maskAndFlushOutput(endOffset)
}

// maskLastChunk is like maskChunk for the last part of the stream. It holds nothing back.
func (m *secretMasker) maskLastChunk(part []byte) {
	m.scanForSecrets(part)
	m.state = 0
	m.split = fragmentedSecretFinder{}
	m.maskAndFlushOutput(m.bytesRead)
}

// scanForSecrets appends new output to m.pending, and records the position of each secret that it finds. A secret may
// have begun in earlier output.
func (m *secretMasker) scanForSecrets(output []byte) {
	m.pending = append(m.pending, output...)
	for _, c := range output {
		if match, found := m.split.scanByte(m.matcher, m.state, c, m.bytesRead); found {
			m.addMatch(match)
		}
		m.bytesRead++
		m.state = m.matcher.nextState(m.state, c)
		if length := m.matcher.nodes[m.state].matched; length > 0 {
			m.addMatch(outputRange{m.bytesRead - int64(length), m.bytesRead})
		}
	}
}

// addMatch records where a secret was found, and merges that range with any earlier matches that it overlaps. The new
// match must not end before any earlier one.
func (m *secretMasker) addMatch(match outputRange) {
	for len(m.matches) > 0 {
		last := m.matches[len(m.matches)-1]
		if last.end <= match.start {
			break
		}
		match.start = min(match.start, last.start)
		m.matches = m.matches[:len(m.matches)-1]
	}
	m.matches = append(m.matches, match)
}

// maskAndFlushOutput moves the buffered output up to endOffset to m.ready, with each secret replaced by ***. endOffset
// must not be past the start of a partly received secret.
func (m *secretMasker) maskAndFlushOutput(endOffset int64) {
	offset := m.bytesRead - int64(len(m.pending))
	for len(m.matches) > 0 && m.matches[0].start < max(endOffset, offset) {
		match := m.matches[0]
		m.matches = m.matches[1:]
		if match.start >= offset { // otherwise it extends a mask that was already released
			m.ready = append(m.ready, m.pending[:match.start-offset]...)
			m.ready = append(m.ready, "***"...)
		}
		m.pending = m.pending[match.end-offset:]
		offset = match.end
	}
	if endOffset > offset {
		m.ready = append(m.ready, m.pending[:endOffset-offset]...)
		m.pending = m.pending[endOffset-offset:]
	}
}

// maskableLines splits the secrets into lines and trims the spaces around each line. It omits lines that are too short
// to mask.
func maskableLines(secrets map[string]string) (lines []string) {
	for _, value := range secrets {
		for line := range strings.Lines(value) {
			line = strings.TrimSpace(line)
			if len(line) >= minMaskedLength {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

// maskText returns text with every secret that matcher finds replaced by ***. The text must be complete, not one part
// of a stream.
func maskText(matcher *patternMatcher, text string) string {
	m := secretMasker{matcher: matcher}
	m.maskLastChunk([]byte(text))
	return string(m.ready)
}

// secretMaskingProcess is a Process that hides secrets in its output.
type secretMaskingProcess struct {
	Process
	secretMasker
	err error // returned once ready is empty
}

// maskSecrets wraps p so that the secrets are masked in its output. It returns p itself if every line of every secret
// is too short to mask.
func maskSecrets(p Process, secrets map[string]string) Process {
	lines := maskableLines(secrets)
	if len(lines) == 0 {
		return p
	}
	return &secretMaskingProcess{Process: p, secretMasker: secretMasker{matcher: newPatternMatcher(lines)}}
}

// Read implements Process.
func (m *secretMaskingProcess) Read(p []byte) (int, error) { return m.readMasked(m.Process.Read, p) }

// ReadRest implements Process.
func (m *secretMaskingProcess) ReadRest(p []byte) (int, error) {
	return m.readMasked(m.Process.ReadRest, p)
}

func (m *secretMaskingProcess) readMasked(read func([]byte) (int, error), p []byte) (int, error) {
	for len(m.ready) == 0 {
		if err := m.err; err != nil {
			m.err = nil
			return 0, err
		}
		var n int
		n, m.err = read(p)
		if errors.Is(m.err, io.EOF) {
			m.maskLastChunk(p[:n])
		} else {
			m.maskChunk(p[:n])
		}
	}
	n := copy(p, m.ready)
	m.ready = m.ready[n:]
	return n, nil
}

// secretMaskingWriter hides secrets in what it passes on to out. Call flush after the last write.
type secretMaskingWriter struct {
	secretMasker
	out io.Writer
}

// Write implements io.Writer.
func (w *secretMaskingWriter) Write(p []byte) (int, error) {
	w.maskChunk(p)
	return len(p), w.writeReady()
}

// flush writes any buffered bytes. Write buffers trailing bytes that could be the start of a secret.
func (w *secretMaskingWriter) flush() error {
	w.maskLastChunk(nil)
	return w.writeReady()
}

func (w *secretMaskingWriter) writeReady() error {
	_, err := w.out.Write(w.ready)
	w.ready = w.ready[:0]
	return err
}
