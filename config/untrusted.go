package config

import (
	"bytes"
	"context"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// Anybody with a viewer's token can have files parsed. These limits bound what that adds to the size of the files.
const (
	// maxUntrustedMessageBytes applies separately to errors, ignored text, warnings and notes. That way, harmless
	// remarks can't hide what makes a check fail.
	maxUntrustedMessageBytes = 128 << 10
	// maxUntrustedExpansion limits the memory for all jobs and merged keys, which anchors and calendars can multiply.
	maxUntrustedExpansion = 256 << 20
	// maxUntrustedValues limits the parser's memory. 16 MiB of ordinary jobs count as about two million values.
	maxUntrustedValues = 4_000_000
	// sampleBytes is how much of a large file is tried first.
	sampleBytes = 64 << 10

	// The approximate sizes of things in memory, without their texts.
	problemBytes   = 150
	mergedKeyBytes = 48
	jobBytes       = 1024
)

// ParseContext is like [Parse], but stops early when ctx is done. The caller must then discard the result.
func ParseContext(ctx context.Context, files []File) *Result {
	return (&parseCache{done: ctx.Done()}).parse(files)
}

// ParseUntrusted is like [ParseContext], but looks up none of the paths and host names in the files. The result then
// reveals nothing about this host, but must not be activated. Its problems are limited in number.
func ParseUntrusted(ctx context.Context, files []File) *Result {
	samples := slices.Clone(files)
	hasSample := false
	values := 0
	for i, f := range files {
		if isICalFileName(f.Name) {
			continue
		}
		values += estimateValues(f.Data)
		if values > maxUntrustedValues {
			return resultOfFailedLoad(model.Diagnostic{
				File: f.Name, Level: LevelError, Hint: "use an admin's token",
				Message: "the files have too many keys and values for a preview: over 4 million, by a rough count",
			}, files, nil)
		}
		samples[i].Data = firstEntries(f.Data)
		hasSample = hasSample || len(samples[i].Data) < len(f.Data)
	}

	// The parser needs about 50 times a file's size before it returns anything.
	if hasSample {
		if result := (&parseCache{isUntrusted: true, done: ctx.Done()}).parse(samples); result.isCutShort {
			return result
		}
	}
	return (&parseCache{isUntrusted: true, done: ctx.Done()}).parse(files)
}

// estimateValues returns an upper limit for the number of keys and values in YAML text.
func estimateValues(data []byte) (count int) {
	for i, char := range data {
		switch char {
		case ',', ':', '?', '{':
			count += 2
		case '[', '\n':
			count++
		case '-':
			if i+1 < len(data) && (data[i+1] <= ' ' || data[i+1] >= utf8.RuneSelf) {
				count++
			}
		}
	}
	return count
}

var entryStartPattern = regexp.MustCompile(`\n[\w"']`)

// firstEntries returns the first top-level entries of a large file, if the others can't affect how they are read.
// Otherwise it returns the whole file.
func firstEntries(data []byte) []byte {
	if len(data) < 2*sampleBytes {
		return data
	}
	found := entryStartPattern.FindIndex(data[sampleBytes : 2*sampleBytes])
	if found == nil {
		return data
	}
	end := sampleBytes + found[0] + 1
	if _, _, err := parseYAML(string(data[:end])); err != nil || bytes.Contains(data[end:], []byte("saltpeter_")) {
		return data
	}
	return data[:end]
}

// untrustedUsage counts toward the limits for untrusted files, in bytes.
type untrustedUsage struct{ errors, ignored, warnings, notes, expansion int }

func (u *untrustedUsage) counterFor(p *model.Diagnostic) *int {
	switch {
	case p.Level == LevelError:
		return &u.errors
	case p.HasNoEffect:
		return &u.ignored
	case p.Level == LevelWarning:
		return &u.warnings
	default:
		return &u.notes
	}
}

func (r *diagnosticReport) isFullFor(p *model.Diagnostic) bool {
	return r.isUntrusted && *r.usage.counterFor(p) > maxUntrustedMessageBytes
}

// admitDiagnostic reports whether the report has room for p. It turns the last problem that fits into a notice.
func (r *diagnosticReport) admitDiagnostic(p *model.Diagnostic) bool {
	if r.isFullFor(p) {
		return false
	}
	used := r.usage.counterFor(p)
	*used += problemBytes + len(p.File) + len(p.Path) + len(p.Message) + len(p.Hint) + len(p.Source)
	if r.isFullFor(p) {
		*p = model.Diagnostic{
			File: p.File, Line: p.Line, Col: p.Col, Level: p.Level, HasNoEffect: p.HasNoEffect,
			IsPythonDifference: p.IsPythonDifference,
			Message:            "further problems are not shown", Hint: "spctl config check shows them all",
		}
	}
	return true
}

func estimateJobBytes(j *model.Job) int {
	return jobBytes*(1+strings.Count(j.Schedule.ExtraEntries, "\n")) + 2*len(j.AsWritten) + len(j.Schedule.Except)
}

// addExpansion counts the memory for a part of the named file, and reports an error when it passes the limit.
func (r *diagnosticReport) addExpansion(file string, bytes int) {
	r.usage.expansion += bytes
	if r.isUntrusted && r.usage.expansion > maxUntrustedExpansion {
		r.addDiagnostic(model.Diagnostic{
			File: file, Level: LevelError, Hint: "use an admin's token",
			Message: "the files expand to more than " + units.FormatSize(maxUntrustedExpansion),
		})
	}
}

// mustStop reports whether nobody waits for the result, or untrusted files have too many errors to read on.
func (r *diagnosticReport) mustStop() bool {
	select {
	case <-r.done:
		return true
	default:
	}
	return r.isUntrusted && (r.usage.errors > maxUntrustedMessageBytes || r.usage.expansion > maxUntrustedExpansion)
}
