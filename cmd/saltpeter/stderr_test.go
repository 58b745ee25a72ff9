package main

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A stalled log collector delays the node only once, and briefly. When it resumes, it receives the queued lines and a
// warning with the number of dropped lines.
func TestAsyncWriterWithStalledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		writer := newAsyncWriter(w)
		defer close(writer.queue)
		start := time.Now()
		const capacity = maxQueuedLines + 1 // one more line is being written
		for i := range capacity + 10 {
			fmt.Fprintf(writer, "line %d\n", i)
			synctest.Wait()
		}
		if elapsed := time.Since(start); elapsed != writeTimeout {
			t.Errorf("writes blocked for %v, want writeTimeout", elapsed)
		}
		writer.flush()
		if elapsed := time.Since(start); elapsed > 2*time.Second {
			t.Errorf("flush returned after %v, want at most 2s", elapsed)
		}
		scanner := bufio.NewScanner(r)
		expectLine := func(want string) {
			t.Helper()
			if !scanner.Scan() || !strings.Contains(scanner.Text(), want) {
				t.Fatalf("read %q, want %q", scanner.Text(), want)
			}
		}
		for i := range capacity {
			expectLine(fmt.Sprint("line ", i))
		}
		synctest.Wait()
		fmt.Fprintln(writer, "again")
		expectLine("lines=10")
		expectLine("again")
		go fmt.Fprintln(writer, "and again")
		expectLine("and again")
	})
}
