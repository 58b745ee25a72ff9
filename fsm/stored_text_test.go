package fsm

import "testing"

func TestStoredTextChangesOnlyWithRules5(t *testing.T) {
	h := newHarness(t)
	h.apply(&Rules4{})
	if got := h.store.state.textForActiveRules(noRetriesLeftText); got != "the job is not tried again any more" {
		t.Errorf("under Rules4: %q", got)
	}
	h.apply(&Rules5{})
	if got := h.store.state.textForActiveRules(noRetriesLeftText); got != "no retries are left" {
		t.Errorf("under Rules5: %q", got)
	}
}
