package fsm

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
)

// TestAKnownFailureIsKnownUntilTheNextSuccess: through a snapshot, and through more failures.
func TestAKnownFailureIsKnownUntilTheNextSuccess(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), testJob("j"))
	mark := &MarkKnown{Job: "j", Remark: "disk is ordered"}
	if r, refused := w.do(mark).(*Refusal); !refused || r.Code != saltpeter.CodeConflict {
		t.Errorf("a job that has no run: %+v", r)
	}
	w.ended("j", 0)
	if r, refused := w.do(mark).(*Refusal); !refused || !strings.Contains(r.Message, "does not fail") {
		t.Errorf("a job that is ok: %+v", r)
	}
	w.ended("j", 1)
	mustDone(t, w.do(mark))
	mustDone(t, w.do(mark)) // a proposal that came twice
	w.ended("j", 1)
	if got := w.job("j").Known; got == nil || got.Remark != "disk is ordered" || got.Actor != "tester" || got.Millis == 0 {
		t.Fatalf("after another failure: %+v", got)
	}
	s, _, err := readSnapshot(strings.NewReader(string(encodeState(t, w.m))), eagerPacking)
	if err != nil {
		t.Fatal(err)
	}
	if j, _ := s.jobs.Get("j"); j.KnownFailure == nil || *j.KnownFailure != *w.job("j").Known {
		t.Errorf("in a snapshot: %+v", j.KnownFailure)
	}
	w.ended("j", 0)
	if got := w.job("j").Known; got != nil {
		t.Errorf("after a success: %+v", got)
	}
	w.ended("j", 1)
	mustDone(t, w.do(mark))
	mustDone(t, w.do(&MarkKnown{Job: "j", Off: true}))
	mustDone(t, w.do(&MarkKnown{Job: "j", Off: true}))
	told := map[saltpeter.EventType]int{}
	for _, e := range w.events() {
		told[e.Type]++
	}
	if w.job("j").Known != nil || told[saltpeter.EventKnownSet] != 2 || told[saltpeter.EventKnownLifted] != 2 {
		t.Errorf("%+v, %v", w.job("j").Known, told)
	}
}
