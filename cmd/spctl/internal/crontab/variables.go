package crontab

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/script"
)

// parseAssignment parses a line of the form NAME = value. It removes quotes around the name or the value, and does not
// expand variables.
func parseAssignment(body string) (name, value string, ok bool) {
	var rest string
	if quote := body[0]; quote == '"' || quote == '\'' {
		end := strings.IndexByte(body[1:], quote)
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
	startsWithQuote := len(value) > 1 && (value[0] == '"' || value[0] == '\'')
	if startsWithQuote && value[len(value)-1] == value[0] {
		value = value[1 : len(value)-1]
	}
	return name, value, name != ""
}

// setVariable applies a variable assignment to the lines below it.
func (r *crontabParser) setVariable(line int, name, value string) {
	if _, comment, found := strings.Cut(value, " #"); found {
		r.addNote(line, false, "%s ends with what looks like a comment (#%s): it is part of the value, as under cron",
			name, comment)
	}
	switch name {
	case "CRON_TZ":
		r.setZone(line, value)
	case "MAILTO":
		if value != "" && !slices.Contains(r.reportedMailTo, value) {
			r.reportedMailTo = append(r.reportedMailTo, value)
			r.addNote(line, false,
				"output is no longer mailed (MAILTO=%s): set notify_output, or read it with spctl logs JOB", value)
		}
	case "MAILFROM", "CONTENT_TYPE", "CONTENT_TRANSFER_ENCODING":
		r.addNote(line, false, "%s is dropped: it only affects cron's mail", name)
	case "LOGNAME", "USER":
		r.addNote(line, false, "%s is dropped: it is always set to the user that runs the job", name)
	case "RANDOM_DELAY":
		r.addNote(line, false,
			"the random delay of up to %s minutes is not imported; add splay: %sm to spread the starts", value, value)
	default:
		isDefined := func(other string) bool {
			return slices.ContainsFunc(r.env, func(v Variable) bool { return v.Name == other })
		}
		if found, _ := script.FindUnexpandedShellSyntax(name, value, isDefined); found != "" {
			r.addNote(line, false,
				"%s contains %s: neither cron nor Saltpeter expands it; write the full value",
				name, found)
		}
		r.env = slices.DeleteFunc(r.env, func(v Variable) bool { return v.Name == name })
		r.env = append(r.env, Variable{name, value})
	}
}

// setZone applies a CRON_TZ assignment to the lines below it. Debian's cron ignores CRON_TZ, so setZone also ignores it
// in two cases:
//   - The crontab is known to be for Debian.
//   - The crontab is guessed to be for Debian, and Options.Zone is set.
func (r *crontabParser) setZone(line int, value string) {
	if r.flavor == Debian && (r.flavorCertain || r.opts.Zone != "") {
		r.addNote(line, false,
			"CRON_TZ=%s is dropped: Debian's cron ignores it, so the jobs below still run in %s%s",
			value, cmp.Or(r.zone, "UTC"), r.cronFlavorHint())
		return
	}
	if _, err := cronexpr.LoadLocation(value); err != nil {
		r.addNote(line, false, "CRON_TZ: there is no time zone %q; the jobs below stay in %s",
			value, cmp.Or(r.zone, "UTC"))
		return
	}
	r.zone = normalizeZone(value)
	if !r.flavorCertain {
		r.addNote(line, false, "the jobs below run in %s: Debian's cron would ignore CRON_TZ%s", value, debianHint)
	}
}

// normalizeZone returns "" for UTC and its aliases, because UTC is a job's default time zone. It returns other names
// unchanged.
func normalizeZone(name string) string {
	utcNames := []string{"UTC", "Etc/UTC", "Etc/UCT", "Etc/Zulu", "Etc/Universal", "UCT", "Zulu", "Universal"}
	if slices.Contains(utcNames, name) {
		return ""
	}
	return name
}
