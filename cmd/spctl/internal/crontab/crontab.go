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
	"slices"
)

// Source is one crontab file to convert.
type Source struct {
	// Name is the name shown in notes. It is the path, prefixed with the machine if several machines are read.
	Name string
	// Path is the file's path on its machine. It is used to decide whether the lines have a user column.
	Path string
	// Machine is the name of the machine that runs the crontab, or a glob that matches several.
	Machine string
	// Zone is the IANA name of the machine's time zone. Empty means UTC.
	Zone string
	// Text is the file's content.
	Text []byte
	// InCronDir is true if the file is in a directory that cron reads, or in a copy of such a directory. Cron ignores
	// some files there, such as backup copies.
	InCronDir bool
	// IsDir is true if the path is a directory and not a crontab.
	IsDir bool
	// IsSpecial is true if the path is a pipe, a socket or a device in a directory of crontabs. It has no Text.
	IsSpecial bool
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
	// HasUserColumn declares that the lines have a user column, as in /etc/crontab. LacksUserColumn declares that they
	// have none. If neither field is true, the format is detected.
	HasUserColumn, LacksUserColumn bool
	// Cron is the cron implementation, Debian or Cronie. If Cron is empty, the implementation is detected from the
	// machine or from the crontab's syntax. FallbackCron is the implementation to assume if that fails.
	Cron, FallbackCron string
	// ReservedNames lists job names that are already in use. New jobs get other names.
	ReservedNames []string
}

// Note is a warning about the conversion, for the user who reviews the new jobs.
type Note struct {
	Source  string `json:"source"`         // empty if the note applies to all sources
	Line    int    `json:"line,omitempty"` // 0 if the note applies to the whole file
	Skipped bool   `json:"left_out"`       // true if the line or file was not converted to a job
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

// Variable is an environment variable.
type Variable struct{ Name, Value string }

// Convert converts crontabs to jobs. Identical lines on several machines become one job. The notes are sorted by source
// and line.
func Convert(sources []Source, opts Options) (jobs []Job, notes []Note) {
	var entries []cronEntry
	for i := range sources {
		zone := cmp.Or(opts.Zone, sources[i].Zone)
		r := crontabParser{src: &sources[i], opts: opts, zone: normalizeZone(zone)}
		r.env = map[string]string{}
		r.reportedMailTo = map[string]bool{}
		r.parseFile()
		entries = append(entries, r.entries...)
		notes = append(notes, r.notes...)
	}

	jobs, mergeNotes := mergeEntries(entries, opts.ReservedNames)
	notes = append(notes, mergeNotes...)
	notes = append(notes, lostPAMSettingsNotes(entries)...)
	slices.SortStableFunc(notes, func(a, b Note) int {
		return cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.Line, b.Line))
	})
	return jobs, notes
}
