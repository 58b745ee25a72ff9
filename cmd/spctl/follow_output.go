package main

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/syscollective/saltpeter/api"
)

// maxLiveStreams is how many running machines can stream their output at the same time.
const maxLiveStreams = 64

// maxEndedStreams is how many extra output streams are reserved for machines whose command has ended.
const maxEndedStreams = 8

// maxPrefixWidth is the most columns that a machine's name may take up in front of a line of output.
const maxPrefixWidth = 24

// outputStream tracks the goroutine that reads one machine's output.
type outputStream struct {
	cancel context.CancelFunc
	done   chan struct{}
	ended  chan struct{} // closed when the machine has a final result
}

func (s *outputStream) markEnded() {
	if s.isRunning() {
		close(s.ended)
	}
}

func (s *outputStream) isRunning() bool {
	select {
	case <-s.ended:
		return false
	default:
		return true
	}
}

// startStream starts a goroutine that prints a machine's output until the machine has a final result. If the result is
// already final, it prints only the stored output. The result "lost" counts as final, even if the machine has
// reconnected.
func (f *runFollower) startStream(ctx context.Context, m *api.Machine, w *lineWriter) {
	ctx, cancel := context.WithCancel(ctx)
	stream := &outputStream{cancel: cancel, done: make(chan struct{}), ended: make(chan struct{})}
	f.streams[m.Machine] = stream
	if m.Final() {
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
		<-semaphore
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the stream was canceled on purpose
		}
		return err
	})
}

// acquireStreamSlot waits until the concurrency limit allows another output stream. It returns the semaphore that the
// caller must release, or nil if ctx ends first. Machines that have ended use a separate semaphore, so that they do not
// wait for running machines.
func (f *runFollower) acquireStreamSlot(ctx context.Context, stream *outputStream) chan struct{} {
	select {
	case f.liveSlots <- struct{}{}:
		return f.liveSlots
	case <-stream.ended:
	case <-ctx.Done():
		return nil
	}
	select {
	case f.endedSlots <- struct{}{}:
		return f.endedSlots
	case <-ctx.Done():
		return nil
	}
}

// printOutput writes a machine's output to w. With JSON or YAML output, it prints the API's chunks instead.
func (f *runFollower) printOutput(ctx context.Context, machine string, follow bool, w *lineWriter) error {
	if f.c.wantsJSONOrYAML() {
		return f.cl.Pieces(ctx, f.runID, machine, follow, func(chunk json.RawMessage) error {
			f.outMu.Lock()
			defer f.outMu.Unlock()
			return f.c.printRaw(chunk)
		})
	}
	from := int64(0)
	if f.tail >= 0 {
		var err error
		if from, err = f.cl.TailOffset(ctx, f.runID, machine, f.tail); err != nil {
			return err
		}
	}

	var err error
	if f.raw {
		err = f.cl.Output(ctx, f.runID, machine, from, follow, w)
	} else {
		err = f.cl.PiecesFrom(ctx, f.runID, machine, from, follow, func(chunk json.RawMessage) error {
			return w.writeChunk(chunk, follow)
		})
	}
	flushErr := w.flush()

	if f.showStates && w.midLine {
		// Standard output stays unchanged, but both streams often go to the same place.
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
		w.prefix = f.c.colorize(faint, padMachineName(machine, width)+" │ ")
	}
	return w
}

// padMachineName truncates a name to maxPrefixWidth columns and pads it to the given width.
func padMachineName(name string, width int) string {
	name = text.Trim(printable(name), maxPrefixWidth)
	return text.Pad(name, width, ' ')
}
