package ui

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/units"
)

// Pages read typed times as spctl does, in the viewer's time zone.

// readEnd reads when a maintenance or pause ends: after a duration, or at a time. "forever" and the empty text give 0.
func readEnd(text string, now time.Time, zone *time.Location) (api.Time, error) {
	text = strings.TrimSpace(text)
	if text == "" || strings.EqualFold(text, "forever") {
		return 0, nil
	}
	const hint = "write a duration such as 2h, a time such as 06:00, tomorrow 06:00, sat 22:00 or 2026-12-24 22:00, or forever"
	if _, err := strconv.ParseFloat(text, 64); err == nil { // whoever types 6 doesn't mean seconds
		return 0, saltpeter.Errorf(saltpeter.CodeInvalid, "%q could be a duration or a time", text).WithHint(hint)
	}
	var end time.Time
	if length, err := units.ParseDuration(text); err == nil {
		end = now.Add(length)
	} else if m, err := units.ParseMoment(text, now, zone); err == nil {
		end = m.After(now)
	} else {
		return 0, saltpeter.Errorf(saltpeter.CodeInvalid, "%w", err).WithHint(hint)
	}
	if !end.After(now) {
		return 0, saltpeter.Errorf(saltpeter.CodeInvalid, "%q is not in the future", text).WithHint(hint)
	}
	return api.TimeOf(end), nil
}

// period reads the ends of a period that is to come. From 22:00 to 06:00 is the next night, or this one if it has begun. Without a start it
// begins now, and without an end it lasts an hour.
func (p *page) period(from, to string) (begin, end time.Time, err error) {
	from = cmp.Or(from, p.now.Truncate(time.Minute).Format(time.RFC3339))
	first, err := units.ParseMoment(from, p.now, p.zone)
	if err != nil {
		return begin, end, badAddress("from", from, "a time such as 02:00 or sat 22:00")
	}
	if to == "" {
		begin = first.After(p.now).In(p.zone)
		return begin, begin.Add(time.Hour), nil
	}
	last, err := units.ParseMoment(to, p.now, cmp.Or(first.Zone(), p.zone))
	if err != nil {
		return begin, end, badAddress("to", to, "a time such as 03:00 or sun 06:00")
	}
	begin, end = units.Span(first, last, p.now)
	return begin.In(p.zone), end.In(p.zone), nil
}

// dayOf reads the parameter date, and gives the start of that day.
func (p *page) dayOf(date string) (time.Time, error) {
	day, err := time.ParseInLocation(time.DateOnly, date, p.zone)
	if err != nil {
		return day, badAddress("date", date, "a day, like 2026-12-24")
	}
	return day, nil
}

// Exactly writes an instant with its day and zone, for what people have to check: "Sat 26 Dec 06:00 CET".
func (p *page) Exactly(t api.Time) string {
	at := t.Time().In(p.zone)
	if at.Year() != p.now.Year() {
		return at.Format("Mon 2 Jan 2006 15:04 MST")
	}
	return at.Format("Mon 2 Jan 15:04 MST")
}
