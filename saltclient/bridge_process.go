package saltclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// This file manages one bridge.py process, the Python helper through which the node uses the Salt master on this host.
// It starts the process, kills it if it hangs, and fails the pending calls when it exits. The process announces that it
// has loaded Salt with a "hello" event. The requests and responses are handled in bridge_call.go.

const (
	// maxBridgeLineBytes limits the length of a line of output from bridge.py. The script truncates long job results
	// itself.
	maxBridgeLineBytes = 128 << 20
	// maxQueuedRequests is how many requests may wait to be written to bridge.py. The pipe to the process buffers a few
	// hundred more.
	maxQueuedRequests = 1024
	// bridgeExitTimeout is how long bridge.py may take to exit after its stdin is closed. After that, it is killed.
	bridgeExitTimeout = 2 * time.Second
	// hangChecksPerTimeout is how many times checkForHang runs within the period bridgeTimeouts.hung.
	hangChecksPerTimeout = 5
)

// bridgeProcess is one running instance of bridge.py. Dedicated goroutines write the requests and read the responses,
// so callers don't block on a process that has stopped reading or responding.
type bridgeProcess struct {
	bridge *Bridge
	python string // path of the interpreter
	cmd    *exec.Cmd
	queue  chan *bridgeCall // calls whose requests are waiting to be written
	exited chan struct{}    // closed when the process has exited

	mu         sync.Mutex             // guards the fields below
	lastID     uint64                 // ID of the newest call
	pending    map[uint64]*bridgeCall // calls without a response, by ID
	lastLineAt time.Time              // when the last line was received
	busUp      bool                   // the master's event bus is connected
	// busChanged is closed and replaced whenever busUp is set.
	busChanged chan struct{}
	exitErr    error // why the process exited or was killed
}

func newBridgeProcess(bridge *Bridge, python string) *bridgeProcess {
	return &bridgeProcess{
		bridge:     bridge,
		python:     python,
		queue:      make(chan *bridgeCall, maxQueuedRequests),
		exited:     make(chan struct{}),
		pending:    make(map[uint64]*bridgeCall),
		busChanged: make(chan struct{}),
	}
}

// runProcess starts the process and blocks until it has exited. It stops the process when ctx is done, and kills it if
// it hangs.
//
// It calls onReady once the process accepts requests, and onExit after the process has exited. Neither is called if the
// process never becomes ready.
func (p *bridgeProcess) runProcess(ctx context.Context, onReady, onExit func()) (wasReady bool, err error) {
	// Pdeathsig kills the process when the thread that started it exits, so keep this goroutine on that thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	stdin, stdout, stderr, err := p.start()
	if err != nil {
		return false, err
	}

	hello := make(chan struct{})
	onHello := func() {
		wasReady = true // safe to read once stdoutDone is closed
		close(hello)
		onReady()
	}

	lastStderrLine := make(chan string, 1)
	stdoutDone := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { lastStderrLine <- p.bridge.saltLog.forwardLines(stderr, p.bridge.opts.Name) })
	wg.Go(func() { p.writeRequests(stdin) })
	wg.Go(func() { p.supervise(ctx, stdin, hello) })
	wg.Go(func() {
		defer close(stdoutDone)
		p.readResponses(stdout, onHello)
	})

	// Wait for the process to end. Its output must be read to the end before cmd.Wait closes the pipes.
	<-stdoutDone
	// A process that has closed its stdout is useless. Give no reason, so that waitErr can explain the exit.
	p.kill(nil)
	lastLine := <-lastStderrLine
	waitErr := cmp.Or(p.cmd.Wait(), errors.New("exit status 0"))
	if lastLine != "" {
		waitErr = fmt.Errorf("%w, after it printed: %s", waitErr, lastLine)
	}
	if wasReady {
		onExit()
	}
	p.markExited(waitErr)
	wg.Wait()
	return wasReady, p.exitErr
}

// start starts the Python process. It passes the script through a pipe, so that the script needs no file and does not
// appear on the command line.
func (p *bridgeProcess) start() (stdin io.WriteCloser, stdout, stderr io.Reader, err error) {
	scriptReader, scriptWriter, err := os.Pipe()
	if err != nil {
		return nil, nil, nil, err
	}
	defer scriptReader.Close()

	// Python reads the script from file descriptor 3, which is the first of ExtraFiles.
	p.cmd = exec.Command(p.python, "/dev/fd/3", p.bridge.opts.ConfigDir)
	p.cmd.Env = bridgeEnvironment(os.Environ())
	p.cmd.Dir = "/"
	p.cmd.ExtraFiles = []*os.File{scriptReader}
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	inPipe, stdinErr := p.cmd.StdinPipe()
	outPipe, stdoutErr := p.cmd.StdoutPipe()
	errPipe, stderrErr := p.cmd.StderrPipe()
	if err := cmp.Or(stdinErr, stdoutErr, stderrErr); err != nil {
		scriptWriter.Close()
		return nil, nil, nil, err
	}
	if err := p.cmd.Start(); err != nil {
		scriptWriter.Close()
		return nil, nil, nil, fmt.Errorf("start bridge to salt with %s: %w", p.python, err)
	}

	// The script fits into the pipe's buffer, so this write does not block.
	_, err = io.WriteString(scriptWriter, p.bridge.opts.script)
	scriptWriter.Close()
	if err != nil {
		p.kill(fmt.Errorf("send the script to the bridge: %w", err))
	}
	return inPipe, outPipe, errPipe, nil
}

// bridgeEnvironment returns the environment for Salt's Python: the node's environment with a UTF-8 locale, and without
// the variables that Salt must not see.
func bridgeEnvironment(nodeEnv []string) []string {
	env := slices.DeleteFunc(slices.Clone(nodeEnv), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		isNodeSetting := name == "NOTIFY_SOCKET" ||
			strings.HasPrefix(name, "SALTPETER_") || strings.HasPrefix(name, "SPCTL_")
		isLocale := name == "LANG" || strings.HasPrefix(name, "LC_")
		// With the SUDO_ variables, Salt would check the permissions of the user who ran sudo.
		isFromSudo := strings.HasPrefix(name, "SUDO_")
		return isNodeSetting || isLocale || isFromSudo || name == "PYTHONSTARTUP"
	})
	return append(env, "LANG=C.UTF-8", "PYTHONUNBUFFERED=1", "PYTHONWARNINGS=ignore")
}

// supervise stops the process when ctx is done. It kills the process if it hangs, or if it does not start in time. The
// hello channel must be closed once the process has started.
func (p *bridgeProcess) supervise(ctx context.Context, stdin io.Closer, hello chan struct{}) {
	startTimer := time.NewTimer(p.bridge.opts.timeouts.start)
	defer startTimer.Stop()
	ticker := time.NewTicker(p.bridge.opts.timeouts.hung / hangChecksPerTimeout)
	defer ticker.Stop()

	// A closed channel is always ready, so the loop sets hello and done to nil after handling them.
	done := ctx.Done()
	var exitTimeout <-chan time.Time
	for {
		select {
		case <-p.exited:
			return
		case <-hello:
			startTimer.Stop()
			hello = nil
		case <-startTimer.C:
			p.kill(fmt.Errorf("salt did not load within %s", p.bridge.opts.timeouts.start))
		case <-done:
			done = nil

			// bridge.py exits when its stdin is closed.
			_ = stdin.Close()
			exitTimeout = time.After(bridgeExitTimeout)
		case <-exitTimeout:
			p.kill(ctx.Err())
		case <-ticker.C:
			if err := p.checkForHang(time.Now()); err != nil {
				p.kill(err)
			}
		}
	}
}

// checkForHang returns an error if bridge.py seems to hang. The sign of a hang is a call that is still unanswered long
// after its deadline. The first check only marks such a call as overdue, and the next one returns the error.
func (p *bridgeProcess) checkForHang(now time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	timeouts := p.bridge.opts.timeouts
	for _, call := range p.pending {
		pastDeadline := now.Sub(call.deadline)
		if call.writtenAt.IsZero() || pastDeadline < timeouts.hung {
			continue
		}

		// A process that still sends other messages gets the longer limit, timeouts.stuck.
		silent := p.lastLineAt.Before(call.writtenAt)
		if !silent && pastDeadline < timeouts.stuck {
			continue
		}

		// One check is not enough. This node may just have woken from a suspension, with the response still unread in
		// the pipe.
		if call.overdue {
			return fmt.Errorf("stuck: no answer %s after a call's deadline", pastDeadline.Round(time.Millisecond))
		}
		call.overdue = true
	}
	return nil
}

// kill kills bridge.py and its child processes immediately. It records reason as the cause of the exit, unless a cause
// is already recorded.
func (p *bridgeProcess) kill(reason error) {
	p.mu.Lock()
	p.exitErr = cmp.Or(p.exitErr, reason)
	p.mu.Unlock()
	_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) // a negative PID selects the whole process group
}

// markExited fails all pending calls and closes the p.exited channel. Call it only after the process has exited.
func (p *bridgeProcess) markExited(reason error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.exitErr = cmp.Or(p.exitErr, reason)
	for id, call := range p.pending {
		call.response = bridgeMessage{Error: "the bridge ended: " + p.exitErr.Error(), Class: errorClassExited}
		if call.writtenAt.IsZero() {
			call.response.Class = "unreachable" // the request was never sent, so it had no effect
		}
		delete(p.pending, id)
		close(call.done)
	}
	close(p.exited)
}
