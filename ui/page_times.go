package ui

import (
	"html/template"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// This file has the template helpers that show times and durations in the user's time zone. Text that changes as time
// passes, such as "3 min ago", is enclosed in volatileStart and volatileEnd. That keeps it out of the page's ETag.

// TimeOfDay returns the current time in the user's time zone, such as "15:04:05".
func (p *page) TimeOfDay() string { return p.now.Format("15:04:05") }

// timeText formats t in the user's time zone, with its day unless that is today.
func (p *page) timeText(t api.Time) string { return formatTime(p.inUserZone(t), p.now) }

func (p *page) inUserZone(t api.Time) time.Time { return t.Time().In(p.zone) }

// TimeRange formats the period from first to last, such as "Mon 03:00 to 04:30". If both times would look the same, it
// returns just one.
func (p *page) TimeRange(first, last api.Time) string {
	firstTime := p.inUserZone(first)
	lastTime := p.inUserZone(last)
	firstDay := dayPrefix(firstTime, p.now) // such as "Mon ", or "" for today
	lastDay := dayPrefix(lastTime, p.now)
	layout := timeLayoutForRange(firstTime, lastTime)
	firstText := firstDay + firstTime.Format(layout)
	lastClock := lastTime.Format(layout)
	lastText := lastDay + lastClock
	switch {
	case firstText == lastText:
		return firstText
	case firstDay == lastDay:
		return firstText + " to " + lastClock
	case lastDay == "":
		return firstText + " to today " + lastClock
	default:
		return firstText + " to " + lastText
	}
}

// TimeWithRelative returns an HTML time element that shows t and how far away it is, such as "03:00 in 17 h".
func (p *page) TimeWithRelative(t api.Time) template.HTML {
	at := p.inUserZone(t)
	relative := `<small>` + volatileStart + formatRelativeTime(at, p.now) + volatileEnd + `</small>`
	element := `<time datetime="` + formatTimestamp(t) + `">` + formatTime(at, p.now) + " " + relative + `</time>`
	return template.HTML(element) //nolint:gosec // no user input
}

// ShortTime returns an HTML time element that shows t in a short form, such as "Wed 03:00".
func (p *page) ShortTime(t api.Time) template.HTML {
	element := `<time datetime="` + formatTimestamp(t) + `">` + p.timeText(t) + `</time>`
	return template.HTML(element) //nolint:gosec // no user input
}

// ZoneAbbr returns the current abbreviation of the user's time zone, such as "CET".
func (p *page) ZoneAbbr() string {
	name := p.now.Format("MST")
	if name[0] == '+' || name[0] == '-' { // the zone has no abbreviation
		return "UTC" + name
	}
	return name
}

// Elapsed returns an HTML element with the time that has passed since the given time. JavaScript keeps it up to date in
// the browser.
func (p *page) Elapsed(since api.Time) template.HTML {
	elapsed := volatileStart + formatDuration(p.millisSince(since)) + volatileEnd
	element := `<time class="for" datetime="` + formatTimestamp(since) + `">` + elapsed + `</time>`
	return template.HTML(element) //nolint:gosec // no user input
}

// RunDuration formats how long a finished run took, not counting the time that it waited to start. For an unfinished
// run, it shows the time elapsed so far.
func (p *page) RunDuration(r *api.RunSummary) template.HTML {
	if r.Ended == 0 {
		return p.Elapsed(r.Started)
	}
	return template.HTML(formatDuration(p.elapsedMillis(r))) //nolint:gosec // no user input
}

// IsSlow reports whether an unfinished run has taken much longer than the job usually does.
func (p *page) IsSlow(r *api.RunSummary) bool {
	if r.Ended != 0 || r.UsualMillis <= 0 {
		return false
	}
	runningMillis := p.millisSince(r.Started) - p.WaitMillis(r.ID)
	return runningMillis > slowThresholdMillis(r.UsualMillis)
}

// slowThresholdMillis returns the duration above which a run is slow: twice the job's usual duration, plus ten seconds.
func slowThresholdMillis(usualMillis int64) int64 { return 2*usualMillis + 10_000 }

func (p *page) millisSince(t api.Time) int64 { return p.now.UnixMilli() - int64(t) }

// elapsedMillis returns how long a run took, or how long it has been running so far. If the run has finished and is
// still in the history, the time that it spent waiting to start is not counted.
func (p *page) elapsedMillis(r *api.RunSummary) int64 {
	if r.Started == 0 {
		return 0
	}
	if r.Ended == 0 {
		return p.millisSince(r.Started)
	}
	if run, ok := p.state.View.RunByID(r.ID); ok {
		return summary.RunTimesOf(run).Duration().Milliseconds()
	}
	return int64(r.Ended - r.Started)
}

// FullTime formats t with its date and time zone, for times that the user must verify: "Sat 26 Dec 06:00 CET".
func (p *page) FullTime(t api.Time) string {
	at := p.inUserZone(t)
	if at.Year() != p.now.Year() {
		return at.Format("Mon 2 Jan 2006 15:04 MST")
	}
	return at.Format("Mon 2 Jan 15:04 MST")
}

// HourMinute formats the time of day of t, such as "15:04".
func (p *page) HourMinute(t api.Time) string { return p.inUserZone(t).Format("15:04") }
