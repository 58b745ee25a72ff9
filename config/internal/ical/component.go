package ical

import (
	"fmt"
	"iter"
	"strings"
)

// component is a calendar or an event: the lines from BEGIN:VCALENDAR or BEGIN:VEVENT to the matching END.
type component struct {
	line       int                   // the line number of BEGIN
	properties map[string][]property // by name
	events     []*component          // set only for a calendar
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
		key, value, _ := strings.Cut(param, "=")
		if strings.EqualFold(strings.TrimSpace(key), name) {
			return strings.Trim(value, `" `)
		}
	}
	return ""
}

// splitListProperties splits properties that hold lists, such as "EXDATE:20261224,20261231". It yields each list item
// as a property of its own. The items keep only the time zone parameter, TZID.
func splitListProperties(properties []property) iter.Seq[property] {
	return func(yield func(property) bool) {
		for _, p := range properties {
			params := fmt.Sprintf(";TZID=%.100s", p.param("TZID"))
			for item := range strings.SplitSeq(removeSpaces(p.value), ",") {
				if item == "" {
					continue
				}
				if !yield(property{name: p.name, params: params, value: item}) {
					return
				}
			}
		}
	}
}

func removeSpaces(text string) string { return strings.Join(strings.Fields(text), "") }
