package crontab

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/script"
)

// parseAssignment parses a line of the form NAME = value. It removes quotes around the name or the value, and does not
// expand variables.
func parseAssignment(body string) (name, value string, ok bool) {
	name, rest, ok := cutVariableName(body)
	if !ok {
		return "", "", false
	}
	value, ok = strings.CutPrefix(strings.TrimLeft(rest, " \t"), "=")
	if !ok {
		return "", "", false
	}

	value = strings.Trim(value, " \t")
	isQuoted := len(value) > 1 && isQuote(value[0]) && value[len(value)-1] == value[0]
	if isQuoted {
		value = value[1 : len(value)-1]
	}
	return name, value, name != ""
}

// cutVariableName splits a line after the variable name at its start. The name may be in quotes, which are removed.
func cutVariableName(body string) (name, rest string, ok bool) {
	if isQuote(body[0]) {
		quote := body[:1]
		return strings.Cut(body[1:], quote)
	}
	end := strings.IndexAny(body, "= \t")
	if end < 0 {
		return "", "", false
	}
	return body[:end], body[end:], true
}

func isQuote(c byte) bool { return c == '"' || c == '\'' }

// setVariable handles a variable assignment in a crontab. An ordinary variable is passed to the jobs below it. A
// variable that configures cron itself is converted, or dropped with a note.
func (r *crontabParser) setVariable(line int, name, value string) {
	if _, comment, found := strings.Cut(value, " #"); found {
		r.addNote(line, "%s ends with what looks like a comment (#%s): it is part of the value, as under cron",
			name, comment)
	}

	switch name {
	case "CRON_TZ":
		r.setZone(line, value)
	case "MAILTO":
		if value != "" && !r.reportedMailTo[value] {
			r.reportedMailTo[value] = true
			r.addNote(line,
				"output is no longer mailed (MAILTO=%s): set notify_output, or read it with spctl logs JOB", value)
		}
	case "MAILFROM", "CONTENT_TYPE", "CONTENT_TRANSFER_ENCODING":
		r.addNote(line, "%s is dropped: it only affects cron's mail", name)
	case "LOGNAME", "USER":
		r.addNote(line, "%s is dropped: it is always set to the user that runs the job", name)
	case "RANDOM_DELAY":
		r.addNote(line,
			"the random delay of up to %s minutes is not imported; add splay: %sm to spread the starts", value, value)
	default:
		isDefined := func(other string) bool {
			_, found := r.env[other]
			return found
		}
		if found, _ := script.FindUnexpandedShellSyntax(name, value, isDefined); found != "" {
			r.addNote(line, "%s contains %s: neither cron nor Saltpeter expands it; write the full value", name, found)
		}
		r.env[name] = value
	}
}

// copyVariables returns the variables that are set so far, sorted by name, and adds their size to r.variableBytes.
func (r *crontabParser) copyVariables() (env []Variable) {
	for _, name := range slices.Sorted(maps.Keys(r.env)) {
		env = append(env, Variable{name, r.env[name]})
		r.variableBytes += variableOverheadBytes + len(name) + len(r.env[name])
	}
	return env
}

// lookUpVariable finds a variable in env, which is sorted by name.
func lookUpVariable(env []Variable, name string) (value string, found bool) {
	i, found := slices.BinarySearchFunc(env, name, func(v Variable, name string) int {
		return cmp.Compare(v.Name, name)
	})
	if !found {
		return "", false
	}
	return env[i].Value, true
}

// setZone applies a CRON_TZ assignment, which sets the time zone of the crontab lines below it.
func (r *crontabParser) setZone(line int, value string) {
	// Debian's cron ignores CRON_TZ. But if Debian is only a guess, honor CRON_TZ unless the user has chosen a zone.
	userChoseZone := r.opts.Zone != ""
	if r.flavor == Debian && (r.flavorCertain || userChoseZone) {
		r.addNote(line,
			"CRON_TZ=%s is dropped: Debian's cron ignores it, so the jobs below still run in %s%s",
			value, cmp.Or(r.zone, "UTC"), r.cronFlavorHint())
		return
	}

	if _, err := cronexpr.LoadLocation(value); err != nil {
		r.addNote(line, "CRON_TZ: there is no time zone %q; the jobs below stay in %s",
			value, cmp.Or(r.zone, "UTC"))
		return
	}
	r.zone = normalizeZone(value)
	if !r.flavorCertain {
		r.addNote(line, "the jobs below run in %s: Debian's cron would ignore CRON_TZ%s", value, debianHint)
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
