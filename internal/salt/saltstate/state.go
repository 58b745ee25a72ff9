package saltstate

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"slices"
	"strings"
)

// This file interprets the result of one Salt state. In Salt's JSON output, a result looks like this:
//
//	"pkg_|-web_|-nginx_|-installed": {"result": true, "changes": {...}, "comment": "...", "__run_num__": 0}
//
// The key holds the state's module (pkg), its ID (web), its "name" argument (nginx) and its function (installed). For
// some functions, such as cmd.run, the name is a command line. It may contain a secret, so it is not shown.

// keySeparator separates the four parts of a Salt state's key: module, ID, name and function. An example key is
// "pkg_|-web_|-nginx_|-installed".
const keySeparator = "_|-"

// noTopFileKey is the key of the placeholder result that Salt returns if its top file assigns no states to the minion.
const noTopFileKey = "no_|-states_|-states_|-None"

// modulesReturningOutput lists the Salt state modules that report their output in a result's "changes" field. For these
// modules, a non-empty field doesn't mean that anything changed.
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

// stateResult is the result of one Salt state. It is kept only for states that failed, made changes, or would make
// changes.
type stateResult struct {
	SummaryLine
	name       string  // the state's argument "name"; empty if it is a command, which may contain a secret
	hasChanges bool    // the state failed after it had changed something
	runNumber  float64 // position in the order of execution
	notRun     bool    // the state failed only because a state that it requires failed
	// isPrediction is true if the state never really ran. Salt only tested it, because another state names it as a
	// "prereq". Salt returns the result of that test if the other state then fails.
	isPrediction bool
	// isUnfinished is true if the state was started in parallel, and Salt ended the run without its result.
	isUnfinished bool
}

// toResult interprets Salt's result for the state with the given key. isNotable is false if the state succeeded without
// changing anything.
func (s *rawState) toResult(key string, mask MaskSecretsFunc) (result stateResult, isNotable bool) {
	module, function, idAndName := splitStateKey(key, mask)
	result = stateResult{Function: function, ID: idAndName[0], runNumber: s.RunNumber}

	// If the ID itself contains the separator, the key is ambiguous. Use the ID from the result instead.
	id, _ := s.ID.(string)
	if strings.Contains(id, keySeparator) {
		result.ID = mask(id)
	}

	var command string
	if takesCommandAsNameArg(function) {
		command = strings.Join(idAndName[1:], keySeparator)
		if command == result.ID { // a state without a name runs its ID
			result.ID = redactAfterFirstWord(command)
		}
	} else if len(idAndName) == 2 { // with more parts, it is unclear where the name begins
		result.name = idAndName[1]
	}

	switch string(s.Result) {
	case "true":
		result.Outcome = Changed
		return result, !isEmptyJSON(s.Changes)
	case "null":
		result.Outcome = WouldChange
		result.isPrediction = s.StartTime == nil // a state with "test: True" does have a start time
		result.isUnfinished = s.commentText() == "Started in a separate process"
		result.notRun = strings.HasPrefix(s.commentText(), "Waiting to be started in a separate process")
	default:
		result.Outcome = Failed
		s.addFailureDetails(&result, module, command, mask)
	}
	return result, true
}

// splitStateKey splits a Salt state key, which must contain keySeparator. For example, "pkg_|-web_|-nginx_|-installed"
// gives the module "pkg", the function "pkg.installed", and the idAndName ["web", "nginx"].
//
// idAndName always has at least one element. Any secrets in it are masked.
func splitStateKey(key string, mask MaskSecretsFunc) (module, function string, idAndName []string) {
	parts := strings.Split(key, keySeparator)
	last := len(parts) - 1
	module = parts[0]

	// White space in the function would break the format of the summary line.
	function = strings.Join(strings.Fields(module+"."+parts[last]), "_")

	middle := parts[1:max(last, 2)] // at least one part, even in a malformed key
	// Mask the parts together, because a secret may contain the separator.
	masked := mask(strings.Join(middle, keySeparator))
	return module, function, strings.Split(masked, keySeparator)
}

// addFailureDetails completes the result of a failed state. command is the state's command line, or "" if it has none.
func (s *rawState) addFailureDetails(result *stateResult, module, command string, mask MaskSecretsFunc) {
	result.hasChanges = s.hasChangesDespiteFailure(module)

	// Salt 3006 has no skip reasons, so check the comment too.
	comment := s.commentText()
	result.notRun = s.SkipReason == "require_failed" || strings.HasPrefix(comment, "One or more requisite failed")

	// Salt quotes the command, and so does a shell that can't parse one of its lines. Don't replace a line of a single
	// word, because that word could be part of any message.
	maskCommand := func(text string) string {
		text = mask(text)
		for _, part := range append([]string{command}, strings.Split(command, "\n")...) {
			if part = strings.TrimSpace(part); strings.Contains(part, " ") {
				text = strings.ReplaceAll(text, part, "…")
			}
		}
		return text
	}
	comment = maskCommand(comment)

	// An unknown function may be a misspelled cmd.run, so its name may be a command too.
	if strings.HasPrefix(comment, "State '"+result.Function+"' was not found") {
		result.name = redactAfterFirstWord(result.name)
	}

	result.Cause = s.describeFailure(result.Function, result.name, comment, maskCommand)
}

// hasChangesDespiteFailure reports whether the Salt state s made changes even though it failed. The module argument
// names the state's module, such as "pkg".
func (s *rawState) hasChangesDespiteFailure(module string) bool {
	if !slices.Contains(modulesReturningOutput, module) {
		return !isEmptyJSON(s.Changes)
	}

	// The output may hold the results of other states, as it does for an orchestration step. Search it at any depth
	// for a state that changed something.
	hideAll := func(string) string { return "" } // none of the nested text is shown
	tokens := jsontext.NewDecoder(bytes.NewReader(s.Changes), json.DefaultOptionsV1())
	for {
		token, err := tokens.ReadToken()
		if err != nil {
			return false
		}
		key := token.String()
		if !strings.Contains(key, keySeparator) || tokens.PeekKind() != '{' {
			continue
		}

		value, err := tokens.ReadValue()
		dec := json.NewDecoder(bytes.NewReader(value))
		dec.UseNumber()
		var nested rawState
		if err != nil || dec.Decode(&nested) != nil {
			continue
		}
		result, isNotable := nested.toResult(key, hideAll)
		if result.hasChanges || (isNotable && result.Outcome == Changed) {
			return true
		}
	}
}

// commentText returns the state's comment as one string. Salt may give it as a list of lines.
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
