package crontab

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Debian's cron ignores a whole crontab if one line has a syntax error. Its syntax is not the importer's: each accepts
// lines that the other rejects. The rules in this file were checked against cron 3.0pl1-162.

const (
	debianNameAndEquals = `^(?:"[^"]*"|'[^']*'|[^"'\s=][^\s=]*)?\s*=\s*`
	// debianMaxCommandLength is the length of the longest command that Debian's cron accepts, in bytes.
	debianMaxCommandLength = 998
)

var (
	// debianAssignmentPattern matches a valid assignment. Nothing may follow a closing quote, and there are no escapes.
	debianAssignmentPattern = regexp.MustCompile(debianNameAndEquals + `(?:"[^"]*"\s*|'[^']*'\s*|[^"'\s].*)$`)
	// emptyAssignmentPattern matches an assignment without a value or quotes, such as MAILTO=.
	emptyAssignmentPattern = regexp.MustCompile(debianNameAndEquals + `$`)
	// debianItemPattern matches the text that Debian's cron reads as one item of a lowercased time field.
	debianItemPattern = regexp.MustCompile(`^(?:\*|[a-z0-9]*(?:-[a-z0-9]*)?)(?:/[a-z0-9]*)?`)
)

// checkDebianSyntax drops the crontab's entries if Debian's cron certainly ignores the file because of a syntax error.
// If that is only likely, it adds a warning instead.
func (r *crontabParser) checkDebianSyntax() {
	if r.flavor != Debian || len(r.entries) == 0 {
		return
	}
	for i, line := range strings.Split(string(r.src.Text), "\n") {
		lineNumber := i + 1
		problem, isCertain := r.findDebianSyntaxError(strings.TrimLeft(line, " \t"))
		if problem == "" {
			continue
		}
		if isCertain && r.flavorCertain && r.src.InCronDir {
			r.entries, r.notes = nil, nil
			r.addSkipNote(wholeFile, "Debian's cron ignores this file: line %d has %s%s",
				lineNumber, problem, unfilledPlaceholderHint(line))
			return
		}
		r.addNote(lineNumber, "Debian's cron ignores a whole file that has %s: check whether these jobs ran%s",
			problem, r.cronFlavorHint())
	}
}

// findDebianSyntaxError returns the reason why Debian's cron rejects a line, or "" if it accepts the line. isCertain is
// false if the answer may depend on the machine. line has no leading blanks, but keeps its trailing ones.
func (r *crontabParser) findDebianSyntaxError(line string) (problem string, isCertain bool) {
	if line == "" || line[0] == '#' || debianAssignmentPattern.MatchString(line) {
		return "", true
	}
	if emptyAssignmentPattern.MatchString(line) {
		return `an empty variable without quotes ("")`, false // other versions of cron may accept it
	}
	if _, _, isAssignment := parseAssignment(line); isAssignment {
		return "a badly quoted variable", true
	}
	if line == "\r" {
		return "a Windows line ending", true
	}
	if strings.HasPrefix(line, "\ufeff") {
		return "a byte order mark", true
	}

	command, problem := cutDebianSchedule(line)
	if problem != "" {
		return problem, true
	}
	if r.hasUserColumn {
		user, rest, found := cutWord(command)
		if !found || !accountPattern.MatchString(user) {
			return "a job without a user or a command", !r.isUserColumnGuessed
		}
		if isProgramButNeverUser(user) {
			return fmt.Sprintf("an unknown user (%s)", user), false // the machine may have such an account
		}
		command = rest
	}
	if len(command) > debianMaxCommandLength {
		return fmt.Sprintf("a command of more than %d bytes", debianMaxCommandLength), true
	}
	return "", true
}

// cutDebianSchedule returns the text after a line's schedule, or the reason why Debian's cron rejects the schedule.
func cutDebianSchedule(line string) (rest, problem string) {
	if line[0] == '@' {
		word, rest, _ := cutWord(line)
		isKnown := word == "@reboot" || (macros[word] != "" && word != "@every_minute")
		if !isKnown {
			return "", fmt.Sprintf("an unknown schedule (%q)", word)
		}
		return rest, ""
	}

	rest = line
	for _, spec := range timeFieldSpecs {
		var field string
		field, rest, _ = cutWord(rest)
		if _, ok := spec.readLikeDebian(field); !ok {
			return "", fmt.Sprintf("a bad %s (%q)", spec.name, field)
		}
	}
	return rest, ""
}

// readLikeDebian returns the part of a time field that Debian's cron uses. It ignores any text after the last item, so
// "2#1" means "2". ok is false if it rejects the field.
func (f timeFieldSpec) readLikeDebian(field string) (used string, ok bool) {
	var items []string
	for text := range strings.SplitSeq(strings.ToLower(field), ",") {
		item := debianItemPattern.FindString(text)
		if _, _, _, err := f.parseItem(item); err != nil && !errors.Is(err, errBackwardRange) {
			return "", false
		}
		items = append(items, item)
		if item != text {
			break
		}
	}
	return strings.Join(items, ","), true
}
