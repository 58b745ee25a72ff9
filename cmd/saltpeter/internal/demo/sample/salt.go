package sample

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// saltStateResult is the result of one Salt state, in the format of salt-call's JSON output.
type saltStateResult struct {
	function  string            // such as "pkg.installed"
	ID        string            `json:"__id__"`
	Result    *bool             `json:"result"` // nil in a dry run if the state would change
	Changes   map[string]string `json:"changes"`
	Comment   string            `json:"comment"`
	RunNumber int               `json:"__run_num__"`
}

func changedState(function, id string) saltStateResult {
	return saltStateResult{function: function, ID: id, Result: new(true), Changes: map[string]string{"diff": "updated"}}
}

// simulateSaltCall simulates "salt-call --out=json state.apply". It prints JSON in Salt's format, so the wrapper can
// summarize it as it would on a real machine.
func simulateSaltCall(c *SimulatedProgramCall) ProgramResult {
	if !slices.Contains(c.Args, "state.apply") {
		const exitCode, duration = 1, 0
		return c.fail(exitCode, duration, "The demo has no Salt, and simulates only state.apply.")
	}

	states := []saltStateResult{{function: "pkg.installed", ID: "base-packages", Result: new(true)}}
	if slices.Contains(c.Args, "test=True") {
		states = append(states, driftedStates(c)...)
	} else {
		states = append(states, appliedStates(c)...)
	}

	// Salt stores each state's result under a key such as "pkg_|-base-packages_|-base-packages_|-installed".
	result := c.succeed(4 * time.Second)
	byKey := map[string]saltStateResult{}
	for i, s := range states {
		s.RunNumber = i
		module, function, _ := strings.Cut(s.function, ".")
		byKey[fmt.Sprintf("%s_|-%s_|-%[2]s_|-%s", module, s.ID, function)] = s
		if s.Result != nil && !*s.Result {
			result.ExitCode = 2
		}
	}
	text, _ := json.Marshal(map[string]any{"local": byKey}) // strings, numbers and booleans can always be encoded
	result.Lines = []string{string(text)}
	return result
}

// driftedStates returns the Salt states that a dry run (test=True) reports as needing a change.
func driftedStates(c *SimulatedProgramCall) []saltStateResult {
	// web-03 drifts for one day, starting six days before the demo began.
	if c.Machine != "web-03" || !c.isInPastPeriod(6*day, day) {
		return nil
	}
	drifted := changedState("file.managed", "nginx-conf")
	drifted.Result = nil
	return []saltStateResult{drifted}
}

// appliedStates returns the Salt states that change or fail in a simulated call of state.apply. It is not used for dry
// runs.
func appliedStates(c *SimulatedProgramCall) (states []saltStateResult) {
	if c.isDiskFull() {
		return []saltStateResult{{
			function: "file.managed", ID: "postgresql-conf", Result: new(false),
			Comment: "Unable to manage file: [Errno 28] No space left on device",
		}}
	}
	if c.isInPastPeriod(9*time.Hour, time.Hour) { // for one hour, starting nine hours before the demo began
		states = append(states, changedState("ssh_auth.present", "admin-keys"))
	}
	if strings.HasPrefix(c.Machine, "web-") && c.isInPastPeriod(2*time.Hour, time.Hour) {
		states = append(states, changedState("file.managed", "nginx-conf"), changedState("service.running", "nginx"))
	}
	if strings.HasPrefix(c.Machine, "lb-") {
		states = append(states, changedState("file.managed", "blocked-addresses"))
	}
	return states
}
