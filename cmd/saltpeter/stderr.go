package main

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// writeTimeout is how long asyncWriter.Write waits for a log line to be written.
	writeTimeout = 100 * time.Millisecond
	// maxQueuedLines is how many log lines may wait to be written. Further lines are dropped.
	maxQueuedLines = 4096
)

// asyncWriter writes log lines to a consumer that may hang, such as a log collector. Normally Write waits until its
// line has been written. If the consumer falls behind, Write queues the line and returns immediately. Lines that don't
// fit in the queue are dropped and counted.
type asyncWriter struct {
	queue   chan *queuedLogLine
	pending atomic.Int64 // lines that are queued or being written

	mu      sync.Mutex // guards the fields below
	stalled bool       // the last wait for a line timed out
	dropped int        // lines dropped since the last one that was queued
}

type queuedLogLine struct {
	text          []byte
	droppedBefore int           // number of lines dropped just before this one
	written       chan struct{} // closed once the line has been written
}

// newAsyncWriter returns an asyncWriter for out. Its goroutine runs until the process exits.
func newAsyncWriter(out io.Writer) *asyncWriter {
	w := &asyncWriter{queue: make(chan *queuedLogLine, maxQueuedLines)}
	go w.run(out)
	return w
}

func (w *asyncWriter) run(out io.Writer) {
	log := slog.New(slog.NewTextHandler(out, nil))
	for line := range w.queue {
		if line.droppedBefore > 0 {
			log.Warn("log lines were dropped here: the reader did not keep up", "lines", line.droppedBefore)
		}
		_, _ = out.Write(line.text) // the node keeps running even if the reader has exited
		w.pending.Add(-1)
		close(line.written)
	}
}

func (w *asyncWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	line, caughtUp := w.enqueue(p)
	switch {
	case line == nil:
		w.dropped++
	case caughtUp || !w.stalled:
		// Wait for the line, unless the consumer has stalled and has not caught up yet.
		w.stalled = !line.waitWritten(writeTimeout)
	}
	return len(p), nil
}

// flush waits up to one second for the queued lines to be written.
func (w *asyncWriter) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()

	// Lines are written in order, so it is enough to wait for an empty line at the end of the queue.
	if line, _ := w.enqueue(nil); line != nil {
		line.waitWritten(time.Second)
	}
}

// enqueue queues text for writing, and returns the queued line, or nil if the queue is full. It also reports whether
// the consumer has caught up, so that no earlier line is still pending. The caller must hold w.mu.
func (w *asyncWriter) enqueue(text []byte) (line *queuedLogLine, caughtUp bool) {
	line = &queuedLogLine{text: bytes.Clone(text), droppedBefore: w.dropped, written: make(chan struct{})}
	caughtUp = w.pending.Add(1) == 1
	select {
	case w.queue <- line:
		w.dropped = 0
		return line, caughtUp
	default:
		w.pending.Add(-1)
		return nil, false
	}
}

// waitWritten waits until the line has been written. It returns false if the timeout expires first.
func (l *queuedLogLine) waitWritten(timeout time.Duration) bool {
	select {
	case <-l.written:
		return true
	case <-time.After(timeout):
		return false
	}
}
