package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// These are spctl's exit codes. 0 means success.
const (
	exitFailed        = 1 // a followed run or a health check failed, or an internal error occurred
	exitUsage         = 2
	exitNotFound      = 3
	exitForbidden     = 4 // not permitted, or not authenticated
	exitConflict      = 5 // rejected in the current state
	exitUnreachable   = 6 // no node responded, or there is no leader
	exitTimeout       = 7 // gave up waiting
	exitInvalidConfig = 8
	exitInterrupted   = 130
)

// exitCodes maps each API error code to spctl's exit code.
var exitCodes = map[saltpeter.ErrorCode]int{
	saltpeter.CodeInvalid:         exitUsage,
	saltpeter.CodeTooLarge:        exitUsage,
	saltpeter.CodeNotFound:        exitNotFound,
	saltpeter.CodeUnauthenticated: exitForbidden,
	saltpeter.CodeForbidden:       exitForbidden,
	saltpeter.CodeConflict:        exitConflict,
	saltpeter.CodeMismatch:        exitConflict,
	saltpeter.CodeTooMany:         exitUnreachable,
	saltpeter.CodeNoLeader:        exitUnreachable,
	saltpeter.CodeUnavailable:     exitUnreachable,
	saltpeter.CodeTimeout:         exitTimeout,
	saltpeter.CodeConfig:          exitInvalidConfig,
	saltpeter.CodeInternal:        exitFailed,
}

// silentExitError makes spctl exit with the given code without printing an error message.
type silentExitError int

func (e silentExitError) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// hasErrorMessage reports whether spctl has a message to print for err: it is neither nil nor a silentExitError.
func hasErrorMessage(err error) bool {
	_, silent := errors.AsType[silentExitError](err)
	return err != nil && !silent
}

// reportError prints err, if there is anything to print, and returns the exit code for it.
func (c *cli) reportError(ctx context.Context, err error) int {
	if err == nil {
		return 0
	}
	if silent, ok := errors.AsType[silentExitError](err); ok {
		return int(silent)
	}
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return exitInterrupted
	}
	apiErr, ok := errors.AsType[*saltpeter.Error](err)
	if !ok {
		apiErr = &saltpeter.Error{Code: saltpeter.CodeInternal, Message: err.Error(), Err: err}
	}
	if c.wantsJSONOrYAML() {
		c.printErrorJSON(apiErr)
	} else {
		c.printError(apiErr)
	}
	return exitCodes[apiErr.Code]
}

// staleResponseWarning returns the warning that a response may be out of date, because the cluster has no leader.
func (c *cli) staleResponseWarning() string {
	text := "this is the node's local view"
	if age := c.client.Age(); age >= time.Second {
		text += ", as of " + formatRoughDuration(age) + " ago"
	}
	return text + ": nothing new starts until there is a leader"
}

// printClientWarnings warns on standard error if the node's responses were stale or its authentication is off. err is
// the command's error. If err is printed as JSON, the warnings are omitted, so that standard error stays valid JSON.
func (c *cli) printClientWarnings(err error) {
	if hasErrorMessage(err) && c.wantsJSONOrYAML() {
		return // the error was printed as JSON, and standard error must stay valid JSON
	}
	if c.client.Stale() {
		c.stderr("%s\n", c.colorize(red, "! "+c.staleResponseWarning()))
	}
	if c.client.Unguarded() {
		c.warnAuthOffOnce()
	}
}

// printErrorJSON writes e to standard error in the API's JSON error format.
func (c *cli) printErrorJSON(e *saltpeter.Error) {
	enc := json.NewEncoder(c.errOut)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(api.NewProblem(e)); err != nil {
		c.printError(e)
	}
}

// printError writes e to standard error as text, with its problems and its hint.
func (c *cli) printError(e *saltpeter.Error) {
	c.stderr("%s %s\n", c.colorize(red, "error:"), printable(e.Message))
	for _, p := range e.Problems {
		if p.Message == e.Message && p.Hint == e.Hint && p.Line == 0 {
			continue // it would only repeat the error
		}
		position := p.Path
		if p.Line > 0 {
			position = strings.TrimSpace(fmt.Sprintf("%s line %d column %d", position, p.Line, p.Col))
		}
		text := p.Message
		if p.Hint != "" {
			text += " (" + p.Hint + ")"
		}
		c.stderr("  %s: %s\n", printable(position), printable(text))
	}
	if e.Hint == "" {
		return
	}
	for line := range strings.SplitSeq(e.Hint, "\n") {
		c.stderr("  %s\n", printable(line))
	}
}

// usageErrorf returns an error for an invalid command line.
func usageErrorf(format string, args ...any) *saltpeter.Error {
	return saltpeter.Errorf(saltpeter.CodeInvalid, format, args...)
}
