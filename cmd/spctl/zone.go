package main

import (
	"cmp"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model/zones"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// timeZoneFlags holds the flags that select the time zone for displaying and parsing times.
type timeZoneFlags struct {
	utc      bool
	name     string
	location *time.Location
}

// resolveZone sets c.zone.location from --utc, --tz or SPCTL_TZ. The default is this host's zone.
func (c *cli) resolveZone() error {
	c.zone.location = cmp.Or(c.localZone, time.UTC)
	name := cmp.Or(c.zone.name, c.getenv("SPCTL_TZ"))
	if c.zone.utc {
		if c.zone.name != "" && c.zone.name != "UTC" {
			return usageErrorf("--utc and --tz conflict")
		}
		name = "UTC"
	}
	if name == "" {
		return nil
	}
	location, err := zones.Load(name)
	if err != nil {
		return usageErrorf("--tz %q is not a time zone", name).WithHint("write it like Europe/Zurich or UTC")
	}
	c.zone.location = location
	return nil
}

// userZone returns the time zone in which spctl displays and parses times.
func (c *cli) userZone() *time.Location { return cmp.Or(c.zone.location, time.UTC) }

// inUserZone converts t to the user's time zone.
func (c *cli) inUserZone(t api.Time) time.Time { return t.Time().In(c.userZone()) }

// formatTime formats t with its date and zone. It returns "-" if t is 0.
func (c *cli) formatTime(t api.Time) string {
	if t == 0 {
		return "-"
	}
	return c.inUserZone(t).Format("2006-01-02 15:04:05 MST")
}

// formatShortTime formats t without the year and zone, and without the date if t is today. It returns "-" if t is 0.
func (c *cli) formatShortTime(t api.Time) string {
	if t == 0 {
		return "-"
	}
	at := c.inUserZone(t)
	if c.isToday(at) {
		return at.Format("15:04:05")
	}
	return at.Format("01-02 15:04:05")
}

// formatMinute formats t briefly, to the minute. The layout is "15:04" for today, "Mon 15:04" for nearby days, and
// "01-02 15:04" otherwise.
func (c *cli) formatMinute(t api.Time) string {
	at := c.inUserZone(t)
	age := c.now().Sub(at)
	const day = 24 * time.Hour
	switch {
	case c.isToday(at):
		return at.Format("15:04")
	case age > -day && age < 5*day: // from five days ago until one day ahead
		return at.Format("Mon 15:04")
	default:
		return at.Format("01-02 15:04")
	}
}

// isToday reports whether t is on the current day, in t's own time zone.
func (c *cli) isToday(t time.Time) bool {
	now := c.now().In(t.Location())
	return t.Format(time.DateOnly) == now.Format(time.DateOnly)
}

// parseTimeFlag parses the value of a time flag, such as "tomorrow 06:00".
func (c *cli) parseTimeFlag(flag, text string, zone *time.Location) (units.TimeSpec, error) {
	spec, err := units.ParseTimeSpec(text, c.now(), zone)
	if err != nil {
		return spec, usageErrorf("%s: %w", flag, err).WithHint(units.TimeSpecHint)
	}
	return spec, nil
}

// parsePeriod converts the values of --since and --until to RFC 3339 timestamps. Each value is a time, such as "22:00",
// or a duration before now, such as "2h". An empty value stays empty.
func (c *cli) parsePeriod(since, until string) (from, to string, err error) {
	end := c.now()
	if until != "" {
		if end, err = c.parsePastTime("--until", until, end); err != nil {
			return "", "", err
		}
		to = end.UTC().Format(time.RFC3339Nano)
	}
	if since == "" {
		return "", to, nil
	}

	// Resolve --since relative to the end, so that "--since 22:00 --until 06:00" means last night.
	begin, err := c.parsePastTime("--since", since, end)
	if err != nil {
		return "", "", err
	}
	if !begin.Before(end) {
		beginText := c.formatTime(api.TimeOf(begin))
		if until == "" {
			return "", "", usageErrorf("--since %s is in the future", beginText)
		}
		return "", "", usageErrorf("--since %s is not before --until", beginText)
	}
	return begin.UTC().Format(time.RFC3339Nano), to, nil
}

// parsePastTime parses the value of a flag that names a time in the past. A duration, such as "2h", counts back from
// now. A time of day, such as "22:00", means the last such time at or before upperBound.
func (c *cli) parsePastTime(flag, text string, upperBound time.Time) (time.Time, error) {
	if d, err := units.ParseDuration(text); err == nil && d > 0 {
		return c.now().Add(-d), nil
	}
	spec, err := units.ParseTimeSpec(text, c.now(), c.userZone())
	if err != nil {
		return upperBound, usageErrorf("%s %q is neither a duration nor a time", flag, text).
			WithHint("for example 2h, 3d, 22:00, yesterday 18:00 or 2026-12-24 22:00")
	}
	return spec.LastAtOrBefore(upperBound), nil
}
