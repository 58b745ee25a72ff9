package ui

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Open pages stay up to date through server-sent events. Each browser has one stream for all its tabs, with two events:
//
//   - "news" says that the cluster's state has changed. Each page then fetches its content again.
//   - "piece" carries new output of a command, as HTML, for a tab that is showing that output.
//
// The browser says at which offset each output should begin. If it loses the connection, it can resume on any node.

const (
	// minUpdateInterval is the shortest time between two "news" events on a stream.
	minUpdateInterval = time.Second
	// minChunkInterval is how long a stream pauses after sending, so that it sends new output in batches.
	minChunkInterval = 50 * time.Millisecond
	// keepAliveInterval is how long a stream may be idle before it sends a comment to keep the connection open.
	keepAliveInterval = 15 * time.Second
	// writeTimeout is how long a stream waits for the browser to accept a write.
	writeTimeout = 30 * time.Second
	// maxFollowedOutputs is the maximum number of command outputs that one stream carries.
	maxFollowedOutputs = 32
)

// stateVersionEvent is the payload of the server-sent event "news". The browser refreshes a page if these values show
// that it is out of date.
type stateVersionEvent struct {
	Index   uint64 `json:"index"`   // the node's Raft index
	Cluster string `json:"cluster"` // see clusterStateFingerprint
}

// outputChunk is the payload of the server-sent event "piece". It holds the next part of a machine's output as HTML.
type outputChunk struct {
	ID    string `json:"id"`    // the ID that the browser chose for this output
	Next  int64  `json:"next"`  // offset at which the next chunk begins
	Style string `json:"style"` // encoded text style at that offset
	HTML  string `json:"html"`
	Final bool   `json:"final"` // no more output follows
}

// streamedMachineOutput tracks one machine's output while it is streamed to a browser tab.
type streamedMachineOutput struct {
	id       string
	offset   int64 // offset of the first byte that has not been sent
	renderer ansiRenderer
	stored   summary.Output
	changed  <-chan struct{} // closed when new output arrives after the last read
	hasMore  bool            // the last read filled its buffer, and more output may follow
	done     bool            // the last chunk has been sent
}

// liveStream sends state changes and command output to one browser as server-sent events.
type liveStream struct {
	pageReq      *server.PageRequest
	cluster      *clusterStateCache // supplies stateVersionEvent.Cluster
	w            http.ResponseWriter
	rc           *http.ResponseController
	outputs      []*streamedMachineOutput
	lastUpdate   stateVersionEvent
	lastUpdateAt time.Time
	lastSentAt   time.Time
	buf          bytes.Buffer
}

func (u *UI) serveLiveStream(w http.ResponseWriter, r *http.Request, pageReq *server.PageRequest) error {
	s := &liveStream{pageReq: pageReq, cluster: &u.cluster, w: w, rc: http.NewResponseController(w)}
	if err := s.openOutputs(r); err != nil {
		return err
	}
	release, err := pageReq.BeginStream()
	if err != nil {
		return err
	}
	defer release()

	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // stops proxies from buffering the stream
	w.WriteHeader(http.StatusOK)
	s.run(r)
	return nil
}

// run sends events until the stream ends, for example because the browser disconnects.
func (s *liveStream) run(r *http.Request) {
	for {
		if ok := s.bufferPendingEvents(r.Context()); !ok {
			return
		}
		if ok := s.flush(); !ok {
			return
		}
		if ok := s.waitForEvents(r); !ok {
			return
		}
	}
}

// openOutputs opens each command output that the browser wants to follow. Each "out" query parameter of the request
// names one output.
func (s *liveStream) openOutputs(r *http.Request) error {
	specs := r.URL.Query()["out"]
	if len(specs) > maxFollowedOutputs {
		return invalidErrorf("more than %d outputs in one stream", maxFollowedOutputs)
	}
	for _, spec := range specs {
		fields := strings.Split(spec, "\n")
		if len(fields) != 5 {
			return invalidErrorf("out has %d parts, not 5", len(fields))
		}
		id, run, machine, offsetText, style := fields[0], fields[1], fields[2], fields[3], fields[4]
		offset, err := strconv.ParseInt(offsetText, 10, 64)
		if err != nil || offset < 0 {
			return invalidErrorf("%q is not a valid offset", offsetText)
		}

		// Skip an output that can't be opened now, for example because its node is down, so that the others still work.
		// The browser requests it again.
		state, err := s.pageReq.Summarizer(r.Context())
		if err != nil {
			continue
		}
		stored, err := state.Output(r.Context(), run, machine)
		if err != nil {
			continue
		}
		numbers := newLineNumberer(buildURL("", "machine", machine))
		resume := func(ctx context.Context) error { return numbers.resumeAt(ctx, stored, offset) }
		if s.pageReq.LimitRead(r.Context(), resume) != nil {
			continue
		}
		s.outputs = append(s.outputs, &streamedMachineOutput{
			id: id, offset: offset, renderer: ansiRenderer{parseTextStyle(style), numbers}, stored: stored,
		})
	}
	return nil
}

// bufferPendingEvents appends all pending events to s.buf. It returns false if a machine's output can't be read.
func (s *liveStream) bufferPendingEvents(ctx context.Context) bool {
	update := stateVersionEvent{Index: s.pageReq.RaftIndex(), Cluster: s.cluster.get(ctx, s.pageReq)}
	if update != s.lastUpdate && time.Since(s.lastUpdateAt) >= minUpdateInterval {
		s.lastUpdate = update
		s.lastUpdateAt = time.Now()
		s.bufferEvent("news", update)
	}
	for _, out := range s.outputs {
		if out.done {
			continue
		}
		if ok := s.bufferOutputChunk(out); !ok {
			return false
		}
	}
	return true
}

// bufferOutputChunk reads the next chunk of a machine's output and appends it to s.buf. It returns false if the read
// fails.
func (s *liveStream) bufferOutputChunk(out *streamedMachineOutput) bool {
	out.changed = out.stored.Changed() // subscribe before reading, so that no change is missed
	isFinal := out.stored.Final()
	unsent := max(out.stored.Size()-out.offset, 0)
	text := make([]byte, min(unsent, maxOutputChunk))
	n, err := out.stored.ReadAt(text, out.offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	isLastChunk := isFinal && out.offset+int64(n) >= out.stored.Size()
	out.hasMore = n == maxOutputChunk && !isLastChunk

	// The renderer may leave an incomplete character or control sequence at the end. The next chunk reads it again.
	var rendered bytes.Buffer
	consumed := out.renderer.renderWithGaps(&rendered, text[:n], out.offset, out.stored.Gaps(), isLastChunk)
	out.offset += int64(consumed)
	if consumed > 0 || isLastChunk {
		out.done = isLastChunk
		s.bufferEvent("piece", outputChunk{
			ID:    out.id,
			Next:  out.offset,
			Style: out.renderer.style.String(),
			HTML:  rendered.String(),
			Final: isLastChunk,
		})
	}
	return true
}

func (s *liveStream) bufferEvent(kind string, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		return // not reached: all event types can be marshaled
	}
	fmt.Fprintf(&s.buf, "event: %s\ndata: %s\n\n", kind, body)
}

// flush writes the buffered events to the browser, or a keep-alive comment if one is due. It returns false if the write
// fails.
func (s *liveStream) flush() bool {
	if s.buf.Len() == 0 {
		if time.Since(s.lastSentAt) < keepAliveInterval {
			return true
		}
		s.buf.WriteString(": still here\n\n")
	}
	s.lastSentAt = time.Now()
	err := s.rc.SetWriteDeadline(time.Now().Add(writeTimeout))
	if err != nil && !errors.Is(err, http.ErrNotSupported) {
		return false
	}
	_, err = s.w.Write(s.buf.Bytes())
	s.buf.Reset()
	return err == nil && s.rc.Flush() == nil
}

// waitForEvents blocks until there may be something to send. It reports whether the stream should continue.
func (s *liveStream) waitForEvents(r *http.Request) bool {
	// Always pause first, to limit the rate of events.
	if !sleep.For(r.Context(), minChunkInterval) {
		return false
	}

	// Wait for new output. State changes are not signaled, so wake up regularly to check for them.
	poll := time.NewTimer(minUpdateInterval)
	defer poll.Stop()
	const browserGone, nodeStopping, pollDue = 0, 1, 2 // indexes into cases
	cases := []reflect.SelectCase{
		browserGone:  recvCase(r.Context().Done()),
		nodeStopping: recvCase(s.pageReq.Stopping()),
		pollDue:      recvCase(poll.C),
	}
	for _, out := range s.outputs {
		if out.hasMore {
			poll.Reset(0) // don't wait, but still check whether the stream must end
		}
		if !out.done {
			cases = append(cases, recvCase(out.changed))
		}
	}
	chosen, _, _ := reflect.Select(cases)
	if chosen == browserGone || chosen == nodeStopping {
		return false
	}
	return !s.pageReq.TokenInvalidated()
}

func recvCase[T any](c <-chan T) reflect.SelectCase {
	return reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(c)}
}
