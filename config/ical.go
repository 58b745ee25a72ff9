package config

import (
	"errors"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/config/internal/ical"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// iCalEnding is that of files in which companies and countries publish their holidays.
const iCalEnding = ".ics"

func isICal(name string) bool { return strings.HasSuffix(name, iCalEnding) }

// iCalFile is an iCalendar file of the directory. It is parsed when the first calendar names it.
type iCalFile struct {
	data    []byte
	used    bool
	broken  bool
	days    string // as cronexpr.FormatSpans writes them
	lastDay string // such as 2026-12-24
}

// readICal parses a file, unless that was done before, and reports its problems.
func (l *loader) readICal(name string, file *iCalFile) {
	if file.used {
		return
	}
	file.used = true
	l.guard.enter(name)
	src := newSource(name, "")
	text, err := decodeText(file.data)
	if err != nil {
		file.broken = true
		l.errorf(place{src: src}, "", "save it as UTF-8", "%v", err)
		return
	}
	cal, err := l.iCalReader.Read(text)
	if e, failed := errors.AsType[*ical.Error](err); failed {
		file.broken = true
		l.errorf(place{src: src, line: e.Line, col: min(e.Line, 1)}, "", e.Hint, "%s", e.Message)
		return
	}
	for _, w := range cal.Warnings {
		l.warnf(place{src: src, line: w.Line, col: 1}, "", w.Hint, "%s", w.Message)
	}
	file.days = cronexpr.FormatSpans(cal.Spans)
	if n := len(cal.Spans); n > 0 {
		file.lastDay = time.Unix(0, 0).UTC().AddDate(0, 0, int(cal.Spans[n-1][1])).Format(time.DateOnly)
	}
}
