package server

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// This file implements server-sent events (HTML standard, section 9.2). A disconnected client can send the last ID that
// it saw to any node, and resume after it.

// keepAliveInterval is how often an idle stream sends a keep-alive comment.
const keepAliveInterval = 15 * time.Second

// noEventID is the ID argument for sending an event that has no ID. Such an event doesn't affect where the client
// resumes after reconnecting.
const noEventID = ""

// eventStream writes a response that consists of server-sent events.
type eventStream struct {
	c            *apiCall
	rc           *http.ResponseController
	buf          bytes.Buffer  // queued data that has not been sent yet
	lastSent     time.Time     // time of the last write
	pollInterval time.Duration // how often to wake up without a notification; 0 means never
}

// startEventStream sends the response headers and returns the stream.
func startEventStream(c *apiCall) *eventStream {
	s := &eventStream{c: c, rc: http.NewResponseController(c.w)}
	h := c.w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("X-Accel-Buffering", "no") // disable buffering in reverse proxies
	c.w.WriteHeader(http.StatusOK)
	s.buf.WriteString("retry: 1000\n\n") // a disconnected client should reconnect after one second
	return s
}

// queueEvent queues one event for the next flush. If id is empty, the client keeps its previous event ID.
func (s *eventStream) queueEvent(kind, id string, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		s.c.log.Error("encode event", "err", err) // not expected: every event type can be encoded
		return
	}
	fmt.Fprintf(&s.buf, "event: %s\n", kind)
	if id != noEventID {
		fmt.Fprintf(&s.buf, "id: %s\n", id)
	}
	fmt.Fprintf(&s.buf, "data: %s\n\n", body)
}

// queueResumePosition queues a server-sent event that has only an ID. This advances the position from which a client
// resumes, even when no event matches the client's filter.
func (s *eventStream) queueResumePosition(id string) { fmt.Fprintf(&s.buf, "id: %s\n\n", id) }

// flush sends the queued data, and reports whether the client is still connected.
func (s *eventStream) flush() bool {
	if s.buf.Len() == 0 {
		return true
	}
	s.lastSent = time.Now()
	ok := s.c.writeStreamChunk(s.rc, s.buf.Bytes())
	s.buf.Reset()
	return ok && ignoreErrNotSupported(s.rc.Flush()) == nil
}

// waitForMore blocks until there may be more to send. It wakes up when changed is closed, after the poll interval, or
// to queue a keep-alive.
//
// It returns false if the stream must end, because the request has ended, the server is shutting down, or the caller's
// token is no longer valid.
func (s *eventStream) waitForMore(changed <-chan struct{}) bool {
	keepAlive := time.NewTimer(keepAliveInterval - time.Since(s.lastSent))
	defer keepAlive.Stop()

	var poll <-chan time.Time // nil blocks forever
	if s.pollInterval > 0 {
		timer := time.NewTimer(s.pollInterval)
		defer timer.Stop()
		poll = timer.C
	}

	select {
	case <-poll:
	case <-changed:
	case <-keepAlive.C:
		s.buf.WriteString(": still here\n\n")
	case <-s.c.ctx().Done():
		return false
	case <-s.c.shutdownChan():
		return false
	}
	return !s.c.isTokenInvalidated()
}
