package saltstate

import (
	"regexp"
	"strings"
	"unicode"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// maxCauseBytes is the length at which the explanation of a Salt state's failure is truncated.
const maxCauseBytes = 400

// These patterns match the parts of a URL that often hold a password or a token: the user information and the query.
// Python's HTTP errors quote a URL without its host, as in "url: /path?query".
var (
	urlUserPattern  = regexp.MustCompile(`(://)[^/\s]+@`)
	urlQueryPattern = regexp.MustCompile(`((?:\w://|url: /)[^\s?]*\?)[^\s'")]+`)
)

// commandStartErrorPattern matches the command line and the environment in Salt's error about starting a command.
var commandStartErrorPattern = regexp.MustCompile(`(?s)(Unable to run command) '.*' with the context '.*', reason:`)

// condenseMessage returns a message from Salt as one short line. It drops source code, diffs and the credentials in
// URLs, and reduces a Python traceback to its exception.
func condenseMessage(message string) string {
	// Salt appends source code and diffs after "---". Drop them first, because they may quote another traceback.
	message, _, _ = strings.Cut(message, "\n---")
	if before, traceback, ok := strings.Cut(message, "Traceback (most recent call last):\n"); ok {
		message = before + " " + lastException(traceback)
	}
	message = colorPattern.ReplaceAllString(message, "") // terminal color codes
	message = commandStartErrorPattern.ReplaceAllString(message, "$1:")

	// Join the lines, with single spaces between the words.
	isSeparator := func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }
	message = strings.Join(strings.FieldsFunc(message, isSeparator), " ")

	// Hide the parts that may hold secrets.
	message = redactQuotedSource(message)
	message = urlUserPattern.ReplaceAllString(message, "${1}…@")
	message = urlQueryPattern.ReplaceAllString(message, "${1}…")

	return plain.Truncate(message, maxCauseBytes)
}

// yamlCrash is a misleading exception from Salt 3007, which can crash while reporting a YAML error in a template. The
// real YAML error is earlier in the traceback.
const yamlCrash = "AttributeError: 'NoneType' object has no attribute 'splitlines'"

var yamlErrorPattern = regexp.MustCompile(`(?m)^yaml\.\w+\.\w+Error: .*(\n.+)*`)

// lastException returns the text that follows the last stack frame of a Python traceback.
func lastException(traceback string) string {
	yamlError := yamlErrorPattern.FindString(traceback)
	if yamlError != "" && strings.Contains(traceback, yamlCrash) {
		return yamlError
	}

	// Go to the last stack frame, and skip its lines, which are indented.
	if i := strings.LastIndex(traceback, "\n  File \""); i >= 0 {
		traceback = traceback[i+1:]
	}
	for strings.HasPrefix(traceback, " ") {
		_, traceback, _ = strings.Cut(traceback, "\n")
	}
	return traceback
}
