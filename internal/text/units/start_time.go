package units

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
)

// In this file, a "wall" time is a local date and time of day without a zone. It is stored as a time.Time in UTC. When
// the clocks change for daylight saving, a wall time may occur twice, or not at all.

// ParseStartTime parses the time for a one-time start of a job. It accepts the same text as [ParseTimeSpec]. A
// recurring time such as "22:00" means the next occurrence. A fixed time may be in the past. It also accepts a
// delay, as in "+2h" or "in 30m".
//
// It rejects a local time that doesn't exist, or exists twice, because of daylight saving time. With an error, it also
// returns a hint that tells the user what to write instead.
func ParseStartTime(text string, now time.Time, zone *time.Location) (at time.Time, hint string, err error) {
	for _, prefix := range []string{"+", "in "} {
		rest, hasPrefix := strings.CutPrefix(strings.TrimSpace(text), prefix)
		hasUnit := strings.ContainsFunc(rest, unicode.IsLetter)
		if delay, err := ParseDuration(rest); hasPrefix && hasUnit && err == nil && delay > 0 {
			return now.Add(delay), "", nil
		}
	}

	spec, err := ParseTimeSpec(text, now, zone)
	if err != nil {
		// If the clocks skip the requested time, ParseTimeSpec returns a nearby time along with the error.
		if nearby := spec.fixedTime; !nearby.IsZero() {
			return time.Time{}, hintForTimeInDSTGap(nearby), err
		}
		return time.Time{}, TimeSpecHint, err
	}

	switch {
	case spec.zone == nil: // the text has a UTC offset, so it is unambiguous
		return spec.fixedTime, "", nil
	case spec.IsFixed():
		return resolveWallTime(relabelAsUTC(spec.fixedTime), spec.zone)
	default:
		return resolveWallTime(spec.nextWallTime(now), spec.zone)
	}
}

// nextWallTime returns the local date and time at which m next occurs after now. The result may be a time that is
// skipped or repeated for daylight saving time.
func (m TimeSpec) nextWallTime(now time.Time) time.Time {
	localNow := now.In(m.zone)
	for day := dateAsUTCMidnight(localNow); ; day = day.AddDate(0, 0, 1) {
		if !m.occursOn(day) {
			continue
		}
		wall := day.Add(m.timeOfDay)
		if wall.After(relabelAsUTC(localNow)) {
			return wall
		}
		// A time that the clock has already shown is still ahead if the clocks are about to go back.
		isInFuture := func(instant time.Time) bool { return instant.After(now) }
		if slices.ContainsFunc(findWallTimeInstants(wall, m.zone), isInFuture) {
			return wall
		}
	}
}

// resolveWallTime converts a local date and time of day in the given zone to an instant. It returns an error and a hint
// if that local time is skipped or repeated, as when daylight saving time begins or ends.
func resolveWallTime(wall time.Time, zone *time.Location) (at time.Time, hint string, err error) {
	at, err = wallTimeInZone(wall, zone)
	if err != nil {
		return time.Time{}, hintForTimeInDSTGap(at), err // with an error, at is a nearby time that exists
	}
	if instants := findWallTimeInstants(wall, zone); len(instants) > 1 {
		hint = fmt.Sprintf("give a UTC offset: %s or %s",
			instants[0].Format(time.RFC3339), instants[1].Format(time.RFC3339))
		return time.Time{}, hint, fmt.Errorf("time zone %s has %s twice: the clocks go back at that time",
			zone, wall.Format("2006-01-02 15:04"))
	}
	return at, "", nil
}

func hintForTimeInDSTGap(nearby time.Time) string {
	return "choose another time, or give a UTC offset: " + nearby.Format(time.RFC3339)
}

// relabelAsUTC returns the UTC time that has the same date and clock reading as t. For example, 14:00 in Zurich becomes
// 14:00 UTC.
func relabelAsUTC(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// findWallTimeInstants returns the instants at which the clocks in zone show wall's date and time, earliest first.
// There is usually one, but there may be none or two when the clocks change.
func findWallTimeInstants(wall time.Time, zone *time.Location) (instants []time.Time) {
	for _, days := range []int{-1, 1} { // try the offsets from before and after any change of the clocks
		_, offset := wall.AddDate(0, 0, days).In(zone).Zone()
		at := wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if relabelAsUTC(at).Equal(wall) && !slices.ContainsFunc(instants, at.Equal) {
			instants = append(instants, at)
		}
	}
	return instants
}
