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

// number writes n with its thousands apart: 3,209.
func number[N int | int64 | uint64](n N) string {
	text := strconv.FormatInt(int64(n), 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// count writes a number with its noun: "1 job", "3,209 runs".
func count[N int | int64 | uint64](n N, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return number(n) + " " + many
}

// times writes how often something happened in a row.
func times(n int) string {
	switch n {
	case 2:
		return "twice"
	case 3:
		return "three times"
	default:
		return number(n) + " times"
	}
}

// ordinal writes which one of several something is: "2nd".
func ordinal(n int) string {
	switch {
	case n%10 == 1 && n%100 != 11:
		return number(n) + "st"
	case n%10 == 2 && n%100 != 12:
		return number(n) + "nd"
	case n%10 == 3 && n%100 != 13:
		return number(n) + "rd"
	default:
		return number(n) + "th"
	}
}

// share writes how many of a run's machines are meant: "3", or "5%".
func share(text string) string {
	switch {
	case text == "1":
		return "1 machine"
	case strings.HasSuffix(text, "%"):
		return text + " of the machines"
	default:
		return text + " machines"
	}
}

// duration writes milliseconds in the two largest units that matter: "850 ms", "26 s", "14 min 51 s", "1 h 44 min", "3 d". The script has the
// same in ui.js, to go on counting.
func duration(millis int64) string {
	s := millis / 1000
	switch {
	case millis < 1000:
		return fmt.Sprintf("%d ms", max(millis, 0))
	case s < 60:
		return fmt.Sprintf("%d s", s)
	case s < 3600:
		return pair(s/60, "min", s%60, "s")
	case s < 172800:
		return pair(s/3600, "h", s%3600/60, "min")
	default:
		return fmt.Sprintf("%d d", s/86400)
	}
}

func pair(large int64, unit string, small int64, smaller string) string {
	if small == 0 {
		return fmt.Sprintf("%d %s", large, unit)
	}
	return fmt.Sprintf("%d %s %02d %s", large, unit, small, smaller)
}

// span writes two durations as one, "12 to 14 min", in the unit of the larger.
func span(least, most int64) string {
	a, b := rough(least), rough(most)
	if a == b {
		return a
	}
	n, unit, _ := strings.Cut(a, " ")
	if _, other, _ := strings.Cut(b, " "); unit == other {
		a = n
	}
	return a + " to " + b
}

// rough writes milliseconds in one unit.
func rough(millis int64) string {
	return unit(max(time.Duration(millis)*time.Millisecond, time.Second))
}

// size writes bytes: "1.3 KiB".
func size[N int | int64 | uint64](n N) string {
	value, unit := float64(n), ""
	for _, next := range []string{"KiB", "MiB", "GiB"} {
		if value < 1024 {
			break
		}
		value, unit = value/1024, next
	}
	switch {
	case unit == "":
		return count(int64(n), "byte", "bytes")
	case value < 10 && value != float64(int64(value)):
		return fmt.Sprintf("%.1f %s", value, unit)
	default:
		return fmt.Sprintf("%.0f %s", value, unit)
	}
}

// bytesOf is size for templates, where counts of bytes have two types.
func bytesOf(n any) string {
	switch n := n.(type) {
	case uint64:
		return size(n)
	case int64:
		return size(n)
	default:
		return ""
	}
}

// class gives the class that draws the glyph and colour of a state.
func class(state string) string {
	switch state {
	case "ok", "answers", "leads", "follows", "live":
		return "ok"
	case "failed", "timeout", "lost", "unreachable", "not-started", "launch-failed", "fail", "gone", "silent", "error", "late", "quorum", "salt", "config", "certificate", "down":
		return "bad"
	case "running", "started", "granted", "launched", "claimed":
		return "run"
	case "overlap", "missed", "no-targets", "no-launcher", "stale", "warn", "warning", "seeks":
		return "warn"
	case "paused", "maintenance", "waiting", "unmatched":
		return "wait"
	default:
		return ""
	}
}

// word gives the state as people read it: the steps of a start are one for them.
func word(state string) string {
	switch state {
	case "started", "granted":
		return "running"
	case "launched", "claimed":
		return "starting"
	case "not-started":
		return "not started"
	case "launch-failed":
		return "launch failed"
	case "no-targets":
		return "no machines"
	case "no-launcher":
		return "Salt was away"
	case "shadow":
		return "not ours"
	case "quorum", "salt", "config", "certificate", "history":
		return "cluster"
	default:
		return state
	}
}

// clock writes an instant as short as it is clear on the day of now: "03:00", "Wed 03:00", "3 Nov 03:00", "3 Nov 2025".
func clock(at, now time.Time) string {
	if at.Second() != 0 && at.Nanosecond() == 0 { // a scheduled time that has seconds, or something of the same second
		return day(at, now) + at.Format("15:04:05")
	}
	return day(at, now) + at.Format("15:04")
}

// day writes the day of an instant with a blank after it; today is nothing.
func day(at, now time.Time) string {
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

// distance writes how far an instant lies from now: "in 17 h", "3 min ago". ui.js has the same.
func distance(at, now time.Time) string {
	d := at.Sub(now)
	if d < 0 {
		return unit(-d) + " ago"
	}
	if d >= time.Hour && d < 10*time.Hour {
		return fmt.Sprintf("in %d h %d min", int(d.Hours()), int(d.Minutes())%60)
	}
	return "in " + unit(d)
}

func unit(d time.Duration) string {
	switch s := int(d.Seconds()); {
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

// DayOff writes a day that a job's schedule leaves out, with the name of the calendar that says so: "Fri 25 Dec (holidays)".
func (p *page) DayOff(off api.DayOff) string {
	day, err := time.Parse(time.DateOnly, off.Day)
	if err != nil {
		return off.Day
	}
	text := day.Format("Mon 2 Jan")
	if day.Year() != p.now.Year() {
		text += day.Format(" 2006")
	}
	if off.For == "" || off.For[0] >= '0' && off.For[0] <= '9' { // the file names the day itself
		return text
	}
	return text + " (" + off.For + ")"
}

// brief gives the beginning of a command, where there is little room.
func brief(command string) string {
	const most = 60
	line, rest, _ := strings.Cut(strings.TrimSpace(command), "\n")
	if letters := []rune(line); len(letters) > most {
		line, rest = string(letters[:most]), "more"
	}
	if rest != "" {
		line += " …"
	}
	return line
}

// limitsOf writes what a command may use: "memory 2 GiB, nofile 65,536".
func limitsOf(limits saltpeter.Limits) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		var text string
		switch n := limits[name]; {
		case n == saltpeter.Unlimited:
			text = "unlimited"
		case name == saltpeter.LimitCPUs:
			text = strconv.FormatFloat(float64(n)/1000, 'f', -1, 64)
		case name == "cpu":
			text = duration(n * 1000)
		case name == "nofile" || name == "nproc" || name == "sigpending":
			text = number(n)
		default:
			text = size(n)
		}
		parts = append(parts, name+" "+text)
	}
	return strings.Join(parts, ", ")
}

// placeOf says where a machine finds the value of a secret.
func placeOf(s saltpeter.Secret) string {
	if s.Pillar != "" {
		return "pillar " + s.Pillar
	}
	return s.File + s.EnvFile
}

// stamp is an instant as the attribute datetime has it.
func stamp(t api.Time) string { return t.Time().Format("2006-01-02T15:04:05Z") }

// list writes names as a sentence has them: "a, b and 3 more".
func list(names []string, total, most int) string {
	shown := names[:min(len(names), most)]
	switch rest := total - len(shown); {
	case rest > 0:
		return strings.Join(shown, ", ") + fmt.Sprintf(" and %s more", number(rest))
	case len(shown) > 1:
		return strings.Join(shown[:len(shown)-1], ", ") + " and " + shown[len(shown)-1]
	default:
		return strings.Join(shown, "")
	}
}

// capital begins a sentence with a capital letter, unless its first word looks like a name or an id.
func capital(text string) string {
	first, _, _ := strings.Cut(text, " ")
	if first = strings.TrimRight(first, ",:;."); first == "" || first == "spctl" || strings.Trim(first, "abcdefghijklmnopqrstuvwxyz'") != "" {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}
