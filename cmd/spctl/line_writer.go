package main

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"sync"

	"github.com/syscollective/saltpeter/api"
)

// maxPartialLine is how many bytes of a line spctl buffers before it prints them without waiting for the newline.
const maxPartialLine = 64 << 10

// lineWriter writes a machine's output in complete lines, each with a prefix. If the prefix is empty and sanitizing is
// off, it passes bytes through unbuffered.
type lineWriter struct {
	out      io.Writer
	mu       *sync.Mutex // guards out
	prefix   string
	partial  []byte
	sanitize bool // write complete, sanitized lines even without a prefix; for terminals
	midLine  bool // the last unbuffered write did not end with a newline
}

// writeChunk writes an output chunk from the API. Where output was truncated, it inserts a line that says so.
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
	last := chunk.Next >= chunk.Size
	if follow { // while following, only an empty final chunk marks the end
		last = chunk.Final && len(data) == 0
	}
	for _, part := range api.Stretches(data, chunk.Offset, chunk.Gaps, last) {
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

// Write implements io.Writer. Unless w passes bytes straight through, an incomplete last line is buffered until its
// newline arrives.
func (w *lineWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.prefix == "" && !w.sanitize {
		if len(p) > 0 {
			w.midLine = p[len(p)-1] != '\n'
		}
		return w.out.Write(p)
	}
	rest := p
	for {
		line, after, found := bytes.Cut(rest, []byte("\n"))
		w.partial = append(w.partial, line...)
		if !found && len(w.partial) < maxPartialLine {
			return len(p), nil
		}
		if err := w.writeLine(); err != nil {
			return 0, err
		}
		if !found {
			return len(p), nil
		}
		rest = after
	}
}

func (w *lineWriter) writeLine() error {
	text := string(w.partial)
	if w.sanitize {
		text = sanitizeLine(text)
	}
	_, err := fmt.Fprintf(w.out, "%s%s\n", w.prefix, text)
	w.partial = w.partial[:0]
	return err
}

// flush writes the buffered incomplete line, if there is one.
func (w *lineWriter) flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.partial) == 0 {
		return nil
	}
	return w.writeLine()
}
