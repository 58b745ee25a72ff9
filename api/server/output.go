package server

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

const (
	// outputChunkSize is how many bytes of a command's output are read and sent at a time.
	outputChunkSize = 64 << 10
	// defaultJSONOutputSize is how many bytes of output a JSON response holds if the request sets no limit.
	defaultJSONOutputSize = 64 << 10
	// maxJSONOutputSize is how many bytes of output a JSON response holds at most.
	maxJSONOutputSize = 1 << 20
	// noLimit is the value of the "limit" parameter if a request for output omits it.
	noLimit = -1
)

// getOutput responds with the output of a run on one machine. The query parameters select one of four forms:
//   - by default: one chunk, as JSON
//   - format=raw: the bytes that are stored so far
//   - follow: the raw bytes, streamed until the output is complete
//   - format=sse: chunks as server-sent events, streamed until the output is complete
func (c *apiCall) getOutput() error {
	format := c.enumParam("format", "json", "raw", "sse")
	follow := c.boolParam("follow")
	_, hasFormat := c.params["format"]
	if follow && hasFormat && format == "json" {
		c.recordParamError(invalidParamError("format", format, "raw or sse (required with follow)"))
	}
	const minLimit = 1
	limit := c.intParam("limit", noLimit, minLimit, maxIntParam)
	if limit != noLimit && format == "sse" {
		// The message reads: ... is not allowed with format=sse.
		c.recordParamError(invalidParamError("limit", c.params["limit"], "allowed with format=sse"))
	}

	view, err := c.readStateForRequest() // also returns the first parameter error from above
	if err != nil {
		return err
	}
	run, target, err := c.targetFromPath(view)
	if err != nil {
		return err
	}
	out, err := c.node.Output(c.ctx(), target.Ref)
	if err != nil {
		return err
	}
	offset, err := c.requestedOutputOffset(out)
	if err != nil {
		return err
	}

	if run.OutputDropped {
		c.w.Header().Set("X-Saltpeter-Output-Dropped", "true")
	}
	switch {
	case format == "sse":
		return c.sendOutputEvents(run, &target, out, offset)
	case follow:
		return c.followOutput(out, offset, limit)
	case format == "raw":
		return c.sendRawOutput(out, offset, limit)
	default:
		return c.sendJSONOutput(run, &target, out, offset, limit)
	}
}

func (c *apiCall) sendJSONOutput(
	run *model.Run, target *model.Target, out summary.Output, offset, limit int64,
) error {
	if limit == noLimit {
		limit = defaultJSONOutputSize
	}
	return c.respondInTurn(func() (any, error) {
		return readOutputChunk(run, target, out, offset, min(limit, maxJSONOutputSize))
	})
}

// readOutputChunk reads up to limit bytes of output, starting at offset.
func readOutputChunk(
	run *model.Run, target *model.Target, out summary.Output, offset, limit int64,
) (api.OutputPiece, error) {
	final, size := out.Final(), out.Size()
	available := max(size-offset, 0)
	data := make([]byte, min(limit, available))
	n, err := out.ReadAt(data, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return api.OutputPiece{}, fmt.Errorf("read output: %w", err)
	}
	data = data[:n]

	chunk := api.OutputPiece{
		Run:      run.ID,
		Machine:  target.Machine,
		Offset:   offset,
		Next:     offset + int64(n),
		Size:     size,
		Final:    final,
		LeftOut:  target.LeftOutBytes,
		Dropped:  run.OutputDropped,
		Gaps:     append([]model.OutputGap{}, out.Gaps()...), // encode nil as [], not null
		Encoding: "utf-8",
		Data:     string(data),
	}
	if !utf8.Valid(data) {
		chunk.Encoding = "base64"
		chunk.Data = base64.StdEncoding.EncodeToString(data)
	}
	return chunk, nil
}

// sendOutputEvents streams output as server-sent events: an "output" event for each chunk, and an "end" event when the
// output is complete. Each event ID is the offset after the chunk, so a client can resume on any node.
func (c *apiCall) sendOutputEvents(
	run *model.Run, target *model.Target, out summary.Output, offset int64,
) error {
	if last := c.r.Header.Get("Last-Event-ID"); last != "" {
		var err error
		offset, err = strconv.ParseInt(last, 10, 64)
		if err != nil || offset < 0 {
			return invalidParamError("header Last-Event-ID", last, "an offset, like the ids in this stream")
		}
	}

	release, err := c.beginStream()
	if err != nil {
		return err
	}
	defer release()
	events := startEventStream(c)
	if c.r.Method == http.MethodHead {
		return nil
	}

	for {
		// Call Changed and Final before reading, so that the next iteration sees any output that arrives in between.
		more, final := out.Changed(), out.Final()
		chunk, err := readOutputChunk(run, target, out, offset, outputChunkSize)
		if err != nil {
			c.log.Error("read output", "request", c.actor.RequestID, "err", err)
			return nil
		}

		offset = chunk.Next
		id := strconv.FormatInt(offset, 10)
		if chunk.Data != "" {
			events.queueEvent("output", id, chunk)
		}
		ended := final && chunk.Data == ""
		if ended {
			events.queueEvent("end", id, chunk)
		}

		if !events.flush() || ended {
			return nil
		}
		if chunk.Data == "" && !events.waitForMore(more) {
			return nil
		}
	}
}

// sendRawOutput sends the output that is stored so far. It sets Content-Length, so that the client can detect
// truncation.
func (c *apiCall) sendRawOutput(out summary.Output, offset, limit int64) error {
	final, size := out.Final(), out.Size()
	length := max(size-offset, 0)
	if limit != noLimit {
		length = min(length, limit)
	}

	h := c.w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Length", strconv.FormatInt(length, 10))
	h.Set("X-Saltpeter-Output-Size", strconv.FormatInt(size, 10))
	h.Set("X-Saltpeter-Output-Final", strconv.FormatBool(final))
	if c.r.Method == http.MethodHead {
		return nil
	}
	c.copyOutput(out, offset, length, make([]byte, min(length, outputChunkSize)))
	return nil
}

// copyOutput writes up to length bytes of stored output to the response, starting at offset. It returns the offset that
// it reached, and whether all reads and writes succeeded. Failures are only logged, because an error can't be sent once
// the body has started.
func (c *apiCall) copyOutput(out summary.Output, offset, length int64, buf []byte) (next int64, ok bool) {
	rc := http.NewResponseController(c.w)
	for length > 0 {
		n, err := out.ReadAt(buf[:min(length, int64(len(buf)))], offset)
		if n > 0 {
			if !c.writeStreamChunk(rc, buf[:n]) {
				return offset, false
			}
			offset += int64(n)
			length -= int64(n)
		}
		if err != nil && !errors.Is(err, io.EOF) {
			c.log.Error("read output", "request", c.actor.RequestID, "err", err)
			return offset, false
		}
		if n == 0 {
			return offset, true
		}
	}
	return offset, true
}

// followOutput streams raw output until the command has finished. It sets the X-Saltpeter-Output-Final trailer to
// "true" if it sent everything. Otherwise the client should resume, on any node, at the offset that it reached.
func (c *apiCall) followOutput(out summary.Output, offset, limit int64) error {
	release, err := c.beginStream()
	if err != nil {
		return err
	}
	defer release()

	h := c.w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Trailer", "X-Saltpeter-Output-Final")
	h.Set("X-Accel-Buffering", "no") // disable buffering in reverse proxies
	c.w.WriteHeader(http.StatusOK)
	if c.r.Method == http.MethodHead {
		return nil
	}

	end := int64(math.MaxInt64)
	if limit != noLimit && limit < end-offset {
		end = offset + limit
	}
	complete := c.streamOutput(out, offset, end)
	h.Set("X-Saltpeter-Output-Final", strconv.FormatBool(complete))
	c.resetWriteDeadline()
	return nil
}

// streamOutput sends output as it arrives, from offset up to endOffset. It returns true if the output is complete and
// was sent to its end.
func (c *apiCall) streamOutput(out summary.Output, offset, endOffset int64) bool {
	rc := http.NewResponseController(c.w)
	buf := make([]byte, outputChunkSize)
	for {
		// Call Changed and Final before reading, so that the next iteration sees any output that arrives in between.
		more, final := out.Changed(), out.Final()
		var ok bool
		offset, ok = c.copyOutput(out, offset, endOffset-offset, buf)
		if !ok {
			return false
		}
		if err := rc.Flush(); err != nil {
			return false
		}
		if final || offset >= endOffset {
			return final && offset >= out.Size()
		}

		select {
		case <-more:
		case <-c.ctx().Done():
			return false
		case <-c.shutdownChan():
			return false
		}
		if c.isTokenInvalidated() {
			return false
		}
	}
}
