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

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// Output writes a machine's raw output to w, starting at offset. If follow is true, it keeps writing new output until
// the machine has a result. A broken stream is resumed at the same position, on another node if there is one.
func (c *Client) Output(ctx context.Context, run, machine string, offset int64, follow bool, w io.Writer) error {
	// retryStream repeats the function until it reports done, or until the retries fail.
	err := c.retryStream(ctx, retryOptions{follow: follow}, func() (streamAttemptResult, error) {
		written, err := c.copyOutput(ctx, outputPath(run, machine), offset, follow, w)
		offset += written
		return streamAttemptResult{progressed: written > 0, done: err == nil}, err
	})
	if errors.Is(err, errStreamBroken) {
		return model.Errorf(model.CodeUnavailable, "the output of %s was interrupted at byte %d: %w",
			machine, offset, err)
	}
	return err
}

// copyOutput requests the raw output at path once, and copies it to w. It returns the number of bytes written. The
// error is nil only if all of the requested output has arrived.
func (c *Client) copyOutput(ctx context.Context, path string, offset int64, follow bool, w io.Writer) (int64, error) {
	query := url.Values{"format": {"raw"}}
	if offset > 0 {
		query.Set("offset", strconv.FormatInt(offset, 10))
	}
	if follow {
		query.Set("follow", "true")
	}
	resp, err := c.send(ctx, request{method: http.MethodGet, path: path, query: query, neverStale: follow})
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close() //nolint:errcheck // the body was only read

	written, err := io.Copy(errorTaggingWriter{w}, newIdleTimeoutReader(resp))
	if err != nil {
		return written, err
	}
	// Without this trailer, the node ended the stream although more output may follow.
	if follow && resp.Trailer.Get("X-Saltpeter-Output-Final") != "true" {
		return written, errStreamBroken
	}
	return written, nil
}

// errWriteOutput means that output arrived from the node, but could not be written to the caller's writer.
var errWriteOutput = errors.New("write output")

// errorTaggingWriter wraps each error from w with errWriteOutput, so that a failed write is not mistaken for a broken
// connection.
type errorTaggingWriter struct{ w io.Writer }

func (o errorTaggingWriter) Write(p []byte) (int, error) {
	n, err := o.w.Write(p)
	if err != nil {
		return n, fmt.Errorf("%w: %w", errWriteOutput, err)
	}
	return n, nil
}

// OutputPieces calls handle with each chunk of a machine's output. A chunk is an [api.OutputPiece] in JSON. There is at
// least one chunk, even if the output is empty. If follow is true, OutputPieces waits for new output until the machine
// has a result.
func (c *Client) OutputPieces(
	ctx context.Context, run, machine string, follow bool, handle func(json.RawMessage) error,
) error {
	return c.OutputPiecesFrom(ctx, run, machine, 0, follow, handle)
}

// OutputPiecesFrom is like [Client.OutputPieces], but starts at the given byte offset in the output.
func (c *Client) OutputPiecesFrom(
	ctx context.Context, run, machine string, offset int64, follow bool, handle func(json.RawMessage) error,
) error {
	path := outputPath(run, machine)
	if follow {
		return c.followOutputChunks(ctx, path, offset, handle)
	}

	for {
		query := url.Values{"offset": {strconv.FormatInt(offset, 10)}}
		chunk, err := getJSONWithQuery[api.OutputPiece](ctx, c, path, query)
		if err != nil {
			return err
		}
		if err := handle(chunk.Raw); err != nil {
			return err
		}
		offset = chunk.Value.Next
		if offset >= chunk.Value.Size {
			return nil
		}
	}
}

// followOutputChunks calls handle with each chunk of the output at path, until the node reports the end of the output.
func (c *Client) followOutputChunks(
	ctx context.Context, path string, offset int64, handle func(json.RawMessage) error,
) error {
	// Each chunk arrives as a server-sent event, whose ID is the offset of the next chunk.
	nextOffset := strconv.FormatInt(offset, 10)
	return c.retryStream(ctx, retryOptions{follow: true}, func() (streamAttemptResult, error) {
		startOffset := nextOffset
		query := url.Values{"format": {"sse"}, "offset": {startOffset}}
		r := request{method: http.MethodGet, path: path, query: query, neverStale: true}

		ended := false
		handlerFailed, err := c.streamEvents(ctx, r, func(e sseEvent) error {
			nextOffset = e.id
			ended = e.kind == "end"
			return handle(e.data)
		})
		if handlerFailed {
			return streamAttemptResult{done: true}, err
		}
		if ended {
			return streamAttemptResult{done: true}, nil
		}
		if err == nil {
			err = errStreamBroken // the response had no "end" event
		}
		return streamAttemptResult{progressed: nextOffset != startOffset}, err
	})
}

// TailOffset returns the byte offset in a machine's output at which "tail -n" would begin, for the given number of
// lines.
func (c *Client) TailOffset(ctx context.Context, run, machine string, lines int) (int64, error) {
	// Only the chunk's offset is needed, so ask for as little data as possible.
	query := url.Values{"tail": {strconv.Itoa(lines)}, "limit": {"1"}}
	chunk, err := getJSONWithQuery[api.OutputPiece](ctx, c, outputPath(run, machine), query)
	return chunk.Value.Offset, err
}

func outputPath(run, machine string) string {
	return "runs/" + pathEscape(run) + "/machines/" + pathEscape(machine) + "/output"
}
