package saltstate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// The exit codes of a state job. All but ExitDrift are also Salt's own.
const (
	ExitOK          = 0
	ExitNoResult    = 1 // the states didn't compile, or Salt gave no result
	ExitStateFailed = 2
	ExitDrift       = 3 // a state would change
	ExitPillarError = 5
)

// brokenTopFileMessage begins the error that Salt logs for a top file with a YAML or Jinja error. Its answer then only
// says that no top file matches.
const brokenTopFileMessage = "Unable to render top file"

// Process describes how salt-call ended.
type Process struct {
	ExitCode int
	Stderr   []string // the result of [StderrFilter.Messages]
}

// Summarize returns the output and the exit code of a state job. The last line names the cause of a failure, because
// overviews show only that line. isTest means that nothing was applied (see [Call.IsTest]).
func (a Answer) Summarize(process Process, isTest bool) (lines []string, exitCode int) {
	lines, exitCode = a.summarizeStates(isTest)
	if a.isComplete && (process.ExitCode == 0 || exitCode == ExitStateFailed) {
		return lines, exitCode
	}
	lines = append(lines, a.describeError(process)...)
	if process.ExitCode == ExitPillarError {
		return lines, ExitPillarError
	}
	return lines, ExitNoResult
}

// summarizeStates returns a line for each state that changed, would change or failed. The last line is the earliest
// failure, because that is usually the cause of the others.
func (a Answer) summarizeStates(isTest bool) (lines []string, exitCode int) {
	states := slices.SortedStableFunc(slices.Values(a.states), func(x, y stateResult) int {
		return cmp.Compare(x.runNumber, y.runNumber)
	})
	var changes, pending, failures []string
	notRun := 0
	hasFailure := slices.ContainsFunc(states, func(s stateResult) bool { return s.Outcome == Failed })
	for _, state := range states {
		if isTest && state.Outcome == Changed {
			state.Outcome = WouldChange
		}
		state.ID += a.nameSuffix(state)
		if state.hasChanges && !isTest {
			changes = append(changes, Line{Outcome: Changed, Function: state.Function, ID: state.ID}.String())
		}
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
	lines = slices.Concat(changes, pending)
	if notRun > 0 {
		lines = append(lines, notRunLine(notRun))
	}
	lines = append(lines, moveFirstToEnd(failures)...)
	switch {
	case len(failures)+notRun > 0:
		return lines, ExitStateFailed
	case len(pending) > 0:
		return lines, ExitDrift
	default:
		return lines, ExitOK
	}
}

// nameSuffix returns the text that distinguishes the results of a state with several names, or "" for other states. A
// name that can't be shown is replaced with its position in the order of execution. There is no total, because Salt
// doesn't return the names that failhard skips.
func (a Answer) nameSuffix(state stateResult) string {
	runNumbers := a.runNumbers[stateID{state.Function, state.ID}]
	if len(runNumbers) == 1 {
		return ""
	}
	if state.name != "" {
		return " (" + condense(state.name) + ")"
	}
	position := 1
	for _, runNumber := range runNumbers {
		if runNumber < state.runNumber {
			position++
		}
	}
	return fmt.Sprintf(" (command %d)", position)
}

// notRunLine doesn't use the package units, which would add the time zone database to sp_wrapper.
func notRunLine(count int) string {
	if count == 1 {
		return "1 state not run because others failed"
	}
	return fmt.Sprintf("%d states not run because others failed", count)
}

// describeError explains an answer that is not a plain set of state results. It prefers Salt's own messages to its
// standard error, which repeats them with tracebacks and source code.
func (a Answer) describeError(process Process) (lines []string) {
	if a.isComplete && len(a.runNumbers) == 0 {
		return []string{ErrorLine("there are no states to apply")}
	}
	for _, message := range process.Stderr {
		if a.lacksTopFile && strings.HasPrefix(message, brokenTopFileMessage) {
			return []string{ErrorLine(message)}
		}
	}
	if lines = a.describeMessages(); len(lines) > 0 {
		return lines
	}
	last := ErrorLine(fmt.Sprintf("no usable result from salt-call (exit code %d)", process.ExitCode))
	stderr := process.Stderr
	// salt-call exits with 0 on SIGTERM. Its last message is then about an earlier state, and is not the cause.
	if len(stderr) > 0 && process.ExitCode != 0 {
		last += ": " + stderr[len(stderr)-1]
		stderr = stderr[:len(stderr)-1]
	}
	for _, message := range stderr {
		lines = append(lines, "salt-call: "+message)
	}
	return append(lines, last)
}

// describeMessages returns a line for each text that Salt returned in place of state results. The first comes last.
func (a Answer) describeMessages() (lines []string) {
	heading := ""
	for _, message := range a.messages {
		message = condense(message)
		if strings.HasSuffix(message, ":") && heading == "" && len(a.messages) > 1 {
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
