package saltstate

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strings"
)

// Progress says how far a state run has come. The wrapper's Salt executor writes one as a line of JSON whenever the
// answer changes. The zero value means that salt-call has not reached the executor.
type Progress struct {
	// Stage is "waiting" for another state run, "rendering", "applying", "between states" or "returning".
	Stage string `json:"stage"`
	// Function and ID name the state that is being applied. While waiting, they name the other run and its process.
	Function string `json:"function"`
	ID       string `json:"id"`
	// IsIDName is true if the state's ID is also its name, which may be a command line.
	IsIDName bool `json:"is_id_name"`
	// HandlesFailures is true once a state with "onfail_stop: false" has run.
	HandlesFailures bool `json:"handles_failures"`
}

// LastProgress returns the last whole record in lines.
func LastProgress(lines []byte) Progress {
	for _, line := range slices.Backward(bytes.Split(lines, []byte("\n"))) {
		var progress Progress
		if json.Unmarshal(line, &progress) == nil {
			return progress
		}
	}
	return Progress{}
}

// SummarizeFinishedStates returns a line for each state that had changed or failed when a run was interrupted. Between
// its Progress records, the executor writes the result of each such state, as a line of the form "KEY": {…}.
func SummarizeFinishedStates(records io.Reader, mask MaskSecretsFunc, isTest bool) []string {
	answer := CallResult{mask: mask, runNumbers: map[stateID][]float64{}}
	for in := bufio.NewReader(records); ; {
		line, err := in.ReadString('\n')
		if err != nil {
			break // a line without its end is incomplete
		}
		if strings.HasPrefix(line, `"`) {
			dec := json.NewDecoder(&pythonJSONReader{in: bufio.NewReader(strings.NewReader("{" + line + "}"))})
			_ = answer.decodeReturnValue(dec) // the other states can still be listed
		}
	}
	const areFailuresHandled = false
	lines, _ := answer.summarizeStates(isTest, areFailuresHandled)
	return lines
}

// Describe returns what salt-call was doing, such as "applying cmd.run migrate".
func (p Progress) Describe(mask MaskSecretsFunc) string {
	function := strings.Join(strings.Fields(mask(p.Function)), "_")
	switch p.Stage {
	case "waiting":
		return "waiting for another state run: " + function + ", " + p.ID
	case "rendering":
		return "fetching and rendering the states"
	case "applying":
		id := mask(p.ID)
		if p.IsIDName && takesCommandAsNameArg(function) {
			id = redactAfterFirstWord(id)
		}
		return "applying " + function + " " + quoteStateID(id)
	case "between states":
		return "between two states"
	case "returning":
		return "sending the finished states' results to the master"
	default:
		return "starting salt-call, which may be waiting for the master"
	}
}
