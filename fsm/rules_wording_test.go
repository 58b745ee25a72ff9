package fsm

import "testing"

func TestStoredTextChangesOnlyWithRules5(t *testing.T) {
	h := newHarnessWithRules(t, &Rules4{})
	if got := h.store.state.wordingForClusterVersion(noRetriesLeftText); got != "the job is not tried again any more" {
		t.Errorf("text under Rules4 = %q, want the old wording", got)
	}
	h.apply(NewestRules())
	if got := h.store.state.wordingForClusterVersion(noRetriesLeftText); got != "no retries are left" {
		t.Errorf("text under Rules5 = %q, want the new wording", got)
	}
}
