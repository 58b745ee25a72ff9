package scheduler

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// slowClaimState returns from Claim half a second after the runs exist, as if more log entries had to be applied.
type slowClaimState struct{ ReplicatedState }

func (s slowClaimState) Claim(ctx context.Context, claims []model.Claim) ([]model.ClaimResult, error) {
	results, err := s.ReplicatedState.Claim(ctx, claims)
	time.Sleep(500 * time.Millisecond)
	return results, err
}

func TestControllersStartAfterAllClaimsAreCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, nil)
		h.sched.options.State = func(term uint64) ReplicatedState { return slowClaimState{memoryState{h.model, term}} }
		defer h.depose()
		h.lead()
		time.Sleep(61 * time.Second)
		if got, want := drainLogLines(h, "publish"), "+60.500 publish 10 to a b"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
