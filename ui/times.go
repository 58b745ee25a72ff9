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

// Pages accept the same time formats as spctl, and interpret them in the user's time zone.

// parseEndTime parses the end of a maintenance window or pause, which is either a duration or a time. It returns 0 for
// "forever" and for empty text.
func parseEndTime(text string, now time.Time, zone *time.Location) (api.Time, error) {
	text = strings.TrimSpace(text)
	if text == "" || strings.EqualFold(text, "forever") {
		return 0, nil
	}
	const hint = "write a duration such as 2h, a time such as 06:00, tomorrow 06:00, sat 22:00 " +
		"or 2026-12-24 22:00, or forever"
	if _, err := strconv.ParseFloat(text, 64); err == nil { // a user who types 6 doesn't mean seconds
		return 0, saltpeter.Errorf(saltpeter.CodeInvalid, "%q could be a duration or a time", text).WithHint(hint)
	}
	var end time.Time
	if length, err := units.ParseDuration(text); err == nil {
		end = now.Add(length)
	} else if moment, err := units.ParseTimeSpec(text, now, zone); err == nil {
		end = moment.NextAfter(now)
	} else {
		return 0, saltpeter.Errorf(saltpeter.CodeInvalid, "%w", err).WithHint(hint)
	}
	if !end.After(now) {
		return 0, saltpeter.Errorf(saltpeter.CodeInvalid, "%q is not in the future", text).WithHint(hint)
	}
	return api.TimeOf(end), nil
}

// parseFuturePeriod parses the start and end of an upcoming period. For example, 22:00 to 06:00 is the next night, or
// the current night if it has begun. If omitted, the start is now and the end is one hour after the start.
func (p *page) parseFuturePeriod(from, to string) (begin, end time.Time, err error) {
	from = cmp.Or(from, p.now.Truncate(time.Minute).Format(time.RFC3339))
	first, err := units.ParseTimeSpec(from, p.now, p.zone)
	if err != nil {
		return begin, end, invalidParamError("from", from, "a time such as 02:00 or sat 22:00")
	}
	if to == "" {
		begin = first.NextAfter(p.now).In(p.zone)
		return begin, begin.Add(time.Hour), nil
	}
	last, err := units.ParseTimeSpec(to, p.now, cmp.Or(first.Zone(), p.zone))
	if err != nil {
		return begin, end, invalidParamError("to", to, "a time such as 03:00 or sun 06:00")
	}
	begin, end = units.ResolveRange(first, last, p.now)
	return begin.In(p.zone), end.In(p.zone), nil
}

// parseDate parses the "date" parameter, and returns the start of that day in the user's time zone.
func (p *page) parseDate(date string) (time.Time, error) {
	day, err := time.ParseInLocation(time.DateOnly, date, p.zone)
	if err != nil {
		return day, invalidParamError("date", date, "a day, like 2026-12-24")
	}
	return day, nil
}

// FullTime formats t with its date and time zone, for times that the user must verify: "Sat 26 Dec 06:00 CET".
func (p *page) FullTime(t api.Time) string {
	at := t.Time().In(p.zone)
	if at.Year() != p.now.Year() {
		return at.Format("Mon 2 Jan 2006 15:04 MST")
	}
	return at.Format("Mon 2 Jan 15:04 MST")
}
