package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

// calendars are the days of each calendar, by name, as a schedule has them.
type calendars map[string]string

// calendarName keeps names apart from dates, and out of the way of the text that a schedule keeps.
var calendarName = regexp.MustCompile(`^[\pL_][\pL\pN_-]*$`)

// readCalendars reads the key of that name. Beside days, it may name iCalendar files of the directory.
func (l *loader) readCalendars(r *reader) calendars {
	out := make(calendars)
	used := make(map[string]bool)
	f, ok := r.get("calendars")
	switch {
	case !ok:
	case f.val.kind != kindMap:
		r.fail(f, "write calendars: {holidays: [25 dec, 2027-03-26]}", "is %s, expected named lists of days", f.val.described())
	default:
		in := newReader(&l.report, f.val, r.inner(f.name))
		for _, one := range f.val.fields {
			if _, err := cronexpr.ParseDate(one.name); err == nil || !calendarName.MatchString(one.name) {
				l.errorf(one.key.at(), in.inner(one.name), "write a name of letters, digits, - and _", "%s is not a valid calendar name", printable(one.name))
				continue
			}
			days := l.days(in, one.name, used)
			if last := lastDate(days); last != "" && last < l.today {
				in.warn(one, "add this year's dates", "has no future dates: the last one was %s", last)
			}
			if len(days) == 0 {
				in.warn(one, "write its days, or leave it out", "has no days")
			}
			out[one.name] = strings.Join(days, ",")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.iCals)) {
		if !used[name] {
			l.warnf(place{src: newSource(name, "")}, "", "for example, calendars: {holidays: "+name+"} in "+configKey, "no calendar uses this file")
		}
	}
	return out
}

// lastDate gives the last day that has its year; empty if none has.
func lastDate(days []string) (last string) {
	for _, day := range days {
		end := day[max(0, len(day)-len(time.DateOnly)):]
		if _, err := time.Parse(time.DateOnly, end); err == nil {
			last = max(last, end)
		}
	}
	return last
}

// days reads the days of one calendar.
func (l *loader) days(in *reader, name string, used map[string]bool) (days []string) {
	for _, text := range in.texts(name, true) {
		if !isICal(text) {
			if day, ok := in.day(name, text, ""); ok {
				days = append(days, day)
			}
			continue
		}
		f, _ := in.get(name)
		data, there := l.iCals[text]
		if !there {
			in.fail(f, "put the file into the same directory", "there is no file %s", printable(text))
			continue
		}
		used[text] = true
		cal, err := readICal(data)
		if err != nil {
			l.errorf(place{src: newSource(text, "")}, "", "export the calendar again, or write its days in calendars", "%v", err)
			continue
		}
		if cal.partial > 0 {
			l.notef(place{src: newSource(text, "")}, "", "", "%s ignored for not covering a whole day, such as %s", units.Count(cal.partial, "event"), printable(cal.such))
		}
		days = append(days, cal.days...)
	}
	return days
}

// day reads one day of a key's list.
func (r *reader) day(key, text, others string) (string, bool) {
	day, err := cronexpr.ParseDate(text)
	if err == nil {
		return day, true
	}
	f, _ := r.get(key)
	if i := slices.IndexFunc(f.val.list, func(v *value) bool { return v.text == text }); i >= 0 {
		f = field{fmt.Sprintf("%s[%d]", key, i), f.key, f.val.list[i]}
	}
	r.fail(f, cronexpr.DateForms+others, "%v", err)
	return "", false
}

// except reads on which days a job is not due, as a schedule keeps them: the days of a calendar stand there with its name.
func (s *scheduleReader) except() string {
	var out []string
	names := slices.Sorted(maps.Keys(s.calendars))
	for _, text := range s.texts("except", true) {
		if days, ok := s.calendars[text]; ok {
			out = append(out, text+"("+days+")")
			continue
		}
		others := ", or the name of a calendar in " + configKey
		if near := suggest.Question(text, names); near != "" {
			others = "; " + near
		} else if len(names) > 0 {
			others = ", or a calendar: " + strings.Join(names, ", ")
		}
		if day, ok := s.day("except", text, others); ok {
			out = append(out, day)
		}
	}
	return strings.Join(out, ",")
}
