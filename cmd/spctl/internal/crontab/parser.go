package crontab

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// A crontab consists of comments, variable assignments and jobs:
//
//	MAILTO=ops
//	# Nightly backup
//	30 2 * * * root /usr/local/bin/backup
//
// Only system crontabs, such as /etc/crontab, have the user column ("root" above).

// These limits bound the time and memory that one crontab takes. Real crontabs stay far below them.
const (
	// MaxFileBytes is the size of the largest crontab.
	MaxFileBytes = 16 << 20
	maxLines     = 100_000
	// maxLineBytes is the longest argument that Linux passes to a shell. It also bounds the shell parser's recursion.
	maxLineBytes = 128 << 10
	// variableOverheadBytes is what each copy of a variable counts toward MaxFileBytes, besides its text.
	variableOverheadBytes = 64
)

// crontabParser holds the state for parsing one crontab.
type crontabParser struct {
	src           *Source
	opts          Options
	flavor        string // the cron implementation: Debian, Cronie, or empty if unknown
	flavorCertain bool   // false if flavor is only a guess
	hasUserColumn bool   // true if each line has a user name between the schedule and the command

	isUserColumnGuessed bool // true if hasUserColumn comes from the lines' text, not from the options or the path

	// These fields come from the lines read so far, and apply to the next job.
	zone       string
	env        map[string]string
	comment    []commentLine
	identifier string

	variableBytes  int // the size of the variables of all entries
	entries        []cronEntry
	notes          []Note
	reportedMailTo map[string]bool // MAILTO values that already have a note
}

// cronEntry is a parsed crontab line that cron would run.
type cronEntry struct {
	source          *Source
	line            int
	comment         []commentLine // the comment lines directly above the entry
	identifier      string        // the entry's name in Salt's cron state, or empty
	schedule        schedule
	zone            string
	user            string
	command         string
	originalCommand string     // the command as written in the crontab, used to name the job
	env             []Variable // sorted by name
}

// parseFile parses the crontab into r.entries and r.notes. A file that cron would ignore yields no entries.
func (r *crontabParser) parseFile() {
	if r.src.IsDir {
		r.addSkipNote(wholeFile, "is a subdirectory: pass it as an argument to import its files")
		return
	}
	if r.src.IsSpecial {
		r.addSkipNote(wholeFile, "is not a regular file, so cron ignores it")
		return
	}
	if bytes.Count(r.src.Text, []byte("\n")) > maxLines {
		r.addSkipNote(wholeFile, "has more than %d lines: import it in parts", maxLines)
		return
	}
	// Cron reads a file with only CR as one line. A final LF, which some editors add, doesn't change that.
	if text := strings.TrimSpace(string(r.src.Text)); strings.Contains(text, "\r") && !strings.Contains(text, "\n") {
		r.addSkipNote(wholeFile, `has only CR as line ends, which cron can't read: convert it first (tr '\r' '\n')`)
		return
	}
	r.parseLines()

	// If cron ignores the file, the notes about its lines don't matter. One note says why its jobs are missing.
	if reason := r.whyCronIgnoresFile(); reason != "" {
		hadJobs := len(r.entries) > 0
		r.entries, r.notes = nil, nil
		if hadJobs {
			r.addSkipNote(wholeFile, "%s ignores this file: %s%s", r.cronFlavorName(), reason, r.cronFlavorHint())
		}
		return
	}
	r.checkDebianSyntax()
}

// parseLines parses the crontab's lines into r.entries and r.notes.
func (r *crontabParser) parseLines() {
	text := strings.TrimPrefix(string(r.src.Text), "\ufeff") // remove a byte order mark
	if !utf8.ValidString(text) {
		r.addSkipNote(wholeFile, "is not UTF-8 text: convert it first (iconv -f latin1 -t utf-8)")
		return
	}
	lines := strings.Split(text, "\n")
	if i := slices.IndexFunc(lines, func(line string) bool { return len(line) > maxLineBytes }); i >= 0 {
		r.addSkipNote(wholeFile, "line %d has more than %d bytes: shorten it", i+1, maxLineBytes)
		return
	}
	r.detectCronFlavor(lines)
	r.hasUserColumn = r.detectUserColumn(lines)

	for i, line := range lines {
		lineNumber := i + 1
		body := strings.TrimLeft(strings.TrimRight(line, "\r \t"), " \t")
		if body == "" {
			r.forgetComments()
			continue
		}
		if body[0] == '#' {
			r.readComment(body)
			continue
		}
		if name, value, ok := parseAssignment(body); ok {
			r.setVariable(lineNumber, name, value)
			r.forgetComments()
			continue
		}

		// If the file ends with a newline, the last element of lines is empty and never gets here.
		if i == len(lines)-1 {
			if r.src.InCronDir && r.flavor == Cronie {
				r.addSkipNote(lineNumber, "has no final newline, so cron ignores it")
				continue
			}
			r.addNote(lineNumber, "has no final newline, so cron ignored it; it was imported anyway")
		}
		r.readEntry(lineNumber, body)
		r.forgetComments()
		if r.variableBytes > MaxFileBytes {
			r.entries, r.notes = nil, nil
			r.addSkipNote(wholeFile, "is too large, because each job gets all variables above it: import it in parts")
			return
		}
	}
}

// commentLine is one line of a comment in a crontab.
type commentLine struct {
	text string
	// disabledJob holds the name words of the commented-out job below the line, if there is one.
	disabledJob []string
}

// readComment saves a comment line for the job below it. It skips column headers such as "m h dom mon dow", the markers
// of Salt's cron states, and commented-out jobs.
func (r *crontabParser) readComment(body string) {
	text := strings.TrimSpace(strings.TrimLeft(strings.TrimPrefix(body, "#DISABLED#"), "#"))
	if _, command, err := r.cutSchedule(strings.Replace(text, "@reboot", "@daily", 1)); err == nil {
		if r.hasUserColumn {
			_, command, _ = cutWord(command)
		}
		words := jobNameWordsFromCommand(command, nil)
		for i := len(r.comment) - 1; i >= 0 && len(words) > 0 && r.comment[i].disabledJob == nil; i-- {
			r.comment[i].disabledJob = words
		}
		r.identifier = ""
		return
	}

	text, identifier, _ := strings.Cut(text, "SALT_CRON_IDENTIFIER:")
	// By default, the identifier is the whole command. Names that begin with saltpeter_ are for settings.
	if plainIdentifier.MatchString(identifier) && !strings.HasPrefix(identifier, "saltpeter_") {
		r.identifier = identifier
	}
	if text != "" && !headerPattern.MatchString(text) {
		r.comment = append(r.comment, commentLine{text: plain.SingleLine(text, maxLineBytes)})
	}
}

var headerPattern = regexp.MustCompile(
	`(?i)^\W*m\w*\W+h\w*\W+dom\W+mon\w*\W+dow\b|^Lines below here are managed by Salt`)

var plainIdentifier = regexp.MustCompile(`^[A-Za-z][\w.-]{0,47}$`)

func (r *crontabParser) forgetComments() {
	r.comment = nil
	r.identifier = ""
}

// readEntry parses a line that begins with a schedule. It adds an entry, or a note that explains why the line was
// skipped.
func (r *crontabParser) readEntry(line int, body string) {
	sched, rest, err := r.cutSchedule(body)
	if err != nil {
		r.addSkipNote(line, "%v%s", err, unfilledPlaceholderHint(body))
		return
	}
	scheduleText := body[:len(body)-len(rest)]
	if strings.Contains(scheduleText, "~") {
		r.addNote(line,
			"has a random time (~), now fixed at %s; use splay to spread starts across machines", sched.expr)
	}

	e := cronEntry{
		source:     r.src,
		line:       line,
		comment:    r.comment,
		identifier: r.identifier,
		schedule:   sched,
		zone:       r.zone,
		user:       r.defaultUser(),
		env:        r.copyVariables(),
	}
	if r.hasUserColumn {
		if !r.checkUserColumn(line, rest) {
			return // checkUserColumn has added a note
		}
		var found bool
		e.user, rest, found = cutWord(rest)
		if !found {
			r.addSkipNote(line, "has no command after the user %q", e.user)
			return
		}
	}

	rest, ok := r.cutCommandFlags(line, rest)
	if !ok {
		return
	}
	if rest == "" {
		r.addSkipNote(line, "has no command")
		return
	}
	if sched.dayMatchNote != "" {
		r.addNote(line, "%s", sched.dayMatchNote)
	}
	// convertCommand stores the command in e, or adds a note that says why the line is skipped.
	if !r.convertCommand(&e, rest) {
		return
	}
	r.entries = append(r.entries, e)
}

// unfilledPlaceholderHint returns a hint to append to an error message if the line contains a template placeholder,
// such as {{ name }}. Otherwise it returns "".
func unfilledPlaceholderHint(body string) string {
	if strings.Contains(body, "{{") || strings.Contains(body, "{%") || strings.Contains(body, "<%") {
		return ": a template placeholder was not filled in"
	}
	return ""
}

// cutWord splits text at its first run of spaces and tabs. If there is none, it returns text, "" and false.
func cutWord(text string) (word, rest string, found bool) {
	i := strings.IndexAny(text, " \t")
	if i < 0 {
		return text, "", false
	}
	return text[:i], strings.TrimLeft(text[i:], " \t"), true
}

// flagsPattern matches the flags that cronie and OpenBSD's cron accept before a command.
var flagsPattern = regexp.MustCompile(`^(?:-[nqs]+(?:[ \t]+|$))+`)

// cutCommandFlags removes leading flags, such as -n, from a crontab command, and adds a note about them. These flags
// are a feature of the cronie daemon. ok is false if the crontab is for Debian's cron, where a command with flags never
// worked.
func (r *crontabParser) cutCommandFlags(line int, rest string) (command string, ok bool) {
	flags := flagsPattern.FindString(rest)
	rest = rest[len(flags):]
	letters := strings.Join(strings.Fields(strings.ReplaceAll(flags, "-", "")), "")
	if letters == "" {
		return rest, true
	}

	switch {
	case r.isCertainlyDebian():
		r.addSkipNote(line, "never worked: Debian's cron treats -%s as the command", letters)
		return "", false
	case strings.Contains(letters, "n"):
		r.addNote(line, "-%s is dropped: it only stops cron from sending mail after a success", letters)
	default:
		r.addNote(line, "-%s is dropped: a job never runs twice at once, and every run is recorded", letters)
	}
	return rest, true
}

// wholeFile is the line number of a note that applies to the whole crontab.
const wholeFile = 0

// addNote adds a warning about a line of the crontab.
func (r *crontabParser) addNote(line int, format string, args ...any) {
	r.notes = append(r.notes, Note{Source: r.src.Name, Line: line, Text: fmt.Sprintf(format, args...)})
}

// addSkipNote adds a note that explains why a line of the crontab doesn't become a job.
func (r *crontabParser) addSkipNote(line int, format string, args ...any) {
	r.notes = append(r.notes, Note{Source: r.src.Name, Line: line, Skipped: true, Text: fmt.Sprintf(format, args...)})
}
