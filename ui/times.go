package ui

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model/zones"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// This file parses the times and periods that users enter in forms and URLs. Pages accept the same formats as spctl,
// such as "22:00", "sat 22:00" or "2026-12-24 22:00", and interpret them in the user's time zone. A time without a date
// recurs, so it is first parsed to a units.TimeSpec, and then resolved to one occurrence.

// maintenancePeriod says when a maintenance window begins and ends. It is also used for the time that a job is paused.
type maintenancePeriod struct {
	From  api.Time // 0 means now
	Until api.Time // 0 means until a user ends it
}

// parseMaintenancePeriod parses the start and end of a maintenance window, as "spctl maintenance on" does. fromText is
// a time, or empty for now. endText is a duration, a time, or "forever", which is the default.
func parseMaintenancePeriod(fromText, endText string, now time.Time, zone *time.Location) (maintenancePeriod, error) {
	fromText = strings.TrimSpace(fromText)
	if fromText == "" || strings.EqualFold(fromText, "now") {
		fromText = now.Format(time.RFC3339Nano)
	}
	startSpec, err := units.ParseTimeSpec(fromText, now, zone)
	if err != nil {
		return maintenancePeriod{}, invalidErrorf("%w", err).
			WithHint("write a start such as 22:00, sat 22:00 or 2026-12-24 22:00, or leave it empty to begin now")
	}

	endZone := cmp.Or(startSpec.Zone(), zone) // if the start names a time zone, that zone also applies to the end
	start, end, err := resolveStartAndEnd(startSpec, strings.TrimSpace(endText), now, endZone)
	if err != nil {
		return maintenancePeriod{}, invalidErrorf("%w", err).
			WithHint("write a duration such as 2h, a time such as 06:00, tomorrow 06:00, sat 22:00 " +
				"or 2026-12-24 22:00, or forever")
	}

	var period maintenancePeriod
	if start.After(now) {
		period.From = api.TimeOf(start)
	}
	if !end.IsZero() {
		period.Until = api.TimeOf(end)
	}
	return period, nil
}

// resolveStartAndEnd converts the requested start and end of a maintenance window or pause to absolute times. endText
// is a duration, a time, "forever" or empty. In the last two cases, end is the zero time.
func resolveStartAndEnd(
	startSpec units.TimeSpec, endText string, now time.Time, zone *time.Location,
) (start, end time.Time, err error) {
	start = startSpec.NextAfter(now)
	if start.Before(now) {
		start = now
	}
	if endText == "" || strings.EqualFold(endText, "forever") {
		return start, time.Time{}, nil
	}

	// Reject a bare number. It would be read as seconds, which a user who types "6" doesn't mean.
	if _, err := strconv.ParseFloat(endText, 64); err == nil {
		return start, end, fmt.Errorf("%q could be a duration or a time", endText)
	}
	if length, err := units.ParseDuration(endText); err == nil {
		end = start.Add(length)
	} else {
		endSpec, err := units.ParseTimeSpec(endText, now, zone)
		if err != nil {
			return start, end, err
		}
		// The end can move the start: after midnight, 22:00 to 06:00 means the night that has already begun.
		start, end = units.ResolveRange(startSpec, endSpec, now)
	}

	switch {
	case !end.After(now):
		return start, end, fmt.Errorf("%q is not in the future", endText)
	case !end.After(start):
		return start, end, fmt.Errorf("%q is not after the start", endText)
	default:
		return start, end, nil
	}
}

// parseFuturePeriod parses the start and end of an upcoming period. For example, "22:00" to "06:00" means the coming
// night, or the current night if it has already begun. The start defaults to now, and the end defaults to one hour
// after the start.
func (p *page) parseFuturePeriod(from, to string) (begin, end time.Time, err error) {
	from = cmp.Or(from, p.now.Truncate(time.Minute).Format(time.RFC3339))
	startSpec, err := units.ParseTimeSpec(from, p.now, p.zone)
	if err != nil {
		return begin, end, invalidParamError("from", from, "a time such as 02:00 or sat 22:00")
	}
	if to == "" {
		begin = startSpec.NextAfter(p.now).In(p.zone)
		return begin, begin.Add(time.Hour), nil
	}
	endSpec, err := units.ParseTimeSpec(to, p.now, cmp.Or(startSpec.Zone(), p.zone))
	if err != nil {
		return begin, end, invalidParamError("to", to, "a time such as 03:00 or sun 06:00")
	}
	begin, end = units.ResolveRange(startSpec, endSpec, p.now)
	return begin.In(p.zone), end.In(p.zone), nil
}

// parseAbsolutePeriod parses the "since" and "until" parameters, which must have a UTC offset.
func parseAbsolutePeriod(since, until string) (from, to time.Time, err error) {
	const want = "a time like 2026-12-24T18:00:00Z"
	if from, err = time.Parse(time.RFC3339, since); err != nil {
		return from, to, invalidParamError("since", since, want)
	}
	if to, err = time.Parse(time.RFC3339, until); err != nil {
		return from, to, invalidParamError("until", until, want)
	}
	if !to.After(from) {
		return from, to, invalidParamError("until", until, "a time after "+since)
	}
	return from, to, nil
}

// parseDate parses the value of the URL's "date" parameter, and returns the start of that day. See
// [page.DateParamTimeZone] for the time zone.
func (p *page) parseDate(date string) (time.Time, error) {
	zone, err := zones.Load(p.DateParamTimeZone())
	if err != nil {
		return time.Time{}, invalidParamError("zone", p.DateParamTimeZone(), "a time zone, like Europe/Zurich")
	}
	day, err := time.ParseInLocation(time.DateOnly, date, zone)
	if err != nil {
		return day, invalidParamError("date", date, "a day, like 2026-12-24")
	}
	return day, nil
}

// DateParamTimeZone returns the name of the time zone for the URL's "date" parameter. The default is the user's time
// zone. A URL with a date can override the default with a "zone" parameter.
func (p *page) DateParamTimeZone() string {
	// Forms and links put the zone next to the date, so that a shared link shows everyone the same period.
	query := p.r.URL.Query()
	if query.Get("date") != "" && query.Get("zone") != "" {
		return query.Get("zone")
	}
	return p.zone.String()
}

// lastNight returns the period from 18:00 yesterday to 08:00 today. Before 08:00, the period has not ended yet.
func (p *page) lastNight() (from, to time.Time) {
	return wallClockTime(p.now, -1, 18), wallClockTime(p.now, 0, 8)
}
