package ical

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode"
)

const downloadHint = "download or export the calendar again"

// dateProperties lists the iCalendar properties that determine an event's days. A malformed one is an error.
var dateProperties = []string{"DTSTART", "DTEND", "DURATION", "RRULE", "RDATE", "EXRULE", "EXDATE", "RECURRENCE-ID"}

// otherProperties lists the properties that the package reads in addition to dateProperties. If one is repeated, only
// its first value is kept.
var otherProperties = append([]string{
	"UID", "SEQUENCE", "SUMMARY", "DESCRIPTION", "CATEGORIES", "STATUS", "METHOD", "X-WR-TIMEZONE", appleSpecialDay,
}, allDayFlags...)

// maxEntries limits the number of components and date properties in a file, which bounds the memory use.
const maxEntries = 500_000

// component is a VCALENDAR or a VEVENT.
type component struct {
	line       int
	properties map[string][]property
	events     []*component
}

// property is one content line of an iCalendar file, such as "DTSTART;VALUE=DATE:20261224".
type property struct {
	name   string // in upper case
	params string // the raw parameters, each preceded by a semicolon
	value  string
}

// property returns the first property with the given name.
func (c *component) property(name string) (property, bool) {
	if all := c.properties[name]; len(all) > 0 {
		return all[0], true
	}
	return property{}, false
}

// value returns the value of the first property with the given name, or "" if there is none.
func (c *component) value(name string) string {
	p, _ := c.property(name)
	return p.value
}

var unescaper = strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\N`, "\n", `\,`, ",", `\;`, ";")

// unescapedValue returns the value of the first property with the given name, with its escape sequences resolved.
func (c *component) unescapedValue(name string) string { return unescaper.Replace(c.value(name)) }

// displayName returns the text that identifies an event in messages: its quoted summary, or else its line number.
func (c *component) displayName() string {
	if summary := c.unescapedValue("SUMMARY"); summary != "" {
		return fmt.Sprintf("%.60q", summary)
	}
	return fmt.Sprintf("in line %d", c.line)
}

// param returns the value of the named parameter, or "" if there is none.
func (p property) param(name string) string {
	for param := range strings.SplitSeq(p.params, ";") {
		if key, value, _ := strings.Cut(param, "="); strings.EqualFold(strings.TrimSpace(key), name) {
			return strings.Trim(value, `" `)
		}
	}
	return ""
}

// splitListProperties splits comma-separated property values, and yields each item as a property of its own. It drops
// all parameters except TZID.
func splitListProperties(properties []property) iter.Seq[property] {
	return func(yield func(property) bool) {
		for _, p := range properties {
			params := fmt.Sprintf(";TZID=%.100s", p.param("TZID"))
			for item := range strings.SplitSeq(removeSpaces(p.value), ",") {
				if item != "" && !yield(property{p.name, params, item}) {
					return
				}
			}
		}
	}
}

func removeSpaces(text string) string { return strings.Join(strings.Fields(text), "") }

// lineBreakNormalizer converts all line breaks to \n. It also separates calendar files that were concatenated without a
// line break.
var lineBreakNormalizer = strings.NewReplacer("\r\r\n", "\n", "\r\n", "\n", "\r", "\n",
	"END:VCALENDARBEGIN:", "END:VCALENDAR\nBEGIN:", "\uFEFFBEGIN:", "\nBEGIN:")

// unfoldedLines yields the lines of text with their line numbers. It joins continuation lines to the line that they
// continue, and skips blank lines.
func unfoldedLines(text string) iter.Seq2[int, string] {
	isBlank := func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }
	return func(yield func(int, string) bool) {
		var unfolded []byte
		lineNumber, firstLine := 0, 0
		for line := range strings.SplitSeq(lineBreakNormalizer.Replace(text), "\n") {
			lineNumber++
			if strings.TrimFunc(line, isBlank) == "" {
				continue
			}
			if firstLine > 0 && (line[0] == ' ' || line[0] == '\t') {
				unfolded = append(unfolded, line[1:]...)
				continue
			}
			if firstLine > 0 && !yield(firstLine, strings.TrimFunc(string(unfolded), isBlank)) {
				return
			}
			unfolded = append(unfolded[:0], line...)
			firstLine = lineNumber
		}
		if firstLine > 0 {
			yield(firstLine, strings.TrimFunc(string(unfolded), isBlank))
		}
	}
}

// parseProperty parses an iCalendar line, splitting it at the first colon outside quotes. If there is no such colon,
// the boolean is false and only the property's name is set.
func parseProperty(line string) (property, bool) {
	nameEnd := strings.IndexAny(line+":", ";: \t")
	p := property{name: strings.ToUpper(line[:nameEnd])}
	quoted := false
	for i := nameEnd; i < len(line); i++ {
		if line[i] == '"' {
			quoted = !quoted
		}
		if line[i] == ':' && !quoted {
			p.params, p.value = line[nameEnd:i], strings.TrimSpace(line[i+1:])
			return p, true
		}
	}
	return p, false
}

// parseCalendars calls visit with each VCALENDAR in text.
func parseCalendars(text string, visit func(*component) error) error {
	if before, rest, found := strings.Cut(text, "\x00"); found && strings.Trim(rest, "\x00\r\n") != "" {
		return &Error{1 + strings.Count(before, "\n"), "is damaged: it has NUL bytes", downloadHint}
	}
	p := parser{visit: visit}
	for lineNumber, line := range unfoldedLines(text) {
		if err := p.readLine(lineNumber, line); err != nil {
			return err
		}
		if p.entries > maxEntries {
			message := fmt.Sprintf("has more than %d events and dates", maxEntries)
			return &Error{lineNumber, message, "export only the days off"}
		}
	}
	if p.calendar == nil {
		return &Error{0, "is empty", downloadHint}
	}
	if len(p.open) > 0 {
		return &Error{0, "is incomplete: it ends without END:VCALENDAR", downloadHint}
	}
	return nil
}

// parser tracks the nesting of components. It keeps calendars and their events, and skips all other components.
type parser struct {
	visit    func(*component) error
	open     []string   // names of the open components, outermost first
	calendar *component // the current or most recent calendar
	event    *component // nil outside an event
	entries  int        // components and date properties so far, limited by maxEntries
}

func (p *parser) readLine(lineNumber int, line string) error {
	prop, ok := parseProperty(line)
	beginsCalendar := prop.name == "BEGIN" && strings.EqualFold(prop.value, "VCALENDAR")
	if len(p.open) == 0 && !beginsCalendar {
		if p.calendar == nil {
			return &Error{lineNumber, "is not an iCalendar file: it doesn't begin with BEGIN:VCALENDAR", downloadHint}
		}
		if strings.HasPrefix(prop.name, "X-") {
			return nil // a comment appended by a cache
		}
		return &Error{lineNumber, fmt.Sprintf("has %.40q after END:VCALENDAR", line), downloadHint}
	}
	switch {
	case !ok && slices.Contains(dateProperties, prop.name):
		return &Error{lineNumber, prop.name + " has no value", downloadHint}
	case !ok:
		return nil // usually the rest of a description that wasn't folded
	case prop.name == "BEGIN":
		return p.beginComponent(lineNumber, strings.ToUpper(prop.value))
	case prop.name == "END":
		return p.endComponent(lineNumber, strings.ToUpper(prop.value))
	case len(p.open) == 1:
		p.storePropertyIfUsed(p.calendar, prop)
	case len(p.open) == 2 && p.event != nil:
		p.storePropertyIfUsed(p.event, prop)
	}
	return nil
}

// storePropertyIfUsed adds prop to the component if it is one of the properties that this package reads.
func (p *parser) storePropertyIfUsed(c *component, prop property) {
	if slices.Contains(dateProperties, prop.name) {
		p.entries++
	} else if !slices.Contains(otherProperties, prop.name) || c.properties[prop.name] != nil {
		return
	}
	c.properties[prop.name] = append(c.properties[prop.name], prop)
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
