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
	waitForReader = 100 * time.Millisecond // for a line to be written, before the node goes on without it
	waitingLines  = 4096                   // that a reader may be behind
)

// steady writes lines to a program that may hang, such as a log collector. Each is written when Write returns, unless the reader is behind: then lines
// wait, and the node goes on. What is too much is dropped and counted.
type steady struct {
	lines   chan *line
	waiting atomic.Int64

	mu     sync.Mutex // guards the rest
	behind bool
	lost   int // lines, since the last one that was taken
}

type line struct {
	text    []byte
	lost    int // lines before it
	written chan struct{}
}

// steadily gives one that writes to out until the program ends.
func steadily(out io.Writer) *steady {
	s := &steady{lines: make(chan *line, waitingLines)}
	go s.run(out)
	return s
}

func (s *steady) run(out io.Writer) {
	log := slog.New(slog.NewTextHandler(out, nil))
	for l := range s.lines {
		if l.lost > 0 {
			log.Warn("log lines were dropped here: the reader did not keep up", "lines", l.lost)
		}
		_, _ = out.Write(l.text) // without a reader the node goes on
		s.waiting.Add(-1)
		close(l.written)
	}
}

func (s *steady) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch l, first := s.put(p); {
	case l == nil:
		s.lost++
	case first || !s.behind:
		s.behind = !l.wait(waitForReader)
	}
	return len(p), nil
}

// flush waits a second at most for what is not written yet.
func (s *steady) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l, _ := s.put(nil); l != nil {
		l.wait(time.Second)
	}
}

// put has a line written, and says whether no other waits before it. It gives nil where there are too many.
func (s *steady) put(text []byte) (l *line, first bool) {
	l = &line{bytes.Clone(text), s.lost, make(chan struct{})}
	first = s.waiting.Add(1) == 1
	select {
	case s.lines <- l:
		s.lost = 0
		return l, first
	default:
		s.waiting.Add(-1)
		return nil, false
	}
}

func (l *line) wait(most time.Duration) bool {
	select {
	case <-l.written:
		return true
	case <-time.After(most):
		return false
	}
}
