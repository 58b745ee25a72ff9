package config

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// FormatDiagnostics renders problems as plain text for a terminal. Each problem shows its position and message, then
// the source line with carets under the offending text, and a hint.
func FormatDiagnostics(problems []model.Diagnostic) string {
	var b strings.Builder
	for _, p := range problems {
		formatDiagnostic(&b, p)
	}
	return b.String()
}

func formatDiagnostic(b *strings.Builder, p model.Diagnostic) {
	hasSourceLine := p.Line != 0 && p.Source != ""
	hasValidColumn := 1 <= p.Col && p.Col <= len(p.Source)+1
	if !hasSourceLine || !hasValidColumn {
		b.WriteString(replaceUnprintable(p.String()) + "\n")
		return
	}

	// The hint goes next to the carets, so leave it out of the first line.
	heading := p
	heading.Hint = ""
	b.WriteString(replaceUnprintable(heading.String()) + "\n")
	fmt.Fprintf(b, "%5d | %s\n", p.Line, replaceUnprintable(p.Source))

	padding := paddingBeforeCaret(p.Source[:p.Col-1])
	carets := strings.Repeat("^", underlineWidth(p))
	fmt.Fprintf(b, "      | %s%s", padding, carets)
	if p.Hint != "" {
		b.WriteString("   " + replaceUnprintable(p.Hint))
	}
	b.WriteByte('\n')
}

// underlineWidth returns how many characters of the source line to underline for a problem.
func underlineWidth(p model.Diagnostic) int {
	start := p.Col - 1
	end := min(start+p.Len, len(p.Source))
	return max(1, utf8.RuneCountInString(p.Source[start:end]))
}

// paddingBeforeCaret returns the whitespace that aligns an error's ^ marker under a source line. The argument is the
// part of that line before the marked position.
func paddingBeforeCaret(before string) string {
	return strings.Map(func(r rune) rune {
		if r == '\t' {
			return r
		}
		return ' '
	}, before)
}

// replaceUnprintable replaces unprintable characters with U+FFFD, so that file contents can't send control sequences to
// the terminal.
func replaceUnprintable(s string) string {
	return strings.Map(func(r rune) rune {
		if r == '\t' || unicode.IsPrint(r) {
			return r
		}
		return '\uFFFD'
	}, s)
}

// Summary returns a one-line summary, such as "412 jobs in 37 files: 2 errors, 1 warning, 1 note".
func (r *Result) Summary() string {
	c := r.Counts
	var parts []string
	if c.Errors > 0 {
		parts = append(parts, units.FormatCount(c.Errors, "error"))
	}
	if c.Warnings > 0 {
		parts = append(parts, units.FormatCount(c.Warnings, "warning"))
	}
	if c.Notes > 0 {
		parts = append(parts, units.FormatCount(c.Notes, "note"))
	}
	if len(parts) == 0 {
		parts = []string{"no problems"}
	}
	return fmt.Sprintf("%s in %s: %s",
		units.FormatCount(c.Jobs, "job"), units.FormatCount(c.Files, "file"), strings.Join(parts, ", "))
}

// String returns all problems followed by the summary, as `spctl config check` prints them.
func (r *Result) String() string { return FormatDiagnostics(r.Diagnostics) + r.Summary() + "\n" }
