package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/syscollective/saltpeter/internal/model"
)

// ErrorBody is the body of an error response. It follows RFC 9457, and adds an error code, a hint, a retryable flag and
// a list of details.
type ErrorBody struct {
	Type      string          `json:"type"` // "urn:saltpeter:error:" followed by the code
	Title     string          `json:"title"`
	Status    int             `json:"status"`
	Detail    string          `json:"detail"`
	Instance  string          `json:"instance,omitempty"` // path of the request
	Code      model.ErrorCode `json:"code"`
	Hint      string          `json:"hint,omitempty"`
	Retryable bool            `json:"retryable"`
	Errors    []ErrorDetail   `json:"errors,omitempty"`
	RequestID string          `json:"request_id,omitempty"`
}

// ErrorDetail is one of the errors in a [Diagnostic], with its position in the request body or in a file.
type ErrorDetail struct {
	// Pointer is a JSON pointer into the request body, or a path in the configuration.
	Pointer string `json:"pointer,omitempty"`
	File    string `json:"file,omitempty"`
	Line    int    `json:"line,omitempty"`
	Col     int    `json:"col,omitempty"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

// httpErrorsByCode gives the HTTP status and the title for each error code. This mapping is defined only here.
var httpErrorsByCode = map[model.ErrorCode]struct {
	status int
	title  string
}{
	model.CodeInvalid:         {http.StatusBadRequest, "The request is not valid"},
	model.CodeNotFound:        {http.StatusNotFound, "Not found"},
	model.CodeConflict:        {http.StatusConflict, "The request conflicts with the current state"},
	model.CodeMismatch:        {http.StatusUnprocessableEntity, "The idempotency key belongs to another request"},
	model.CodeUnauthenticated: {http.StatusUnauthorized, "Not authenticated"},
	model.CodeForbidden:       {http.StatusForbidden, "Forbidden"},
	model.CodeTooLarge:        {http.StatusRequestEntityTooLarge, "The request is too large"},
	model.CodeTooMany:         {http.StatusTooManyRequests, "Too many requests"},
	model.CodeNoLeader:        {http.StatusServiceUnavailable, "The cluster has no leader"},
	model.CodeUnavailable:     {http.StatusServiceUnavailable, "The node can't serve this now"},
	model.CodeTimeout:         {http.StatusGatewayTimeout, "The request took too long"},
	model.CodeConfig:          {http.StatusUnprocessableEntity, "The configuration is not valid"},
	model.CodeInternal:        {http.StatusInternalServerError, "Internal error"},
}

// NewErrorBody converts err to the body of an error response. If err has no error code, its text is hidden, and it is
// reported as a timeout or an internal error.
func NewErrorBody(err error) ErrorBody {
	apiErr := toPublicError(err)
	httpErr, ok := httpErrorsByCode[apiErr.Code]
	if !ok {
		httpErr = httpErrorsByCode[model.CodeInternal]
	}

	p := ErrorBody{
		Type:      "urn:saltpeter:error:" + string(apiErr.Code),
		Title:     httpErr.title,
		Status:    httpErr.status,
		Detail:    apiErr.Message,
		Code:      apiErr.Code,
		Hint:      apiErr.Hint,
		Retryable: Retryable(apiErr.Code),
	}
	for _, d := range apiErr.Problems {
		p.Errors = append(p.Errors, ErrorDetail{
			Pointer: d.Path, File: d.File, Line: d.Line, Col: d.Col, Message: d.Message, Hint: d.Hint,
		})
	}
	return p
}

// toPublicError returns the [model.Error] in err's chain. If there is none, it returns a generic error that doesn't
// reveal err's text.
func toPublicError(err error) *model.Error {
	if apiErr, ok := errors.AsType[*model.Error](err); ok {
		return apiErr
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return model.Errorf(model.CodeTimeout, "no answer in time")
	}
	return model.Errorf(model.CodeInternal, "internal error").
		WithHint("search the node's log for the request id")
}

// Err converts the problem back to an error that a client can show. It is the inverse of [NewErrorBody].
func (p ErrorBody) Err() *model.Error {
	e := &model.Error{Code: p.Code, Message: p.Detail, Hint: p.Hint}
	e.Message = cmp.Or(e.Message, p.Title)
	for _, d := range p.Errors {
		e.Problems = append(e.Problems, model.Diagnostic{
			File: d.File, Line: d.Line, Col: d.Col, Path: d.Pointer, Level: "error", Message: d.Message, Hint: d.Hint,
		})
	}
	return e
}

// CheckBeforeRetryHint is the hint that users get when a write request fails, but may have taken effect anyway.
const CheckBeforeRetryHint = "the request may have taken effect: check before you retry"

// Retryable reports whether a request that failed with the given error code may succeed a moment later, on the same
// node or another. A request that failed with CodeTimeout may already have taken effect.
func Retryable(code model.ErrorCode) bool {
	switch code {
	case model.CodeTooMany, model.CodeNoLeader, model.CodeUnavailable, model.CodeTimeout:
		return true
	default:
		return false
	}
}
