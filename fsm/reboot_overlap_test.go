package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// newPartialRollout returns a harness in which the job "patch", which reboots, is running only on m1.
func newPartialRollout(t *testing.T, queue string) (h *harness, run uint64) {
	h = newHarness(t)
	patch := testJob("patch")
	patch.Reboot = new(fullReboot)
	patch.Batch.Size = 1
	patch.OverlapAction = queue
	h.configure(model.DefaultSettings(), patch)
	return h, h.launchManually("patch", []string{"m1"}).Run
}

func TestRebootingRunBlocksStartsOnOtherMachines(t *testing.T) {
	tests := []struct {
		name     string
		machines []string
	}{
		{"all machines", nil},
		{"another machine", []string{"m2"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			h, _ := newPartialRollout(t, "")

			got := h.apply(&StartRun{Request: model.StartRequest{
				Job: "patch", IdempotencyKey: "next", Machines: tt.machines,
			}})

			mustReject(t, got, model.CodeConflict)
		})
	}
}

func TestQueuedRunWaitsForRebootOnOtherMachine(t *testing.T) {
	h, first := newPartialRollout(t, model.QueueWait)

	request := model.StartRequest{Job: "patch", IdempotencyKey: "next", Machines: []string{"m2"}}
	queued := h.apply(&StartRun{Request: request}).(RunStarted).Run

	if h.store.View().BlockingRun(queued) == nil {
		t.Fatal("the run on m2 doesn't wait for the run on m1")
	}
	mustAccept(t, h.apply(&Kill{Run: first}))
	if blocker := h.store.View().BlockingRun(queued); blocker != nil {
		t.Errorf("the run on m2 still waits for %s", blocker.ID)
	}
}
