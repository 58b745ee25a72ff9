package fsm

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// newLetter is from Unicode 16. The released nodes, built with Go 1.26, don't know it.
const newLetter, newLetterEscaped = "\U000105C0", `"\U000105c0"`

func TestNewLetterInParameterIsRejectedAsByReleasedNodes(t *testing.T) {
	h := newHarnessWithRules(t, &Rules8{})
	job := plannedJob()
	job.Parameters["V"] = `[\pL\d]+`
	h.configure(model.DefaultSettings(), job)
	plan := planCommand("key", plannedAt)
	plan.Request.Parameters["V"] = newLetter
	id := h.applyWith(Envelope{Millis: h.now, Actor: "ann"}, plan).(RunStarted).RunID

	run := h.startPlanned(id, plannedAt*1000)

	if planned, _ := h.store.View().PlannedStart(id); run != nil || !strings.Contains(planned.Text, newLetterEscaped) {
		t.Errorf("the start has run %v and says %q, want no run and %s", run, planned.Text, newLetterEscaped)
	}
}

func TestNewLetterInMaintenanceIsQuotedAsByReleasedNodes(t *testing.T) {
	h := newHarnessWithRules(t, &Rules8{})
	window := model.Window{Scope: model.ScopeMachine, Name: newLetter}

	mustAccept(t, h.applyWith(Envelope{Millis: h.now}, &SetWindow{Window: window}))

	if got := h.store.View().MachineMaintenance(newLetter, h.now); !strings.Contains(got, newLetterEscaped) {
		t.Errorf("the maintenance is %q, want it to have %s", got, newLetterEscaped)
	}
}
