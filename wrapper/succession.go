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

// readyFile is the descriptor by which a wrapper that waits tells the one before it that it does.
const readyFile = 3

const (
	detachLimit = 30 * time.Second // for the program to check its arguments and detach
	readyLimit  = time.Minute      // until it waits
)

// program is the wrapper's own program as a Succession.
type program struct {
	path  string   // where it lies
	args  []string // with which it waits
	began fs.FileInfo
	ready *os.File // nil once it was used, or if nobody waits for it
}

func newProgram(path string, args []string, ready int) *program {
	p := &program{path: path, args: args}
	p.began, _ = os.Stat(path) // nil: it is gone already
	if ready == readyFile {
		syscall.CloseOnExec(readyFile)
		p.ready = os.NewFile(readyFile, "ready")
	}
	return p
}

// Replaced implements Succession.
func (p *program) Replaced() bool {
	now, err := os.Stat(p.path)
	return err != nil || p.began == nil || !os.SameFile(now, p.began)
}

// Ready implements Succession.
func (p *program) Ready() {
	if p.ready == nil {
		return
	}
	_, _ = p.ready.Write([]byte{1}) // who is gone needs not know
	p.ready.Close()
	p.ready = nil
}

// Start implements Succession.
func (p *program) Start(ctx context.Context) error {
	ready, tell, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("start %s: %w", p.path, err)
	}
	defer ready.Close()
	err = p.detach(ctx, tell)
	tell.Close()
	if err != nil {
		return err
	}
	if err := ready.SetReadDeadline(time.Now().Add(readyLimit)); err != nil {
		return fmt.Errorf("wait for %s: %w", p.path, err)
	}
	defer context.AfterFunc(ctx, func() { ready.Close() })()
	if _, err := io.ReadFull(ready, make([]byte, 1)); err != nil {
		return fmt.Errorf("wait for %s: %w", p.path, err)
	}
	return nil
}

func (p *program) detach(ctx context.Context, tell *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, detachLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.path, slices.Concat([]string{modeWait}, p.args, []string{"--ready", strconv.Itoa(readyFile)})...)
	cmd.Dir, cmd.ExtraFiles = "/", []*os.File{tell}
	out, err := bounded.CombinedOutput(cmd)
	_, ended := errors.AsType[*exec.ExitError](err)
	switch {
	case err == nil:
		return nil
	case ctx.Err() == nil && (ended || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)):
		return fmt.Errorf("%w: %s: %w %s", ErrNoSuccessor, p.path, err, bytes.TrimSpace(out))
	}
	return fmt.Errorf("start %s: %w", p.path, err)
}
