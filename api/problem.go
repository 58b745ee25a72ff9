package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/syscollective/saltpeter"
)

// Problem is the body of an error response. It follows RFC 9457, and adds an error code, a hint, a retryable flag and a
// list of details.
type Problem struct {
	Type      string              `json:"type"` // "urn:saltpeter:error:" followed by the code
	Title     string              `json:"title"`
	Status    int                 `json:"status"`
	Detail    string              `json:"detail"`
	Instance  string              `json:"instance,omitempty"` // path of the request
	Code      saltpeter.ErrorCode `json:"code"`
	Hint      string              `json:"hint,omitempty"`
	Retryable bool                `json:"retryable"`
	Errors    []ProblemDetail     `json:"errors,omitempty"`
	RequestID string              `json:"request_id,omitempty"`
}

// ProblemDetail is one of the errors in a [Problem], with its position in the request body or in a file.
type ProblemDetail struct {
	// Pointer is a JSON pointer into the request body, or a path in the configuration.
	Pointer string `json:"pointer,omitempty"`
	File    string `json:"file,omitempty"`
	Line    int    `json:"line,omitempty"`
	Col     int    `json:"col,omitempty"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

// httpErrorsByCode gives the HTTP status and the title for each error code. This mapping is defined only here.
var httpErrorsByCode = map[saltpeter.ErrorCode]struct {
	status int
	title  string
}{
	saltpeter.CodeInvalid:         {http.StatusBadRequest, "The request is not valid"},
	saltpeter.CodeNotFound:        {http.StatusNotFound, "Not found"},
	saltpeter.CodeConflict:        {http.StatusConflict, "The request conflicts with the current state"},
	saltpeter.CodeMismatch:        {http.StatusUnprocessableEntity, "The idempotency key belongs to another request"},
	saltpeter.CodeUnauthenticated: {http.StatusUnauthorized, "Not authenticated"},
	saltpeter.CodeForbidden:       {http.StatusForbidden, "Forbidden"},
	saltpeter.CodeTooLarge:        {http.StatusRequestEntityTooLarge, "The request is too large"},
	saltpeter.CodeTooMany:         {http.StatusTooManyRequests, "Too many requests"},
	saltpeter.CodeNoLeader:        {http.StatusServiceUnavailable, "The cluster has no leader"},
	saltpeter.CodeUnavailable:     {http.StatusServiceUnavailable, "The node can't serve this now"},
	saltpeter.CodeTimeout:         {http.StatusGatewayTimeout, "The request took too long"},
	saltpeter.CodeConfig:          {http.StatusUnprocessableEntity, "The configuration is not valid"},
	saltpeter.CodeInternal:        {http.StatusInternalServerError, "Internal error"},
}

// NewProblem converts err to the body of an error response. If err has no error code, its text is hidden, and it is
// reported as a timeout or an internal error.
func NewProblem(err error) Problem {
	apiErr := toPublicError(err)
	httpErr, ok := httpErrorsByCode[apiErr.Code]
	if !ok {
		httpErr = httpErrorsByCode[saltpeter.CodeInternal]
	}

	p := Problem{
		Type:      "urn:saltpeter:error:" + string(apiErr.Code),
		Title:     httpErr.title,
		Status:    httpErr.status,
		Detail:    apiErr.Message,
		Code:      apiErr.Code,
		Hint:      apiErr.Hint,
		Retryable: Retryable(apiErr.Code),
	}
	for _, d := range apiErr.Problems {
		p.Errors = append(p.Errors, ProblemDetail{
			Pointer: d.Path, File: d.File, Line: d.Line, Col: d.Col, Message: d.Message, Hint: d.Hint,
		})
	}
	return p
}

// toPublicError returns the [saltpeter.Error] in err's chain. If there is none, it returns a generic error that doesn't
// reveal err's text.
func toPublicError(err error) *saltpeter.Error {
	if apiErr, ok := errors.AsType[*saltpeter.Error](err); ok {
		return apiErr
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return saltpeter.Errorf(saltpeter.CodeTimeout, "no answer in time")
	}
	return saltpeter.Errorf(saltpeter.CodeInternal, "internal error").
		WithHint("search the node's log for the request id")
}

// Err converts the problem back to an error that a client can show. It is the inverse of [NewProblem].
func (p Problem) Err() *saltpeter.Error {
	e := &saltpeter.Error{Code: p.Code, Message: p.Detail, Hint: p.Hint}
	e.Message = cmp.Or(e.Message, p.Title)
	for _, d := range p.Errors {
		e.Problems = append(e.Problems, saltpeter.Problem{
			File: d.File, Line: d.Line, Col: d.Col, Path: d.Pointer, Level: "error", Message: d.Message, Hint: d.Hint,
		})
	}
	return e
}

// LookFirst is the hint that users get when a write request fails, but may have taken effect anyway.
const LookFirst = "the request may have taken effect: check before you retry"

// Retryable reports whether a request that failed with the given error code may succeed a moment later, on the same
// node or another. A request that failed with CodeTimeout may already have taken effect.
func Retryable(code saltpeter.ErrorCode) bool {
	switch code {
	case saltpeter.CodeTooMany, saltpeter.CodeNoLeader, saltpeter.CodeUnavailable, saltpeter.CodeTimeout:
		return true
	default:
		return false
	}
}
