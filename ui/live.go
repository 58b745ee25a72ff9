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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// Each browser keeps one event stream for all its tabs. The stream reports state changes at most once a second, and the
// script then fetches the view of its page. The stream also carries the output that tabs follow, as HTML, starting at
// each tab's offset. A browser that loses the connection can therefore resume on any node.

const (
	minUpdateInterval  = time.Second           // between two state updates
	minChunkInterval   = 50 * time.Millisecond // between two rounds of output
	keepAliveInterval  = 15 * time.Second      // longest time without a write
	writeTimeout       = 30 * time.Second      // for the browser to accept a write
	maxFollowedOutputs = 32                    // per stream
)

// stateUpdate is the payload of the server-sent event "news". The browser compares it with the state that its page
// shows, to decide whether to refresh.
type stateUpdate struct {
	Index   uint64 `json:"index"`
	Cluster string `json:"cluster"` // see encodeClusterState
}

// outputChunk is the payload of the server-sent event "piece". It holds the next part of a machine's output as HTML.
type outputChunk struct {
	ID    string `json:"id"`
	Next  int64  `json:"next"`
	Style string `json:"style"`
	HTML  string `json:"html"`
	Final bool   `json:"final"`
}

// streamedMachineOutput tracks one machine's output while it is streamed to a browser tab.
type streamedMachineOutput struct {
	id       string
	offset   int64
	renderer ansiRenderer
	stored   summary.Output
	changed  <-chan struct{} // closed when new output arrives after the last read
	hasMore  bool            // the last read filled its buffer
	done     bool
}

// liveStream sends state changes and command output to one browser as server-sent events.
type liveStream struct {
	pageReq      *server.PageRequest
	cluster      *clusterStateCache
	w            http.ResponseWriter
	rc           *http.ResponseController
	outputs      []*streamedMachineOutput
	lastUpdate   stateUpdate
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
	for s.bufferPendingEvents(r.Context()) && s.flush() && s.waitForEvents(r) {
	}
	return nil
}

// openOutputs opens the command outputs that the browser asks to have streamed. Each "out" query parameter names one,
// in five newline-separated fields: ID, run, machine, offset and style.
func (s *liveStream) openOutputs(r *http.Request) error {
	specs := r.URL.Query()["out"]
	if len(specs) > maxFollowedOutputs {
		return saltpeter.Errorf(saltpeter.CodeInvalid, "more than %d outputs in one stream", maxFollowedOutputs)
	}
	for _, spec := range specs {
		fields := strings.Split(spec, "\n")
		if len(fields) != 5 {
			return saltpeter.Errorf(saltpeter.CodeInvalid, "out has %d parts, not 5", len(fields))
		}
		offset, err := strconv.ParseInt(fields[3], 10, 64)
		if err != nil || offset < 0 {
			return saltpeter.Errorf(saltpeter.CodeInvalid, "%q is not a valid offset", fields[3])
		}
		out := &streamedMachineOutput{id: fields[0], offset: offset, renderer: ansiRenderer{parseTextStyle(fields[4])}}
		// Skip an output that can't be opened now, for example because its node is down, so that the others still work.
		// The browser requests it again.
		state, err := s.pageReq.Summarizer(r.Context())
		if err == nil {
			out.stored, err = state.Output(r.Context(), fields[1], fields[2])
		}
		if err == nil {
			s.outputs = append(s.outputs, out)
		}
	}
	return nil
}

// bufferPendingEvents appends all pending events to s.buf. It returns false if a machine's output can't be read.
func (s *liveStream) bufferPendingEvents(ctx context.Context) bool {
	update := stateUpdate{Index: s.pageReq.RaftIndex(), Cluster: s.cluster.get(ctx, s.pageReq)}
	if update != s.lastUpdate && time.Since(s.lastUpdateAt) >= minUpdateInterval {
		s.lastUpdate = update
		s.lastUpdateAt = time.Now()
		s.bufferEvent("news", update)
	}
	for _, out := range s.outputs {
		if !out.done && !s.bufferOutputChunk(out) {
			return false
		}
	}
	return true
}

// bufferOutputChunk reads the next chunk of a machine's output and appends it to s.buf. It returns false if the read
// fails.
func (s *liveStream) bufferOutputChunk(out *streamedMachineOutput) bool {
	out.changed = out.stored.More() // before reading, so that no change is missed
	final := out.stored.Final()
	text := make([]byte, max(min(out.stored.Size()-out.offset, maxOutputChunk), 0))
	n, err := out.stored.ReadAt(text, out.offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	out.hasMore = n == maxOutputChunk
	last := final && out.offset+int64(n) >= out.stored.Size()
	var b bytes.Buffer
	consumed := out.renderer.renderWithGaps(&b, text[:n], out.offset, out.stored.Gaps(), last)
	out.offset += int64(consumed)
	if consumed > 0 || last {
		out.done = last
		s.bufferEvent("piece", outputChunk{out.id, out.offset, out.renderer.style.String(), b.String(), last})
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

func (s *liveStream) flush() bool {
	if s.buf.Len() == 0 {
		if time.Since(s.lastSentAt) < keepAliveInterval {
			return true
		}
		s.buf.WriteString(": still here\n\n")
	}
	s.lastSentAt = time.Now()
	if err := s.rc.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return false
	}
	_, err := s.w.Write(s.buf.Bytes())
	s.buf.Reset()
	return err == nil && s.rc.Flush() == nil
}

// waitForEvents blocks until there may be something to send. It reports whether the stream should continue.
func (s *liveStream) waitForEvents(r *http.Request) bool {
	pause := time.NewTimer(minChunkInterval)
	defer pause.Stop()
	select {
	case <-pause.C:
	case <-r.Context().Done():
		return false
	}
	poll := time.NewTimer(minUpdateInterval)
	defer poll.Stop()
	cases := []reflect.SelectCase{recvCase(r.Context().Done()), recvCase(s.pageReq.Stopping()), recvCase(poll.C)}
	for _, out := range s.outputs {
		if out.hasMore {
			return true
		}
		if !out.done {
			cases = append(cases, recvCase(out.changed))
		}
	}
	chosen, _, _ := reflect.Select(cases)
	return chosen > 1 && !s.pageReq.TokenInvalidated()
}

func recvCase[T any](c <-chan T) reflect.SelectCase {
	return reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(c)}
}
