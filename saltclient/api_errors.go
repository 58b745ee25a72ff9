package saltclient

import (
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"net/http"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// maxErrorTextBytes limits how much of a Salt error message is kept.
const maxErrorTextBytes = 300

// statusError is a salt-api response with a status other than 200.
type statusError struct {
	// class is the error that this one wraps, such as ErrDenied or ErrUnreachable.
	class  error
	status int
	text   string // salt-api's error message
}

func (e *statusError) Error() string {
	if e.text == "" {
		return fmt.Sprintf("HTTP %d", e.status)
	}
	return fmt.Sprintf("HTTP %d: %s", e.status, e.text)
}

func (e *statusError) Unwrap() error { return e.class }

func hasHTTPStatus(err error, status int) bool {
	e, ok := errors.AsType[*statusError](err)
	return ok && e.status == status
}

// denialMessages lists the salt-api error messages for which logging in again would not help.
//
// salt-api uses status 401 both for an expired session and for a missing permission, and only the message tells the two
// apart. This is the only decision that depends on the text of a salt-api error.
var denialMessages = []string{"Authorization error", "Authentication failure of type", "Could not authenticate"}

// sessionMayHaveExpired reports whether an HTTP 401 error could be caused by an expired session.
func sessionMayHaveExpired(err error) bool {
	e, ok := errors.AsType[*statusError](err)
	if !ok {
		return false
	}
	for _, message := range denialMessages {
		if strings.Contains(e.text, message) {
			return false
		}
	}
	return true
}

// newStatusError returns the error for a salt-api response with a status other than 200. After some statuses, such as
// 500, Salt may or may not have executed the request. The error then wraps unknownOutcomeErr.
func newStatusError(resp *http.Response, body []byte, unknownOutcomeErr error) error {
	status := resp.StatusCode
	e := &statusError{class: unknownOutcomeErr, status: status, text: errorBodyText(body)}
	switch {
	case status >= 300 && status < 400:
		e.class = ErrUnreachable
		e.text = fmt.Sprintf("it redirects to %.100q, and redirects are not followed", resp.Header.Get("Location"))
	case status == http.StatusBadRequest, status == http.StatusForbidden, status == http.StatusUnauthorized:
		e.class = ErrDenied
	case status >= 400 && status < 500:
		// The URL is wrong or salt-api rejected the body, so nothing was executed.
		e.class = ErrUnreachable
	}
	return e
}

// errorBodyText extracts the message from an error response: the "return" string of a JSON object, or the first
// paragraph of an HTML page.
func errorBodyText(body []byte) string {
	var object struct{ Return string }
	if json.Unmarshal(body, &object) == nil {
		return summarizeError(object.Return)
	}

	_, rest, ok := strings.Cut(string(body), "<p>")
	if !ok {
		return ""
	}
	text, _, _ := strings.Cut(rest, "</p>")
	return summarizeError(html.UnescapeString(text))
}

// summarizeError reduces an error message to one line without control characters, truncated to maxErrorTextBytes. For a
// Python traceback it uses the last line, which is the most informative.
func summarizeError(text string) string {
	if strings.Contains(text, "Traceback") {
		lines := strings.Split(strings.TrimSpace(text), "\n")
		text = lines[len(lines)-1]
	}

	isSpaceOrControl := func(r rune) bool { return r <= ' ' || r == 0x7f }
	text = strings.Join(strings.FieldsFunc(text, isSpaceOrControl), " ")
	return plain.Truncate(text, maxErrorTextBytes)
}
