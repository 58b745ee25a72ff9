package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestRefusalToRepeatRunStartsNothing(t *testing.T) {
	for otherResult, wantCleanup := range map[int]bool{0: false, asLost: false, 1: true} {
		h := newHarness(t)
		j, cleanup := notifyingJob("j", 0, "ops"), testJob("cleanup")
		j.Retry = model.Retry{Times: 1, IncludesLost: true}
		cleanup.AfterFailure = "j"
		h.configure(model.DefaultSettings(), cleanup, j)
		launch := h.launchManually("j", nil, "m1", "m2")
		h.endTargets(launch, otherResult)

		h.requestGrant(launch, 1, 2)
		refusal := model.Update{Kind: model.UpdateDeclined, Cause: model.EndRepeated}
		h.report(targetRef(launch, 1), 2, refusal)

		if r := h.run(launch.Run); r.Counts[model.NotStarted] != 1 || r.AwaitsRetry() || h.repeatedReport() == nil {
			t.Errorf("beside %d: run = %+v, want a reported failure without a retry", otherResult, r)
		}
		if status, _ := h.store.View().Job("cleanup"); (status.LastRun != nil) != wantCleanup {
			t.Errorf("beside %d: cleanup's run = %v, want one: %t", otherResult, status.LastRun, wantCleanup)
		}
	}
}
