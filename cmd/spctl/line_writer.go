package main

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"sync"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

// maxPartialLine is how many bytes of a line spctl buffers before it prints them without waiting for the newline.
const maxPartialLine = 64 << 10

// lineWriter writes one machine's output to a destination that several machines may share. It writes whole lines, each
// with a prefix. If there is no prefix and no need to sanitize, it passes the bytes straight through instead.
type lineWriter struct {
	out      io.Writer
	mu       *sync.Mutex // guards out
	prefix   string      // names the machine; may be empty
	partial  []byte      // the beginning of a line whose newline has not arrived yet
	sanitize bool        // remove control sequences that are unsafe for a terminal
	midLine  bool        // the bytes passed straight through did not end with a newline
}

// writeChunk decodes the JSON of an api.OutputPiece and writes the output in it. It inserts a note wherever bytes are
// missing. Set the follow argument if the chunk comes from a request that waits for new output, like "tail -f".
func (w *lineWriter) writeChunk(raw json.RawMessage, follow bool) error {
	var chunk api.OutputPiece
	if err := json.Unmarshal(raw, &chunk); err != nil {
		return fmt.Errorf("read output: %w", err)
	}
	data := []byte(chunk.Data)
	if chunk.Encoding == "base64" {
		var err error
		if data, err = base64.StdEncoding.DecodeString(chunk.Data); err != nil {
			return fmt.Errorf("read output: %w", err)
		}
	}

	isLastChunk := chunk.Next >= chunk.Size // the chunk reaches the end of the output stored so far
	if follow {
		// Only an empty chunk of an output that no longer grows (Final) marks the end.
		isLastChunk = chunk.Final && len(data) == 0
	}

	// Stretches splits the data wherever bytes are missing.
	for _, part := range api.SplitAtGaps(data, chunk.Offset, chunk.Gaps, isLastChunk) {
		if _, err := w.Write(part.Text); err != nil {
			return err
		}
		if part.LeftOut > 0 {
			if err := w.writeNote(part.Remark); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeNote writes text on a line of its own.
func (w *lineWriter) writeNote(text string) error {
	if w.midLine || len(w.partial) > 0 {
		text = "\n" + text
	}
	_, err := w.Write([]byte(text + "\n"))
	return err
}

// Write implements io.Writer. It may hold back an incomplete last line until the newline arrives or flush is called.
func (w *lineWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.prefix == "" && !w.sanitize {
		if len(p) > 0 {
			w.midLine = p[len(p)-1] != '\n'
		}
		return w.out.Write(p)
	}

	// Write the complete lines at once. Keep the remainder for later, unless it has grown too long.
	var lines []byte
	for line := range bytes.Lines(p) {
		line, hasNewline := bytes.CutSuffix(line, []byte("\n"))
		w.partial = append(w.partial, line...)
		if hasNewline || len(w.partial) >= maxPartialLine {
			lines = w.appendLine(lines)
		}
	}
	if len(lines) == 0 {
		return len(p), nil
	}
	if _, err := w.out.Write(lines); err != nil {
		return 0, err
	}
	return len(p), nil
}

// appendLine appends w.partial to lines as one line, and empties it. The caller must hold w.mu.
func (w *lineWriter) appendLine(lines []byte) []byte {
	lines = append(lines, w.prefix...)
	if w.sanitize {
		lines = append(lines, term.SanitizeLine(string(w.partial))...)
	} else {
		lines = append(lines, w.partial...)
	}
	w.partial = w.partial[:0]
	return append(lines, '\n')
}

// flush writes the buffered incomplete line, if there is one.
func (w *lineWriter) flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.partial) == 0 {
		return nil
	}
	_, err := w.out.Write(w.appendLine(nil))
	return err
}
