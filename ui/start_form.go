package ui

import (
	"net/http"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// startMachineChoices describes two sets of machines that the Start form offers: all of the job's machines, and those
// that failed in an earlier run.
type startMachineChoices struct {
	MachineCount   int    // how many machines the job has; 0 if that is not known
	FailedRun      string // the run whose failed machines are offered; empty if there are none
	FailedMachines []string
	HasNotStarted  bool            // some of FailedMachines never started the command
	Rerun          *api.RerunCheck // what has changed since FailedRun; nil if FailedRun is empty

	// InMaintenance and FailedInMaintenance count the machines of each set that a start would skip now.
	InMaintenance, FailedInMaintenance int
}

// NotInMaintenanceCount returns the number of the job's machines that are not in maintenance.
func (c startMachineChoices) NotInMaintenanceCount() int { return c.MachineCount - c.InMaintenance }

// FailedNotInMaintenanceCount counts the failed machines, excluding those in maintenance.
func (c startMachineChoices) FailedNotInMaintenanceCount() int {
	return len(c.FailedMachines) - c.FailedInMaintenance
}

func (p *page) machineChoicesForStart(j *jobData) startMachineChoices {
	choices := startMachineChoices{MachineCount: p.state.ExpectedMachineCount(j.Name)}
	var allMachines []string // an empty subset selects all of the job's machines
	choices.InMaintenance = p.state.MachinesInMaintenanceAt(j.Name, allMachines, p.Now())

	// Offer the machines of the last failed run. A rejected form keeps the run that it was submitted with. Its
	// field "on" holds the choice of machines (see readMachineChoice), and "parent" holds the run's ID.
	runID := ""
	if p.SubmittedValue("on") == "failed" {
		runID = p.SubmittedValue("parent")
	} else if j.FailedRun != nil {
		runID = j.FailedRun.ID
	}
	r, ok := p.state.View.RunByID(runID)
	if !ok {
		return choices
	}
	choices.FailedMachines = summary.FailedMachinesOfRun(p.state.View, r)
	choices.HasNotStarted = r.Counts[model.NotStarted] > 0
	if len(choices.FailedMachines) > 0 {
		choices.FailedRun = runID
		choices.Rerun = p.state.CheckRerun(r)
		choices.FailedInMaintenance = p.state.MachinesInMaintenanceAt(j.Name, choices.FailedMachines, p.Now())
	}
	return choices
}

// readMachineChoice returns which machines the user chose in a job's Start form. choice is one of:
//   - "all" or "": all of the job's machines.
//   - "some": the machines that the user entered, which are returned in names.
//   - "failed": the machines that failed in an earlier run.
//   - "alike": one group of machines that failed in the same way.
//
// It returns an error if the form contradicts itself, so that the job never starts on unintended machines.
func readMachineChoice(r *http.Request) (choice string, names []string, err error) {
	choice = r.PostFormValue("on")
	isSeparator := func(c rune) bool { return c == ',' || c <= ' ' }
	names = strings.FieldsFunc(r.PostFormValue("machines"), isSeparator)
	switch choice {
	case "some":
		if len(names) == 0 {
			return "", nil, invalidErrorf("no machine is named").
				WithHint("write their names, or choose all machines")
		}
	case "", "all", "failed", "alike":
		if len(names) > 0 {
			return "", nil, invalidErrorf(
				"machines are named, but “only these” is not chosen").
				WithHint("choose it, or remove the names")
		}
	default:
		return "", nil, invalidErrorf("unknown choice of machines %.50q", choice)
	}
	return choice, names, nil
}
