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

// Answer is the result of a state run, without the diffs. The zero value means that Salt gave no result.
type Answer struct {
	mask Mask
	// isComplete is true if the whole answer was read, and consisted only of state results.
	isComplete bool
	// runNumbers holds the run number of each result of each state, including those that were already correct. A state
	// with "names" has one result per name.
	runNumbers   map[stateID][]float64
	states       []stateResult // only those that changed, would change or failed
	messages     []string      // texts that Salt returned in place of state results, such as compile errors
	lacksTopFile bool          // no top file matches the minion, or the top file is broken

	// An answer with the keys that surround an orchestration's states is incomplete without those states.
	looksLikeOrchestration, hasOrchestration bool
}

// Mask hides secrets in a text. Each text from Salt passes through it before it is split, shortened or reformatted.
type Mask func(text string) string

type stateID struct{ function, id string }

// answerStart matches what follows the opening brace of salt-call's JSON output.
var answerStart = regexp.MustCompile(`^\s{0,32}"local"\s{0,8}:`)

// maxAnswerStartBytes is the longest text that answerStart matches.
const maxAnswerStartBytes = 48

// ReadAnswer reads the standard output of `salt-call --out=json` to its end. It holds only one state in memory at a
// time. States may print to the same output, so it skips other text, and returns the last answer that it finds.
func ReadAnswer(stdout io.Reader, mask Mask) Answer {
	var answer Answer
	in := bufio.NewReader(stdout)
	for {
		_, err := in.ReadSlice('{')
		if errors.Is(err, bufio.ErrBufferFull) {
			continue
		}
		if err != nil {
			return answer
		}
		if next, _ := in.Peek(maxAnswerStartBytes); !answerStart.Match(next) {
			continue
		}
		dec := json.NewDecoder(io.MultiReader(strings.NewReader("{"), &pythonJSONReader{in: in}))
		dec.UseNumber() // Python's integers can exceed a float64
		answer = decodeAnswer(dec, mask)
		in = bufio.NewReader(io.MultiReader(dec.Buffered(), in))
	}
}

// decodeAnswer decodes an object whose only key is "local".
func decodeAnswer(dec *json.Decoder, mask Mask) Answer {
	for range 2 { // the brace and the key
		if _, err := dec.Token(); err != nil {
			return Answer{}
		}
	}
	answer := Answer{mask: mask, isComplete: true, runNumbers: map[stateID][]float64{}}
	err := answer.decodeValue(dec)
	end, endErr := dec.Token()
	lacksStates := answer.looksLikeOrchestration && !answer.hasOrchestration
	if err != nil || endErr != nil || end != json.Delim('}') || lacksStates {
		answer.isComplete = false
	}
	return answer
}

// decodeValue decodes the result of a state function: a mapping of states, or else a list of errors or a text.
func (a *Answer) decodeValue(dec *json.Decoder) error {
	token, err := dec.Token()
	if err != nil {
		return err
	}
	switch token {
	case json.Delim('{'):
		return decodeMembers(dec, a.decodeMember)
	case json.Delim('['):
		a.isComplete = false
		for dec.More() {
			if err := a.decodeMessage(dec); err != nil {
				return err
			}
		}
		_, err = dec.Token()
		return err
	}
	a.isComplete = false
	if text, ok := token.(string); ok {
		a.messages = append(a.messages, a.mask(text))
	}
	return nil
}

// decodeMembers calls decode for each member of an object whose opening brace has been read.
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
	_, err := dec.Token()
	return err
}

// decodeMember decodes one member of the mapping that a state function returned.
func (a *Answer) decodeMember(dec *json.Decoder, key string) error {
	switch {
	case strings.Contains(key, keySeparator):
		return a.decodeState(dec, key)
	case key == "data": // an orchestration wraps its states
		return a.decodeOrchestration(dec)
	case key == "outputter", key == "retcode":
		a.looksLikeOrchestration = true
		return dec.Decode(new(json.RawMessage))
	case key == "name", key == "comment", key == "error": // Salt explains why it ran no states
		a.isComplete = false
		return a.decodeMessage(dec)
	default:
		a.isComplete = false
		return dec.Decode(new(json.RawMessage))
	}
}

// decodeOrchestration decodes an object that maps the master's ID to the result of its states.
func (a *Answer) decodeOrchestration(dec *json.Decoder) error {
	if token, err := dec.Token(); err != nil || token != json.Delim('{') || !dec.More() {
		return errors.Join(err, errors.New("the orchestration has no result"))
	}
	a.hasOrchestration = true
	return decodeMembers(dec, func(dec *json.Decoder, _ string) error { return a.decodeValue(dec) })
}

// decodeMessage decodes one value, and keeps it if it is a text.
func (a *Answer) decodeMessage(dec *json.Decoder) error {
	var value any
	err := dec.Decode(&value)
	if text, ok := value.(string); ok {
		a.messages = append(a.messages, a.mask(text))
	}
	return err
}

// decodeState decodes the result of one state, and keeps it unless the state was already correct.
func (a *Answer) decodeState(dec *json.Decoder, key string) error {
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

// isEmptyJSON reports whether value is absent, null, false, or an empty object, list or text.
func isEmptyJSON(value []byte) bool {
	const longestEmpty = 64 // allows for indentation
	if len(value) > longestEmpty {
		return false
	}
	switch string(bytes.Join(bytes.Fields(value), nil)) {
	case "", "null", "false", "{}", "[]", `""`:
		return true
	}
	return false
}
