package saltstate

import (
	"strconv"
	"strings"
	"unicode"
)

// Outcome is what happened to one Salt state, such as "changed" or "failed". The state's line in a job's output starts
// with it.
type Outcome string

// These outcomes appear in a job's output. A Salt state that was already correct is not shown.
const (
	Changed     Outcome = "changed"
	WouldChange Outcome = "would change"
	Failed      Outcome = "failed"
	// Error means that the whole run failed: Salt applied no states or gave no result. The output line has the form
	// "error: CAUSE".
	Error Outcome = "error"
)

// LinePattern is a regular expression that matches the beginning of every [SummaryLine].
const LinePattern = `^(changed |would change |failed |error: )`

// SummaryLine is the line of a job's output that describes one Salt state. It has one of these forms:
//
//	OUTCOME FUNCTION ID
//	OUTCOME FUNCTION ID: CAUSE
//
// The format must stay stable, because the manual documents it and the stored output of past runs uses it.
type SummaryLine struct {
	Outcome  Outcome
	Function string // such as "file.managed"
	ID       string
	Cause    string // why the state failed; a single line
}

// String returns the line's text, without a newline. It quotes an ID that would be ambiguous otherwise.
func (l SummaryLine) String() string {
	if l.Outcome == Error {
		return string(Error) + ": " + l.Cause
	}
	text := string(l.Outcome) + " " + l.Function + " " + quoteStateID(l.ID)
	if l.Cause != "" {
		text += ": " + l.Cause
	}
	return text
}

// quoteStateID returns a state's ID, in quotes if it needs them.
func quoteStateID(id string) string {
	if needsQuotes(id) {
		return strconv.Quote(id)
	}
	return id
}

// needsQuotes reports whether a state's ID must be quoted so that its line can be parsed again.
func needsQuotes(id string) bool {
	isUnprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	return id == "" ||
		id != strings.TrimSpace(id) ||
		strings.HasPrefix(id, `"`) ||
		strings.Contains(id, ": ") ||
		strings.HasSuffix(id, ":") ||
		strings.ContainsFunc(id, isUnprintable)
}

// ErrorLine returns the output line "error: CAUSE", for an error that concerns the whole run and not a single state.
func ErrorLine(cause string) string { return SummaryLine{Outcome: Error, Cause: cause}.String() }

// ParseSummaryLine parses a line that [SummaryLine.String] wrote. It returns false for any other text.
//
// The state machine uses it while it applies commands, so a change of its results needs new rules (see package fsm).
func ParseSummaryLine(text string) (SummaryLine, bool) {
	if cause, ok := strings.CutPrefix(text, string(Error)+": "); ok {
		return SummaryLine{Outcome: Error, Cause: cause}, true
	}
	for _, outcome := range []Outcome{Changed, WouldChange, Failed} {
		rest, ok := strings.CutPrefix(text, string(outcome)+" ")
		if !ok {
			continue
		}
		function, idAndCause, _ := strings.Cut(rest, " ")
		id, cause := splitStateIDAndCause(idAndCause)
		isValid := strings.Contains(function, ".") && idAndCause != ""
		return SummaryLine{Outcome: outcome, Function: function, ID: id, Cause: cause}, isValid
	}
	return SummaryLine{}, false
}

// splitStateIDAndCause splits text of the form "ID: CAUSE". The ID may be quoted, and the cause may be absent.
func splitStateIDAndCause(text string) (id, cause string) {
	quoted, err := strconv.QuotedPrefix(text)
	if err == nil && strings.HasPrefix(quoted, `"`) { // other kinds of quotes are part of the ID
		id, _ = strconv.Unquote(quoted) // QuotedPrefix has validated the syntax
		return id, strings.TrimPrefix(text[len(quoted):], ": ")
	}
	id, cause, _ = strings.Cut(text, ": ")
	return id, cause
}
