package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// Output, events and search results arrive as long HTTP responses, called streams. A stream can break or stall when a
// node restarts or the cluster elects a leader. The client then requests the rest of the stream, from another node if
// necessary.

const (
	// streamRetryTimeout is how long the client tries to resume a broken stream without receiving any data.
	streamRetryTimeout = 10 * time.Second
	// followRetryTimeout is how long the client tries to resume a broken stream in follow mode, where the stream stays
	// open for new data. Other streams use streamRetryTimeout.
	followRetryTimeout = 2 * time.Minute
	// maxStreamBackoff limits the pause between two attempts to resume a stream, before jitter is applied.
	maxStreamBackoff = 5 * time.Second
	// maxBackoffDoublings limits how often the pause between attempts is doubled, to prevent an overflow.
	maxBackoffDoublings = 10
)

// streamIdleTimeout is how long the client waits for more data on a stream. After that, it assumes that the node has
// stopped, and reconnects.
const streamIdleTimeout = 30 * time.Second

// errStreamBroken means that a stream ended prematurely.
var errStreamBroken = errors.New("the connection was interrupted")

// errStreamIdle means that a stream was aborted because it delivered nothing for streamIdleTimeout.
var errStreamIdle = errors.New("the stream was idle for too long")

// retryOptions controls how retryStream handles a failed attempt.
type retryOptions struct {
	// follow is true for a stream that stays open for new data. Such a stream is retried for longer.
	follow bool
	// onError, if set, is called with the error before each retry, unless the error is errStreamBroken.
	onError func(error)
}

// streamAttemptResult says how far one attempt to read a stream got.
type streamAttemptResult struct {
	progressed bool // the attempt advanced the position in the stream
	done       bool // the stream must not be resumed, even if the attempt failed
}

// retryStream calls read until the stream is done. Each call must continue where the previous call stopped. retryStream
// gives up on a permanent error, or if there has been no progress for too long.
func (c *Client) retryStream(ctx context.Context, opts retryOptions, read func() (streamAttemptResult, error)) error {
	timeout := streamRetryTimeout
	if opts.follow {
		timeout = followRetryTimeout
	}

	lastProgress := time.Now()
	doublings := 0
	for {
		attempt, err := read()
		// The time spent waiting on an idle stream does not count toward the timeout.
		if attempt.progressed || errors.Is(err, errStreamIdle) {
			lastProgress = time.Now()
			doublings = 0
		}

		failedPermanently := err != nil && !isResumableStreamError(err)
		if attempt.done || failedPermanently {
			return err
		}
		if ctx.Err() != nil {
			return c.explainError(ctx, err)
		}
		connectionBroke := errors.Is(err, errStreamBroken)
		if time.Since(lastProgress) > timeout {
			if connectionBroke {
				return model.Errorf(model.CodeUnavailable, "%w", err)
			}
			return err
		}

		// A broken connection alone is not worth reporting, because the next attempt usually fixes it.
		if opts.onError != nil && !connectionBroke {
			opts.onError(err)
		}
		backoff := min(initialBackoff<<doublings, maxStreamBackoff)
		if !sleepWithJitter(ctx, backoff) {
			return c.explainError(ctx, ctx.Err())
		}
		doublings = min(doublings+1, maxBackoffDoublings)
	}
}

func isResumableStreamError(err error) bool {
	code := model.CodeOf(err)
	return errors.Is(err, errStreamBroken) || code == model.CodeUnavailable || code == model.CodeNoLeader
}

// idleTimeoutReader reads the body of a stream, and aborts the request if a read blocks for streamIdleTimeout. It wraps
// all read errors in errStreamBroken.
type idleTimeoutReader struct {
	body  io.Reader
	timer *time.Timer // runs only during Read, because the caller may be slow to write the data
}

// newIdleTimeoutReader returns a reader for resp's body. resp must come from Client.send, which makes the body a
// cancelableBody.
func newIdleTimeoutReader(resp *http.Response) *idleTimeoutReader {
	abort := func() { resp.Body.(*cancelableBody).cancel(errStreamIdle) }
	r := &idleTimeoutReader{body: resp.Body, timer: time.AfterFunc(streamIdleTimeout, abort)}
	r.timer.Stop()
	return r
}

func (r *idleTimeoutReader) Read(p []byte) (int, error) {
	r.timer.Reset(streamIdleTimeout)
	n, err := r.body.Read(p)
	timedOut := !r.timer.Stop()
	if err == nil || err == io.EOF {
		return n, err
	}
	if timedOut {
		err = errStreamIdle
	}
	return n, fmt.Errorf("%w: %w", errStreamBroken, err)
}
