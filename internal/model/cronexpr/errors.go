package cronexpr

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// FieldError is one problem in the text of a schedule.
type FieldError struct {
	// Field is "sec", "min", "hour", "dom", "mon", "dow", "year", "every", "except" or "timezone". It is "schedule" for
	// a problem with the expression as a whole.
	Field string `json:"field"`
	// Offset and Len locate the problem in bytes. They are relative to the field's text for Compile, and to the whole
	// expression for Parse.
	Offset int `json:"offset"`
	Len    int `json:"len"`
	// Text is the text at Offset, truncated if it is very long.
	Text string `json:"text"`
	// Msg describes the problem, and Hint suggests what to write instead.
	Msg  string `json:"message"`
	Hint string `json:"hint"`
}

// Error returns the field, text, message and hint on one line.
func (e FieldError) Error() string {
	return fmt.Sprintf("%s: %q: %s: %s", e.Field, e.Text, e.Msg, e.Hint)
}

// Errors holds all problems of one schedule, in field order. It is never empty when it is returned as an error.
type Errors []FieldError

// Error returns all problems, separated by semicolons.
func (e Errors) Error() string {
	texts := make([]string, len(e))
	for i, fieldErr := range e {
		texts[i] = fieldErr.Error()
	}
	return strings.Join(texts, "; ")
}

// Unwrap returns each FieldError, for use by errors.As.
func (e Errors) Unwrap() []error {
	errs := make([]error, len(e))
	for i, fieldErr := range e {
		errs[i] = fieldErr
	}
	return errs
}

// maxQuotedLen is the maximum number of bytes of input that an error quotes.
const maxQuotedLen = 64

func truncateText(text string) string { return plain.Truncate(text, maxQuotedLen) }
