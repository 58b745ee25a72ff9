package ui

import (
	"net/http"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/summary"
)

// startChoices describes the machines that the Start dialog offers.
type startChoices struct {
	MachineCount   int    // how many machines the job has; 0 if that is not known
	FailedRun      string // the run whose failed machines are offered; empty if there are none
	FailedMachines []string
}

func (p *page) startChoices(j *jobData) startChoices {
	choices := startChoices{MachineCount: p.state.ExpectedMachines(j.Name)}
	runID := ""
	if p.SubmittedValue("on") == "failed" { // a rejected form keeps its run
		runID = p.SubmittedValue("parent")
	} else if j.FailedRun != nil {
		runID = j.FailedRun.ID
	}
	if r, ok := p.state.View.RunByID(runID); ok {
		choices.FailedMachines = summary.FailedOn(p.state.View, r)
		if len(choices.FailedMachines) > 0 {
			choices.FailedRun = runID
		}
	}
	return choices
}

// readStartChoice returns the choice of machines in a Start form ("all", "some", "failed" or "alike"), and the names
// typed for "some". It rejects a contradictory form, so that the job never starts on unintended machines.
func readStartChoice(r *http.Request) (choice string, names []string, err error) {
	choice = r.PostFormValue("on")
	names = strings.FieldsFunc(r.PostFormValue("machines"), func(r rune) bool { return r == ',' || r <= ' ' })
	switch choice {
	case "some":
		if len(names) == 0 {
			return "", nil, saltpeter.Errorf(saltpeter.CodeInvalid, "no machine is named").
				WithHint("write their names, or choose all machines")
		}
	case "", "all", "failed", "alike":
		if len(names) > 0 {
			return "", nil, saltpeter.Errorf(saltpeter.CodeInvalid,
				"machines are named, but “only these” is not chosen").
				WithHint("choose it, or remove the names")
		}
	default:
		return "", nil, saltpeter.Errorf(saltpeter.CodeInvalid, "unknown choice of machines %.50q", choice)
	}
	return choice, names, nil
}
