// Package crontab reads crontabs as cron does, and makes Saltpeter's jobs of them. It is pure: no files, no clock.
//
// What cron would run becomes a job that runs the same command at the same times as the same user. What can't be carried over, or
// never worked under cron, is named with its line and cause; nothing is left out silently.
package crontab

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Source is one crontab.
type Source struct {
	Name    string // as it is shown: a path, with the machine in front where several are read
	Path    string // on its machine: it decides whether lines name a user
	Machine string
	Zone    string // of its machine, an IANA name; empty = UTC
	Text    []byte
	// InPlace says that it is where cron looks for crontabs, or in a copy of such a directory. There cron ignores some files.
	InPlace    bool
	Directory  bool        // it is none
	Attributes *Attributes // nil where they say nothing, as in a copy
	Host       *Host       // nil = nobody has looked at its machine
}

// Options are what the files can't say themselves.
type Options struct {
	// User runs the jobs of crontabs whose lines name none, where the path doesn't say whose they are.
	User string
	// Zone is the one in which the times are meant, by its IANA name; empty = that of each crontab's machine.
	Zone string
	// System and Personal force what is otherwise found out: whether lines name a user.
	System, Personal bool
	// Cron is Debian or Cronie. Where it is empty, the machine says it, or what only cronie knows. Guess is taken where nothing does.
	Cron, Guess string
	// Taken are names that the jobs must not have.
	Taken []string
}

// Note is something that a reader of the new jobs has to know.
type Note struct {
	Source string `json:"source"`         // empty = all of them
	Line   int    `json:"line,omitempty"` // 0 = the file
	Left   bool   `json:"left_out"`       // this line is no job now
	Text   string `json:"text"`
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

// entry is a line that cron runs.
type entry struct {
	source   *Source
	line     int
	comment  []string
	schedule schedule
	zone     string
	user     string
	command  string
	about    string // the command as it was written: the job is named after it
	env      []Variable
}

// Variable is one of the environment.
type Variable struct{ Name, Value string }

// reader reads one crontab.
type reader struct {
	src      *Source
	opts     Options
	cron     string // Debian, Cronie or unknown
	certain  bool   // it is not a guess
	hasUser  bool
	zone     string
	env      []Variable
	comment  []string
	entries  []entry
	notes    []Note
	unmailed []string // who was said to be mailed no more
}

// Convert makes jobs of crontabs. Equal lines of several machines become one job.
func Convert(sources []Source, o Options) (jobs []Job, notes []Note) {
	var entries []entry
	for i := range sources {
		r := reader{src: &sources[i], opts: o, zone: zoneOf(cmp.Or(o.Zone, sources[i].Zone))}
		r.read()
		entries, notes = append(entries, r.entries...), append(notes, r.notes...)
	}
	jobs, more := merge(entries, o.Taken)
	notes = append(notes, append(more, lost(entries)...)...)
	slices.SortStableFunc(notes, func(a, b Note) int { return cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.Line, b.Line)) })
	return jobs, notes
}

// read reads the crontab, if cron does. Of a file that cron ignores only that is told, and nothing if there is no job in it.
func (r *reader) read() {
	if r.src.Directory {
		r.note(0, true, "is a directory: name it to import what is in it")
		return
	}
	r.readText()
	if why := r.ignored(); why != "" {
		jobs := len(r.entries)
		if r.entries, r.notes = nil, nil; jobs > 0 {
			r.note(0, true, "%s ignores this file: %s%s", r.cronName(), why, r.orElse())
		}
	}
}

func (r *reader) readText() {
	text := strings.TrimPrefix(string(r.src.Text), "\ufeff")
	if !utf8.ValidString(text) {
		r.note(0, true, "is not UTF-8 text: convert it first (iconv -f latin1 -t utf-8)")
		return
	}
	lines := strings.Split(text, "\n")
	r.findCron(lines)
	r.hasUser = r.findColumn(lines)
	for i, line := range lines {
		line = strings.TrimRight(line, "\r \t")
		switch body := strings.TrimLeft(line, " \t"); {
		case body == "":
			r.comment = nil
		case body[0] == '#':
			r.remark(body)
		default:
			if name, value, ok := assignment(body); ok {
				r.assign(i+1, name, value)
				r.comment = nil
				break
			}
			if last := i == len(lines)-1; last && r.src.InPlace && r.cron == Cronie {
				r.note(i+1, true, "has no final newline, so cron ignores it")
				break
			} else if last {
				r.note(i+1, false, "has no final newline, so cron ignored it: it is a job now")
			}
			r.entry(i+1, body)
			r.comment = nil
		}
	}
}

func (r *reader) note(line int, left bool, format string, args ...any) {
	r.notes = append(r.notes, Note{Source: r.src.Name, Line: line, Left: left, Text: fmt.Sprintf(format, args...)})
}

// remark keeps a comment for the job below it, unless it is a job that was switched off or names the columns.
func (r *reader) remark(body string) {
	text := strings.TrimSpace(strings.TrimLeft(body, "#"))
	low := strings.ToLower(text)
	_, _, err := r.cutSchedule(text)
	if err == nil || text == "" || strings.Contains(low, "dom") && strings.Contains(low, "dow") {
		return
	}
	r.comment = append(r.comment, text)
}

// entry reads a line that begins with a schedule.
func (r *reader) entry(line int, body string) {
	s, rest, err := r.cutSchedule(body)
	if err != nil {
		r.note(line, true, "%v%s", err, ifTemplate(body))
		return
	}
	if strings.Contains(body[:len(body)-len(rest)], "~") {
		r.note(line, false, "has a random time (~): it is always %s now; splay spreads the starts of several machines", s.text)
	}
	e := entry{source: r.src, line: line, comment: r.comment, schedule: s, zone: r.zone, user: r.user(), env: slices.Clone(r.env)}
	if r.hasUser {
		var cut bool
		e.user, rest, cut = cutWord(rest)
		if !cut {
			r.note(line, true, "has no command after the user %q", e.user)
			return
		}
	}
	rest, ok := r.cutFlags(line, rest)
	if !ok {
		return
	}
	if rest == "" {
		r.note(line, true, "has no command")
		return
	}
	if s.days != "" {
		r.note(line, false, "%s", s.days)
	}
	if !r.command(&e, rest) {
		return
	}
	r.entries = append(r.entries, e)
}

// ifTemplate adds the likely cause where a line holds a placeholder that nobody filled in.
func ifTemplate(body string) string {
	if strings.Contains(body, "{{") || strings.Contains(body, "{%") || strings.Contains(body, "<%") {
		return ": a template's placeholder was not filled in"
	}
	return ""
}

// cutWord gives the first word of a text, and what follows the blanks behind it.
func cutWord(text string) (word, rest string, cut bool) {
	i := strings.IndexAny(text, " \t")
	if i < 0 {
		return text, "", false
	}
	return text[:i], strings.TrimLeft(text[i:], " \t"), true
}

// flags are what OpenBSD's cron and cronie take before a command.
var flags = regexp.MustCompile(`^-[nqs]+(?:[ \t]+|$)`)

// cutFlags takes them off.
func (r *reader) cutFlags(line int, rest string) (command string, ok bool) {
	given := ""
	for found := flags.FindString(rest); found != ""; found = flags.FindString(rest) {
		given += strings.TrimSpace(found[1:])
		rest = rest[len(found):]
	}
	switch {
	case given == "":
	case r.cron == Debian && r.certain:
		r.note(line, true, "never worked: Debian's cron treats -%s as the command", given)
		return "", false
	case strings.Contains(given, "n"):
		r.note(line, false, "-%s is left out: it keeps cron from mailing after a success", given)
	default:
		r.note(line, false, "-%s is left out: a job never runs twice at once, and every run is recorded", given)
	}
	return rest, true
}
