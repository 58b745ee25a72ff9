package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// Node is one saltpeter process with its settings. It can be started and stopped repeatedly.
type Node struct {
	Cluster      *Cluster
	Name         string
	Addr         string       // a loopback address, unless the test sets another before Start
	Env          []string     // added to the cluster's environment
	Args         []string     // added to the arguments that every node gets
	Dir          string       // holds the data directory and the job logs
	HasOwnConfig bool         // use a private configuration directory instead of the shared one
	Bin          string       // if set, replaces the cluster's saltpeter binary
	client       *http.Client // connects to the node's Unix socket

	Proc          *exec.Cmd
	Exited        chan struct{} // closed when Proc has exited
	ParentCommand []string      // a command that runs the node as its child, such as strace
	ExecPrefix    []string      // a command that replaces itself with the node, such as nsenter
}

func newNode(c *Cluster, i int) *Node {
	n := &Node{Cluster: c, Name: fmt.Sprintf("n%d", i+1), Addr: fmt.Sprintf("%s.%d", c.Subnet, i+1)}
	n.Dir = filepath.Join(c.Dir, n.Name)
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", n.socketPath())
	}
	n.client = &http.Client{
		Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: await.Limit,
	}
	return n
}

func (n *Node) configDir() string {
	if n.HasOwnConfig {
		return filepath.Join(n.Cluster.Dir, n.Name+".config")
	}
	return n.Cluster.configDir()
}

func (n *Node) socketPath() string { return filepath.Join(n.Cluster.Dir, n.Name+".sock") }
func (n *Node) logPath() string    { return filepath.Join(n.Cluster.Dir, n.Name+".log") }

// Log returns what the node's processes have logged so far.
func (n *Node) Log() string {
	text, _ := os.ReadFile(n.logPath()) // a node that was never started has no log
	return string(text)
}

// Start starts the node's process. env is added to the environment of the cluster and the node.
func (n *Node) Start(env ...string) error {
	logFile, err := os.OpenFile(n.logPath(), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer logFile.Close()
	args := slices.Concat(n.ParentCommand, n.ExecPrefix, []string{cmp.Or(n.Bin, n.Cluster.Bin.Node),
		"-c", n.configDir(), "-l", filepath.Join(n.Dir, "log"), "--data-dir", filepath.Join(n.Dir, "data"),
		"--local-state", filepath.Join(n.Cluster.Dir, "machines"), "--socket", n.socketPath(), "--bind", n.Addr,
		"--name", n.Name, "--key-file", filepath.Join(n.Cluster.Dir, "key")},
		vnet.PortFlags(n.Cluster.FirstPort), n.Args)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = slices.Concat(os.Environ(), n.Cluster.Env, n.Env, env)
	cmd.Stdout, cmd.Stderr = logFile, logFile
	// Linux shares processor time between sessions first, so a node in its own session doesn't stall on a busy host.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", n.Name, err)
	}
	exited := make(chan struct{})
	n.Proc, n.Exited = cmd, exited
	go func() {
		_ = cmd.Wait() // the exit status is in cmd.ProcessState
		close(exited)
	}()
	return nil
}

// Pid returns the process ID of the node. If the node runs under a ParentCommand such as strace, Pid returns the ID of
// that command's child, or 0 if there is no child.
func (n *Node) Pid() int {
	if len(n.ParentCommand) == 0 {
		return n.Proc.Process.Pid
	}
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", n.Proc.Process.Pid, n.Proc.Process.Pid))
	if err != nil {
		return 0
	}
	for field := range strings.FieldsSeq(string(children)) {
		if pid, err := strconv.Atoi(field); err == nil {
			return pid
		}
	}
	return 0
}

// Signal sends a signal to the node itself, not to the command in ParentCommand.
func (n *Node) Signal(sig syscall.Signal) error {
	if pid := n.Pid(); pid > 0 {
		return syscall.Kill(pid, sig)
	}
	return os.ErrProcessDone
}

// Alive reports whether the process has been started and has not exited.
func (n *Node) Alive() bool {
	if n.Proc == nil {
		return false
	}
	select {
	case <-n.Exited:
		return false
	default:
		return true
	}
}

// Stop sends sig to the node, resumes it in case it is paused, and waits for it to exit.
func (n *Node) Stop(sig syscall.Signal) error {
	if !n.Alive() {
		return nil
	}
	if err := n.Signal(sig); err != nil && !errors.Is(err, syscall.ESRCH) {
		return err
	}
	_ = n.Signal(syscall.SIGCONT)
	return n.WaitForExit()
}

// WaitForExit waits until the node's process has exited.
func (n *Node) WaitForExit() error {
	select {
	case <-n.Exited:
		return nil
	case <-time.After(await.Limit):
		return fmt.Errorf("%s did not exit within %s", n.Name, await.Limit)
	}
}
