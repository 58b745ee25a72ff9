// Package crontab parses crontabs the way cron does and converts them to Saltpeter jobs. [Convert] turns each [Source]
// into [Job] and [Note] values, and [EncodeYAML] writes the jobs as a configuration file. The package reads no files
// and no clock, and starts no goroutines.
//
// Each line that cron would run becomes a job that runs the same command at the same times as the same user. A line
// that can't be converted, or that never worked under cron, is reported with its line number and the reason. Nothing is
// dropped silently.
package crontab

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Source is one crontab file to convert.
type Source struct {
	// Name is the name shown in notes. It is the path, prefixed with the machine if several machines are read.
	Name string
	// Path is the file's path on its machine. It is used to decide whether the lines have a user column.
	Path    string
	Machine string
	// Zone is the IANA name of the machine's time zone. Empty means UTC.
	Zone string
	Text []byte
	// InCronDir is true if the file is in a directory that cron reads, or in a copy of such a directory. Cron ignores
	// some files there, such as backup copies.
	InCronDir bool
	// IsDir is true if the path is a directory and not a crontab.
	IsDir bool
	// Attributes holds the file's owner and permissions. It is nil if they are not meaningful, as for a copy.
	Attributes *FileAttributes
	// Host describes the cron setup of the file's machine. It is nil if the machine was not inspected.
	Host *HostCronSetup
}

// Options holds the conversion settings that can't be derived from the crontabs.
type Options struct {
	// User is the user for crontabs without a user column. If it is empty, a crontab in a spool directory belongs to
	// the user that it is named after.
	User string
	// Zone is the IANA name of the time zone of all schedules. If it is empty, each crontab uses its machine's zone.
	Zone string
	// System declares that the lines have a user column, as in /etc/crontab. Personal declares that they have none. If
	// neither field is true, the format is detected.
	System, Personal bool
	// Cron is the cron implementation, Debian or Cronie. If it is empty, it is detected from the machine or from
	// cronie-only syntax. The Guess field names the implementation to assume if detection fails.
	Cron, Guess string
	// ReservedNames lists job names that are already in use. New jobs get other names.
	ReservedNames []string
}

// Note is a warning about the conversion, for the user who reviews the new jobs.
type Note struct {
	Source  string `json:"source"`         // empty if the note applies to all sources
	Line    int    `json:"line,omitempty"` // 0 if the note applies to the whole file
	Skipped bool   `json:"left_out"`       // the line or file was not converted to a job
	Text    string `json:"text"`
}

func (n Note) String() string {
	switch {
	case n.Source == "":
		return n.Text
	case n.Line == 0:
		return n.Source + ": " + n.Text
	}
	return fmt.Sprintf("%s:%d: %s", n.Source, n.Line, n.Text)
}

// cronEntry is a parsed crontab line that cron would run.
type cronEntry struct {
	source          *Source
	line            int
	comment         []string
	schedule        schedule
	zone            string
	user            string
	command         string
	originalCommand string // the command as written in the crontab, used to name the job
	env             []Variable
}

// Variable is an environment variable.
type Variable struct{ Name, Value string }

// crontabParser holds the state for parsing one crontab.
type crontabParser struct {
	src            *Source
	opts           Options
	flavor         string // the cron implementation: Debian, Cronie, or empty if unknown
	flavorCertain  bool   // false if flavor is only a guess
	hasUserColumn  bool
	zone           string
	env            []Variable
	comment        []string
	entries        []cronEntry
	notes          []Note
	reportedMailTo []string // MAILTO values that already have a note
}

// Convert converts crontabs to jobs. Identical lines on several machines become one job. The notes are sorted by source
// and line.
func Convert(sources []Source, opts Options) (jobs []Job, notes []Note) {
	var entries []cronEntry
	for i := range sources {
		r := crontabParser{src: &sources[i], opts: opts, zone: normalizeZone(cmp.Or(opts.Zone, sources[i].Zone))}
		r.parseFile()
		entries = append(entries, r.entries...)
		notes = append(notes, r.notes...)
	}
	jobs, mergeNotes := mergeEntries(entries, opts.ReservedNames)
	notes = append(notes, append(mergeNotes, lostPAMSettingsNotes(entries)...)...)
	slices.SortStableFunc(notes, func(a, b Note) int {
		return cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.Line, b.Line))
	})
	return jobs, notes
}

// parseFile parses the crontab into r.entries and r.notes. If cron would ignore the file, both are discarded. If that
// discards any jobs, a single note says why.
func (r *crontabParser) parseFile() {
	if r.src.IsDir {
		r.addNote(0, true, "is a subdirectory: pass it as an argument to import its files")
		return
	}
	r.parseLines()
	if reason := r.whyCronIgnoresFile(); reason != "" {
		jobCount := len(r.entries)
		r.entries, r.notes = nil, nil
		if jobCount > 0 {
			r.addNote(0, true, "%s ignores this file: %s%s", r.cronFlavorName(), reason, r.cronFlavorHint())
		}
	}
}

// parseLines parses the crontab's lines into r.entries and r.notes.
func (r *crontabParser) parseLines() {
	text := strings.TrimPrefix(string(r.src.Text), "\ufeff")
	if !utf8.ValidString(text) {
		r.addNote(0, true, "is not UTF-8 text: convert it first (iconv -f latin1 -t utf-8)")
		return
	}
	lines := strings.Split(text, "\n")
	r.detectCronFlavor(lines)
	r.hasUserColumn = r.detectUserColumn(lines)
	for i, line := range lines {
		body := strings.TrimLeft(strings.TrimRight(line, "\r \t"), " \t")
		if body == "" {
			r.comment = nil
			continue
		}
		if body[0] == '#' {
			r.readComment(body)
			continue
		}
		if name, value, ok := parseAssignment(body); ok {
			r.setVariable(i+1, name, value)
			r.comment = nil
			continue
		}
		if i == len(lines)-1 {
			if r.src.InCronDir && r.flavor == Cronie {
				r.addNote(i+1, true, "has no final newline, so cron ignores it")
				continue
			}
			r.addNote(i+1, false, "has no final newline, so cron ignored it; it was imported anyway")
		}
		r.readEntry(i+1, body)
		r.comment = nil
	}
}

func (r *crontabParser) addNote(line int, skipped bool, format string, args ...any) {
	r.notes = append(r.notes, Note{
		Source: r.src.Name, Line: line, Skipped: skipped, Text: fmt.Sprintf(format, args...),
	})
}

// readComment saves a comment line for the job below it. It skips commented-out jobs and column headers such as "m h
// dom mon dow".
func (r *crontabParser) readComment(body string) {
	text := strings.TrimSpace(strings.TrimLeft(body, "#"))
	lower := strings.ToLower(text)
	isColumnHeader := strings.Contains(lower, "dom") && strings.Contains(lower, "dow")
	_, _, err := r.cutSchedule(text)
	if err == nil || text == "" || isColumnHeader {
		return
	}
	r.comment = append(r.comment, text)
}

// readEntry parses a line that begins with a schedule. It adds an entry, or a note that explains why the line was
// skipped.
func (r *crontabParser) readEntry(line int, body string) {
	sched, rest, err := r.cutSchedule(body)
	if err != nil {
		r.addNote(line, true, "%v%s", err, unfilledPlaceholderHint(body))
		return
	}
	if strings.Contains(body[:len(body)-len(rest)], "~") {
		r.addNote(line, false,
			"has a random time (~), now fixed at %s; use splay to spread starts across machines", sched.expr)
	}
	e := cronEntry{
		source:   r.src,
		line:     line,
		comment:  r.comment,
		schedule: sched,
		zone:     r.zone,
		user:     r.defaultUser(),
		env:      slices.Clone(r.env),
	}
	if r.hasUserColumn {
		if !r.checkUserColumn(line, rest) {
			return
		}
		var found bool
		e.user, rest, found = cutWord(rest)
		if !found {
			r.addNote(line, true, "has no command after the user %q", e.user)
			return
		}
	}
	rest, ok := r.cutCommandFlags(line, rest)
	if !ok {
		return
	}
	if rest == "" {
		r.addNote(line, true, "has no command")
		return
	}
	if sched.dayMatchNote != "" {
		r.addNote(line, false, "%s", sched.dayMatchNote)
	}
	if !r.convertCommand(&e, rest) {
		return
	}
	r.entries = append(r.entries, e)
}

// unfilledPlaceholderHint returns a suffix for an error message if the line contains a template placeholder, such as {{
// name }}. Otherwise it returns "".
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
var flagsPattern = regexp.MustCompile(`^-[nqs]+(?:[ \t]+|$)`)

// cutCommandFlags removes cronie's flags, such as -n, from the start of a command, and adds a note about them. Debian's
// cron can't run a line with flags. If the crontab is known to be for Debian, a line with flags sets ok to false.
func (r *crontabParser) cutCommandFlags(line int, rest string) (command string, ok bool) {
	letters := ""
	for match := flagsPattern.FindString(rest); match != ""; match = flagsPattern.FindString(rest) {
		letters += strings.TrimSpace(match[1:])
		rest = rest[len(match):]
	}
	if letters == "" {
		return rest, true
	}
	switch {
	case r.flavor == Debian && r.flavorCertain:
		r.addNote(line, true, "never worked: Debian's cron treats -%s as the command", letters)
		return "", false
	case strings.Contains(letters, "n"):
		r.addNote(line, false, "-%s is dropped: it only stops cron from sending mail after a success", letters)
	default:
		r.addNote(line, false, "-%s is dropped: a job never runs twice at once, and every run is recorded", letters)
	}
	return rest, true
}
