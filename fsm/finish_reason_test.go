package fsm

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// reloadedView returns a view of the harness's state after a round trip through a snapshot.
func (h *harness) reloadedView(t *testing.T) *View {
	t.Helper()
	return storeFromSnapshot(t, crashfs.New(1), "/d", snapshotBytes(t, h.store)).View()
}

func TestTargetEndReason(t *testing.T) {
	late := model.TargetEnd{From: model.Waiting, State: model.NotStarted, Text: "within 1m (start_within)"}
	tests := []struct {
		want      model.EndReason
		endTarget func(h *harness) (run uint64)
	}{
		{model.ReasonNotMatched, func(h *harness) uint64 {
			return h.startOn([]string{"m1"}, "m2")
		}},
		{model.ReasonTooLate, func(h *harness) uint64 {
			run := h.startOn(nil, "m1")
			h.now += time.Hour.Milliseconds()
			h.applyAsLeader(&EndTargets{Run: run, Ends: []model.TargetEnd{late}})
			return run
		}},
		{model.ReasonRestored, func(h *harness) uint64 {
			run := h.startOn(nil, "m1")
			h.apply(&BeginEpoch{Epoch: h.store.state.Epoch + 1})
			return run
		}},
		{model.ReasonDeclined, func(h *harness) uint64 {
			launch := h.launchNext(h.startOn(nil, "m1"))
			h.requestGrant(launch, 0, 1)
			h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateDeclined, Text: "no such user"})
			return launch.Run
		}},
	}

	for _, test := range tests {
		t.Run(test.want.String(), func(t *testing.T) {
			forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
				j := testJob("j")
				j.StartWithin = time.Minute
				h.configure(model.DefaultSettings(), j)

				run := test.endTarget(h)
				got, _ := h.reloadedView(t).FindTarget(run, "m1")
				if got.EndReason != test.want {
					t.Errorf("target %+v, want reason %q", got, test.want)
				}

				r, _ := h.store.state.runs.Get(run)
				if isStored := r.targetAt(got.Ref.Target).Flags>>endReasonShift != 0; isStored != isRules5 {
					t.Errorf("reason is stored: %t, want %t", isStored, isRules5)
				}
			})
		})
	}
}

func TestLateResultClearsEndReason(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	launch := h.launchNext(h.startOn(nil, "m1"))
	h.requestGrant(launch, 0, 1)
	h.apply(&BeginEpoch{Epoch: h.store.state.Epoch + 1})
	h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	if got := h.target(targetRef(launch, 0)); got.State != model.OK || got.EndReason != 0 {
		t.Errorf("got %+v, want ok without a reason", got)
	}
}

func TestQueuedRunEndsTooLate(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		j := testJob("j")
		j.OverlapAction = model.QueueWait
		h.configure(model.DefaultSettings(), j)
		h.launchNext(h.startOn(nil, "m1"))
		queued := h.startOn(nil, "m1")
		h.applyAsLeader(&EndRun{Run: queued, State: model.RunLaunchFailed})
		if got, _ := h.reloadedView(t).Run(queued); (got.EndReason == model.ReasonTooLate) != isRules5 {
			t.Errorf("EndReason = %q, want ReasonTooLate under Rules5 only", got.EndReason)
		}
	})
}

func TestSkipRecordsBlockingRun(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		h.configure(model.DefaultSettings(), testJob("j"))
		active, _ := h.launchRun("j", t0+1, "m1")
		h.now = (t0 + 2) * 1000
		h.claim("j", t0+2)
		skip := h.reloadedView(t).Skips("j")[0]
		if skip.BlockingRunID() != active.ID || (skip.BlockingRun != "") != isRules5 {
			t.Errorf("skip = %+v, want blocker %s, stored under Rules5 only", skip, active.ID)
		}
	})
}

func TestWindowEventHoldsWindow(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		mustAccept(t, h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "m1"}}))
		events := h.events()
		w := events[len(events)-1].Window
		if (w != nil) != isRules5 || (w != nil && w.Name != "m1") {
			t.Errorf("event window = %+v, want m1 under Rules5 and nil before", w)
		}
	})
}
