package saltstate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// These are the exit codes of a job that applies Salt states. Salt itself uses the same codes, except for ExitDrift.
const (
	// ExitOK is the exit code of a job whose Salt states all succeeded.
	ExitOK = 0
	// ExitNoResult is the exit code of a job whose Salt states didn't compile, or for which Salt gave no result.
	ExitNoResult = 1
	// ExitStateFailed is the exit code of a job in which a Salt state failed.
	ExitStateFailed = 2
	// ExitDrift is the exit code of a job in which a Salt state would change something, as in a dry run.
	ExitDrift = 3
	// ExitPillarError is the exit code of a job for which Salt couldn't load the pillar, the minion's private data.
	ExitPillarError = 5
)

// brokenTopFileMessage starts the message that Salt logs if its top file, which assigns states to minions, has a YAML
// or Jinja error. Only the log shows this cause. Salt's JSON result just says that no top file matches.
const brokenTopFileMessage = "Unable to render top file"

// SaltCallExit describes how the salt-call process ended: its exit code and its error messages.
type SaltCallExit struct {
	ExitCode int
	Stderr   []string // the result of [StderrErrorExtractor.Messages]
	// HandlesFailures is true if exit code 0 means that other states have handled all failures, with "onfail_stop".
	HandlesFailures bool
	// InterruptedWhile is what salt-call was doing if it ended in the middle of a state (see [Progress.Describe]).
	InterruptedWhile string
}

// Summarize returns the output lines and the exit code for a job that applied Salt states. After a failure, the last
// line names the cause, because overviews of runs show only the last line. isTest means that the call was a dry run
// (see [CallArgs.IsTest]).
func (a CallResult) Summarize(process SaltCallExit, isTest bool) (lines []string, exitCode int) {
	lines, exitCode = a.summarizeStates(isTest, process.HandlesFailures && process.ExitCode == 0)
	hasOnlyStateResults := a.isComplete // false if Salt's JSON is cut off or holds error messages
	statesExplainExit := process.ExitCode == 0 || exitCode == ExitStateFailed
	if hasOnlyStateResults && statesExplainExit {
		return lines, exitCode
	}

	// The call itself went wrong.
	lines = append(lines, a.describeError(process)...)
	if process.ExitCode == ExitPillarError {
		return lines, ExitPillarError
	}
	return lines, ExitNoResult
}

// summarizeStates returns a line for each state that changed, would change or failed. The last line is the earliest
// failure, because that is usually the cause of the others.
func (a CallResult) summarizeStates(isTest, areFailuresHandled bool) (lines []string, exitCode int) {
	states := slices.SortedStableFunc(slices.Values(a.states), func(x, y stateResult) int {
		return cmp.Compare(x.runNumber, y.runNumber)
	})
	hasFailure := slices.ContainsFunc(states, func(s stateResult) bool { return s.Outcome == Failed })

	var changes, pending, unfinished, failures []string
	notRun := 0
	for _, state := range states {
		if isTest && state.Outcome == Changed {
			state.Outcome = WouldChange
		}
		state.ID += a.suffixForDuplicateStateID(state)

		// A state that changed something before it failed gets a line for the change too.
		failedAfterChange := state.hasChanges
		if failedAfterChange && !isTest {
			changes = append(changes, SummaryLine{Outcome: Changed, Function: state.Function, ID: state.ID}.String())
		}

		if state.isUnfinished {
			unfinished = append(unfinished, ErrorLine("no result for "+state.Function+" "+quoteStateID(state.ID)+
				", which was started in parallel"))
			continue
		}

		// States that another failure prevented from running are only counted. A prediction is the result of a
		// state that Salt merely tested, because another state names it as a "prereq".
		isBlockedByPrereq := state.isPrediction && hasFailure && !isTest
		if state.notRun || isBlockedByPrereq {
			notRun++
			continue
		}

		switch state.Outcome {
		case Changed:
			changes = append(changes, state.String())
		case WouldChange:
			pending = append(pending, state.String())
		case Failed:
			failures = append(failures, state.String())
		}
	}

	lines = slices.Concat(changes, pending, unfinished)
	if notRun > 0 {
		lines = append(lines, formatNotRunCount(notRun))
	}
	lines = append(lines, moveFirstToEnd(failures)...)
	switch {
	case len(failures)+notRun > 0 && !areFailuresHandled:
		return lines, ExitStateFailed
	case len(unfinished) > 0:
		return lines, ExitNoResult
	case len(pending) > 0:
		return lines, ExitDrift
	default:
		return lines, ExitOK
	}
}

// suffixForDuplicateStateID returns a suffix such as " (nginx)" that tells apart results with the same state ID. A Salt
// state with a "names" list has one result for each name. For a state with a single result, the suffix is "".
func (a CallResult) suffixForDuplicateStateID(state stateResult) string {
	// Each result of the state has a run number, which is its position in the order of execution.
	runNumbers := a.runNumbers[stateID{state.Function, state.ID}]
	if len(runNumbers) == 1 {
		return ""
	}
	if state.name != "" {
		return " (" + condenseMessage(state.name) + ")"
	}

	// The name was dropped because it is a command, which may contain a secret. Number the commands instead.
	position := 1
	for _, runNumber := range runNumbers {
		if runNumber < state.runNumber {
			position++
		}
	}
	// "2 of 5" is not possible, because Salt omits the commands that it skips after a failure (its failhard option).
	return fmt.Sprintf(" (command %d)", position)
}

// formatNotRunCount returns a line such as "3 states not run because others failed".
func formatNotRunCount(count int) string {
	// units.FormatCount would do this, but importing that package would add the time zone database to sp_wrapper.
	if count == 1 {
		return "1 state not run because others failed"
	}
	return fmt.Sprintf("%d states not run because others failed", count)
}

// describeError returns the error lines for a call that gave no usable state results. It prefers the messages in Salt's
// JSON result. Standard error is only a fallback, because it is cluttered with tracebacks and source code.
func (a CallResult) describeError(process SaltCallExit) (lines []string) {
	ranNoStates := len(a.runNumbers) == 0
	if a.isComplete && ranNoStates {
		return []string{ErrorLine("there are no states to apply")}
	}
	for _, message := range process.Stderr {
		if a.lacksTopFile && strings.HasPrefix(message, brokenTopFileMessage) {
			return []string{ErrorLine(message)}
		}
	}
	if lines = a.messagesAsErrorLines(); len(lines) > 0 {
		return lines
	}

	// Fall back to standard error. Its last message is usually the cause, so it goes into the last line. Exit code 0
	// is the exception: salt-call exits with 0 on SIGTERM, and its last message is then about an earlier state.
	lastLine := ErrorLine(fmt.Sprintf("no usable result from salt-call (exit code %d)", process.ExitCode))
	if process.InterruptedWhile != "" {
		lastLine = ErrorLine(fmt.Sprintf("salt-call ended while %s (exit code %d)", process.InterruptedWhile,
			process.ExitCode))
	}
	stderr := process.Stderr
	if len(stderr) > 0 && process.ExitCode != 0 {
		lastLine += ": " + stderr[len(stderr)-1]
		stderr = stderr[:len(stderr)-1]
	}
	for _, message := range stderr {
		lines = append(lines, "salt-call: "+message)
	}
	return append(lines, lastLine)
}

// messagesAsErrorLines formats Salt's messages as error lines. Salt returns such messages when it has no state results.
// The first message is moved to the end, because the list of runs shows only the last line of a run's output.
func (a CallResult) messagesAsErrorLines() (lines []string) {
	// A message that ends with a colon introduces the following ones, and is repeated before each of them.
	heading := ""
	for _, message := range a.messages {
		message = condenseMessage(message)
		isHeading := heading == "" && len(a.messages) > 1 && strings.HasSuffix(message, ":")
		if isHeading {
			heading = message + " "
		} else if message != "" {
			lines = append(lines, ErrorLine(heading+message))
		}
	}
	return moveFirstToEnd(lines)
}

func moveFirstToEnd(lines []string) []string {
	if len(lines) == 0 {
		return nil
	}
	return slices.Concat(lines[1:], lines[:1])
}
