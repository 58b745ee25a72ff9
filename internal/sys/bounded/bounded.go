// Package bounded limits how much is read from other programs: HTTP servers, connections and child processes.
//
// Unlike io.LimitReader, it reports excess data as [ErrTooLarge], so that a truncated response is never mistaken for a
// complete one. It starts no goroutines.
package bounded

import (
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// maxErrorBytes is the length to which ShortenError truncates an error message.
const maxErrorBytes = 300

// ErrTooLarge means that another program sent more data than the limit allows. This package wraps it in an error that
// also gives the limit.
var ErrTooLarge = errors.New("the answer is too large")

func tooLargeError(limit int64) error {
	switch {
	case limit%(1<<20) == 0:
		return fmt.Errorf("%w (limit %d MiB)", ErrTooLarge, limit>>20)
	case limit%(1<<10) == 0:
		return fmt.Errorf("%w (limit %d KiB)", ErrTooLarge, limit>>10)
	}
	return fmt.Errorf("%w (limit %d bytes)", ErrTooLarge, limit)
}

// limitedReader is a reader that fails if its source is too long. It delivers the bytes up to the limit before it
// returns the error.
type limitedReader struct {
	source           io.Reader
	limit, bytesRead int64
}

func (r *limitedReader) Read(p []byte) (int, error) {
	remaining := r.limit - r.bytesRead
	if remaining < 0 {
		return 0, tooLargeError(r.limit)
	}

	// Ask for one extra byte, to find out whether the source exceeds the limit. That byte is never returned.
	size := min(int64(len(p)), remaining+1)
	n, err := r.source.Read(p[:size])
	r.bytesRead += int64(n)
	if r.bytesRead > r.limit {
		return n - 1, tooLargeError(r.limit)
	}
	return n, err
}

// ReadAll reads r to its end. If r has more than limit bytes, it returns the first limit bytes and ErrTooLarge.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	return io.ReadAll(&limitedReader{source: r, limit: limit})
}

// LimitConn returns a connection from which at most limit bytes can be read in total. Reads must not be concurrent.
func LimitConn(c net.Conn, limit int64) net.Conn {
	return &limitedConn{Conn: c, limited: limitedReader{source: c, limit: limit}}
}

type limitedConn struct {
	net.Conn
	limited limitedReader
}

func (c *limitedConn) Read(p []byte) (int, error) { return c.limited.Read(p) }

// ShortenError wraps err so that its message is one short line. Use it for errors that may quote another program's
// response. It returns nil if err is nil.
func ShortenError(err error) error {
	if err == nil {
		return nil
	}
	return &shortenedError{text: plain.SingleLine(err.Error(), maxErrorBytes), cause: err}
}

type shortenedError struct {
	text  string
	cause error
}

func (e *shortenedError) Error() string { return e.text }
func (e *shortenedError) Unwrap() error { return e.cause }
