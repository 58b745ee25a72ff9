package saltstate

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"strings"
)

// This file decodes the answer that `salt-call --out=json` prints after applying Salt states:
//
//	{"local": {"pkg_|-web_|-nginx_|-installed": {"result": true, "changes": {...}, "comment": "..."}, ...}}
//
// An orchestration (states that run on the Salt master) nests its results under "data" and the master's ID. If Salt
// can't apply any states, the value of "local" holds error messages instead.

// CallResult is what salt-call returned after applying Salt states, without the diffs of changed files. The zero value
// means that Salt gave no result.
type CallResult struct {
	mask MaskSecretsFunc
	// isComplete is true if the whole answer was read, and consisted only of state results.
	isComplete bool
	// runNumbers holds each state's positions in the order of execution. It includes the states that were already
	// correct. A state with a "names" list runs once for each name, so it has several positions.
	runNumbers   map[stateID][]float64
	states       []stateResult // only those that changed, would change or failed
	messages     []string      // texts that Salt returned in place of state results, such as compile errors
	lacksTopFile bool          // no top file matches the minion, or the top file is broken

	looksLikeOrchestration bool // the answer has the key "outputter" or "retcode", as an orchestration's does
	hasOrchestration       bool // the answer has an orchestration's state results, under the key "data"
}

// busyPattern matches the message with which Salt refuses a state run while another is active.
var busyPattern = regexp.MustCompile(`^The function "[^"]*" is running as PID `)

// IsBusy reports whether Salt applied nothing because another state run was active.
func (a CallResult) IsBusy() bool {
	return len(a.runNumbers) == 0 && len(a.messages) > 0 && busyPattern.MatchString(a.messages[0])
}

// MaskSecretsFunc hides the secrets in a text. Every text from Salt must be masked before it is split, shortened or
// reformatted, because a secret might not be recognized afterward.
type MaskSecretsFunc func(text string) string

type stateID struct{ function, id string }

// answerStartPattern recognizes salt-call's JSON output, which starts with `{"local":`. It matches the text after the
// opening brace.
var answerStartPattern = regexp.MustCompile(`^\s{0,32}"local"\s{0,8}:`)

// maxAnswerStartBytes is how many bytes after an opening brace are needed to recognize salt-call's JSON output.
const maxAnswerStartBytes = 48

// ReadCallResult reads the standard output of `salt-call --out=json` to its end, and returns the last answer in
// it. It skips all other text, because Salt states may print to the same output. It decodes one state at a time, and
// never holds the whole output in memory.
func ReadCallResult(stdout io.Reader, mask MaskSecretsFunc) CallResult {
	var answer CallResult
	in := bufio.NewReader(stdout)
	for {
		// Skip to the next opening brace that starts an answer.
		_, err := in.ReadSlice('{')
		if errors.Is(err, bufio.ErrBufferFull) {
			continue
		}
		if err != nil {
			return answer
		}
		if next, _ := in.Peek(maxAnswerStartBytes); !answerStartPattern.Match(next) {
			continue
		}

		// Put the brace back, and decode the answer.
		dec := json.NewDecoder(io.MultiReader(strings.NewReader("{"), &pythonJSONReader{in: in}))
		dec.UseNumber() // Python's integers can exceed a float64
		answer = decodeAnswer(dec, mask)

		// The decoder reads ahead, so continue with the bytes that it hasn't used.
		in = bufio.NewReader(io.MultiReader(dec.Buffered(), in))
	}
}

// decodeAnswer decodes the JSON output of salt-call, which has the form {"local": RESULT}.
func decodeAnswer(dec *json.Decoder, mask MaskSecretsFunc) CallResult {
	for range 2 { // the brace and the key
		if _, err := dec.Token(); err != nil {
			return CallResult{}
		}
	}

	answer := CallResult{mask: mask, isComplete: true, runNumbers: map[stateID][]float64{}}
	err := answer.decodeReturnValue(dec)
	end, endErr := dec.Token()
	isWellFormed := err == nil && endErr == nil && end == json.Delim('}')
	isOrchestrationWithoutData := answer.looksLikeOrchestration && !answer.hasOrchestration
	if !isWellFormed || isOrchestrationWithoutData {
		answer.isComplete = false
	}
	return answer
}

// decodeReturnValue decodes and records the return value of a Salt function such as state.apply. The value is normally
// an object with the result of each state. It may also be a list of errors or a string.
func (a *CallResult) decodeReturnValue(dec *json.Decoder) error {
	token, err := dec.Token()
	if err != nil {
		return err
	}
	switch token {
	case json.Delim('{'):
		return decodeMembers(dec, a.decodeReturnObjectMember)
	case json.Delim('['):
		a.isComplete = false
		for dec.More() {
			if err := a.decodeMessage(dec); err != nil {
				return err
			}
		}
		_, err = dec.Token() // the closing bracket
		return err
	}
	a.isComplete = false
	if text, ok := token.(string); ok {
		a.messages = append(a.messages, a.mask(text))
	}
	return nil
}

// decodeMembers reads the rest of a JSON object after its opening brace. It calls decode for each key, and decode must
// consume the key's value.
func decodeMembers(dec *json.Decoder, decode func(dec *json.Decoder, key string) error) error {
	for dec.More() {
		token, err := dec.Token()
		if err != nil {
			return err
		}
		key, _ := token.(string)
		if err := decode(dec, key); err != nil {
			return err
		}
	}
	_, err := dec.Token() // the closing brace
	return err
}

// decodeReturnObjectMember decodes the value of one key in the object that a Salt function returned. The value is
// usually the result of one state.
func (a *CallResult) decodeReturnObjectMember(dec *json.Decoder, key string) error {
	if strings.Contains(key, keySeparator) { // a state's key, such as "pkg_|-web_|-nginx_|-installed"
		return a.decodeState(dec, key)
	}
	switch key {
	case "data": // an orchestration wraps its states
		return a.decodeOrchestration(dec)
	case "outputter", "retcode":
		a.looksLikeOrchestration = true
		return skipValue(dec)
	case "name", "comment", "error": // Salt explains why it ran no states
		a.isComplete = false
		return a.decodeMessage(dec)
	default:
		a.isComplete = false
		return skipValue(dec)
	}
}

func skipValue(dec *json.Decoder) error { return dec.Decode(new(json.RawMessage)) }

// decodeOrchestration decodes the "data" object in the result of a Salt orchestration. The object maps the master's ID
// to the results of the orchestration's states.
func (a *CallResult) decodeOrchestration(dec *json.Decoder) error {
	token, err := dec.Token()
	isNonEmptyObject := err == nil && token == json.Delim('{') && dec.More()
	if !isNonEmptyObject {
		return errors.Join(err, errors.New("the orchestration has no result"))
	}
	a.hasOrchestration = true
	return decodeMembers(dec, func(dec *json.Decoder, _ string) error { return a.decodeReturnValue(dec) })
}

// decodeMessage decodes the next JSON value. A string is added to a.messages, with its secrets masked. Any other value
// is ignored.
func (a *CallResult) decodeMessage(dec *json.Decoder) error {
	var value any
	err := dec.Decode(&value)
	if text, ok := value.(string); ok {
		a.messages = append(a.messages, a.mask(text))
	}
	return err
}

// decodeState decodes the result of one Salt state. It adds the result to a.states if the state changed something,
// would change something or failed.
func (a *CallResult) decodeState(dec *json.Decoder, key string) error {
	var raw rawState
	if err := dec.Decode(&raw); err != nil {
		return err
	}
	if raw.Result == nil {
		return errors.New("a state has no result")
	}

	if key == noTopFileKey {
		a.lacksTopFile = true
		a.isComplete = false
		a.messages = append(a.messages, a.mask(raw.commentText()))
		return nil
	}

	state, isNotable := raw.toResult(key, a.mask)
	id := stateID{state.Function, state.ID}
	a.runNumbers[id] = append(a.runNumbers[id], state.runNumber)
	if isNotable {
		a.states = append(a.states, state)
	}
	return nil
}

// isEmptyJSON reports whether value is absent, null, false, or an empty object, list or string.
func isEmptyJSON(value []byte) bool {
	const longestEmpty = 64 // allows for indentation
	if len(value) > longestEmpty {
		return false
	}
	withoutSpaces := bytes.Join(bytes.Fields(value), nil)
	switch string(withoutSpaces) {
	case "", "null", "false", "{}", "[]", `""`:
		return true
	}
	return false
}
