package wsgateway

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/coder/websocket"
)

// Saltpeter was once written in Python. After a migration, commands that the Python version started may still be
// running, and their wrappers connect to this port without TLS. This file lets those wrappers finish.
//
// Their messages are acknowledged and discarded. Without acknowledgments, a command with a lot of output would block
// while holding the job's lock.

const (
	// maxPythonConns limits how many wrappers of the old Python version may be connected at once.
	maxPythonConns = 5000
	// maxPythonReads limits how many messages from Python wrappers are read into memory at once.
	maxPythonReads = 16
	// maxPythonMessageBytes limits the size of a Python wrapper's message. A message can carry 500 KB of output, which
	// is several times larger as JSON.
	maxPythonMessageBytes = 4 << 20
	// pythonIdleTimeout is how long a Python wrapper may be silent. Such a wrapper sends a heartbeat every 5 seconds.
	pythonIdleTimeout = 2 * time.Minute
)

// pythonWrapperHandler serves wrappers that the old Python version of Saltpeter started. It acknowledges their messages
// so that their commands can finish, but stores nothing.
type pythonWrapperHandler struct {
	connSlots chan struct{}
	readSlots chan struct{}
}

func newPythonWrapperHandler() *pythonWrapperHandler {
	return &pythonWrapperHandler{
		connSlots: make(chan struct{}, maxPythonConns),
		readSlots: make(chan struct{}, maxPythonReads),
	}
}

// pythonMessage is a message from a wrapper of the old Python version. It has only the fields that are
// needed to respond.
type pythonMessage struct {
	Type string          `json:"type"`
	Seq  json.RawMessage `json:"seq"`
	Next *int64          `json:"next_seq"`
}

// serve handles one Python wrapper until it disconnects or ctx is canceled. It calls onUpgrade once the connection is a
// WebSocket.
func (h *pythonWrapperHandler) serve(ctx context.Context, w http.ResponseWriter, r *http.Request, onUpgrade func()) {
	select {
	case h.connSlots <- struct{}{}:
		defer func() { <-h.connSlots }()
	default:
		http.Error(w, "too many connections from Python Saltpeter wrappers", http.StatusServiceUnavailable)
		return
	}

	// The origin check is skipped because this handler neither reveals nor changes anything.
	ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{
		InsecureSkipVerify: true, CompressionMode: websocket.CompressionDisabled,
	})
	if err != nil {
		return // Accept has already written the error response
	}
	onUpgrade()
	defer ws.CloseNow()
	ws.SetReadLimit(maxPythonMessageBytes)

	for {
		resp, err := h.readAndBuildResponse(ctx, ws)
		if err != nil {
			return
		}
		if resp == nil {
			continue
		}
		if err := writePythonResponse(ctx, ws, resp); err != nil {
			return
		}
	}
}

func writePythonResponse(ctx context.Context, ws *websocket.Conn, resp map[string]any) error {
	text, err := json.Marshal(resp)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, pythonIdleTimeout)
	defer cancel()
	return ws.Write(ctx, websocket.MessageText, text)
}

// readAndBuildResponse reads one message and returns the response to send, or nil if the message needs none.
func (h *pythonWrapperHandler) readAndBuildResponse(ctx context.Context, ws *websocket.Conn) (map[string]any, error) {
	ctx, cancel := context.WithTimeout(ctx, pythonIdleTimeout)
	defer cancel()
	_, body, err := ws.Reader(ctx)
	if err != nil {
		return nil, err
	}

	// A message has begun to arrive. Wait for a free slot before reading it into memory.
	select {
	case h.readSlots <- struct{}{}:
		defer func() { <-h.readSlots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	text, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}

	var m pythonMessage
	if json.Unmarshal(text, &m) != nil {
		return nil, nil // ignore a message that is not understood
	}
	return m.buildResponse(), nil
}

// buildResponse returns the response to m, or nil if m needs none.
func (m *pythonMessage) buildResponse() map[string]any {
	switch m.Type {
	case "connect", "start":
		return map[string]any{"type": "ack", "ack_type": m.Type}
	case "output":
		return map[string]any{"type": "ack", "ack_type": "output", "seq": m.Seq}
	case "sync_request":
		// The wrapper asks how much of its output has arrived. Pretend that all of it has.
		last := int64(0)
		if m.Next != nil {
			last = max(*m.Next-1, 0) // -1 would make the wrapper discard its output
		}
		return map[string]any{"type": "sync_response", "last_seq": last}
	case "complete":
		// Say that the job is unknown. The wrapper then writes the output to its own log and releases the job's lock.
		return map[string]any{
			"type":    "error",
			"code":    "JOB_NOT_FOUND",
			"message": "this job was started by the Python program, which has been replaced",
		}
	}
	return nil
}
