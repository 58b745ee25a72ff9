package config

import (
	"errors"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/config/internal/ical"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// iCalExtension is the file extension of iCalendar files, the format in which holidays are commonly published.
const iCalExtension = ".ics"

func isICalFileName(name string) bool { return strings.HasSuffix(name, iCalExtension) }

// iCalFile is an iCalendar file in the configuration directory. It is parsed when a calendar first refers to it.
type iCalFile struct {
	data      []byte
	used      bool // a calendar refers to the file, so it has been parsed
	hasErrors bool
	days      string // the file's days off, formatted by cronexpr.FormatDateSpans
	lastDay   string // the last day off, such as 2026-12-24
}

// readICal parses an iCalendar file and reports its problems. It does nothing if the file was already parsed.
func (l *loader) readICal(name string, file *iCalFile) {
	if file.used {
		return
	}
	file.used = true
	l.guard.setCurrentFile(name) // exits the goroutine if the load has timed out

	// The problems in this file come without source text, and without the path of a YAML key.
	src := newSourceFile(name, "")
	text := DecodeText(file.data)

	cal, err := l.iCalReader.Read(text)
	if parseErr, failed := errors.AsType[*ical.Error](err); failed {
		file.hasErrors = true
		pos := sourcePosition{src: src}
		if parseErr.Line > 0 {
			pos.line, pos.col = parseErr.Line, 1
		}
		l.errorf(pos, "", parseErr.Hint, "%s", parseErr.Message)
		return
	}
	for _, warning := range cal.Warnings {
		reportf := l.warnf
		if warning.Ignored {
			reportf = l.warnIgnoredf
		}
		reportf(sourcePosition{src: src, line: warning.Line, col: 1}, "", warning.Hint, "%s", warning.Message)
	}

	file.days = cronexpr.FormatDateSpans(cal.DaysOff)
	if len(cal.DaysOff) > 0 {
		// A span is a pair of a first and a last day, both counted from 1970-01-01.
		lastSpan := cal.DaysOff[len(cal.DaysOff)-1]
		lastDay := time.Unix(0, 0).UTC().AddDate(0, 0, int(lastSpan[1]))
		file.lastDay = lastDay.Format(time.DateOnly)
	}
}
