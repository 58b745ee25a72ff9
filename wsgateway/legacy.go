package wsgateway

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/coder/websocket"
)

// Limits for wrappers of the Python Saltpeter. Nothing that they send is stored.
const (
	maxLegacyConns        = 5000            // concurrent connections
	maxLegacyReads        = 16              // messages being read concurrently
	maxLegacyMessageBytes = 4 << 20         // 500 KB of output is several times larger as JSON
	legacyIdleTimeout     = 2 * time.Minute // these wrappers send a heartbeat every 5 s
)

// legacyWrapperHandler serves wrappers that the old Python version of Saltpeter started before the migration. They
// connect without TLS.
//
// The handler acknowledges their messages and discards them. Without acknowledgments, a command with a lot of output
// would block while holding the job's lock.
//
// When a command completes, the handler replies that the job is unknown. That reply makes the wrapper write the output
// to its own log and release the lock.
type legacyWrapperHandler struct {
	connSlots chan struct{}
	readSlots chan struct{}
}

func newLegacyWrapperHandler() *legacyWrapperHandler {
	return &legacyWrapperHandler{
		connSlots: make(chan struct{}, maxLegacyConns),
		readSlots: make(chan struct{}, maxLegacyReads),
	}
}

// legacyMessage is a message from the Python Saltpeter's wrapper, reduced to the fields that are needed to respond.
type legacyMessage struct {
	Type string          `json:"type"`
	Seq  json.RawMessage `json:"seq"`
	Next *int64          `json:"next_seq"`
}

// serve handles one legacy wrapper until it disconnects or ctx is canceled. It calls onUpgrade once the connection is a
// WebSocket.
func (h *legacyWrapperHandler) serve(ctx context.Context, w http.ResponseWriter, r *http.Request, onUpgrade func()) {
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
	ws.SetReadLimit(maxLegacyMessageBytes)
	for {
		resp, err := h.readMessage(ctx, ws)
		if err != nil {
			return
		}
		if resp == nil {
			continue
		}
		if err := writeLegacyResponse(ctx, ws, resp); err != nil {
			return
		}
	}
}

func writeLegacyResponse(ctx context.Context, ws *websocket.Conn, resp map[string]any) error {
	text, err := json.Marshal(resp)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, legacyIdleTimeout)
	defer cancel()
	return ws.Write(ctx, websocket.MessageText, text)
}

// readMessage reads one message and returns the response to send, or nil if the message needs none.
func (h *legacyWrapperHandler) readMessage(ctx context.Context, ws *websocket.Conn) (map[string]any, error) {
	ctx, cancel := context.WithTimeout(ctx, legacyIdleTimeout)
	defer cancel()
	_, body, err := ws.Reader(ctx)
	if err != nil {
		return nil, err
	}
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
	var m legacyMessage
	if json.Unmarshal(text, &m) != nil {
		return nil, nil
	}
	return m.buildResponse(), nil
}

func (m *legacyMessage) buildResponse() map[string]any {
	switch m.Type {
	case "connect", "start":
		return map[string]any{"type": "ack", "ack_type": m.Type}
	case "output":
		return map[string]any{"type": "ack", "ack_type": "output", "seq": m.Seq}
	case "sync_request":
		last := int64(0)
		if m.Next != nil {
			last = max(*m.Next-1, 0) // -1 would make the wrapper discard its output
		}
		return map[string]any{"type": "sync_response", "last_seq": last}
	case "complete":
		return map[string]any{
			"type":    "error",
			"code":    "JOB_NOT_FOUND",
			"message": "this job was started by the Python program, which has been replaced",
		}
	}
	return nil
}
