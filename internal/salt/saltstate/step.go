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

// An orchestration is a list of Salt states that runs on the Salt master. Each of its steps starts other work:
// salt.state applies states on minions, salt.function calls a function on minions, and salt.runner calls a function on
// the master. If a step fails, Salt's comment only lists the failed minions. This file finds the real cause in the
// results that are nested in the step's "changes" field.

var (
	// failedMinionsPattern extracts the list of minions from a message such as "Run failed on minions: web1, web2".
	// Salt gives that message for a failed step of an orchestration.
	failedMinionsPattern = regexp.MustCompile(`failed on minions: ([^\s,]+(?:, [^\s,]+)*)`)
	// functionErrorPattern matches the errors that a minion returns in place of a function's result.
	functionErrorPattern = regexp.MustCompile(
		`^(ERROR\b|The minion function caused an exception|Passed invalid arguments|'[\w.]+' is not available)`)
)

// describeOrchestrationFailure explains why a step of a Salt orchestration failed. It returns "" if s is not an
// orchestration step, or if the reason is unknown.
//
// stepKind is the type of the step, such as "salt.function". stepName is the step's "name" parameter, such as
// "cmd.run".
func (s *rawState) describeOrchestrationFailure(stepKind, stepName string, mask MaskSecretsFunc) string {
	if !slices.Contains([]string{"salt.state", "salt.function", "salt.runner"}, stepKind) {
		return ""
	}
	var changes struct {
		ByMinion map[string]json.RawMessage `json:"ret"`
		ByRunner json.RawMessage            `json:"return"`
	}
	if json.Unmarshal(s.Changes, &changes) != nil {
		return ""
	}

	// For salt.function and salt.runner, stepName is the function that the step calls, such as "state.apply".
	appliesStates := stepKind == "salt.state" || strings.HasPrefix(stepName, "state.")
	if stepKind == "salt.runner" && appliesStates {
		return describeNestedStatesFailure(changes.ByRunner, mask)
	}

	// Explain the failure of one minion, and only count the others.
	match := failedMinionsPattern.FindStringSubmatch(mask(s.commentText()))
	if match == nil {
		return ""
	}
	minions := strings.Split(match[1], ", ")
	minion := slices.Min(minions) // Salt's order varies between runs
	result := changes.ByMinion[minion]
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
		cause = describeFunctionFailure(stepName, result, mask)
	}
	if cause == "" {
		return ""
	}

	label := minion
	if len(minions) > 1 {
		label += fmt.Sprintf(" (and %d more)", len(minions)-1)
	}
	return condenseMessage(label) + ": " + cause
}

// describeNestedStatesFailure returns a one-line explanation of why a step's nested Salt states failed, or "" if none
// failed. The result argument is the JSON output of those states.
func describeNestedStatesFailure(result json.RawMessage, mask MaskSecretsFunc) string {
	dec := json.NewDecoder(bytes.NewReader(result))
	dec.UseNumber()
	nested := CallResult{mask: mask, runNumbers: map[stateID][]float64{}}
	if nested.decodeReturnValue(dec) != nil {
		return ""
	}

	// Both kinds of summary put the cause in their last line.
	const isTest, areFailuresHandled = false, false
	lines, exitCode := nested.summarizeStates(isTest, areFailuresHandled)
	if exitCode != ExitStateFailed {
		// No state failed, but Salt may have returned error messages instead of running the states.
		lines = nested.messagesAsErrorLines()
	}
	if len(lines) == 0 {
		return ""
	}
	return lines[len(lines)-1]
}

// describeFunctionFailure explains why a Salt function failed. It returns the end of a command's output, or an error
// message from Salt. It returns "" for any other kind of result, which could contain a secret.
func describeFunctionFailure(function string, result json.RawMessage, mask MaskSecretsFunc) string {
	var text string
	if json.Unmarshal(result, &text) != nil { // not a string, so it may be an object with an exit code and output
		return describeCommandFailure(result, mask)
	}

	text = strings.TrimSpace(mask(text))
	if strings.HasPrefix(text, "Passed invalid arguments") {
		text, _, _ = strings.Cut(text, "\n") // drop the function's documentation, which follows
	}
	if strings.HasPrefix(function, "cmd.") {
		return cmp.Or(commandTimeoutPattern.FindString(text), joinLastOutputLines(text))
	}
	if functionErrorPattern.MatchString(text) {
		return condenseMessage(text)
	}
	return ""
}
