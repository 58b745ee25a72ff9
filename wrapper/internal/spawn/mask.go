package spawn

import (
	"errors"
	"io"
	"slices"
	"strings"
)

// This file replaces a job's secrets with *** in the command's output. Output arrives in chunks, and a secret can span
// two of them. So bytes that could be the start of a secret (a partial match) are held back until the next chunk shows
// whether they are. All offsets count from the start of the output.

// minMaskedLength is the length in bytes below which a line of a secret is not masked in output. Shorter lines would
// match too much ordinary output.
const minMaskedLength = 6

// outputRange is the part of a command's output from offset start up to, but not including, end.
type outputRange struct{ start, end int64 }

// secretMasker replaces secrets in a stream with ***. Secrets that overlap become a single ***. The result does not
// depend on how the stream is split into chunks.
type secretMasker struct {
	matcher   *patternMatcher
	state     int32                  // the matcher's state after the last byte read; starts at 0
	fragments fragmentedSecretFinder // finds secrets that have invisible bytes in them
	bytesRead int64                  // length of the stream so far
	pending   []byte                 // the last bytes read, held back because a secret may begin there
	matches   []outputRange          // secrets that were found but not yet masked; in order and disjoint
	ready     []byte                 // masked output for the caller
}

// maskChunk processes the next part of the stream, and appends the masked output to m.ready. It holds back any trailing
// bytes that may be the start of a secret.
func (m *secretMasker) maskChunk(part []byte) {
	m.scanForSecrets(part)

	// Stop before the earliest partial match. m.matcher tracks the plain one, and m.fragments the one that is
	// interrupted by invisible bytes, such as color codes.
	partialMatchLength := m.matcher.nodes[m.state].partial
	endOffset := m.bytesRead - int64(partialMatchLength)
	if len(m.fragments.offsets) > 0 {
		fragmentedMatchStart := m.fragments.offsets[0]
		endOffset = min(endOffset, fragmentedMatchStart)
	}
	m.maskAndFlushOutput(endOffset)
}

// maskLastChunk is like maskChunk for the last part of the stream. It holds nothing back.
func (m *secretMasker) maskLastChunk(part []byte) {
	m.scanForSecrets(part)

	// Forget the partial matches, because nothing can complete them.
	m.state = 0
	m.fragments = fragmentedSecretFinder{}
	m.maskAndFlushOutput(m.bytesRead)
}

// scanForSecrets appends new output to m.pending, and records the position of each secret that it finds. A secret may
// have begun in earlier output.
func (m *secretMasker) scanForSecrets(output []byte) {
	m.pending = append(m.pending, output...)
	for _, c := range output {
		// Does c complete a secret with invisible bytes in it? scanByte needs the state and offset from before c.
		if match, found := m.fragments.scanByte(m.matcher, m.state, c, m.bytesRead); found {
			m.addMatch(match)
		}

		// Does c complete a plain secret? matched is the length of the longest one that ends here.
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

// maskAndFlushOutput moves the output before endOffset from m.pending to m.ready, and replaces each secret in it with
// ***. The caller must choose endOffset so that any incomplete secret stays in m.pending.
func (m *secretMasker) maskAndFlushOutput(endOffset int64) {
	pendingStart := m.bytesRead - int64(len(m.pending)) // the offset of m.pending[0]
	for len(m.matches) > 0 {
		match := m.matches[0]
		// A match that starts before m.pending overlaps a secret that already has its ***, so it is only cut out.
		needsMask := match.start >= pendingStart
		if needsMask && match.start >= endOffset {
			break
		}
		m.matches = m.matches[1:]
		if needsMask {
			m.ready = append(m.ready, m.pending[:match.start-pendingStart]...)
			m.ready = append(m.ready, "***"...)
		}
		m.pending = m.pending[match.end-pendingStart:]
		pendingStart = match.end
	}

	// Pass on the output after the last secret.
	if length := endOffset - pendingStart; length > 0 {
		m.ready = append(m.ready, m.pending[:length]...)
		m.pending = m.pending[length:]
	}
}

// maskableLines returns the strings to mask in a command's output: each line of each secret, without surrounding
// spaces, and also as "set -x" quotes it. It omits lines that are too short to mask.
func maskableLines(secrets map[string]string) (lines []string) {
	for _, value := range secrets {
		for line := range strings.Lines(value) {
			line = strings.TrimSpace(line)
			if len(line) >= minMaskedLength {
				lines = append(lines, line, strings.ReplaceAll(line, "'", `'\''`))
			}
		}
	}
	return slices.Compact(lines)
}

// maskText replaces every secret that matcher finds in text with ***. The text must be complete, not one part of a
// stream.
func maskText(matcher *patternMatcher, text string) string {
	m := secretMasker{matcher: matcher}
	m.maskLastChunk([]byte(text))
	return string(m.ready)
}

// secretMaskingProcess is a Process that hides secrets in its output.
type secretMaskingProcess struct {
	Process
	secretMasker
	err error // the last read's error, which is returned after the output in ready
}

// maskSecrets wraps p so that the secrets are masked in its output. It returns p itself if there is nothing to mask.
func maskSecrets(p Process, secrets map[string]string) Process {
	lines := maskableLines(secrets)
	if len(lines) == 0 {
		return p
	}
	return &secretMaskingProcess{Process: p, matcher: newPatternMatcher(lines)}
}

// Read implements Process.
func (m *secretMaskingProcess) Read(p []byte) (int, error) { return m.readMasked(m.Process.Read, p) }

// ReadRest implements Process. It continues the same stream as Read.
func (m *secretMaskingProcess) ReadRest(p []byte) (int, error) {
	return m.readMasked(m.Process.ReadRest, p)
}

// readMasked fills p with output in which secrets are masked. It calls the given read function repeatedly, until some
// output is ready or an error occurs.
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
	return len(p), w.writeMaskedOutput()
}

// flush writes the bytes that Write has held back because they could be the start of a secret.
func (w *secretMaskingWriter) flush() error {
	w.maskLastChunk(nil)
	return w.writeMaskedOutput()
}

func (w *secretMaskingWriter) writeMaskedOutput() error {
	_, err := w.out.Write(w.ready)
	w.ready = w.ready[:0]
	return err
}
