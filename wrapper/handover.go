package wrapper

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/bounded"
)

// A standby wrapper is a long-lived process that waits for jobs. From time to time it hands that role over to a new
// process, for example after an upgrade. The old wrapper is called the predecessor, and the new one the successor. The
// successor inherits a pipe, and writes one byte to it when it is ready to take over.

// handoverReadyFD is the file descriptor of a pipe that a new standby wrapper inherits from the old one. The new
// wrapper writes to the pipe when it is ready to take over.
const handoverReadyFD = 3

const (
	// detachTimeout is how long a new standby wrapper may take to validate its arguments and move to the background.
	detachTimeout = 30 * time.Second
	// readyTimeout is how long to wait for a node to accept a newly started standby wrapper. The wait begins once the
	// wrapper process has moved to the background.
	readyTimeout = time.Minute
)

// Handover lets a standby wrapper start its successor, which takes over the machine's future jobs.
type Handover interface {
	// IsBinaryReplaced reports whether the binary on disk differs from the one that is running.
	IsBinaryReplaced() bool
	// Start starts a new standby wrapper from the binary on disk, and returns when that wrapper is ready. It returns
	// ErrNoSuccessor if the binary can't run as a standby wrapper.
	Start(ctx context.Context) error
	// NotifyReady announces that this wrapper can take over. It notifies the older wrapper that started this one, if
	// any.
	NotifyReady()
}

// ErrNoSuccessor means that the binary on disk can't replace the running standby wrapper. The running wrapper stops
// accepting work anyway, and the cluster starts a new wrapper when it needs one.
var ErrNoSuccessor = errors.New("no successor can take over as the standby wrapper")

// standbyProcessHandover implements Handover by starting the sp_wrapper binary that is currently on disk.
type standbyProcessHandover struct {
	path         string      // the path of the binary
	args         []string    // arguments for `sp_wrapper wait`
	originalFile fs.FileInfo // the file that was at path when this wrapper started
	readyPipe    *os.File    // the pipe to the predecessor; nil after NotifyReady, or if there is no predecessor
}

func newStandbyProcessHandover(path string, args []string, readyFD int) *standbyProcessHandover {
	h := &standbyProcessHandover{path: path, args: args}
	h.originalFile, _ = os.Stat(path) // nil if the binary is already gone
	if readyFD == handoverReadyFD {   // readyFD is the --ready flag, which a predecessor passes
		syscall.CloseOnExec(handoverReadyFD)
		h.readyPipe = os.NewFile(handoverReadyFD, "ready")
	}
	return h
}

// IsBinaryReplaced implements Handover.
func (h *standbyProcessHandover) IsBinaryReplaced() bool {
	current, err := os.Stat(h.path)
	return err != nil || h.originalFile == nil || !os.SameFile(current, h.originalFile)
}

// NotifyReady implements Handover.
func (h *standbyProcessHandover) NotifyReady() {
	if h.readyPipe == nil {
		return
	}
	_, _ = h.readyPipe.Write([]byte{1}) // the predecessor may have exited
	h.readyPipe.Close()
	h.readyPipe = nil
}

// Start implements Handover.
func (h *standbyProcessHandover) Start(ctx context.Context) error {
	readyReader, readyWriter, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("start %s: %w", h.path, err)
	}
	defer readyReader.Close()
	err = h.launchSuccessor(ctx, readyWriter)
	readyWriter.Close()
	if err != nil {
		return err
	}

	// Wait for the byte that the successor writes when it is ready.
	if err := readyReader.SetReadDeadline(time.Now().Add(readyTimeout)); err != nil {
		return fmt.Errorf("wait for %s: %w", h.path, err)
	}
	stopWatching := context.AfterFunc(ctx, func() { readyReader.Close() }) // closing the pipe interrupts the read
	defer stopWatching()
	if _, err := io.ReadFull(readyReader, make([]byte, 1)); err != nil {
		return fmt.Errorf("wait for %s: %w", h.path, err)
	}
	return nil
}

// launchSuccessor starts a new standby wrapper to replace this one. It returns once the new wrapper is running in the
// background. The error wraps ErrNoSuccessor if the binary is missing, is not executable, or fails.
func (h *standbyProcessHandover) launchSuccessor(ctx context.Context, readyWriter *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, detachTimeout)
	defer cancel()
	args := slices.Concat([]string{modeWait}, h.args, []string{"--ready", strconv.Itoa(handoverReadyFD)})
	cmd := exec.CommandContext(ctx, h.path, args...)
	cmd.Dir = "/"
	cmd.ExtraFiles = []*os.File{readyWriter} // becomes handoverReadyFD
	out, err := bounded.CombinedOutput(cmd)
	if err == nil {
		return nil
	}

	_, exited := errors.AsType[*exec.ExitError](err)
	unusable := exited || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
	if ctx.Err() == nil && unusable {
		return fmt.Errorf("%w: %s: %w %s", ErrNoSuccessor, h.path, err, bytes.TrimSpace(out))
	}
	return fmt.Errorf("start %s: %w", h.path, err)
}
