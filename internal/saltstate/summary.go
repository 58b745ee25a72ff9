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

// maxStderrLines is how many of the last lines of Salt's standard error are shown if Salt gave no result.
const maxStderrLines = 10

// Process describes how salt-call ended.
type Process struct {
	ExitCode int
	Stderr   string // the end of its standard error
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
	seen := map[Line]bool{} // the results of a state with several commands can be equal
	notRun := 0
	for _, state := range states {
		if isTest && state.Outcome == Changed {
			state.Outcome = WouldChange
		}
		if state.name != "" && a.resultCounts[stateID{state.Function, state.ID}] > 1 {
			state.ID += " (" + condense(state.name) + ")"
		}
		if state.hasChanges && !isTest {
			changes = append(changes, Line{Outcome: Changed, Function: state.Function, ID: state.ID}.String())
		}
		if state.notRun {
			notRun++
			continue
		}
		if seen[state.Line] {
			continue
		}
		seen[state.Line] = true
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
	if a.isComplete && len(a.resultCounts) == 0 {
		return []string{ErrorLine("there are no states to apply")}
	}
	heading := ""
	for _, message := range a.messages {
		message = condense(message)
		if strings.HasSuffix(message, ":") && heading == "" && len(a.messages) > 1 {
			heading = message + " "
		} else if message != "" {
			lines = append(lines, ErrorLine(heading+message))
		}
	}
	if len(lines) > 0 {
		return moveFirstToEnd(lines)
	}
	stderr := strings.FieldsFunc(process.Stderr, func(r rune) bool { return r == '\n' })
	stderr = slices.DeleteFunc(stderr, func(line string) bool { return condense(line) == "" })
	if usage := slices.Index(stderr, "Usage:"); usage > 0 { // the function's manual follows a wrong argument
		stderr = stderr[:usage]
	}
	last := ErrorLine(fmt.Sprintf("no usable result from salt-call (exit code %d)", process.ExitCode))
	if len(stderr) == 0 {
		return []string{last}
	}
	for _, line := range stderr[max(len(stderr)-maxStderrLines, 0) : len(stderr)-1] {
		lines = append(lines, "salt-call: "+condense(line))
	}
	return append(lines, last+": "+condense(stderr[len(stderr)-1]))
}

func moveFirstToEnd(lines []string) []string {
	if len(lines) == 0 {
		return nil
	}
	return slices.Concat(lines[1:], lines[:1])
}
