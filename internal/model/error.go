package model

import (
	"errors"
	"fmt"
	"strings"
)

// ErrorCode classifies an [Error]. Package api maps each code to an HTTP status, and spctl maps it to an exit code.
type ErrorCode string

// The error codes.
const (
	// CodeInvalid means that the request is malformed, or is not allowed regardless of the cluster's state.
	CodeInvalid ErrorCode = "invalid"
	// CodeNotFound means that the requested job, run or other object does not exist.
	CodeNotFound ErrorCode = "not-found"
	// CodeConflict means that the current state prevents the request, for example because of maintenance, an
	// overlapping run or a run that has already finished.
	CodeConflict ErrorCode = "conflict"
	// CodeMismatch means that an idempotency key was reused with a different request.
	CodeMismatch ErrorCode = "key-reused"
	// CodeUnauthenticated means that the request has no valid credentials.
	CodeUnauthenticated ErrorCode = "unauthenticated"
	// CodeForbidden means that the caller lacks permission for the request.
	CodeForbidden ErrorCode = "forbidden"
	// CodeTooLarge means that the request exceeds a size limit.
	CodeTooLarge ErrorCode = "too-large"
	// CodeTooMany means that there are too many requests. A later retry may succeed.
	CodeTooMany ErrorCode = "too-many"
	// CodeNoLeader means that the request needs a leader, and the node knows of none.
	CodeNoLeader ErrorCode = "no-leader"
	// CodeUnavailable means that the node can't serve the request now.
	CodeUnavailable ErrorCode = "unavailable"
	// CodeTimeout means that there was no response in time. The request may still have taken effect.
	CodeTimeout ErrorCode = "timeout"
	// CodeConfig means that the configuration is not valid.
	CodeConfig ErrorCode = "invalid-config"
	// CodeInternal means that something failed unexpectedly.
	CodeInternal ErrorCode = "internal"
)

// Error is an error that is shown to users. It describes the problem and can suggest a fix.
type Error struct {
	Code     ErrorCode
	Message  string       // one sentence in lowercase, without a period
	Hint     string       // suggested next step, or the allowed values; may be empty
	Problems []Diagnostic // problems in the configuration files, if any
	Err      error        // underlying cause; may be nil
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Unwrap returns the underlying cause, or nil.
func (e *Error) Unwrap() error { return e.Err }

// Errorf returns an [Error] with a formatted message. If format contains a %w verb, its operand becomes the cause.
func Errorf(code ErrorCode, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Code: code, Message: err.Error(), Err: errors.Unwrap(err)}
}

// WithHint returns a copy of e with a formatted hint.
func (e *Error) WithHint(format string, args ...any) *Error {
	copied := *e
	copied.Hint = fmt.Sprintf(format, args...)
	return &copied
}

// CodeOf returns the code of the first [Error] in err's chain, or [CodeInternal] if there is none.
func CodeOf(err error) ErrorCode {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return CodeInternal
}

// Diagnostic is an error, warning or note about the configuration files.
type Diagnostic struct {
	File    string `json:"file"`
	Line    int    `json:"line"`           // 1-based; 0 means the whole file
	Col     int    `json:"col"`            // 1-based, in bytes
	Len     int    `json:"len,omitempty"`  // number of bytes to underline
	Path    string `json:"path,omitempty"` // path of the key, such as "backup.min"
	Level   string `json:"level"`          // "error", "warning" or "note"
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`   // allowed values, or a suggested replacement
	Source  string `json:"source,omitempty"` // text of the affected line
	// HasNoEffect is true if the problem concerns a part of the files that has no effect. A strict check fails on it.
	HasNoEffect bool `json:"ignored,omitempty"`
	// IsPythonDifference is true if the problem only points out a difference from the Python Saltpeter,
	// this program's predecessor.
	IsPythonDifference bool `json:"-"`
	// AlsoInPython is true if the job would have the same problem in the Python Saltpeter. It tells users
	// who migrate that the problem is not new.
	AlsoInPython bool `json:"-"`
}

// String formats the problem as "file:line:col: level: path: message (hint)".
func (p Diagnostic) String() string {
	var b strings.Builder
	b.WriteString(p.File)
	if p.Line > 0 {
		fmt.Fprintf(&b, ":%d:%d", p.Line, max(p.Col, 1))
	}
	fmt.Fprintf(&b, ": %s: ", p.Level)
	if p.Path != "" {
		b.WriteString(p.Path + ": ")
	}
	b.WriteString(p.Message)
	if p.Hint != "" {
		b.WriteString(" (" + p.Hint + ")")
	}
	return b.String()
}
