package ui

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// formatNumber formats n with thousands separators, such as "3,209".
func formatNumber[N int | int64 | uint64](n N) string {
	text := strconv.FormatInt(int64(n), 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// formatCount formats n followed by the singular or plural noun: "1 job", "3,209 runs".
func formatCount[N int | int64 | uint64](n N, singular, plural string) string {
	if n == 1 {
		return "1 " + singular
	}
	return formatNumber(n) + " " + plural
}

// formatRepeatCount formats a number of repetitions: "twice", "three times", "4 times".
func formatRepeatCount(n int) string {
	switch n {
	case 2:
		return "twice"
	case 3:
		return "three times"
	default:
		return formatNumber(n) + " times"
	}
}

// formatMachineLimit describes a number or percentage of a run's machines: "3 machines", "5% of the machines".
func formatMachineLimit(text string) string {
	switch {
	case text == "1":
		return "1 machine"
	case strings.HasSuffix(text, "%"):
		return text + " of the machines"
	default:
		return text + " machines"
	}
}

// formatDuration formats milliseconds in at most two units: "850 ms", "26 s", "14 min 51 s", "1 h 44 min", "3 d". ui.js
// uses the same format to keep durations counting.
func formatDuration(millis int64) string {
	s := millis / 1000
	switch {
	case millis < 1000:
		return fmt.Sprintf("%d ms", max(millis, 0))
	case s < 60:
		return fmt.Sprintf("%d s", s)
	case s < 3600:
		return formatTwoUnits(s/60, "min", s%60, "s")
	case s < 172800:
		return formatTwoUnits(s/3600, "h", s%3600/60, "min")
	default:
		return fmt.Sprintf("%d d", s/86400)
	}
}

func formatTwoUnits(large int64, largeUnit string, small int64, smallUnit string) string {
	if small == 0 {
		return fmt.Sprintf("%d %s", large, largeUnit)
	}
	return fmt.Sprintf("%d %s %02d %s", large, largeUnit, small, smallUnit)
}

// formatDurationRange formats a range of durations, such as "12 to 14 min". A shared unit appears only once.
func formatDurationRange(minMillis, maxMillis int64) string {
	low := formatRoughMillis(minMillis)
	high := formatRoughMillis(maxMillis)
	if low == high {
		return low
	}
	n, lowUnit, _ := strings.Cut(low, " ")
	if _, highUnit, _ := strings.Cut(high, " "); lowUnit == highUnit {
		low = n
	}
	return low + " to " + high
}

// formatRoughMillis formats a duration in a single unit, such as "3 min". Durations under a second are shown as "1 s".
func formatRoughMillis(millis int64) string {
	return formatOneUnit(max(time.Duration(millis)*time.Millisecond, time.Second))
}

// formatSize formats a number of bytes, such as "1.3 KiB".
func formatSize[N int | int64 | uint64](n N) string {
	value, unit := float64(n), ""
	for _, next := range []string{"KiB", "MiB", "GiB"} {
		if value < 1024 {
			break
		}
		value, unit = value/1024, next
	}
	switch {
	case unit == "":
		return formatCount(int64(n), "byte", "bytes")
	case value < 10 && value != float64(int64(value)):
		return fmt.Sprintf("%.1f %s", value, unit)
	default:
		return fmt.Sprintf("%.0f %s", value, unit)
	}
}

// formatAnySize is formatSize for templates, which pass sizes as either int64 or uint64.
func formatAnySize(n any) string {
	switch n := n.(type) {
	case uint64:
		return formatSize(n)
	case int64:
		return formatSize(n)
	default:
		return ""
	}
}

// stateClass returns the CSS class that draws the icon and color of a state.
func stateClass(state string) string {
	switch state {
	case "ok", "answers", "leads", "follows", "live":
		return "ok"
	case "failed", "timeout", "lost", "unreachable", "not-started", "launch-failed", "fail", "gone", "silent", "error",
		"late", "quorum", "salt", "config", "certificate", "down":
		return "bad"
	case "running", "started", "granted", "launched", "claimed":
		return "run"
	case "overlap", "missed", "no-targets", "no-launcher", "stale", "warn", "warning", "seeks", "start-dropped":
		return "warn"
	case "paused", "maintenance", "skipped", "waiting", "unmatched":
		return "wait"
	default:
		return ""
	}
}

// stateLabel returns the text that users see for a state. It merges the internal steps of a launch into "starting" and
// "running".
func stateLabel(state string) string {
	switch state {
	case "started", "granted":
		return "running"
	case "launched", "claimed":
		return "starting"
	case "not-started":
		return "not started"
	case "start-dropped":
		return "start dropped"
	case "launch-failed":
		return "launch failed"
	case "no-targets":
		return "no machines"
	case "no-launcher":
		return "Salt unavailable"
	case "shadow":
		return "shadow mode"
	case "quorum", "salt", "config", "certificate", "history":
		return "cluster"
	default:
		return state
	}
}

// formatTime formats at in the shortest form that is unambiguous relative to now: "03:00", "Wed 03:00", "3 Nov 03:00",
// "3 Nov 2025 03:00".
func formatTime(at, now time.Time) string {
	return dayPrefix(at, now) + at.Format(timeLayoutForRange(at, at))
}

// timeLayoutForRange chooses one time layout for both ends of a period: "15:04" or "15:04:05". Seconds are shown only
// for scheduled times that fall between full minutes.
func timeLayoutForRange(first, last time.Time) string {
	// A time without a fraction of a second is most likely a scheduled time.
	areWholeSeconds := first.Nanosecond() == 0 && last.Nanosecond() == 0
	if areWholeSeconds && (first.Second() != 0 || last.Second() != 0) {
		return "15:04:05"
	}
	return "15:04"
}

// dayPrefix returns the weekday or date of at, followed by a space. It returns "" for today.
func dayPrefix(at, now time.Time) string {
	y, m, d := now.Date()
	midnight := time.Date(y, m, d, 0, 0, 0, 0, now.Location())
	switch {
	case !at.Before(midnight) && at.Before(midnight.AddDate(0, 0, 1)):
		return ""
	case !at.Before(midnight.AddDate(0, 0, -6)) && at.Before(midnight.AddDate(0, 0, 7)):
		return at.Format("Mon ")
	case at.Year() == y:
		return at.Format("2 Jan ")
	default:
		return at.Format("2 Jan 2006 ")
	}
}

// formatRelativeTime formats the distance from now to at: "in 17 h", "3 min ago". ui.js uses the same format.
func formatRelativeTime(at, now time.Time) string {
	d := at.Sub(now)
	if d < 0 {
		return formatOneUnit(-d) + " ago"
	}
	if d >= time.Hour && d < 10*time.Hour {
		return fmt.Sprintf("in %d h %d min", int(d.Hours()), int(d.Minutes())%60)
	}
	return "in " + formatOneUnit(d)
}

func formatOneUnit(d time.Duration) string {
	s := int(d.Seconds())
	switch {
	case s < 60:
		return fmt.Sprintf("%d s", s)
	case s < 3600:
		return fmt.Sprintf("%d min", s/60)
	case s < 172800:
		return fmt.Sprintf("%d h", s/3600)
	default:
		return fmt.Sprintf("%d d", s/86400)
	}
}

// DayOffText formats a day on which a job's schedule does not run, such as "Fri 25 Dec (holidays)". The parentheses
// name the calendar that excludes the day.
func (p *page) DayOffText(off api.DayOff) string {
	day, err := time.Parse(time.DateOnly, off.Day)
	if err != nil {
		return off.Day
	}
	text := day.Format("Mon 2 Jan")
	if day.Year() != p.now.Year() {
		text += day.Format(" 2006")
	}
	if off.For == "" || (off.For[0] >= '0' && off.For[0] <= '9') { // the job lists the date itself, not a calendar
		return text
	}
	return text + " (" + off.For + ")"
}

// abbreviateCommand shortens a command to the first 60 characters of its first line, and marks any omission with "…".
func abbreviateCommand(command string) string {
	const maxRunes = 60
	line, rest, _ := strings.Cut(strings.TrimSpace(command), "\n")
	if runes := []rune(line); len(runes) > maxRunes {
		line = string(runes[:maxRunes])
		rest = "more"
	}
	if rest != "" {
		line += " …"
	}
	return line
}

// formatLimits formats a command's resource limits, such as "memory 2 GiB, nofile 65,536".
func formatLimits(limits saltpeter.Limits) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		var text string
		n := limits[name]
		switch {
		case n == saltpeter.Unlimited:
			text = "unlimited"
		case name == saltpeter.LimitCPUs:
			text = strconv.FormatFloat(float64(n)/1000, 'f', -1, 64)
		case name == "cpu":
			text = formatDuration(n * 1000)
		case name == "nofile" || name == "nproc" || name == "sigpending":
			text = formatNumber(n)
		default:
			text = formatSize(n)
		}
		parts = append(parts, name+" "+text)
	}
	return strings.Join(parts, ", ")
}

// secretSource describes where a machine reads the value of a secret: a pillar key or a file.
func secretSource(s saltpeter.Secret) string {
	if s.Pillar != "" {
		return "pillar " + s.Pillar
	}
	return s.File + s.EnvFile
}

// formatTimestamp formats t in UTC for the datetime attribute of an HTML time element.
func formatTimestamp(t api.Time) string { return t.Time().Format("2006-01-02T15:04:05Z") }

// joinNames lists names for use in a sentence, such as "a, b and 3 more". At most limit names are shown. total is the
// full count, from which "3 more" is computed.
func joinNames(names []string, total, limit int) string {
	shown := names[:min(len(names), limit)]
	rest := total - len(shown)
	switch {
	case rest > 0:
		return strings.Join(shown, ", ") + fmt.Sprintf(" and %s more", formatNumber(rest))
	case len(shown) > 1:
		return strings.Join(shown[:len(shown)-1], ", ") + " and " + shown[len(shown)-1]
	default:
		return strings.Join(shown, "")
	}
}

// capitalize converts the first letter of a sentence to upper case, unless the first word looks like a name or an ID.
func capitalize(text string) string {
	first, _, _ := strings.Cut(text, " ")
	first = strings.TrimRight(first, ",:;.")
	if first == "" || first == "spctl" || strings.Trim(first, "abcdefghijklmnopqrstuvwxyz'") != "" {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}
