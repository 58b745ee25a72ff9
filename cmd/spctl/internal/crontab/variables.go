package crontab

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/script"
)

// assignment reads NAME = value: quotes around either go, and nothing is expanded.
func assignment(body string) (name, value string, ok bool) {
	var rest string
	if q := body[0]; q == '"' || q == '\'' {
		end := strings.IndexByte(body[1:], q)
		if end < 0 {
			return "", "", false
		}
		name, rest = body[1:1+end], strings.TrimLeft(body[end+2:], " \t")
	} else {
		end := strings.IndexAny(body, "= \t")
		if end < 0 {
			return "", "", false
		}
		name, rest = body[:end], strings.TrimLeft(body[end:], " \t")
	}
	if !strings.HasPrefix(rest, "=") {
		return "", "", false
	}
	value = strings.Trim(rest[1:], " \t")
	if n := len(value); n > 1 && (value[0] == '"' || value[0] == '\'') && value[n-1] == value[0] {
		value = value[1 : n-1]
	}
	return name, value, name != ""
}

// assign takes a variable into account, for the lines below it.
func (r *reader) assign(line int, name, value string) {
	if _, comment, found := strings.Cut(value, " #"); found {
		r.note(line, false, "%s ends with what looks like a comment (#%s): it is part of the value, as under cron", name, comment)
	}
	switch name {
	case "CRON_TZ":
		r.assignZone(line, value)
	case "MAILTO":
		if value != "" && !slices.Contains(r.unmailed, value) {
			r.unmailed = append(r.unmailed, value)
			r.note(line, false, "no mail is sent any more (MAILTO=%s): spctl logs JOB shows a job's output", value)
		}
	case "MAILFROM", "CONTENT_TYPE", "CONTENT_TRANSFER_ENCODING":
		r.note(line, false, "%s is left out: it only affects cron's mail", name)
	case "LOGNAME", "USER":
		r.note(line, false, "%s is left out: it always names the user that runs the job", name)
	case "RANDOM_DELAY":
		r.note(line, false, "the random delay of up to %s minutes is not carried over: splay: %sm spreads the starts", value, value)
	default:
		others := func(other string) bool {
			return slices.ContainsFunc(r.env, func(v Variable) bool { return v.Name == other })
		}
		if found, _ := script.Unexpanded(name, value, others); found != "" {
			r.note(line, false, "%s contains %s: cron expands nothing here, and neither does Saltpeter; write the value out", name, found)
		}
		r.env = slices.DeleteFunc(r.env, func(v Variable) bool { return v.Name == name })
		r.env = append(r.env, Variable{name, value})
	}
}

// assignZone takes CRON_TZ into account, which Debian's cron doesn't. Where the cron is only guessed, the zone that a person named counts, and else this one: whoever
// wrote it meant it.
func (r *reader) assignZone(line int, value string) {
	if r.cron == Debian && (r.certain || r.opts.Zone != "") {
		r.note(line, false, "CRON_TZ=%s is left out: Debian's cron ignores it, and the jobs below run in %s, as they did%s", value, cmp.Or(r.zone, "UTC"), r.orElse())
		return
	}
	if _, err := cronexpr.LoadLocation(value); err != nil {
		r.note(line, false, "CRON_TZ: there is no time zone %q; the jobs below stay in %s", value, cmp.Or(r.zone, "UTC"))
		return
	}
	r.zone = zoneOf(value)
	if !r.certain {
		r.note(line, false, "the jobs below run in %s: Debian's cron would ignore CRON_TZ%s", value, ifDebian)
	}
}

// zoneOf gives a zone as a job has it: none for UTC, the default, by whatever name.
func zoneOf(name string) string {
	if slices.Contains([]string{"UTC", "Etc/UTC", "Etc/UCT", "Etc/Zulu", "Etc/Universal", "UCT", "Zulu", "Universal"}, name) {
		return ""
	}
	return name
}
