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

const (
	// maxBridgeLineBytes limits the length of a line from the bridge. bridge.py truncates the strings in returns
	// itself.
	maxBridgeLineBytes = 128 << 20
	// maxQueuedRequests is how many requests may wait to be written to the bridge. The pipe buffers a few hundred more.
	maxQueuedRequests = 1024
	// bridgeExitTimeout is how long the bridge may take to exit after its stdin is closed, before it is killed.
	bridgeExitTimeout = 2 * time.Second
	// hangChecksPerTimeout is how many times the node checks for a hanging bridge.py within bridgeHungTimeout.
	hangChecksPerTimeout = 5
)

// bridgeProcess is one running instance of bridge.py. Dedicated goroutines write the requests and read the responses,
// so callers don't block on a process that has stopped reading or responding.
type bridgeProcess struct {
	bridge *Bridge
	python string
	cmd    *exec.Cmd
	queue  chan *bridgeCall
	exited chan struct{} // closed when the process has exited

	mu         sync.Mutex // guards the fields below
	lastID     uint64
	pending    map[uint64]*bridgeCall
	lastLineAt time.Time // when the last line was received
	busUp      bool      // the master's event bus is connected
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

// runProcess starts the process and blocks until it exits, whether by itself, because ctx is done or because it hung.
// The process accepts requests between the calls to onReady and onExit.
func (p *bridgeProcess) runProcess(ctx context.Context, onReady, onExit func()) (wasReady bool, err error) {
	// Pdeathsig kills the process when the thread that started it exits, so keep this goroutine on that thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	stdin, stdout, stderr, err := p.start()
	if err != nil {
		return false, err
	}
	hello := make(chan struct{})
	stderrDone := make(chan struct{})
	stdoutDone := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		defer close(stderrDone)
		p.bridge.saltLog.forwardLines(stderr, p.bridge.opts.Name)
	})
	wg.Go(func() { p.writeRequests(stdin) })
	wg.Go(func() { p.supervise(ctx, stdin, hello) })
	wg.Go(func() {
		defer close(stdoutDone)
		p.readResponses(stdout, func() {
			wasReady = true
			close(hello)
			onReady()
		})
	})
	<-stdoutDone
	p.kill(nil) // a process that has closed its stdout is useless
	<-stderrDone
	waitErr := p.cmd.Wait()
	if wasReady {
		onExit()
	}
	p.markExited(cmp.Or(waitErr, errors.New("ended")))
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
	p.cmd = exec.Command(p.python, "/dev/fd/3", p.bridge.opts.Config)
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

// bridgeEnvironment derives the environment for Salt's Python from the node's environment. It removes the node's own
// settings, and forces a UTF-8 locale. It also removes the SUDO_ variables, because Salt would otherwise check the
// permissions of the user who ran sudo.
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

// supervise stops the process when ctx is done, and kills it if it does not start in time or hangs.
func (p *bridgeProcess) supervise(ctx context.Context, stdin io.Closer, hello chan struct{}) {
	startTimer := time.NewTimer(p.bridge.opts.timeouts.start)
	defer startTimer.Stop()
	ticker := time.NewTicker(p.bridge.opts.timeouts.hung / hangChecksPerTimeout)
	defer ticker.Stop()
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
// after its deadline.
//
// The same call must be overdue in two checks. One is not enough: this node may just have woken from a suspension, with
// the response still unread in the pipe.
func (p *bridgeProcess) checkForHang(now time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	timeouts := p.bridge.opts.timeouts
	for _, call := range p.pending {
		pastDeadline := now.Sub(call.deadline)
		if call.writtenAt.IsZero() || pastDeadline < timeouts.hung {
			continue
		}
		silent := p.lastLineAt.Before(call.writtenAt)
		if !silent && pastDeadline < timeouts.stuck {
			continue
		}
		if call.overdue {
			return fmt.Errorf("stuck: no answer %s after a call's deadline", pastDeadline.Round(time.Millisecond))
		}
		call.overdue = true
	}
	return nil
}

// kill kills the process group immediately. Only the first reason is recorded.
func (p *bridgeProcess) kill(reason error) {
	p.mu.Lock()
	p.exitErr = cmp.Or(p.exitErr, reason)
	p.mu.Unlock()
	_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
}

// markExited fails all pending calls and closes p.exited. The process must have exited.
func (p *bridgeProcess) markExited(reason error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.exitErr = cmp.Or(p.exitErr, reason)
	for id, call := range p.pending {
		call.response = bridgeMessage{Error: "the bridge ended: " + p.exitErr.Error(), Class: errorClassExited}
		if call.writtenAt.IsZero() {
			call.response.Class = "unreachable"
		}
		delete(p.pending, id)
		close(call.done)
	}
	close(p.exited)
}
