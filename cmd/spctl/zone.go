package main

import (
	"cmp"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/units"
	"github.com/syscollective/saltpeter/internal/zones"
)

// zoneFlags say in which zone times are shown and read.
type zoneFlags struct {
	utc  bool
	name string
	at   *time.Location
}

// checkZone settles the zone.
func (c *cli) checkZone() error {
	c.zone.at = cmp.Or(c.local, time.UTC)
	name := cmp.Or(c.zone.name, c.env("SPCTL_TZ"))
	if c.zone.utc {
		if c.zone.name != "" && c.zone.name != "UTC" {
			return usage("--utc and --tz conflict")
		}
		name = "UTC"
	}
	if name == "" {
		return nil
	}
	at, err := zones.Load(name)
	if err != nil {
		return usage("--tz %q is not a time zone", name).WithHint("write it like Europe/Zurich or UTC")
	}
	c.zone.at = at
	return nil
}

// onClock gives an instant in the reader's zone.
func (c *cli) onClock(t api.Time) time.Time { return t.Time().In(cmp.Or(c.zone.at, time.UTC)) }

// stamp gives an instant in full, with its zone.
func (c *cli) stamp(t api.Time) string {
	if t == 0 {
		return "-"
	}
	return c.onClock(t).Format("2006-01-02 15:04:05 MST")
}

// clock gives an instant of these days: without the date if it is today.
func (c *cli) clock(t api.Time) string {
	if t == 0 {
		return "-"
	}
	at, now := c.onClock(t), c.now().In(cmp.Or(c.zone.at, time.UTC))
	if at.Format(time.DateOnly) == now.Format(time.DateOnly) {
		return at.Format("15:04:05")
	}
	return at.Format("01-02 15:04:05")
}

// moment reads what a flag says of a time.
func (c *cli) moment(flag, text string, zone *time.Location) (units.Moment, error) {
	m, err := units.ParseMoment(text, c.now(), zone)
	if err != nil {
		return m, usage("%s: %w", flag, err).WithHint(units.MomentHint)
	}
	return m, nil
}

// pastSpan reads flags that name a time behind us: how long ago, or when. What is not given stays empty. Times of day are the last ones:
// since 22:00 until 06:00 is the last night.
func (c *cli) pastSpan(since, until string) (from, to string, err error) {
	end := c.now()
	if until != "" {
		if end, err = c.past("--until", until, end); err != nil {
			return "", "", err
		}
		to = end.UTC().Format(time.RFC3339Nano)
	}
	if since == "" {
		return "", to, nil
	}
	begin, err := c.past("--since", since, end)
	if err != nil {
		return "", "", err
	}
	if !begin.Before(end) {
		return "", "", usage("--since %s is not before --until", c.stamp(api.TimeOf(begin)))
	}
	return begin.UTC().Format(time.RFC3339Nano), to, nil
}

// past gives the last such time before another; a duration counts from now on back.
func (c *cli) past(flag, text string, before time.Time) (time.Time, error) {
	if d, err := units.ParseDuration(text); err == nil && d > 0 {
		return c.now().Add(-d), nil
	}
	m, err := units.ParseMoment(text, c.now(), cmp.Or(c.zone.at, time.UTC))
	if err != nil {
		return before, usage("%s %q is neither a duration nor a time", flag, text).WithHint("for example 2h, 3d, 22:00, yesterday 18:00 or 2026-12-24 22:00")
	}
	return m.Before(before), nil
}
