package sinks

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A job's log file has one record for each event, in the format of the Python Saltpeter. A run on one machine looks
// like this:
//
//	###### Starting RUN at TIME ################
//	###### Starting RUN on web-01 at TIME ################
//	########## web-01 from RUN ################
//	**** Exit Code 0 ******
//	the command's output
//	####### END web-01 from RUN at TIME #########
//	###### Finished RUN at TIME ################

// gapEvent is the type of a placeholder event that marks a gap in a log. A gap occurs when the change feed drops events
// before they are logged. The placeholder's Code field holds the number of dropped events.
const gapEvent model.EventType = 0

// These messages are the same as in the Python Saltpeter.
const (
	textMaintenance = "Target under maintenance"
	textUnreachable = "Target did not respond"
	textKilled      = "Job terminated by user request"
	textTimeout     = "Job exceeded timeout"
	textLost        = "SALTPETER ERROR: Job lost connection"
)

// writeRecord writes the log record for one event to w. The error is a write error, ErrOutputPending or the context's
// error.
func (r *Renderer) writeRecord(ctx context.Context, w io.Writer, e *model.Event) error {
	timestamp := formatTimestamp(e.Millis)
	var err error
	switch e.Type {
	case model.EventRunClaimed:
		_, err = fmt.Fprintf(w, "###### Starting %s at %s ################\n", e.Run, timestamp)
	case model.EventMachineStarted:
		_, err = fmt.Fprintf(w, "###### Starting %s on %s at %s ################\n", e.Run, e.Machine, timestamp)
	case model.EventOverlap:
		_, err = fmt.Fprintf(w, "###### Overlap detected on %s at %s ################\n", e.BlockingRunID(), timestamp)
	case model.EventNoTargets:
		_, err = fmt.Fprintf(w, "!!!!!! No targets matched for %s !!!!!!\n", e.Run)
	case model.EventLauncherError:
		_, err = fmt.Fprintf(w, "!!!!!! SALT-MASTER ERROR during test.ping for %s at %s !!!!!!\n%s\n",
			e.Run, timestamp, ApplyCarriageReturns(e.Text))
	case model.EventSoftTimeout:
		_, err = fmt.Fprintf(w, "!!!!!! Soft timeout of %s on %s at %s !!!!!!\n", e.Run, e.Machine, timestamp)
	case model.EventRunFinished:
		// If the job tolerates failures on some machines, e.Text has a remark about the outcome.
		isOKOrFailed := e.State == model.RunOK.String() || e.State == model.RunFailed.String()
		if isOKOrFailed && e.Text != "" {
			_, err = fmt.Fprintf(w, "!!!!!! %s: %s !!!!!!\n", e.Run, e.Text)
		}
		if err == nil {
			_, err = fmt.Fprintf(w, "###### Finished %s at %s ################\n", e.Run, timestamp)
		}
	case gapEvent:
		_, err = fmt.Fprintf(w, "!!!!!! %d events were dropped before they could be written, found at %s !!!!!!\n",
			droppedEventCount(e), timestamp)
	case model.EventMachineResult, model.EventMachineMaintenance:
		err = r.writeResult(ctx, w, e, timestamp)
	}
	return err
}

// droppedEventCount returns the number of events that a gapEvent represents.
func droppedEventCount(gap *model.Event) int { return gap.Code }

func (r *Renderer) writeResult(ctx context.Context, w io.Writer, e *model.Event, timestamp string) error {
	_, err := fmt.Fprintf(w, "########## %s from %s ################\n**** Exit Code %d ******\n",
		e.Machine, e.Run, e.Code)
	if err != nil {
		return err
	}
	if err := r.WriteResultBody(ctx, w, e); err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "\n####### END %s from %s at %s #########\n", e.Machine, e.Run, timestamp)
	return err
}

// WriteResultBody writes one machine's command output to w. It omits any text that a carriage return overwrites. If the
// command did not exit by itself, a note at the end says why.
//
// It can fail with a write error, ErrOutputPending or the context's error.
func (r *Renderer) WriteResultBody(ctx context.Context, w io.Writer, e *model.Event) error {
	switch {
	case e.Type == model.EventMachineMaintenance:
		_, err := io.WriteString(w, textMaintenance)
		return err
	case e.State == model.Unreachable.String():
		_, err := io.WriteString(w, textUnreachable)
		return err
	}
	hasOutput, err := r.writeOutput(ctx, w, e)
	if err != nil {
		return err
	}
	_, err = io.WriteString(w, exitReasonNote(e, hasOutput))
	return err
}

// exitReasonNote returns the text to log after a command's output, or "" if there is none. If the command was killed,
// timed out or was lost, the text says so.
func exitReasonNote(e *model.Event, hasOutput bool) string {
	text := ApplyCarriageReturns(e.Text)
	switch e.State {
	case model.Killed.String():
		return noteInBrackets(cmp.Or(text, textKilled))
	case model.TimedOut.String():
		return noteInBrackets(cmp.Or(text, textTimeout))
	case model.Lost.String():
		if text == "" {
			return noteInBrackets(textLost)
		}
		return noteInBrackets(textLost + " - " + text)
	}
	// In any other state, the brackets only set the text apart from the output.
	if text == "" || !hasOutput {
		return text
	}
	return noteInBrackets(text)
}

func noteInBrackets(text string) string { return "\n[" + text + "]\n" }

// isLogged reports whether events of type t produce a record in a log file.
func isLogged(t model.EventType) bool {
	switch t {
	case model.EventRunClaimed, model.EventMachineStarted, model.EventMachineResult,
		model.EventRunFinished, model.EventOverlap, model.EventNoTargets, model.EventLauncherError,
		model.EventMachineMaintenance, model.EventSoftTimeout, gapEvent:
		return true
	default:
		return false
	}
}

// formatTimestamp formats Unix milliseconds in UTC with six fractional digits, even if they are all zero. This matches
// the timestamps in the Python Saltpeter's logs.
func formatTimestamp(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("2006-01-02 15:04:05.000000-07:00")
}
