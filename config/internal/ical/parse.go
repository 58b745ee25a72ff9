package ical

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode"
)

// An iCalendar file consists of nested components, each enclosed in BEGIN and END. The other lines are properties:
//
//	BEGIN:VCALENDAR
//	BEGIN:VEVENT
//	SUMMARY:Christmas Eve
//	DTSTART;VALUE=DATE:20261224
//	END:VEVENT
//	END:VCALENDAR

const downloadHint = "download or export the calendar again"

// dateProperties lists the iCalendar properties that determine an event's days. If one of them is malformed, the file
// is rejected.
var dateProperties = []string{"DTSTART", "DTEND", "DURATION", "RRULE", "RDATE", "EXRULE", "EXDATE", "RECURRENCE-ID"}

// otherProperties lists the properties that the package reads in addition to dateProperties. If one is repeated, only
// its first value is kept.
var otherProperties = append([]string{
	"UID", "SEQUENCE", "SUMMARY", "DESCRIPTION", "CATEGORIES", "STATUS", "METHOD", "X-WR-TIMEZONE", appleSpecialDay,
}, allDayFlags...)

// maxEntries limits the number of components and date properties in a file, which bounds the memory use.
const maxEntries = 500_000

// parseCalendars parses an iCalendar file, and calls visit with each calendar in it. It returns a warning if the
// last calendar lacks only its last line.
func parseCalendars(text string, visit func(*component) error) ([]Warning, error) {
	// NUL bytes are harmless only as padding at the end of the file.
	beforeNUL, afterNUL, hasNUL := strings.Cut(text, "\x00")
	if hasNUL && strings.Trim(afterNUL, "\x00\r\n") != "" {
		lineNumber := 1 + strings.Count(beforeNUL, "\n")
		return nil, &Error{lineNumber, "is damaged: it has NUL bytes", downloadHint}
	}

	p := parser{visit: visit}
	for lineNumber, line := range unfoldedLines(text) {
		if err := p.readLine(lineNumber, line); err != nil {
			return nil, err
		}
		if p.entries > maxEntries {
			message := fmt.Sprintf("has more than %d events and dates", maxEntries)
			return nil, &Error{lineNumber, message, "export only the days off"}
		}
	}

	if p.calendar == nil {
		return nil, &Error{Message: "is empty", Hint: downloadHint}
	}
	if len(p.open) == 0 {
		return nil, nil
	}
	if len(p.open) > 1 || len(p.calendar.events) == 0 {
		return nil, &Error{Message: "is incomplete: it ends without END:VCALENDAR", Hint: downloadHint}
	}
	warning := Warning{
		Line: p.calendar.line, Message: "has no END:VCALENDAR, so later events may be missing", Hint: downloadHint,
	}
	return []Warning{warning}, visit(p.calendar)
}

// parser reads an iCalendar file line by line. It collects calendars and their events, and skips other components, such
// as alarms.
type parser struct {
	visit    func(*component) error // called at the end of each calendar
	open     []string               // names of the open components, outermost first
	calendar *component             // the current or most recent calendar
	event    *component             // nil outside an event
	entries  int                    // components and date properties so far, limited by maxEntries
}

func (p *parser) readLine(lineNumber int, line string) error {
	prop, hasValue := parseProperty(line)
	beginsCalendar := prop.name == "BEGIN" && strings.EqualFold(prop.value, "VCALENDAR")
	if len(p.open) == 0 && !beginsCalendar {
		if p.calendar == nil {
			return &Error{lineNumber, "is not an iCalendar file: it doesn't begin with BEGIN:VCALENDAR", downloadHint}
		}
		if strings.HasPrefix(prop.name, "X-") {
			return nil // some web caches append a comment in this form
		}
		return &Error{lineNumber, fmt.Sprintf("has %.40q after END:VCALENDAR", line), downloadHint}
	}

	directlyInCalendar := len(p.open) == 1
	directlyInEvent := len(p.open) == 2 && p.event != nil
	switch {
	case !hasValue && slices.Contains(dateProperties, prop.name):
		return &Error{lineNumber, prop.name + " has no value", downloadHint}
	case !hasValue:
		return nil // usually a description that continues on a line without indentation
	case prop.name == "BEGIN":
		return p.beginComponent(lineNumber, strings.ToUpper(prop.value))
	case prop.name == "END":
		return p.endComponent(lineNumber, strings.ToUpper(prop.value))
	case directlyInCalendar:
		p.storePropertyIfUsed(p.calendar, prop)
	case directlyInEvent:
		p.storePropertyIfUsed(p.event, prop)
	}
	return nil
}

// storePropertyIfUsed adds prop to the component if it is one of the properties that this package reads.
func (p *parser) storePropertyIfUsed(c *component, prop property) {
	stored := c.properties[prop.name]
	switch {
	case slices.Contains(dateProperties, prop.name):
		p.entries++
		c.properties[prop.name] = append(stored, prop)
	case slices.Contains(otherProperties, prop.name) && len(stored) == 0:
		c.properties[prop.name] = []property{prop}
	}
}

func (p *parser) beginComponent(lineNumber int, name string) error {
	nestedCalendar := name == "VCALENDAR" && len(p.open) > 0
	nestedEvent := name == "VEVENT" && len(p.open) > 1
	if nestedCalendar || nestedEvent {
		return p.missingEndError(lineNumber)
	}
	p.entries++
	p.open = append(p.open, name)
	switch name {
	case "VCALENDAR":
		p.calendar = &component{line: lineNumber, properties: make(map[string][]property)}
	case "VEVENT":
		p.event = &component{line: lineNumber, properties: make(map[string][]property)}
		p.calendar.events = append(p.calendar.events, p.event)
	}
	return nil
}

func (p *parser) endComponent(lineNumber int, name string) error {
	if name != p.open[len(p.open)-1] {
		return p.missingEndError(lineNumber)
	}
	p.open = p.open[:len(p.open)-1]
	switch name {
	case "VCALENDAR":
		return p.visit(p.calendar)
	case "VEVENT":
		p.event = nil
	}
	return nil
}

func (p *parser) missingEndError(lineNumber int) error {
	return &Error{lineNumber, fmt.Sprintf("is incomplete: expected END:%.40s", p.open[len(p.open)-1]), downloadHint}
}

// lineBreakNormalizer converts all line breaks to \n. It also separates calendar files that were concatenated without a
// line break.
var lineBreakNormalizer = strings.NewReplacer(
	"\r\r\n", "\n",
	"\r\n", "\n",
	"\r", "\n",
	"END:VCALENDARBEGIN:", "END:VCALENDAR\nBEGIN:",
	"\uFEFFBEGIN:", "\nBEGIN:", // the second file starts with a byte-order mark
)

// unfoldedLines yields the non-blank lines of text with their line numbers. iCalendar "folds" a long line by continuing
// it on indented lines, and this function joins those again.
func unfoldedLines(text string) iter.Seq2[int, string] {
	isBlank := func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }
	return func(yield func(int, string) bool) {
		// A line is pending until it is clear that no continuation follows.
		var pending []byte
		pendingNumber := 0 // the line number at which pending starts, or 0 until there is a pending line
		yieldPending := func() bool { return yield(pendingNumber, strings.TrimFunc(string(pending), isBlank)) }

		lineNumber := 0
		for line := range strings.SplitSeq(lineBreakNormalizer.Replace(text), "\n") {
			lineNumber++
			if strings.TrimFunc(line, isBlank) == "" {
				continue
			}
			if pendingNumber > 0 {
				isContinuation := line[0] == ' ' || line[0] == '\t'
				if isContinuation {
					pending = append(pending, line[1:]...)
					continue
				}
				if !yieldPending() {
					return
				}
			}
			pending = append(pending[:0], line...)
			pendingNumber = lineNumber
		}
		if pendingNumber > 0 {
			yieldPending()
		}
	}
}

// parseProperty parses a line of the form NAME;PARAMS:VALUE. If the line has no value, it returns only the name.
func parseProperty(line string) (p property, hasValue bool) {
	nameEnd := strings.IndexAny(line, ";: \t")
	if nameEnd < 0 {
		nameEnd = len(line)
	}
	p.name = strings.ToUpper(line[:nameEnd])

	// The value follows the first colon outside quotes.
	quoted := false
	for i := nameEnd; i < len(line); i++ {
		if line[i] == '"' {
			quoted = !quoted
		}
		if line[i] == ':' && !quoted {
			p.params = line[nameEnd:i]
			p.value = strings.TrimSpace(line[i+1:])
			return p, true
		}
	}
	return p, false
}
