package hosts

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Namespace is a network namespace that starts out empty. A holder process keeps it alive. The holder reads from a pipe
// until the pipe closes, so it exits when this program does.
type Namespace struct {
	holder      *exec.Cmd
	holderStdin io.Closer
}

// NewNamespace creates an empty network namespace. The caller must close it.
func NewNamespace() (*Namespace, error) {
	holder := exec.Command("cat")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	stdin, err := holder.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := holder.Start(); err != nil {
		return nil, fmt.Errorf("make a network namespace: %w", err)
	}
	return &Namespace{holder, stdin}, nil
}

// Pid returns the ID of the process that keeps the namespace alive.
func (n *Namespace) Pid() int { return n.holder.Process.Pid }

func (n *Namespace) path() string { return fmt.Sprintf("/proc/%d/ns/net", n.Pid()) }

// CommandPrefix returns a command prefix that runs a program in the namespace.
func (n *Namespace) CommandPrefix() []string { return []string{"nsenter", "--net=" + n.path(), "--"} }

// Run runs command lines in the namespace and stops at the first failure. Each line is split at whitespace, so
// arguments can't contain spaces.
func (n *Namespace) Run(lines ...string) error {
	for _, line := range lines {
		if err := Run(strings.Join(n.CommandPrefix(), " ") + " " + line); err != nil {
			return err
		}
	}
	return nil
}

// Do calls f on a thread that has entered the namespace. Sockets and devices that f opens belong to the namespace, even
// after Do returns.
func (n *Namespace) Do(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with this goroutine
		done <- n.enterAndCall(f)
	}()
	return <-done
}

func (n *Namespace) enterAndCall(f func() error) error {
	ns, err := os.Open(n.path())
	if err != nil {
		return err
	}
	defer ns.Close()
	if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter a network namespace: %w", err)
	}
	return f()
}

// Close stops the holder process. The namespace disappears when the last process in it exits.
func (n *Namespace) Close() {
	_ = n.holderStdin.Close()
	_ = n.holder.Wait() // the holder exits when its stdin closes
}

// Run runs command lines in the caller's own namespace and stops at the first failure. Each line is split at
// whitespace, so arguments can't contain spaces.
func Run(lines ...string) error {
	for _, line := range lines {
		args := strings.Fields(line)
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", line, err, strings.TrimSpace(string(out)))
		}
	}
	return nil
}
