package rig

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
)

// handler serves one kind of request from the parent process.
type handler func(arg json.RawMessage) (any, error)

// role is the behavior of a child process. The setUp method starts the role from its spec, handlers returns the
// handlers for later requests, and tearDown releases everything.
type role interface {
	setUp(spec json.RawMessage, emit emitFunc) (ready any, err error)
	handlers() map[string]handler
	tearDown() error
}

// emitFunc sends an event to the parent process, independently of any request.
type emitFunc func(event string, body any)

// roles returns the available roles by name.
func roles() map[string]role {
	return map[string]role{
		"node":         new(nodeRole),
		"fleet":        new(fleetRole),
		"bare-standby": new(bareStandbyRole),
		"bare-http":    new(bareHTTPRole),
		"receiver":     new(receiverRole),
	}
}

// RunRole runs the named role in this process. It reads requests from in and writes responses to out, until in ends.
func RunRole(name string, in io.Reader, out io.Writer) error {
	r, ok := roles()[name]
	if !ok {
		return fmt.Errorf("unknown role %q", name)
	}
	var outMu sync.Mutex
	send := func(resp response, body any) {
		b, err := json.Marshal(body)
		if err != nil {
			resp.Err = err.Error()
		}
		resp.Body = b
		line, err := json.Marshal(resp)
		if err != nil {
			return // unreachable: the response holds only strings and valid JSON
		}
		outMu.Lock()
		defer outMu.Unlock()
		_, _ = out.Write(append(line, '\n')) // if the parent has exited, the input ends too
	}
	handlers := r.handlers()
	handlers["begin"] = func(spec json.RawMessage) (any, error) {
		return r.setUp(spec, func(event string, body any) { send(response{Event: event}, body) })
	}
	lines := bufio.NewReaderSize(in, 1<<20)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return errors.Join(err, r.tearDown())
		}
		body, err := dispatch(handlers, line)
		if err != nil {
			send(response{Err: err.Error()}, nil)
		} else {
			send(response{}, body)
		}
	}
}

func dispatch(handlers map[string]handler, line []byte) (any, error) {
	var req request
	if err := json.Unmarshal(line, &req); err != nil {
		return nil, fmt.Errorf("read request: %w", err)
	}
	handle, ok := handlers[req.Op]
	if !ok {
		return nil, fmt.Errorf("unknown request %q", req.Op)
	}
	return handle(req.Arg)
}

// withArg returns a handler that decodes the request's JSON argument and passes it to f.
func withArg[Arg any](f func(Arg) (any, error)) handler {
	return func(raw json.RawMessage) (any, error) {
		var arg Arg
		if err := json.Unmarshal(raw, &arg); err != nil {
			return nil, fmt.Errorf("read argument: %w", err)
		}
		return f(arg)
	}
}
