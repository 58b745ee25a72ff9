package server

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// repeatable reports whether the request may be sent again without harm, though it may have been carried out already.
func (c *call) repeatable() bool {
	if c.r.Method != http.MethodPost || c.r.Header.Get("Idempotency-Key") != "" {
		return true
	}
	return c.access == NeedRead || c.access == NeedDiagnose || c.access == needMatch
}

// fail answers with an error. Headers that only make sense with a body of the right kind are replaced.
func (c *call) fail(err error) {
	if c.r.Context().Err() != nil && errors.Is(err, context.Canceled) {
		return // nobody is listening any more
	}
	p := api.NewProblem(err)
	var wait time.Duration
	if e, ok := errors.AsType[*httpError](err); ok {
		p.Status, wait = cmp.Or(e.status, p.Status), e.wait
	}
	if p.Code == saltpeter.CodeTimeout && !c.repeatable() {
		p.Retryable, p.Hint = false, cmp.Or(p.Hint, api.LookFirst)
	}
	p.Instance, p.RequestID = c.r.URL.EscapedPath(), c.by.Request
	if p.Code == saltpeter.CodeInternal {
		c.logFailure(err)
	}
	h := c.w.Header()
	h.Del("Etag")
	if p.Retryable {
		h.Set("Retry-After", strconv.Itoa(1+int(wait/time.Second)))
	}
	// What asks for the callback without a provider's answer is no person who signs in, but a program that looks whether it is there.
	if bare := c.r.URL.Path == callbackPath && c.r.URL.RawQuery == ""; c.s.cfg.ProblemPage != nil && strings.HasPrefix(c.r.URL.Path, "/ui/") && !bare {
		c.s.cfg.ProblemPage(c.w, c.r, p)
		return
	}
	h.Set("Content-Type", "application/problem+json")
	if p.Code == saltpeter.CodeUnauthenticated {
		h.Set("WWW-Authenticate", challenge(c.r))
	}
	body, err := encode(p)
	if err != nil {
		body = []byte("{}\n")
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	c.w.WriteHeader(p.Status)
	c.write(body)
}

// logFailure logs what is a fault of ours.
func (c *call) logFailure(err error) {
	c.s.cfg.Log.Error("request failed", "request", c.by.Request, "method", c.r.Method, "path", c.r.URL.EscapedPath(), "err", err)
}

// challenge says how to authenticate, and, as RFC 6750 has it, whether that was tried.
func challenge(r *http.Request) string {
	if r.Header.Get("Authorization") == "" {
		return `Bearer realm="saltpeter"`
	}
	return `Bearer realm="saltpeter", error="invalid_token"`
}

// httpError is an error with what HTTP says beyond its code.
type httpError struct {
	status int           // 0 = the status of its code
	wait   time.Duration // until the client may try again
	err    *saltpeter.Error
}

func (e *httpError) Error() string { return e.err.Error() }

func (e *httpError) Unwrap() error { return e.err }

// encode gives JSON as the API writes it: one line, without escapes for HTML.
func encode(v any) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}
