package saltstate

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var (
	// failedMinionsPattern matches the list of minions in the comment of a failed salt.state or salt.function.
	failedMinionsPattern = regexp.MustCompile(`failed on minions: ([^\s,]+(?:, [^\s,]+)*)`)
	// functionErrorPattern matches the errors that a minion returns in place of a function's result.
	functionErrorPattern = regexp.MustCompile(
		`^(ERROR\b|The minion function caused an exception|Passed invalid arguments|'[\w.]+' is not available)`)
)

// describeOrchestrationFailure returns the reason why a step of a Salt orchestration failed. It reads the step's nested
// results, because Salt's own comment only lists the failed minions. It returns "" for an ordinary state, or if the
// reason is unknown.
//
// function is the step's Salt function, such as salt.state. name is the step's "name" argument.
func (s *rawState) describeOrchestrationFailure(function, name string, mask MaskSecretsFunc) string {
	if !slices.Contains([]string{"salt.state", "salt.function", "salt.runner"}, function) {
		return ""
	}
	var changes struct {
		ByMinion map[string]json.RawMessage `json:"ret"`
		ByRunner json.RawMessage            `json:"return"`
	}
	if json.Unmarshal(s.Changes, &changes) != nil {
		return ""
	}
	appliesStates := function == "salt.state" || strings.HasPrefix(name, "state.")
	if function == "salt.runner" && appliesStates {
		return describeNestedStatesFailure(changes.ByRunner, mask)
	}
	match := failedMinionsPattern.FindStringSubmatch(mask(s.commentText()))
	if match == nil {
		return ""
	}
	minions := strings.Split(match[1], ", ")
	first := slices.Min(minions) // Salt's order varies between runs
	result := changes.ByMinion[first]
	returnedFalse := string(result) == "false" // Salt also reports false for a minion that didn't answer

	var cause string
	switch {
	case returnedFalse && appliesStates:
		cause = "no answer"
	case returnedFalse:
		cause = "returned False, or no answer"
	case appliesStates:
		cause = describeNestedStatesFailure(result, mask)
	default:
		cause = describeFunctionFailure(name, result, mask)
	}
	if cause == "" {
		return ""
	}
	if len(minions) > 1 {
		first += fmt.Sprintf(" (and %d more)", len(minions)-1)
	}
	return condenseMessage(first) + ": " + cause
}

// describeNestedStatesFailure explains in one line why an orchestration step failed. result holds the results of the
// step's Salt states. It summarizes them like a job's states, and returns the summary's last line. It returns "" if
// nothing failed.
func describeNestedStatesFailure(result json.RawMessage, mask MaskSecretsFunc) string {
	dec := json.NewDecoder(bytes.NewReader(result))
	dec.UseNumber()
	answer := CallResult{mask: mask, runNumbers: map[stateID][]float64{}}
	if answer.decodeReturnValue(dec) != nil {
		return ""
	}

	// Summarize the states like those of a job. The summary's last line names the cause.
	const isTest = false
	lines, exitCode := answer.summarizeStates(isTest)
	if exitCode != ExitStateFailed {
		lines = answer.messagesAsErrorLines()
	}
	if len(lines) == 0 {
		return ""
	}
	return lines[len(lines)-1]
}

// describeFunctionFailure returns the reason why a Salt function failed. That is either the end of a command's output
// or an error from Salt. Any other result could contain a secret, so it returns "" instead.
func describeFunctionFailure(function string, result json.RawMessage, mask MaskSecretsFunc) string {
	var text string
	if json.Unmarshal(result, &text) != nil {
		return describeCommandFailure(result, mask)
	}
	text = strings.TrimSpace(mask(text))
	if strings.HasPrefix(text, "Passed invalid arguments") {
		text, _, _ = strings.Cut(text, "\n") // the function's manual follows
	}
	if strings.HasPrefix(function, "cmd.") {
		return cmp.Or(commandTimeoutPattern.FindString(text), joinLastOutputLines(text))
	}
	if functionErrorPattern.MatchString(text) {
		return condenseMessage(text)
	}
	return ""
}
