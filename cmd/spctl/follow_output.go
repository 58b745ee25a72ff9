package main

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
)

// Each machine's output is read by a goroutine of its own, called a stream. A run can have thousands of machines, so a
// stream needs a slot in a semaphore before it reads. Running machines may hold their slots for hours. Machines that
// end while waiting for a slot therefore get a second semaphore, and their output appears promptly.

// maxLiveStreams is how many running machines can stream their output at the same time.
const maxLiveStreams = 64

// maxEndedStreams is the number of extra output streams for machines that have finished. It is separate from
// maxLiveStreams, so that finished machines don't have to wait for running ones.
const maxEndedStreams = 8

// maxPrefixWidth is the width above which a machine's name may be shortened in front of a line of output.
const maxPrefixWidth = 24

// outputStream tracks the goroutine that reads one machine's output.
type outputStream struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when the goroutine returns
	ended  chan struct{} // closed when the machine has a final result
}

// markEnded records that the machine has a final result. It may be called more than once.
func (s *outputStream) markEnded() {
	if s.isRunning() {
		close(s.ended)
	}
}

// isRunning reports whether the machine has no final result yet.
func (s *outputStream) isRunning() bool {
	select {
	case <-s.ended:
		return false
	default:
		return true
	}
}

// startStream starts a goroutine that prints a machine's output to w until the machine has a final result.
func (f *runFollower) startStream(ctx context.Context, m *api.Machine, w *lineWriter) {
	ctx, cancel := context.WithCancel(ctx)
	stream := &outputStream{cancel: cancel, done: make(chan struct{}), ended: make(chan struct{})}
	f.streams[m.Machine] = stream
	if m.Final() {
		// Print only the stored output. That also applies to a lost machine that has since reconnected.
		stream.markEnded()
	}

	machine := m.Machine
	f.group.Go(func() error {
		defer close(stream.done)
		defer cancel()

		semaphore := f.acquireStreamSlot(ctx, stream)
		if semaphore == nil {
			return nil
		}
		err := f.printOutput(ctx, machine, stream.isRunning(), w)
		<-semaphore // release the slot

		if ctx.Err() != nil {
			return nil //nolint:nilerr // the stream was canceled on purpose
		}
		return err
	})
}

// acquireStreamSlot waits for a free slot in one of the semaphores that limit concurrent output streams. It returns
// that semaphore, or nil if ctx ends first. The caller must release the slot.
func (f *runFollower) acquireStreamSlot(ctx context.Context, stream *outputStream) chan struct{} {
	select {
	case f.liveSlots <- struct{}{}:
		return f.liveSlots
	case <-stream.ended:
	case <-ctx.Done():
		return nil
	}

	// The machine has ended, so it need not wait behind running machines.
	select {
	case f.endedSlots <- struct{}{}:
		return f.endedSlots
	case <-ctx.Done():
		return nil
	}
}

// printOutput writes a machine's output to w. If follow is true, it also waits for new output until the machine has a
// result. With -o json or -o yaml, it ignores w and prints the chunks of output as the API returns them.
func (f *runFollower) printOutput(ctx context.Context, machine string, follow bool, w *lineWriter) error {
	if f.c.wantsJSONOrYAML() {
		return f.cl.OutputPieces(ctx, f.runID, machine, follow, func(chunk json.RawMessage) error {
			f.outMu.Lock()
			defer f.outMu.Unlock()
			return f.c.printRaw(chunk)
		})
	}

	offset := int64(0)
	if f.tail >= 0 { // skip all but the last f.tail lines of the stored output
		var err error
		if offset, err = f.cl.TailOffset(ctx, f.runID, machine, f.tail); err != nil {
			return err
		}
	}

	var err error
	if f.raw { // copy the exact bytes, instead of decoding JSON chunks ("pieces")
		err = f.cl.Output(ctx, f.runID, machine, offset, follow, w)
	} else {
		err = f.cl.OutputPiecesFrom(ctx, f.runID, machine, offset, follow, func(chunk json.RawMessage) error {
			return w.writeChunk(chunk, follow)
		})
	}
	flushErr := w.flush()

	if f.showStates && w.midLine {
		// The output ended without a newline, and the machine's state may follow on the same terminal. End the line on
		// standard error, so that standard output stays exact.
		f.outMu.Lock()
		defer f.outMu.Unlock()
		f.c.stderr("\n")
	}
	return cmp.Or(err, flushErr)
}

// newWriter returns the writer for a machine's output. Unless omitPrefix is true, each line starts with the machine's
// name.
func (f *runFollower) newWriter(machine string, width int, omitPrefix bool) *lineWriter {
	w := &lineWriter{out: f.c.out, mu: &f.outMu, sanitize: f.c.stdoutTTY && !f.raw}
	if !omitPrefix {
		w.prefix = f.c.colorize(term.Faint, f.c.padMachineName(machine, width)+" │ ")
	}
	return w
}

// padMachineName fits a name to width, which is the result of machinePrefixWidth.
func (c *cli) padMachineName(name string, width int) string {
	name = term.Printable(name)
	if !c.stdoutTTY {
		name = text.Trim(name, maxPrefixWidth)
	} else if term.Width(name) > width {
		name, _, _ = strings.Cut(name, ".")
	}
	return text.Pad(name, width, ' ')
}
