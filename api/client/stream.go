package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter"
)

// These timeouts limit how long a broken stream is retried without receiving any data. Retrying helps because a node
// may be restarting, or the cluster may be electing a leader.
const (
	followRetryTimeout = 2 * time.Minute
	streamRetryTimeout = 10 * time.Second
)

// streamIdleTimeout is how long a stream may deliver nothing before the client reconnects, in case the node has
// stopped.
const streamIdleTimeout = 30 * time.Second

// errStreamBroken means that a stream ended prematurely.
var errStreamBroken = errors.New("the connection was interrupted")

// errStreamIdle means that a stream was aborted because it delivered nothing for streamIdleTimeout.
var errStreamIdle = errors.New("the stream was idle for too long")

// retryStream calls read repeatedly until the stream is done, so that a broken stream is resumed. It gives up on a
// permanent error, or when the timeout passes without progress.
//
// If onError is not nil, it is called with the error before each retry. It is not called if the connection merely
// broke, because the next attempt usually fixes that.
func (c *Client) retryStream(
	ctx context.Context, timeout time.Duration, onError func(error), read func() (progressed, done bool, err error),
) error {
	lastProgress, failures := time.Now(), 0
	for {
		progressed, done, err := read()
		if progressed || errors.Is(err, errStreamIdle) {
			lastProgress, failures = time.Now(), 0
		}
		switch {
		case done || (err != nil && !isResumableStreamError(err)):
			return err
		case ctx.Err() != nil:
			return c.explainError(ctx, err)
		case time.Since(lastProgress) > timeout && errors.Is(err, errStreamBroken):
			return saltpeter.Errorf(saltpeter.CodeUnavailable, "%w", err)
		case time.Since(lastProgress) > timeout:
			return err
		case onError != nil && !errors.Is(err, errStreamBroken):
			// A broken connection alone is not worth reporting, because the next attempt usually fixes it.
			onError(err)
		}
		if !sleepWithJitter(ctx, min(initialBackoff<<failures, 5*time.Second)) {
			return c.explainError(ctx, ctx.Err())
		}
		failures = min(failures+1, 10)
	}
}

func isResumableStreamError(err error) bool {
	return errors.Is(err, errStreamBroken) || saltpeter.CodeOf(err) == saltpeter.CodeUnavailable ||
		saltpeter.CodeOf(err) == saltpeter.CodeNoLeader
}

// idleTimeoutReader reads the body of a stream, and aborts the request if a read blocks for streamIdleTimeout. It wraps
// all read errors in errStreamBroken.
type idleTimeoutReader struct {
	body  io.Reader
	timer *time.Timer // runs only during Read, because the caller may be slow to write the data
}

func newIdleTimeoutReader(resp *http.Response) *idleTimeoutReader {
	abort := func() { resp.Body.(*cancelableBody).cancel(errStreamIdle) }
	r := &idleTimeoutReader{resp.Body, time.AfterFunc(streamIdleTimeout, abort)}
	r.timer.Stop()
	return r
}

func (r *idleTimeoutReader) Read(p []byte) (int, error) {
	r.timer.Reset(streamIdleTimeout)
	n, err := r.body.Read(p)
	timedOut := !r.timer.Stop()
	switch {
	case err == nil || err == io.EOF:
		return n, err
	case timedOut:
		err = errStreamIdle
	}
	return n, fmt.Errorf("%w: %w", errStreamBroken, err)
}
