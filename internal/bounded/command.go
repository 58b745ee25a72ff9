package bounded

import (
	"errors"
	"os/exec"
	"time"
)

const (
	// maxMessages is how much a Tail keeps, in bytes.
	maxMessages = 4 << 10
	// pipeDelay is how long a child's own children may keep its output open after it has ended or was killed.
	pipeDelay = 5 * time.Second
)

// Output runs cmd and returns its standard output. If that exceeds limit bytes, it kills cmd and returns ErrTooLarge.
func Output(cmd *exec.Cmd, limit int) ([]byte, error) {
	stdout := &buffer{cmd: cmd, limit: limit}
	cmd.Stdout, cmd.WaitDelay = stdout, pipeDelay
	err := cmd.Run()
	if stdout.exceeded {
		return nil, tooLarge(int64(limit))
	}
	return stdout.data, err
}

// CombinedOutput runs cmd and returns the last 4 KiB of its standard output and error, for use in messages.
func CombinedOutput(cmd *exec.Cmd) ([]byte, error) {
	var out Tail
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, pipeDelay
	err := cmd.Run()
	if errors.Is(err, exec.ErrWaitDelay) { // cmd itself succeeded
		err = nil
	}
	return out.data, err
}

// buffer collects at most limit bytes, and kills cmd if it writes more.
type buffer struct {
	cmd      *exec.Cmd
	limit    int
	data     []byte
	exceeded bool
}

func (b *buffer) Write(p []byte) (int, error) {
	if len(b.data)+len(p) > b.limit {
		b.exceeded = true
		_ = b.cmd.Process.Kill() // it may have ended already
		return 0, ErrTooLarge
	}
	b.data = append(b.data, p...)
	return len(p), nil
}

// Tail is a writer that keeps the last 4 KiB, where a program that fails usually gives the reason.
type Tail struct{ data []byte }

// Write implements io.Writer. It never fails.
func (t *Tail) Write(p []byte) (int, error) {
	t.data = append(t.data, p...)
	t.data = t.data[max(len(t.data)-maxMessages, 0):]
	return len(p), nil
}

// String returns what was kept.
func (t *Tail) String() string { return string(t.data) }
