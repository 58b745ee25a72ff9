package ui

import (
	"net/http"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/summary"
)

// startChoices describes the machines that the Start dialog offers.
type startChoices struct {
	All       int    // how many machines the job has; 0 if that is not known
	FailedRun string // the run whose failed machines are offered; empty if there are none
	Failed    []string
}

func (p *page) startChoices(j *job) startChoices {
	choices := startChoices{All: p.state.ExpectedMachines(j.Name)}
	id := ""
	if p.Typed("on") == "failed" { // a refused form keeps its run
		id = p.Typed("parent")
	} else if j.Failed != nil {
		id = j.Failed.ID
	}
	if r, ok := p.state.View.RunByID(id); ok {
		if choices.Failed = summary.FailedOn(p.state.View, r); len(choices.Failed) > 0 {
			choices.FailedRun = id
		}
	}
	return choices
}

// readStartChoice returns which machines a start form chooses ("all", "some", "failed" or "alike"), and the names
// typed for "some". It refuses a form that contradicts itself, instead of starting on machines that nobody meant.
func readStartChoice(r *http.Request) (on string, typed []string, err error) {
	on = r.PostFormValue("on")
	typed = strings.FieldsFunc(r.PostFormValue("machines"), func(r rune) bool { return r == ',' || r <= ' ' })
	switch on {
	case "some":
		if len(typed) == 0 {
			return "", nil, saltpeter.Errorf(saltpeter.CodeInvalid, "no machine is named").
				WithHint("write their names, or choose all machines")
		}
	case "", "all", "failed", "alike":
		if len(typed) > 0 {
			return "", nil, saltpeter.Errorf(saltpeter.CodeInvalid,
				"machines are named, but “only these” is not chosen").
				WithHint("choose it, or remove the names")
		}
	default:
		return "", nil, saltpeter.Errorf(saltpeter.CodeInvalid, "unknown choice of machines %.50q", on)
	}
	return on, typed, nil
}
