package saltclient

import (
	"bufio"
	"cmp"
	"io"
	"log/slog"
	"strings"
	"sync"

	"golang.org/x/time/rate"
)

const (
	// maxLogLineBytes limits the length of a line of Salt's output in the node's log.
	maxLogLineBytes = 2 << 10
	// logLinesPerSecond is the rate limit for copying Salt's output to the node's log.
	logLinesPerSecond = 1
	// logBurst is how many lines of Salt's output may be logged at once before the rate limit applies.
	logBurst = 20
)

// logForwarder copies Salt's diagnostic output to the node's log at a limited rate.
type logForwarder struct {
	logger  *slog.Logger
	limiter *rate.Limiter

	mu      sync.Mutex // guards dropped
	dropped int        // lines dropped since the last one that was logged
}

// forwardLines logs each line from r until reading fails. It truncates long lines. It returns the last line, in which
// Python names the exception that has ended it.
func (f *logForwarder) forwardLines(r io.Reader, master string) (lastLine string) {
	lines := bufio.NewReaderSize(r, maxLogLineBytes)
	for {
		line, truncated, err := lines.ReadLine()
		if err != nil {
			return lastLine
		}

		text := string(line)
		if truncated {
			text += "…"
		}
		f.logLine(master, text)
		lastLine = cmp.Or(strings.TrimSpace(text), lastLine)

		// Discard the rest of a long line.
		for truncated && err == nil {
			_, truncated, err = lines.ReadLine()
		}
	}
}

// logLine logs one line of Salt's output, or drops it if the rate limit is exceeded.
func (f *logForwarder) logLine(master, text string) {
	text = strings.TrimSpace(text)
	if text == "" {
		return
	}
	if len(text) > maxLogLineBytes {
		text = text[:maxLogLineBytes] + "…"
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.limiter.Allow() {
		f.dropped++
		return
	}

	log := f.logger.Info
	if strings.HasPrefix(text, "ERROR") || strings.HasPrefix(text, "CRITICAL") || strings.HasPrefix(text, "WARNING") {
		log = f.logger.Warn
	}
	log("salt says", "master", master, "text", text, "left_out", f.dropped)
	f.dropped = 0
}
