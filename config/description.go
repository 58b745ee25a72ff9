package config

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

const (
	// maxDescriptionLength is the maximum number of characters in a job's description, not counting the ellipsis that
	// marks a truncated one.
	maxDescriptionLength = 2000
	// minTruncatedLength is the minimum number of characters that remain when a description is truncated.
	minTruncatedLength = maxDescriptionLength / 2
)

// readDescription reads the "description" key. A bad value causes a warning, never an error. Earlier versions ignored
// this key, so existing files may have anything in it.
func (r jobReader) readDescription() {
	f, ok := r.lookUpKey("description")
	if !ok {
		return
	}
	if f.val.isListOrMap() {
		r.warnIgnored(f, "write text in quotes, or description: | followed by indented lines",
			"is %s, expected text: it is ignored", f.val.kind)
		return
	}

	isNonSpaceControl := func(c rune) bool { return unicode.IsControl(c) && !unicode.IsSpace(c) }
	if strings.ContainsFunc(f.val.text, isNonSpaceControl) {
		r.warn(f, "leave them out; in double quotes, a backslash starts an escape sequence",
			"contains control characters, which are removed")
	}

	text := plain.MultiLine(f.val.text)
	if length := utf8.RuneCountInString(text); length > maxDescriptionLength {
		r.warnIgnored(f, "shorten it, and link to the rest", "has %d characters (at most %d): the rest is not shown",
			length, maxDescriptionLength)
		text = truncateDescription(text)
	}
	r.job.Description = text
}

// truncateDescription shortens a text that exceeds maxDescriptionLength, and appends an ellipsis. It cuts between words
// if it can, because half of a link would lead to the wrong page.
func truncateDescription(text string) string {
	chars := []rune(text)
	for end := maxDescriptionLength; end >= minTruncatedLength; end-- {
		if unicode.IsSpace(chars[end]) {
			return strings.TrimSpace(string(chars[:end])) + "…"
		}
	}
	return string(chars[:maxDescriptionLength]) + "…"
}
