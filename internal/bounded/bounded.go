// Package bounded limits how much is read from other programs: HTTP servers, connections and child processes.
//
// Unlike io.LimitReader, it reports excess data as an error, so that a truncated answer is never taken for a whole one.
package bounded

import (
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/syscollective/saltpeter/internal/plain"
)

// maxErrorText is the length of a shortened error message, in bytes.
const maxErrorText = 300

// ErrTooLarge is wrapped by every error about an exceeded limit.
var ErrTooLarge = errors.New("the answer is too large")

func tooLarge(limit int64) error {
	switch {
	case limit%(1<<20) == 0:
		return fmt.Errorf("%w (limit %d MiB)", ErrTooLarge, limit>>20)
	case limit%(1<<10) == 0:
		return fmt.Errorf("%w (limit %d KiB)", ErrTooLarge, limit>>10)
	}
	return fmt.Errorf("%w (limit %d bytes)", ErrTooLarge, limit)
}

// reader returns the first limit bytes of source, and then an error if there are more.
type reader struct {
	source      io.Reader
	limit, read int64
}

func (r *reader) Read(p []byte) (int, error) {
	left := r.limit - r.read
	if left < 0 {
		return 0, tooLarge(r.limit)
	}
	n, err := r.source.Read(p[:min(int64(len(p)), left+1)]) // one more byte shows whether the limit is exceeded
	r.read += int64(n)
	if r.read > r.limit {
		return n - 1, tooLarge(r.limit)
	}
	return n, err
}

// ReadAll reads r to its end. If r has more than limit bytes, it returns the first limit bytes and ErrTooLarge.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	return io.ReadAll(&reader{source: r, limit: limit})
}

// Conn returns a connection from which at most limit bytes can be read in total. Reads must not be concurrent.
func Conn(c net.Conn, limit int64) net.Conn {
	return &conn{Conn: c, limited: reader{source: c, limit: limit}}
}

type conn struct {
	net.Conn
	limited reader
}

func (c *conn) Read(p []byte) (int, error) { return c.limited.Read(p) }

// Error wraps an error that may quote another program's answer, so that its message is one short line.
// It returns nil for nil.
func Error(err error) error {
	if err == nil {
		return nil
	}
	return &shortError{text: plain.Line(err.Error(), maxErrorText), cause: err}
}

type shortError struct {
	text  string
	cause error
}

func (e *shortError) Error() string { return e.text }
func (e *shortError) Unwrap() error { return e.cause }
