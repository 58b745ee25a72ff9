package server

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// streamWriteTimeout is how long a client may take to read one chunk of a stream.
const streamWriteTimeout = 30 * time.Second

// beginStream prepares the request for a long streaming response. It counts the request against the limit on open
// streams, and removes the connection's deadlines. The caller must call release when the stream ends.
func (c *apiCall) beginStream() (release func(), err error) {
	limiter := c.srv.readerStreams
	if c.caller.role == model.RoleAdmin {
		limiter = c.srv.adminStreams
	}
	if !limiter.tryAcquire(c.caller.limitKey) {
		return nil, model.Errorf(model.CodeTooMany, "too many open streams, on this node or with this token").
			WithHint("try another node, or follow fewer machines")
	}

	rc := http.NewResponseController(c.w)
	readErr := ignoreErrNotSupported(rc.SetReadDeadline(time.Time{}))
	writeErr := ignoreErrNotSupported(rc.SetWriteDeadline(time.Time{}))
	if err := errors.Join(readErr, writeErr); err != nil {
		limiter.release(c.caller.limitKey)
		return nil, fmt.Errorf("clear connection deadlines: %w", err)
	}
	return func() { limiter.release(c.caller.limitKey) }, nil
}

// resetWriteDeadline sets the write deadline to streamWriteTimeout from now. A handler calls it at the end of a stream,
// because beginStream removed the deadline and the last writes could block forever.
func (c *apiCall) resetWriteDeadline() {
	deadline := time.Now().Add(streamWriteTimeout)
	if err := http.NewResponseController(c.w).SetWriteDeadline(deadline); err != nil {
		c.logClientGone(err)
	}
}

// writeStreamChunk writes one chunk of a stream with a new write deadline, and reports whether the write succeeded.
func (c *apiCall) writeStreamChunk(rc *http.ResponseController, p []byte) bool {
	err := ignoreErrNotSupported(rc.SetWriteDeadline(time.Now().Add(streamWriteTimeout)))
	if err == nil {
		_, err = c.w.Write(p)
	}
	if err != nil {
		c.logClientGone(err)
	}
	return err == nil
}

func ignoreErrNotSupported(err error) error {
	if errors.Is(err, http.ErrNotSupported) {
		return nil // httptest.ResponseRecorder does not support deadlines
	}
	return err
}
