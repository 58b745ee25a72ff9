package bounded

import (
	"errors"
	"os/exec"
	"time"
)

const (
	// maxTailBytes is how many bytes a TailBuffer keeps from the end of its input.
	maxTailBytes = 4 << 10
	// pipeCloseTimeout limits the wait for a command's output pipes to close after the command exits or is killed.
	// Child processes can keep the pipes open.
	pipeCloseTimeout = 5 * time.Second
)

// Output runs cmd and returns its standard output. If that exceeds limit bytes, it kills cmd and returns ErrTooLarge.
func Output(cmd *exec.Cmd, limit int) ([]byte, error) {
	stdout := &limitedBuffer{cmd: cmd, limit: limit}
	cmd.Stdout = stdout
	cmd.WaitDelay = pipeCloseTimeout
	err := cmd.Run()
	if stdout.exceeded {
		return nil, tooLargeError(int64(limit))
	}
	return stdout.data, err
}

// CombinedOutput runs cmd and returns the last 4 KiB of its standard output and error, for use in messages.
func CombinedOutput(cmd *exec.Cmd) ([]byte, error) {
	var out TailBuffer
	cmd.Stdout = &out
	cmd.Stderr = &out
	cmd.WaitDelay = pipeCloseTimeout
	err := cmd.Run()
	if errors.Is(err, exec.ErrWaitDelay) { // cmd succeeded, but one of its child processes kept the pipes open
		err = nil
	}
	return out.data, err
}

// limitedBuffer collects at most limit bytes, and kills cmd if it writes more.
type limitedBuffer struct {
	cmd      *exec.Cmd
	limit    int
	data     []byte
	exceeded bool
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if len(b.data)+len(p) > b.limit {
		b.exceeded = true
		_ = b.cmd.Process.Kill() // the process may have exited already
		return 0, ErrTooLarge
	}
	b.data = append(b.data, p...)
	return len(p), nil
}

// TailBuffer is a writer that keeps the last 4 KiB, which is where a failing program usually prints the reason.
type TailBuffer struct{ data []byte }

// Write implements io.Writer. It never fails.
func (t *TailBuffer) Write(p []byte) (int, error) {
	t.data = append(t.data, p...)
	if excess := len(t.data) - maxTailBytes; excess > 0 {
		t.data = t.data[excess:]
	}
	return len(p), nil
}

// String returns the last 4 KiB that were written.
func (t *TailBuffer) String() string { return string(t.data) }
