package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// These are spctl's exit codes. 0 means success.
const (
	// exitFailed means that spctl saw a run or a health check fail, or that an internal error occurred.
	exitFailed = 1
	// exitUsage means that the command line is invalid.
	exitUsage = 2
	// exitNotFound means that a job, run or other named object does not exist.
	exitNotFound = 3
	// exitForbidden means that the user is not authenticated or lacks permission.
	exitForbidden = 4
	// exitConflict means that the request is valid, but not possible in the current state.
	exitConflict = 5
	// exitUnreachable means that no node responded, or that the cluster has no leader.
	exitUnreachable = 6
	// exitTimeout means that spctl gave up waiting.
	exitTimeout = 7
	// exitInvalidConfig means that a configuration file or a schedule has errors.
	exitInvalidConfig = 8
	// exitInterrupted means that a signal, such as Ctrl-C, stopped spctl.
	exitInterrupted = 130
)

// exitCodes maps each API error code to spctl's exit code.
var exitCodes = map[model.ErrorCode]int{
	model.CodeInvalid:         exitUsage,
	model.CodeTooLarge:        exitUsage,
	model.CodeNotFound:        exitNotFound,
	model.CodeUnauthenticated: exitForbidden,
	model.CodeForbidden:       exitForbidden,
	model.CodeConflict:        exitConflict,
	model.CodeMismatch:        exitConflict,
	model.CodeTooMany:         exitUnreachable,
	model.CodeNoLeader:        exitUnreachable,
	model.CodeUnavailable:     exitUnreachable,
	model.CodeTimeout:         exitTimeout,
	model.CodeConfig:          exitInvalidConfig,
	model.CodeInternal:        exitFailed,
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

	apiErr, ok := errors.AsType[*model.Error](err)
	if !ok {
		apiErr = &model.Error{Code: model.CodeInternal, Message: err.Error(), Err: err}
	}
	if c.wantsJSONOrYAML() {
		c.printErrorJSON(apiErr)
	} else {
		c.printError(apiErr)
	}
	return exitCodes[apiErr.Code]
}

// staleResponseWarning returns the warning to show when a node has answered without a leader, so that its data may be
// out of date.
func (c *cli) staleResponseWarning() string {
	text := "this is the node's local view"
	if age := c.client.Staleness(); age >= time.Second {
		text += ", as of " + formatRoughDuration(age) + " ago"
	}
	return text + ": nothing new starts until there is a leader"
}

// warnIfStaleOrAuthOff prints warnings after a command has run. It warns if a response may have been out of date, and
// if a node has authentication turned off. err is the command's error, if any.
func (c *cli) warnIfStaleOrAuthOff(err error) {
	if hasErrorMessage(err) && c.wantsJSONOrYAML() {
		return // the error was printed as JSON, and standard error must stay valid JSON
	}
	if c.client.LastReadWasStale() {
		c.stderr("%s\n", c.colorize(term.Red, "! "+c.staleResponseWarning()))
	}
	if c.client.SawAuthDisabled() { // a node has authentication turned off
		c.warnAuthOffOnce()
	}
}

// printErrorJSON writes e to standard error in the API's JSON error format.
func (c *cli) printErrorJSON(e *model.Error) {
	text, _ := plain.JSONLine(api.NewErrorBody(e)) // it holds only text and numbers
	_, _ = c.errOut.Write(text)
}

// printError writes e to standard error as text: first the message, then any detailed problems, and then the hint.
func (c *cli) printError(e *model.Error) {
	c.printLabeled(term.Red, "error:", e.Message)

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
		c.stderr("  %s: %s\n", term.Printable(position), term.Printable(text))
	}

	if e.Hint == "" {
		return
	}
	for line := range strings.SplitSeq(e.Hint, "\n") {
		c.stderr("  %s\n", term.Printable(line))
	}
}

// usageErrorf returns an error for an invalid command line, or for an invalid file that it names.
func usageErrorf(format string, args ...any) *model.Error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

// notFoundErrorf returns an error that makes spctl exit with exitNotFound.
func notFoundErrorf(format string, args ...any) *model.Error {
	return model.Errorf(model.CodeNotFound, format, args...)
}

// conflictErrorf returns an error that makes spctl exit with exitConflict.
func conflictErrorf(format string, args ...any) *model.Error {
	return model.Errorf(model.CodeConflict, format, args...)
}

// errorWithCode returns the *model.Error in err if it has the given code, and otherwise nil.
func errorWithCode(err error, code model.ErrorCode) *model.Error {
	if e, ok := errors.AsType[*model.Error](err); ok && e.Code == code {
		return e
	}
	return nil
}

func isNotFound(err error) bool { return model.CodeOf(err) == model.CodeNotFound }
