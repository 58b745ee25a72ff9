package crontab

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// schedule is when a line runs, as Saltpeter writes it.
type schedule struct {
	text  string // five fields or a macro
	match string // day_match, where both days are restricted
	days  string // what to say about that
}

// unit is one of a crontab's five fields.
type unit struct {
	name      string
	low, high int
	names     string // of three letters each, for low and the following
}

var units = [5]unit{
	{"minute", 0, 59, ""},
	{"hour", 0, 23, ""},
	{"day of month", 1, 31, ""},
	{"month", 1, 12, "janfebmaraprmayjunjulaugsepoctnovdec"},
	{"day of week", 0, 7, "sunmontuewedthufrisatsun"},
}

// macros that Saltpeter writes in another way, or not at all.
var macros = map[string]string{
	"@yearly": "@yearly", "@annually": "@yearly", "@monthly": "@monthly", "@weekly": "@weekly", "@daily": "@daily", "@midnight": "@daily",
	"@hourly": "@hourly", "@every_minute": "* * * * *",
}

// cutSchedule takes the schedule off a line that may begin with a dash (cronie: don't log this one) and have random times.
func (r *reader) cutSchedule(body string) (s schedule, rest string, err error) {
	body = strings.TrimPrefix(body, "-")
	if r.cron != Debian || !r.certain {
		body = settleRandom(body)
	}
	return cutSchedule(body)
}

// cutSchedule takes the schedule off the beginning of a line.
func cutSchedule(body string) (s schedule, rest string, err error) {
	if strings.HasPrefix(body, "@") {
		word, rest, _ := cutWord(body)
		text, ok := macros[word]
		switch {
		case word == "@reboot":
			return s, "", errors.New("@reboot is not carried over: use a systemd unit to run a command at boot")
		case !ok:
			return s, "", fmt.Errorf("cron does not know %s", word)
		}
		return schedule{text: text}, rest, nil
	}
	var fields [5]string
	rest = body
	for i, u := range units {
		var cut bool
		fields[i], rest, cut = cutWord(rest)
		if !cut {
			return s, "", fmt.Errorf("is neither a job nor a variable: expected %d fields and a command", len(units))
		}
		if fields[i], err = u.translate(fields[i]); err != nil {
			return s, "", fmt.Errorf("cron never ran this line: %w", err)
		}
	}
	s.text = strings.Join(fields[:], " ")
	s.matchDays(body, fields)
	return s, rest, nil
}

// matchDays says how the two fields of days go together: cron takes days that match either, unless one of them begins with a star.
func (s *schedule) matchDays(body string, fields [5]string) {
	if fields[2] == "*" || fields[4] == "*" {
		return
	}
	written := strings.Fields(body)
	if strings.HasPrefix(written[2], "*") || strings.HasPrefix(written[4], "*") {
		s.match = "and"
		return
	}
	s.match = "or"
	s.days = fmt.Sprintf("runs on days that match either the day of month (%s) or the day of week (%s), as under cron: day_match: and would require both", written[2], written[4])
}

// translate gives a field as Saltpeter takes it: as it is written, if the two agree on that, else as the values that cron makes of it.
func (u unit) translate(field string) (string, error) {
	set, err := u.values(strings.ToLower(field))
	if err != nil {
		return "", fmt.Errorf("bad %s %q: %w", u.name, field, err)
	}
	if u.accepted(strings.ToLower(field)) {
		return strings.ToLower(field), nil
	}
	return u.list(set), nil
}

// accepted reports whether Saltpeter reads a field. Where it does, it reads what cron reads.
func (u unit) accepted(field string) bool {
	fields := []string{"*", "*", "*", "*", "*"}
	fields[slices.Index(units[:], u)] = field
	_, _, err := cronexpr.Parse(strings.Join(fields, " "), cronexpr.Options{})
	return err == nil
}

// values gives what cron makes of a field, as a bit for each value.
func (u unit) values(field string) (set uint64, err error) {
	for item := range strings.SplitSeq(field, ",") {
		span, step, stepped := strings.Cut(item, "/")
		first, last, isRange := strings.Cut(span, "-")
		if strings.Contains(span, "~") {
			return 0, errors.New("this random value (~) is not valid, and Debian's cron supports none")
		}
		if span == "*" {
			first, last, isRange = strconv.Itoa(u.low), strconv.Itoa(u.high), true
		}
		from, err := u.value(first)
		if err != nil {
			return 0, err
		}
		to, by := from, 1
		if isRange {
			if to, err = u.value(last); err != nil {
				return 0, err
			}
		}
		if stepped {
			if by, err = strconv.Atoi(step); err != nil || by < 1 || !isRange {
				return 0, fmt.Errorf("the step in %q needs a range before it, and a number above 0", item)
			}
		}
		if from > to {
			return 0, fmt.Errorf("the range %q goes backwards", span)
		}
		for v := from; v <= to; v += by {
			set |= 1 << v
		}
	}
	return set, nil
}

func (u unit) value(text string) (int, error) {
	if i := strings.Index(u.names, text); len(text) == 3 && i >= 0 && i%3 == 0 {
		return u.low + i/3, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < u.low || n > u.high || text[0] == '+' {
		return 0, fmt.Errorf("%q is not from %d to %d", text, u.low, u.high)
	}
	return n, nil
}

// list writes values out, with ranges for those in a row.
func (u unit) list(set uint64) string {
	if u.names != "" && u.high == 7 && set&(1<<7) != 0 { // Sunday has two numbers
		set = set&^(1<<7) | 1
	}
	high := u.high
	if high == 7 {
		high = 6
	}
	if bits.OnesCount64(set) == high-u.low+1 {
		return "*"
	}
	var parts []string
	for v := u.low; v <= high; v++ {
		if set&(1<<v) == 0 {
			continue
		}
		end := v
		for end < high && set&(1<<(end+1)) != 0 {
			end++
		}
		if end > v+1 {
			parts = append(parts, fmt.Sprintf("%d-%d", v, end))
			v = end
			continue
		}
		parts = append(parts, strconv.Itoa(v))
	}
	return strings.Join(parts, ",")
}
