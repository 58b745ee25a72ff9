package rig

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"
)

// stopTimeout limits how long a process may take to shut down gracefully.
const stopTimeout = 30 * time.Second

// request is a JSON line that the parent sends to a child process.
type request struct {
	Op  string          `json:"op"`
	Arg json.RawMessage `json:"arg,omitempty"`
}

// response is a JSON line that a child process sends to its parent: either the response to a request, or an event.
type response struct {
	Event string          `json:"event,omitempty"` // empty in the response to a request
	Err   string          `json:"err,omitempty"`
	Body  json.RawMessage `json:"body,omitempty"`
}

// Proc is a child process that runs in a role.
type Proc struct {
	cmd        *exec.Cmd
	stdin      io.WriteCloser
	responses  chan response
	exited     chan struct{} // closed when the process has exited
	exitStatus string        // valid once exited is closed

	mu sync.Mutex // allows one request at a time
}

// Start runs program, a build of bench, in the given role, and waits until the role has started. The role's first
// response is decoded into ready, unless ready is nil. If onEvent is not nil, a single goroutine calls it for each
// event that the process sends. The process writes its standard error to log, and is killed when ctx ends.
func Start(
	ctx context.Context, program, role string, spec, ready any, onEvent func(name string, body json.RawMessage),
	log *os.File,
) (*Proc, error) {
	cmd := exec.CommandContext(ctx, program, "role", role)
	cmd.Stderr = log
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", role, err)
	}
	p := &Proc{cmd: cmd, stdin: stdin, responses: make(chan response, 1), exited: make(chan struct{})}
	go p.readLoop(stdout, onEvent)
	if err := p.Call("begin", spec, ready); err != nil {
		return nil, errors.Join(fmt.Errorf("begin %s: %w", role, err), p.Kill())
	}
	return p, nil
}

// PID returns the process ID.
func (p *Proc) PID() int { return p.cmd.Process.Pid }

func (p *Proc) readLoop(stdout io.Reader, onEvent func(string, json.RawMessage)) {
	defer close(p.exited)
	defer close(p.responses)
	r := bufio.NewReaderSize(stdout, 1<<20)
	for {
		line, err := r.ReadBytes('\n')
		if err != nil {
			break
		}
		var resp response
		if json.Unmarshal(line, &resp) != nil {
			continue // stray output that is not part of the protocol
		}
		if resp.Event == "" {
			p.responses <- resp
		} else if onEvent != nil {
			onEvent(resp.Event, resp.Body)
		}
	}
	_ = p.cmd.Wait() // ProcessState describes the exit better than the error
	p.exitStatus = p.cmd.ProcessState.String()
}

// Call sends a request to the process and waits for the response. It decodes the response into result, unless result is
// nil.
func (p *Proc) Call(op string, arg, result any) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	body, err := json.Marshal(arg)
	if err != nil {
		return fmt.Errorf("encode %s: %w", op, err)
	}
	line, err := json.Marshal(request{Op: op, Arg: body})
	if err != nil {
		return fmt.Errorf("encode %s: %w", op, err)
	}
	if _, err := p.stdin.Write(append(line, '\n')); err != nil {
		return p.withExitStatus(op, err)
	}
	resp, ok := <-p.responses
	switch {
	case !ok:
		return p.withExitStatus(op, errExited)
	case resp.Err != "":
		return fmt.Errorf("%s: %s", op, resp.Err)
	case result == nil || len(resp.Body) == 0:
		return nil
	}
	return json.Unmarshal(resp.Body, result)
}

// withExitStatus wraps the error of a request that could not reach the process. It adds the exit status if the process
// exits within a second.
func (p *Proc) withExitStatus(op string, err error) error {
	select {
	case <-p.exited:
		return fmt.Errorf("ask %s: %w: %s", op, err, p.exitStatus)
	case <-time.After(time.Second):
		return fmt.Errorf("ask %s: %w", op, err)
	}
}

var (
	errExited = errors.New("the process has ended")
	errStuck  = errors.New("the process did not end by itself")
)

// Stop shuts the process down gracefully. If that takes too long, Stop kills the process and returns an error.
func (p *Proc) Stop() error {
	_ = p.stdin.Close() // the process exits when its input ends
	select {
	case <-p.exited:
		return nil
	case <-time.After(stopTimeout):
		return errors.Join(errStuck, p.Kill())
	}
}

// Kill terminates the process immediately, like a crash, and waits for it to exit.
func (p *Proc) Kill() error {
	_ = p.cmd.Process.Kill() // the process may have exited already
	_ = p.stdin.Close()
	for {
		select {
		case <-p.responses: // drain, so that readLoop does not block
		case <-p.exited:
			return nil
		}
	}
}
