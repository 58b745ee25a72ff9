package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func (h *harness) endByReboot(ref model.TargetRef, from model.TargetState) {
	h.t.Helper()
	end := &EndTargets{
		Run:  ref.Run,
		Ends: []model.TargetEnd{{Target: ref.Target, From: from, State: model.Failed, Text: "restarted"}},
	}
	for range 2 { // the second command must have no effect
		mustAccept(h.t, h.applyAsLeader(end))
	}
}

// requestGrantWithBootID requests the grant for a launch's first target, as a second wrapper with the given boot ID
// would.
func (h *harness) requestGrantWithBootID(launch *model.Launch, bootID string) {
	h.apply(&StartTarget{Request: model.GrantRequest{Ref: targetRef(launch, 0), Nonce: model.Nonce{9}, RequestNum: 1,
		Wrapper: model.WrapperInfo{Launch: launch.ID, Machine: launch.Machines[0], BootID: bootID}}})
}

// A command on a machine that rebooted has certainly ended, so it is retried. This also applies if the machine was
// first assumed lost.
func TestRebootConfirmsFailureAndSchedulesRetry(t *testing.T) {
	for _, from := range []model.TargetState{model.Granted, model.Started, model.Lost} {
		h := newHarness(t)
		h.configure(model.DefaultSettings(), retryingJob(1))

		r, launch := h.launchRun("j", t0+1, "a")
		ref := targetRef(launch, 0)
		if from == model.Lost {
			h.endTargets(launch, asLost)
			if a := h.run(r.Num).Attempt; a.RetryMillis != 0 || a.DropReason == "" {
				t.Fatalf("attempt = %+v, want the retry of a lost machine dropped", a)
			}
		} else {
			h.requestGrant(launch, 0, 1)
			if from == model.Started {
				h.report(ref, 1, model.Update{Kind: model.UpdateStarted})
			}
		}

		h.endByReboot(ref, from)
		got, _ := h.store.View().Target(ref)
		run := h.run(r.Num)
		lacksStartTime := got.StartedMillis == 0 && from != model.Lost
		if got.State != model.Failed || got.Assumed || got.Code != 137 || got.Text != "restarted" ||
			lacksStartTime || run.State != model.RunFailed {
			t.Errorf("%s: target = %+v, run is %s; want a confirmed failure with code 137", from, got, run.State)
		}
		if a := run.Attempt; a.RetryMillis == 0 || a.DropReason != "" {
			t.Errorf("%s: attempt = %+v, want a retry scheduled", from, a)
		}

		h.requestGrantWithBootID(launch, "another")
		if h.target(ref).HasDuplicateHost {
			t.Errorf("%s: the rebooted machine is marked as two hosts", from)
		}
	}
}

func TestRebootIsIgnoredForTwoHosts(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), retryingJob(1))
	_, launch := h.launchRun("j", t0+1, "a")
	h.requestGrant(launch, 0, 1)
	h.requestGrantWithBootID(launch, "another")

	h.endByReboot(targetRef(launch, 0), model.Granted)

	if h.target(targetRef(launch, 0)).State != model.Granted {
		t.Error("the reboot ended the target, want it still granted")
	}
}

// View.RunsWithAssumedResults skips the runs that ended up to the given time. Its caller only needs the last hour,
// however many older runs have assumed results.
func TestDoubtfulFiltersByEndTime(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	var ends []int64
	for i := range 3 {
		r, launch := h.launchRun("j", t0+1+int64(10*i), "a", "b")
		h.endTargets(launch, asLost, 0)
		ends = append(ends, h.run(r.Num).EndedMillis)
	}
	found := 0
	h.store.View().RunsWithAssumedResults(ends[0], func(r *model.Run) bool {
		found++
		if r.EndedMillis != ends[found] {
			t.Errorf("run %d ended at %d, want %d", r.Num, r.EndedMillis, ends[found])
		}
		return true
	})
	if found != 2 {
		t.Errorf("found %d runs, want 2", found)
	}
}
