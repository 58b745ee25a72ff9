package sinks

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file copies a command's stored output into a log record. The stored output can have "gaps", where bytes were
// omitted because of the job's output limit, or deleted later to free space. A placeholder line marks each gap.
//
// More output may arrive after an event. So the event records how many bytes had been stored (Stored) and omitted
// (LeftOutBytes) at its time, and the record shows only that much.

// Renderer formats the records of job log files, one record at a time. It is not safe for concurrent use.
type Renderer struct {
	outputs OutputStore
	filter  carriageReturnFilter

	// These fields describe the record that is being written.
	w        io.Writer
	ref      model.TargetRef // the target whose output is read
	ctxErr   func() error    // the Err method of the caller's context
	writeErr error           // result of the last write to w

	// The filter may reread a long line in the middle of a read, so reads and rereads need separate buffers.
	readBuf, rereadBuf []byte
}

// NewRenderer returns a Renderer that reads command output from o.
func NewRenderer(o OutputStore) *Renderer {
	r := &Renderer{outputs: o, readBuf: make([]byte, maxSegmentBytes), rereadBuf: make([]byte, maxSegmentBytes)}
	r.filter = carriageReturnFilter{emit: r.write, reread: r.copyOutputRange, limit: maxSegmentBytes}
	return r
}

// writeOutput writes a command's output as it was at the time of event e, and reports whether there was any. If the
// output can't be read, it writes a note in brackets instead.
func (r *Renderer) writeOutput(ctx context.Context, w io.Writer, e *model.Event) (hasOutput bool, err error) {
	if e.StoredBytes == 0 && e.LeftOutBytes == 0 {
		return false, nil
	}

	r.w = w
	r.ref = e.Ref
	r.ctxErr = ctx.Err
	r.writeErr = nil
	r.filter.reset()

	// Even if Gaps fails, it may return some of the gaps.
	gaps, err := r.outputs.Gaps(e.Ref)

	// Deleted output is always the first gap, and is marked as Dropped. If that gap is larger than all that was missing
	// at the time of the event, the deletion came later. Then write only a placeholder, with the size at that time.
	wasDeletedLater := len(gaps) > 0 && gaps[0].Dropped && gaps[0].Bytes > e.LeftOutBytes
	if wasDeletedLater {
		deleted := gaps[0]
		deleted.Bytes = e.StoredBytes + e.LeftOutBytes
		return true, r.write([]byte(deleted.Placeholder()))
	}

	gaps = outputGapsAtEventTime(gaps, e.LeftOutBytes)
	if err == nil {
		err = r.writeFilteredOutput(gaps, int64(e.StoredBytes))
	}
	if err != nil {
		followsOutput := r.filter.offset > 0 || len(gaps) > 0
		return true, r.handleOutputError(ctx, err, followsOutput)
	}
	return true, nil
}

// handleOutputError handles an error that occurred while rendering a command's output. If the output is unreadable, it
// writes a note in the record.
//
// It returns err unchanged if a write failed, if the output hasn't reached this node yet, or if ctx is done.
func (r *Renderer) handleOutputError(ctx context.Context, err error, followsOutput bool) error {
	if r.writeErr != nil || errors.Is(err, ErrOutputPending) || ctx.Err() != nil {
		return err
	}
	return r.writeReadError(err, followsOutput)
}

// outputGapsAtEventTime returns the gaps that a command's output already had at the time of an event. omittedBytes is
// the total size of the gaps at that time.
func outputGapsAtEventTime(gaps []model.OutputGap, omittedBytes uint64) []model.OutputGap {
	for i, g := range gaps {
		if omittedBytes == 0 {
			return gaps[:i]
		}
		omittedBytes -= min(omittedBytes, g.Bytes)
	}
	return gaps
}

// writeReadError writes a note that explains why the output, or the rest of it, is missing. If followsOutput is true,
// the note gets a line of its own.
func (r *Renderer) writeReadError(readErr error, followsOutput bool) error {
	// The flush may fail to read the output again. Only a failed write matters here.
	if err := r.filter.flush(); r.writeErr != nil {
		return err
	}

	text := "output can't be read: " + ApplyCarriageReturns(readErr.Error())
	if errors.Is(readErr, ErrOutputGone) {
		text = "output is gone: this run was deleted to stay within the history limits"
	}
	if followsOutput {
		return r.write([]byte(noteInBrackets(text)))
	}
	return r.write([]byte("[" + text + "]"))
}

func (r *Renderer) write(p []byte) error {
	_, r.writeErr = r.w.Write(p)
	return r.writeErr
}

// writeFilteredOutput writes the command's output up to offset storedBytes, with a placeholder line for each gap. It
// drops text that is overwritten after a carriage return, such as old states of a progress bar.
func (r *Renderer) writeFilteredOutput(gaps []model.OutputGap, storedBytes int64) error {
	for _, g := range gaps {
		if err := r.filterOutputUpTo(g.Offset); err != nil {
			return err
		}
		if err := r.write(fmt.Appendf(nil, "\n%s\n", g.Placeholder())); err != nil {
			return err
		}
	}
	return r.filterOutputUpTo(storedBytes)
}

// filterOutputUpTo passes the unread output up to offset end through r.filter, and then flushes the filter.
func (r *Renderer) filterOutputUpTo(end int64) error {
	start := r.filter.offset // how many bytes the filter has consumed
	if err := r.readOutputRange(r.readBuf, start, end-start, r.filter.write); err != nil {
		return err
	}
	return r.filter.flush()
}

// copyOutputRange rereads a range of the output and writes it unfiltered.
func (r *Renderer) copyOutputRange(start, size int64) error {
	return r.readOutputRange(r.rereadBuf, start, size, r.write)
}

// readOutputRange reads size bytes of output from offset start and passes them to consume. It returns
// io.ErrUnexpectedEOF if the output ends early.
func (r *Renderer) readOutputRange(buf []byte, start, size int64, consume func([]byte) error) error {
	end := start + size
	for off := start; off < end; {
		if err := r.ctxErr(); err != nil {
			return err
		}
		p := buf[:min(int64(len(buf)), end-off)]
		n, err := r.outputs.ReadOutput(r.ref, off, p)
		off += int64(n)
		if consumeErr := consume(p[:n]); consumeErr != nil {
			return consumeErr
		}
		// An error such as io.EOF is harmless if it comes with the last bytes of the range.
		if err != nil && off < end {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}
