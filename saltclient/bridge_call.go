package saltclient

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// The node and bridge.py exchange JSON objects, one per line, over the process's stdin and stdout. A response carries
// the ID of its request, so calls can overlap. bridge.py also sends events, which belong to no request. The top of
// bridge.py describes the whole protocol. For example:
//
//	node:      {"id": 1, "op": "key", "minion": "web1", "expires": 12.5}
//	bridge.py: {"id": 1, "ok": {"pem": "..."}}
//	bridge.py: {"event": "bus", "up": true}

// bridgeCall is one request to the bridge and its response.
type bridgeCall struct {
	id        uint64
	line      []byte // the encoded request
	deadline  time.Time
	writtenAt time.Time                   // zero until the request is written
	onPart    func(json.RawMessage) error // receives partial responses; may be nil
	done      chan struct{}               // closed when response is set
	response  bridgeMessage
	overdue   bool // checkForHang has already seen this call overdue once
}

// bridgeMessage is one line of output from bridge.py: an event, a response or a partial response.
type bridgeMessage struct {
	Event           string          `json:"event"`    // "hello", "fatal", "bus" or "return"; empty in a response
	Protocol        int             `json:"protocol"` // protocol version, in a "hello" event
	Salt            string          `json:"salt"`     // Salt's version, in a "hello" event
	Up              bool            `json:"up"`       // whether the event bus is connected, in a "bus" event
	ID              uint64          `json:"id"`       // ID of the request that a response belongs to
	OK              json.RawMessage `json:"ok"`       // result of a successful request
	Part            json.RawMessage `json:"part"`     // one part of a large result, sent before the final response
	Error           string          `json:"error"`    // error message of a failed request or a "fatal" event
	Class           string          `json:"class"`    // kind of error; see bridgeErrorClasses
	JID             string          `json:"jid"`      // Salt job ID, in a "return" event
	rawMinionReturn                 // a minion's result, in a "return" event
}

// call sends a request to bridge.py and waits for the response. ctx must have a deadline. The optional onPart callback
// receives each partial response. The fields map is modified: it gets the keys "id", "op" and "expires".
//
// An error means that the request was not sent. Any later failure, even a timeout, is reported in the Error field of
// the returned message.
func (p *bridgeProcess) call(
	ctx context.Context, op string, fields map[string]any, onPart func(json.RawMessage) error,
) (bridgeMessage, error) {
	deadline, _ := ctx.Deadline()
	call := &bridgeCall{deadline: deadline, onPart: onPart, done: make(chan struct{})}

	// bridge.py drops a request that has expired. The caller may have set an expiry before ctx's deadline.
	expires, hasExpiry := fields["expires"].(time.Time)
	if !hasExpiry || expires.After(deadline) {
		expires = deadline
	}
	expiresSinceBoot, err := secondsSinceBoot(expires)
	if err != nil {
		return bridgeMessage{}, err
	}
	fields["op"] = op
	fields["expires"] = expiresSinceBoot

	if err := p.enqueue(call, fields); err != nil {
		return bridgeMessage{}, err
	}
	select {
	case <-call.done:
		return call.response, nil
	case <-ctx.Done():
	}

	// ctx ended before the response arrived.
	p.mu.Lock()
	defer p.mu.Unlock()
	if call.writtenAt.IsZero() { // removing the call ensures that it is never written
		delete(p.pending, call.id)
		return bridgeMessage{}, fmt.Errorf("%w: the bridge is not reading requests: %w", ErrUnreachable, ctx.Err())
	}

	// The request was sent and may still take effect. It stays pending, so that checkForHang can see it.
	call.onPart = nil
	return bridgeMessage{Error: "no answer in time", Class: errorClassTimeout}, nil
}

// secondsSinceBoot converts t to seconds on the system clock CLOCK_BOOTTIME, which bridge.py uses for expiry times.
func secondsSinceBoot(t time.Time) (float64, error) {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		return 0, fmt.Errorf("read clock: %w", err)
	}
	return (time.Duration(now.Nano()) + time.Until(t)).Seconds(), nil
}

// enqueue assigns an ID to call, encodes the request and queues it for writing. It fails if the queue is full.
func (p *bridgeProcess) enqueue(call *bridgeCall, fields map[string]any) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.exited:
		return fmt.Errorf("%w: %w", ErrUnreachable, p.exitErr)
	default:
	}

	p.lastID++
	call.id = p.lastID
	fields["id"] = p.lastID
	line, err := json.Marshal(fields)
	if err != nil {
		return fmt.Errorf("encode request: %w", err)
	}
	line = append(line, '\n')
	call.line = line

	select {
	case p.queue <- call:
		p.pending[call.id] = call
		return nil
	default:
		return fmt.Errorf("%w: %d requests are waiting for the bridge", ErrUnreachable, maxQueuedRequests)
	}
}

// writeRequests writes queued requests to stdin until the process exits. It skips requests whose callers have given up.
func (p *bridgeProcess) writeRequests(stdin io.WriteCloser) {
	defer stdin.Close()
	for {
		select {
		case <-p.exited:
			return
		case call := <-p.queue:
			p.mu.Lock()
			_, isPending := p.pending[call.id]
			if isPending {
				call.writtenAt = time.Now()
			}
			p.mu.Unlock()
			if !isPending {
				continue
			}
			if _, err := stdin.Write(call.line); err != nil {
				return // stdout closes too, which ends runProcess
			}
		}
	}
}

// readResponses reads and handles the messages from bridge.py until stdout closes. It calls onReady at the first
// "hello" event, with which bridge.py announces that it is ready.
func (p *bridgeProcess) readResponses(stdout io.Reader, onReady func()) {
	lines := bufio.NewScanner(stdout)
	lines.Buffer(make([]byte, 64<<10), maxBridgeLineBytes)
	gotHello := false
	for lines.Scan() {
		var line bridgeMessage
		if err := json.Unmarshal(bytes.TrimSpace(lines.Bytes()), &line); err != nil {
			p.bridge.saltLog.logLine(p.bridge.opts.Name, "unexpected output from the bridge: "+lines.Text())
			continue
		}
		line.Error = plain.Truncate(line.Error, maxLogLineBytes) // the text is copied into errors and logs

		switch {
		case line.Event == "fatal":
			p.kill(errors.New(line.Error))
		case line.Event == "hello" && line.Protocol != bridgeProtocol:
			p.kill(fmt.Errorf("the bridge speaks protocol %d, this node %d", line.Protocol, bridgeProtocol))
		case line.Event == "hello" && !gotHello:
			gotHello = true
			p.bridge.opts.Logger.Info("bridge to salt is ready",
				"master", p.bridge.opts.Name, "salt", line.Salt, "python", p.python)
			onReady()
		default:
			p.handleMessage(&line)
		}
	}
	if err := lines.Err(); err != nil && !errors.Is(err, os.ErrClosed) {
		p.kill(fmt.Errorf("read from bridge: %w", err))
	}
}

// handleMessage handles one message from bridge.py. It stores the content of an event, or passes a response to the call
// that waits for it.
func (p *bridgeProcess) handleMessage(line *bridgeMessage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastLineAt = time.Now()

	switch line.Event {
	case "return": // a minion's result of a job
		p.bridge.returns.addReturn(line.JID, line.rawMinionReturn)
		return
	case "bus": // the connection to the master's event bus came up or went down
		p.busUp = line.Up
		close(p.busChanged)
		p.busChanged = make(chan struct{})
		return
	}

	call := p.pending[line.ID]
	if call == nil {
		return // the call is no longer pending
	}
	if line.Part != nil {
		if call.onPart != nil {
			_ = call.onPart(line.Part)
		}
		return
	}
	call.response = *line
	delete(p.pending, line.ID)
	close(call.done)
}

// waitForEventBus waits until bridge.py is connected to the master's event bus.
func (p *bridgeProcess) waitForEventBus(ctx context.Context) error {
	for {
		p.mu.Lock()
		up, changed := p.busUp, p.busChanged
		p.mu.Unlock()
		if up {
			return nil
		}
		select {
		case <-changed:
		case <-p.exited:
			return fmt.Errorf("%w: the bridge ended", ErrUnreachable)
		case <-ctx.Done():
			return fmt.Errorf("%w: the master's event bus is silent", ErrUnreachable)
		}
	}
}
