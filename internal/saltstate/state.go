package saltstate

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// keySeparator separates the four parts of a state's key: module, ID, name and function.
const keySeparator = "_|-"

// noTopFileKey is the key of the placeholder state that a highstate returns if no top file matches the minion.
const noTopFileKey = "no_|-states_|-states_|-None"

// modulesReturningOutput lists the Salt state modules that put their output in the "changes" field. They fill the field
// even if nothing changed.
var modulesReturningOutput = []string{"cmd", "module", "salt"}

// commandFunctionPrefixes identifies Salt state functions such as cmd.run, whose "name" argument usually holds a
// command line or a query.
var commandFunctionPrefixes = []string{
	"cmd.", "cron.present", "cron.absent", "at.", "incron.", "mysql_query.", "junos.cli", "junos.rpc", "nxos.config_",
}

func takesCommandAsNameArg(function string) bool {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(function, prefix) }
	return slices.ContainsFunc(commandFunctionPrefixes, hasPrefix)
}

// maxCommandLines is the maximum number of lines shown from the end of a failed command's output.
const maxCommandLines = 2

// maxCauseBytes limits the explanation of one failure.
const maxCauseBytes = 400

// rawState is the result of one state, as Salt encodes it.
type rawState struct {
	ID         any             `json:"__id__"` // absent from the results of some failures
	Result     json.RawMessage `json:"result"` // true, false, or null for a pending change
	Changes    json.RawMessage `json:"changes"`
	Comment    any             `json:"comment"` // a text or a list of texts
	RunNumber  float64         `json:"__run_num__"`
	SkipReason any             `json:"__skip_reason__"`
	StartTime  any             `json:"start_time"`
}

// stateResult is the result of a Salt state that changed something, would change something or failed.
type stateResult struct {
	SummaryLine
	name       string  // the state's argument "name"; empty if it is a command, which may contain a secret
	hasChanges bool    // the state failed after it had changed something
	runNumber  float64 // position in the order of execution
	notRun     bool    // the state failed only because a state that it requires failed
	// isPrediction is true if the result comes only from the test run that Salt makes for a "prereq". Salt returns that
	// result if the other state then fails. Unlike the result of a state with "test: True", it has no start time.
	isPrediction bool
}

// toResult converts s to a stateResult. key is the state's key in Salt's output, which holds its module, ID, name and
// function. It returns false if the state succeeded without changes.
func (s *rawState) toResult(key string, mask MaskSecretsFunc) (stateResult, bool) {
	parts := strings.Split(key, keySeparator)
	function := strings.Join(strings.Fields(parts[0]+"."+parts[len(parts)-1]), "_")
	idAndName := strings.Split(mask(strings.Join(parts[1:max(len(parts)-1, 2)], keySeparator)), keySeparator)
	result := stateResult{SummaryLine: SummaryLine{Function: function, ID: idAndName[0]}, runNumber: s.RunNumber}
	if id, ok := s.ID.(string); ok && strings.Contains(id, keySeparator) {
		result.ID = mask(id)
	}
	var command string
	if takesCommandAsNameArg(function) {
		command = strings.Join(idAndName[1:], keySeparator)
	} else if len(idAndName) == 2 {
		result.name = idAndName[1]
	}
	switch string(s.Result) {
	case "true":
		result.Outcome = Changed
		return result, !isEmptyJSON(s.Changes)
	case "null":
		result.Outcome = WouldChange
		result.isPrediction = s.StartTime == nil
	default:
		result.Outcome = Failed
		result.hasChanges = s.hasChangesDespiteFailure(parts[0])
		// Salt 3006 has no skip reasons.
		result.notRun = s.SkipReason == "require_failed" ||
			strings.HasPrefix(s.commentText(), "One or more requisite failed")
		comment := mask(s.commentText())
		if command != result.ID && strings.Contains(command, " ") { // a single word could be part of any message
			comment = strings.ReplaceAll(comment, command, "…")
		}
		if strings.HasPrefix(comment, "State '"+function+"' was not found") { // it may be a misspelled cmd.run
			result.name = keepFirstWord(result.name)
		}
		result.Cause = cmp.Or(describeCommandFailure(s.Changes, mask),
			s.describeOrchestrationFailure(function, result.name, mask),
			describeFirstFailedFile(comment, result.name), condenseMessage(comment))
	}
	return result, true
}

// hasChangesDespiteFailure reports whether a failed state of the given module changed something.
func (s *rawState) hasChangesDespiteFailure(module string) bool {
	if !slices.Contains(modulesReturningOutput, module) {
		return !isEmptyJSON(s.Changes)
	}
	// The output of an orchestration step holds the results of the states that it applied.
	dec := json.NewDecoder(bytes.NewReader(s.Changes))
	dec.UseNumber()
	for {
		token, err := dec.Token()
		if err != nil {
			return false
		}
		key, _ := token.(string)
		var nested rawState
		if !strings.Contains(key, keySeparator) || dec.Decode(&nested) != nil {
			continue
		}
		result, isNotable := nested.toResult(key, func(string) string { return "" }) // none of its text is shown
		if result.hasChanges || (isNotable && result.Outcome == Changed) {
			return true
		}
	}
}

func (s *rawState) commentText() string {
	list, isList := s.Comment.([]any)
	if !isList {
		list = []any{s.Comment}
	}
	var texts []string
	for _, item := range list {
		if text, ok := item.(string); ok {
			texts = append(texts, text)
		}
	}
	return strings.Join(texts, "\n")
}

// describeCommandFailure returns the exit code and last output lines of a failed command, given the "changes" field of
// its Salt state. It returns "" if that field describes no failed command. The state's "comment" field is not used,
// because it only repeats the command, which may contain a secret.
func describeCommandFailure(changes json.RawMessage, mask MaskSecretsFunc) string {
	var command struct {
		Retcode        int
		Stdout, Stderr string
		CacheError     bool `json:"cache_error"` // cmd.script couldn't get its source
	}
	if json.Unmarshal(changes, &command) != nil || command.Retcode == 0 || command.CacheError {
		return ""
	}
	cause := fmt.Sprintf("exit code %d", command.Retcode)
	stdout := strings.TrimSpace(mask(command.Stdout))
	if timeout := commandTimeoutPattern.FindString(stdout); timeout != "" {
		return cause + ": " + timeout // the text before it is the command
	}
	output := strings.TrimSpace(stdout + "\n" + strings.TrimSpace(mask(command.Stderr)))
	if output == "" {
		return cause
	}
	return cause + ": " + joinLastOutputLines(output)
}

var commandTimeoutPattern = regexp.MustCompile(`Timed out after [0-9.]+ seconds$`)

// joinLastOutputLines joins the last lines of a failed command's output into one line. The limits are maxCommandLines
// and maxCauseBytes. The last line alone is often too little: systemctl, for example, prints the problem and then a
// line of advice.
func joinLastOutputLines(output string) string {
	lines := strings.Split(output, "\n")
	last := len(lines) - 1
	text := condenseMessage(lines[last])
	for _, line := range slices.Backward(lines[max(len(lines)-maxCommandLines, 0):last]) {
		// Stop at an empty or indented line. Indented lines are source code or details.
		if line == "" || unicode.IsSpace(rune(line[0])) || len(line)+len(text) > maxCauseBytes {
			break
		}
		text = condenseMessage(line) + " / " + text
	}
	return text
}

// describeFirstFailedFile extracts the cause of a failed file.recurse state from Salt's comment. The comment has a
// section for each file below dir. The result shows the first failed file in alphabetical order, followed by a count
// such as "(and 2 more)". It is "" if the comment has a different format.
func describeFirstFailedFile(comment, dir string) string {
	heading := "#### " + strings.TrimRight(dir, "/")
	if dir == "" || !strings.HasPrefix(comment, heading) {
		return ""
	}
	sections := strings.Split(comment[len(heading):], "\n\n"+heading)
	sections = slices.DeleteFunc(sections, func(s string) bool { return strings.Contains(s, " is set to be changed") })
	if len(sections) == 0 {
		return ""
	}
	cause := condenseMessage(heading + slices.Min(sections)) // Salt's order varies between runs
	if len(sections) > 1 {
		cause += fmt.Sprintf(" (and %d more)", len(sections)-1)
	}
	return cause
}

// These match the parts of a URL that often hold a password or a token.
var (
	urlUserPattern  = regexp.MustCompile(`(://)[^/\s]+@`)
	urlQueryPattern = regexp.MustCompile(`((?:https?://|url: /)[^\s?]*\?)[^\s'")]+`)
)

// commandStartErrorPattern matches the command line and the environment in Salt's error about starting a command.
var commandStartErrorPattern = regexp.MustCompile(`(?s)(Unable to run command) '.*' with the context '.*', reason:`)

// condenseMessage returns a message from Salt as one short line. It drops source code, diffs and the credentials in
// URLs, and reduces a Python traceback to its exception.
func condenseMessage(message string) string {
	message, _, _ = strings.Cut(message, "\n---") // first, because the source code may quote another traceback
	if before, traceback, ok := strings.Cut(message, "Traceback (most recent call last):\n"); ok {
		message = before + " " + lastException(traceback)
	}
	message = commandStartErrorPattern.ReplaceAllString(colorPattern.ReplaceAllString(message, ""), "$1:")
	isSeparator := func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }
	message = shortenQuotedSource(strings.Join(strings.FieldsFunc(message, isSeparator), " "))
	message = urlUserPattern.ReplaceAllString(message, "${1}…@")
	message = urlQueryPattern.ReplaceAllString(message, "${1}…")
	if len(message) > maxCauseBytes {
		return strings.ToValidUTF8(message[:maxCauseBytes], "") + "…"
	}
	return message
}

// yamlCrash is a misleading exception from Salt 3007, which can crash while reporting a YAML error in a template. The
// real YAML error is earlier in the traceback.
const yamlCrash = "AttributeError: 'NoneType' object has no attribute 'splitlines'"

var yamlErrorPattern = regexp.MustCompile(`(?m)^yaml\.\w+\.\w+Error: .*(\n.+)*`)

// lastException returns the text that follows the last stack frame of a Python traceback.
func lastException(traceback string) string {
	if yamlError := yamlErrorPattern.FindString(traceback); yamlError != "" && strings.Contains(traceback, yamlCrash) {
		return yamlError
	}
	if i := strings.LastIndex(traceback, "\n  File \""); i >= 0 {
		traceback = traceback[i+1:]
	}
	for strings.HasPrefix(traceback, " ") {
		_, traceback, _ = strings.Cut(traceback, "\n")
	}
	return traceback
}
