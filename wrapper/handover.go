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

	"github.com/syscollective/saltpeter/internal/bounded"
)

// handoverReadyFD is the file descriptor on which a new standby wrapper notifies its predecessor that it is ready.
const handoverReadyFD = 3

const (
	detachTimeout = 30 * time.Second // for the successor to validate its arguments and detach
	readyTimeout  = time.Minute      // for the successor to be ready for launches
)

// Handover lets a standby wrapper start a new wrapper process (its successor), which takes over the machine's future
// launches.
type Handover interface {
	// Replaced reports whether the binary on disk differs from the one that is running.
	Replaced() bool
	// Start starts a successor from the binary on disk, and returns when the successor is ready for launches. It
	// returns ErrNoSuccessor if that binary can't run as a standby wrapper.
	Start(ctx context.Context) error
	// Ready notifies this wrapper's predecessor, if any, that this wrapper is ready for launches.
	Ready()
}

// ErrNoSuccessor reports that the binary now on disk can't run as a standby wrapper. The current wrapper then stops
// accepting launches, and the cluster starts another wrapper when it needs one.
var ErrNoSuccessor = errors.New("no successor can take over as the standby wrapper")

// standbyProcessHandover implements Handover by starting the sp_wrapper binary that is currently on disk.
type standbyProcessHandover struct {
	path         string   // of the binary
	args         []string // arguments for `sp_wrapper wait`
	originalFile fs.FileInfo
	readyPipe    *os.File // nil after Ready, or if there is no predecessor
}

func newStandbyProcessHandover(path string, args []string, readyFD int) *standbyProcessHandover {
	h := &standbyProcessHandover{path: path, args: args}
	h.originalFile, _ = os.Stat(path) // nil if the binary is already gone
	if readyFD == handoverReadyFD {
		syscall.CloseOnExec(handoverReadyFD)
		h.readyPipe = os.NewFile(handoverReadyFD, "ready")
	}
	return h
}

// Replaced implements Handover.
func (h *standbyProcessHandover) Replaced() bool {
	current, err := os.Stat(h.path)
	return err != nil || h.originalFile == nil || !os.SameFile(current, h.originalFile)
}

// Ready implements Handover.
func (h *standbyProcessHandover) Ready() {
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

// launchSuccessor starts the standby wrapper that is to replace this one. It runs `sp_wrapper wait`, which exits once
// the new wrapper has detached. The error wraps ErrNoSuccessor if the binary is missing, is not executable, or fails.
func (h *standbyProcessHandover) launchSuccessor(ctx context.Context, readyWriter *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, detachTimeout)
	defer cancel()
	args := slices.Concat([]string{modeWait}, h.args, []string{"--ready", strconv.Itoa(handoverReadyFD)})
	cmd := exec.CommandContext(ctx, h.path, args...)
	cmd.Dir = "/"
	cmd.ExtraFiles = []*os.File{readyWriter}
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
