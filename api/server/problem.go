package server

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// isIdempotent reports whether the request is safe to send again, even if it has already been carried out.
func (c *apiCall) isIdempotent() bool {
	if c.r.Method != http.MethodPost || c.r.Header.Get("Idempotency-Key") != "" {
		return true
	}
	// Some POST routes change nothing.
	return c.need == NeedRead || c.need == NeedDiagnose || c.need == needMatch
}

// respondError sends err to the client as an api.ErrorBody in JSON. For a request to the web UI, it sends an error page
// instead.
func (c *apiCall) respondError(err error) {
	if c.ctx().Err() != nil && errors.Is(err, context.Canceled) {
		return // the client has disconnected
	}

	problem := api.NewErrorBody(err)
	var wait time.Duration
	if httpErr, ok := errors.AsType[*httpError](err); ok {
		problem.Status = cmp.Or(httpErr.status, problem.Status)
		wait = httpErr.retryAfter
	}

	// A write that timed out may still have taken effect. Unless it is safe to repeat, tell the client to check first.
	if problem.Code == model.CodeTimeout && !c.isIdempotent() {
		problem.Retryable = false
		problem.Hint = cmp.Or(problem.Hint, api.CheckBeforeRetryHint)
	}

	problem.Instance = c.r.URL.EscapedPath()
	problem.RequestID = c.actor.RequestID
	if problem.Code == model.CodeInternal {
		c.logInternalError(err)
	}

	// The handler may already have set headers for a successful response. Remove the ETag, and overwrite the content
	// headers below.
	h := c.w.Header()
	h.Del("Etag")
	if problem.Retryable {
		retrySeconds := int(wait/time.Second) + 1
		h.Set("Retry-After", strconv.Itoa(retrySeconds))
	}

	// Browsers get a page. A request for the sign-on callback without a query comes from a program that probes the URL,
	// so it gets JSON.
	isProbe := c.r.URL.Path == signOnCallbackPath && c.r.URL.RawQuery == ""
	if c.srv.cfg.ErrorPage != nil && strings.HasPrefix(c.r.URL.Path, "/ui/") && !isProbe {
		c.srv.cfg.ErrorPage(c.w, c.r, problem)
		return
	}

	h.Set("Content-Type", "application/problem+json")
	if problem.Code == model.CodeUnauthenticated {
		h.Set("WWW-Authenticate", authChallenge(c.r))
	}
	body, err := plain.JSONLine(problem)
	if err != nil {
		body = []byte("{}\n")
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	c.w.WriteHeader(problem.Status)
	c.writeBody(body)
}

// logInternalError logs an error that is the server's fault.
func (c *apiCall) logInternalError(err error) {
	c.log.Error("request failed",
		"request", c.actor.RequestID, "method", c.r.Method, "path", c.r.URL.EscapedPath(), "err", err)
}

// authChallenge returns the WWW-Authenticate header. Following RFC 6750, it includes an error only if the request tried
// to authenticate.
func authChallenge(r *http.Request) string {
	if r.Header.Get("Authorization") == "" {
		return `Bearer realm="saltpeter"`
	}
	return `Bearer realm="saltpeter", error="invalid_token"`
}

// httpError adds an HTTP status or a retry delay to a model.Error.
type httpError struct {
	status     int           // 0 means the default status for the error's code
	retryAfter time.Duration // how long the client must wait before retrying
	err        *model.Error
}

func (e *httpError) Error() string { return e.err.Error() }

func (e *httpError) Unwrap() error { return e.err }

// joinNamesForHint returns the first 20 names, separated by commas, for the hint of an error.
func joinNamesForHint(names []string) string {
	const maxNames = 20
	return strings.Join(names[:min(len(names), maxNames)], ", ")
}
