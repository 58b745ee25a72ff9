package fsm

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// A known failure survives further failures and a snapshot. Only a success, or a user, clears it.
func TestKnownFailureLastsUntilNextSuccess(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	markKnown := &MarkKnown{Job: "j", Remark: "disk is ordered"}
	if r, rejected := h.apply(markKnown).(*Refusal); !rejected || r.Code != model.CodeConflict {
		t.Errorf("job without runs: got %+v, want a refusal with CodeConflict", r)
	}

	h.runToEnd("j", 0)
	if r, rejected := h.apply(markKnown).(*Refusal); !rejected || !strings.Contains(r.Message, "has no problem") {
		t.Errorf("job that is ok: got %+v, want a refusal with \"has no problem\"", r)
	}

	h.runToEnd("j", 1)
	mustAccept(t, h.apply(markKnown))
	mustAccept(t, h.apply(markKnown)) // a repeated proposal
	h.runToEnd("j", 1)
	if got := h.jobStatus("j").Known; got == nil || got.Remark != "disk is ordered" || got.Actor != "tester" ||
		got.Millis == 0 {
		t.Fatalf("after another failure: Known = %+v, want its remark, actor and time kept", got)
	}

	s, _, err := readSnapshot(strings.NewReader(string(snapshotBytes(t, h.store))), eagerPacking)
	if err != nil {
		t.Fatal(err)
	}
	if j, _ := s.jobs.Get("j"); j.KnownFailure == nil || *j.KnownFailure != *h.jobStatus("j").Known {
		t.Errorf("after a snapshot: KnownFailure = %+v, want it unchanged", j.KnownFailure)
	}

	h.runToEnd("j", 0)
	if got := h.jobStatus("j").Known; got != nil {
		t.Errorf("after a success: Known = %+v, want nil", got)
	}

	h.runToEnd("j", 1)
	mustAccept(t, h.apply(markKnown))
	mustAccept(t, h.apply(&MarkKnown{Job: "j", Unmark: true}))
	mustAccept(t, h.apply(&MarkKnown{Job: "j", Unmark: true}))
	eventCounts := map[model.EventType]int{}
	for _, e := range h.events() {
		eventCounts[e.Type]++
	}
	if h.jobStatus("j").Known != nil || eventCounts[model.EventKnownFailureSet] != 2 ||
		eventCounts[model.EventKnownFailureCleared] != 2 {
		t.Errorf("Known = %+v, event counts = %v; want nil, 2 set and 2 cleared", h.jobStatus("j").Known, eventCounts)
	}
}
