package summary_test

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestRestoreDoesNotMakeMachinesSilent(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	r := n.AddRun("sync", n.Now().Add(-time.Hour), "restored", "silent")
	for i := range 2 {
		n.FinishTarget(r.Num, i, model.Lost, model.Lost.Code())
	}
	n.UpdateTarget(r.Num, 0, func(target *model.Target) { target.EndReason = model.ReasonRestored })
	list, err := newSummarizer(t, n).Machines(t.Context(), "", "", "")
	if want := []string{"silent"}; err != nil || !slices.Equal(list.Down, want) {
		t.Errorf("machines that are down = %q, %v, want %q", list.Down, err, want)
	}
}
