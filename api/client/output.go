package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Output writes a machine's raw output to w, starting at offset. If follow is true, it keeps writing new output until
// the machine has a result. A broken stream is resumed at the same position, on another node if there is one.
func (c *Client) Output(ctx context.Context, run, machine string, offset int64, follow bool, w io.Writer) error {
	timeout := streamRetryTimeout
	if follow {
		timeout = followRetryTimeout
	}
	err := c.retryStream(ctx, timeout, nil, func() (progressed, done bool, err error) {
		n, done, err := c.copyOutput(ctx, run, machine, offset, follow, w)
		offset += n
		return n > 0, done, err
	})
	if errors.Is(err, errStreamBroken) {
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "the output of %s was interrupted at byte %d: %w",
			machine, offset, err)
	}
	return err
}

func (c *Client) copyOutput(
	ctx context.Context, run, machine string, offset int64, follow bool, w io.Writer,
) (n int64, done bool, err error) {
	query := url.Values{"format": {"raw"}}
	if offset > 0 {
		query.Set("offset", strconv.FormatInt(offset, 10))
	}
	if follow {
		query.Set("follow", "true")
	}
	resp, err := c.send(ctx, request{
		method: http.MethodGet, path: outputPath(run, machine), query: query, neverStale: follow,
	})
	if err != nil {
		return 0, false, err
	}
	defer resp.Body.Close() //nolint:errcheck // the body was only read
	body := newIdleTimeoutReader(resp)
	n, err = io.Copy(outputWriter{w}, body)
	switch {
	case err != nil:
		return n, false, err
	case follow && resp.Trailer.Get("X-Saltpeter-Output-Final") != "true":
		return n, false, errStreamBroken
	}
	return n, true, nil
}

// errWriteOutput wraps the errors of the writer that a stream is copied to.
var errWriteOutput = errors.New("write output")

// outputWriter wraps the errors of a writer in errWriteOutput, to distinguish them from connection errors.
type outputWriter struct{ w io.Writer }

func (o outputWriter) Write(p []byte) (int, error) {
	n, err := o.w.Write(p)
	if err != nil {
		return n, fmt.Errorf("%w: %w", errWriteOutput, err)
	}
	return n, nil
}

// Pieces calls handle with each chunk of a machine's output, encoded as the JSON of an api.OutputPiece. If follow is
// true, it keeps delivering new output until the machine has a result. It delivers at least one chunk, even if there is
// no output.
func (c *Client) Pieces(
	ctx context.Context, run, machine string, follow bool, handle func(json.RawMessage) error,
) error {
	return c.PiecesFrom(ctx, run, machine, 0, follow, handle)
}

// PiecesFrom is like Pieces, but starts at offset.
func (c *Client) PiecesFrom(
	ctx context.Context, run, machine string, offset int64, follow bool, handle func(json.RawMessage) error,
) error {
	from := strconv.FormatInt(offset, 10)
	if follow {
		return c.followOutputChunks(ctx, outputPath(run, machine), from, handle)
	}
	query := url.Values{"offset": {from}}
	for {
		chunk, err := doJSONRequest[api.OutputPiece](ctx, c, request{
			method: http.MethodGet, path: outputPath(run, machine), query: query,
		})
		if err != nil {
			return err
		}
		if err := handle(chunk.Raw); err != nil || chunk.Value.Next >= chunk.Value.Size {
			return err
		}
		query.Set("offset", strconv.FormatInt(chunk.Value.Next, 10))
	}
}

func (c *Client) followOutputChunks(ctx context.Context, path, next string, handle func(json.RawMessage) error) error {
	return c.retryStream(ctx, followRetryTimeout, nil, func() (progressed, done bool, err error) {
		from, ended := next, false
		query := url.Values{"format": {"sse"}, "offset": {from}}
		stopped, err := c.streamEvents(ctx, path, query, true, func(e sseEvent) error {
			next, ended = e.id, e.kind == "end"
			return handle(e.data)
		})
		switch {
		case stopped:
			return true, true, err
		case ended:
			return true, true, nil
		case err == nil:
			err = errStreamBroken
		}
		return next != from, false, err
	})
}

// TailOffset returns the byte offset from which to read a machine's output in order to get only its end, like tail -n.
// The lines parameter is the number of lines wanted.
func (c *Client) TailOffset(ctx context.Context, run, machine string, lines int) (int64, error) {
	chunk, err := doJSONRequest[api.OutputPiece](ctx, c, request{
		method: http.MethodGet,
		path:   "runs/" + pathEscape(run) + "/machines/" + pathEscape(machine) + "/output",
		query:  url.Values{"tail": {strconv.Itoa(lines)}, "limit": {"1"}},
	})
	return chunk.Value.Offset, err
}

func outputPath(run, machine string) string {
	return "runs/" + pathEscape(run) + "/machines/" + pathEscape(machine) + "/output"
}
