package apitest

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/contract"
)

func TestProblemsContract(t *testing.T) {
	contract.TestProblems(t, func(t *testing.T) contract.JobHistory {
		n := New()
		n.AddJob("j", nil)
		return jobHistory{t, n}
	})
}

type jobHistory struct {
	t *testing.T
	n *Node
}

func (h jobHistory) AddRun(run contract.FinishedRun) {
	tick := fromNow(time.Duration(len(h.n.state.runs)) * time.Second)
	num := h.n.AddRun("j", tick, run.Machines...).Num
	if run.IsPartial {
		h.n.MakePartial(num)
	}
	if len(run.Machines) == 0 {
		h.n.EndRun(num, model.RunNoTargets, "")
	}
	for i, state := range run.States {
		if state == model.NotStarted {
			h.n.UpdateTarget(num, i, func(t *model.Target) { t.EndReason = model.ReasonNotMatched })
		}
		if state != model.Killed {
			h.n.FinishTarget(num, i, state, 0)
		}
	}
	if slices.Contains(run.States, model.Killed) {
		if _, err := h.n.Kill(h.t.Context(), model.Actor{Name: "tester"}, num, nil); err != nil {
			h.t.Fatal(err)
		}
	}
}

func (h jobHistory) MarkKnown() bool {
	return h.n.MarkKnown(h.t.Context(), model.Actor{}, "j", "", false) == nil
}

func (h jobHistory) Status() (model.JobStatus, []model.OpenFailure) {
	view := h.n.state.newSnapshot()
	status, _ := view.Job("j")
	return status, view.OpenFailures("j")
}
