package main

import (
	"slices"
	"strings"
	"sync"
	"testing"
)

// writeRecorder keeps the text of each write.
type writeRecorder []string

func (r *writeRecorder) Write(p []byte) (int, error) {
	*r = append(*r, string(p))
	return len(p), nil
}

func TestLineWriterWritesWholeLinesAtOnce(t *testing.T) {
	var writes writeRecorder
	w := &lineWriter{out: &writes, mu: new(sync.Mutex), prefix: "> "}
	long := strings.Repeat("x", maxPartialLine)
	for _, piece := range []string{"a\n\nb", "c", "\nd\n", long, "e"} {
		if n, err := w.Write([]byte(piece)); n != len(piece) || err != nil {
			t.Fatalf("Write = %d, %v; want %d", n, err, len(piece))
		}
	}
	if err := w.flush(); err != nil {
		t.Fatal(err)
	}
	want := []string{"> a\n> \n", "> bc\n> d\n", "> " + long + "\n", "> e\n"}
	if !slices.Equal(writes, want) {
		t.Errorf("writes = %.20q, want %.20q", writes, want)
	}
}
