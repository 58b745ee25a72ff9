package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// newLostHolder returns a lost target of the job "holder", and a run of the job "j" that needs the same slot.
func newLostHolder(t *testing.T, timeout time.Duration) (h *harness, lost model.TargetRef, waiting uint64) {
	settings := model.DefaultSettings()
	settings.Resources = map[string]model.Resource{"db": {Slots: 1}}
	holder, j := testJob("holder"), testJob("j")
	holder.Uses = []string{"db"}
	holder.Timeout = timeout
	j.Uses = []string{"db"}
	h = newConfiguredHarness(t, settings, holder, j)

	launch := h.launchManually("holder", nil, "m1")
	h.endTargets(launch, asLost)
	return h, targetRef(launch, 0), h.startOn(nil, "m2")
}

// retainIfDue proposes a round of retention if the leader would.
func (h *harness) retainIfDue(isClockSuspect bool) {
	h.t.Helper()
	if h.store.View().RetentionDue(h.now, &Retain{ClockUntrusted: isClockSuspect}) {
		h.checkRetention(isClockSuspect)
	}
}

func TestLostMachineKeepsSlotUntilCommandIsOver(t *testing.T) {
	tests := []struct {
		name string
		end  func(*harness, model.TargetRef)
	}{
		{"result", func(h *harness, ref model.TargetRef) { h.report(ref, 1, resultUpdate(1, 0)) }},
		{"reboot", func(h *harness, ref model.TargetRef) { h.endByReboot(ref, model.Lost) }},
		{"kill", func(h *harness, ref model.TargetRef) { h.apply(&Kill{Run: ref.Run}) }},
		{"kill of the machine", func(h *harness, ref model.TargetRef) {
			h.apply(&Kill{Run: ref.Run, Machines: []string{"m1"}})
		}},
		{"timeout", func(h *harness, _ model.TargetRef) {
			h.now += 2 * time.Minute.Milliseconds()
			h.retainIfDue(false)
		}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h, lost, waiting := newLostHolder(t, time.Minute)
			h.retainIfDue(false)
			h.assertNextLaunch(waiting)
			checkEqualsReloadedState(t, h.store.state)
			var isWoken bool
			h.store.opts.OnChange = func(change Change) {
				for _, num := range change.Runs {
					isWoken = isWoken || num == waiting
				}
			}

			test.end(h, lost)

			if !isWoken {
				t.Error("the waiting run was not woken")
			}
			h.assertNextLaunch(waiting, "m2")
		})
	}
}

func TestLostMachineKeepsSlotWhenItReturnsAndFallsSilentAgain(t *testing.T) {
	h, lost, waiting := newLostHolder(t, time.Hour)

	h.report(lost, 1, model.Update{Kind: model.UpdateStarted})
	if use := h.store.View().Resources()[0]; !h.target(lost).Reconnected || use.Used != 1 {
		t.Fatalf("usage = %+v, want one slot for the machine that is back", use)
	}
	h.markLost(lost)

	h.assertNextLaunch(waiting)
}

func TestSuspectClockFreesNoSlot(t *testing.T) {
	h, _, waiting := newLostHolder(t, time.Minute)
	h.now += time.Hour.Milliseconds()

	h.checkRetention(true)

	h.assertNextLaunch(waiting)
}

func TestWaitingRunNamesLostHolder(t *testing.T) {
	h, lost, waiting := newLostHolder(t, 0)

	got := h.store.View().WaitReason(waiting)

	if want := "spctl kill " + h.run(lost.Run).ID + " -m m1"; !strings.Contains(got, want) {
		t.Errorf("WaitsFor = %q, want it to contain %q", got, want)
	}
}

// Without a timeout, only the machine or a user can free the slot.
func TestLostHolderIsKeptAndCheckedForRebootAtAnyAge(t *testing.T) {
	h, lost, waiting := newLostHolder(t, 0)
	h.now += 1000 * 24 * time.Hour.Milliseconds()
	h.apply(&Retain{})

	var checked []uint64
	h.store.View().RunsWithAssumedResults(h.now-1000, func(r *model.Run) bool {
		checked = append(checked, r.Num)
		return true
	})

	if len(checked) != 1 || checked[0] != lost.Run {
		t.Errorf("runs to check for a reboot = %v, want %d", checked, lost.Run)
	}
	h.assertNextLaunch(waiting)
}

func TestLostMachineStopsNoJobOnOtherMachines(t *testing.T) {
	h := newDiskHarness(t, func(*model.Job) {})
	h.endTargets(h.launchManually("holder", nil, "m1", "m2"), asLost, 0)
	run := h.startOn(nil, "m1", "m2")

	h.endTargets(h.assertNextLaunch(run, "m2"), 0)

	if got, want := h.targetStates(run), []string{"m1 unreachable", "m2 ok"}; !slices.Equal(got, want) {
		t.Errorf("machines = %q, want %q", got, want)
	}
	if text := h.target(model.TargetRef{Run: run}).Text; !strings.Contains(text, "spctl kill holder_") {
		t.Errorf("the text %q doesn't say how to free the slot", text)
	}
}

func TestRunThatWaitsForMachineEndsWhenItIsLost(t *testing.T) {
	h := newDiskHarness(t, func(*model.Job) {})
	holder := h.launchManually("holder", nil, "m1")
	run := h.startOn(nil, "m1")

	h.endTargets(holder, asLost)

	if !h.store.View().HasFreeSlot(run) || h.launchNext(run) != nil || h.run(run).State != model.RunFailed {
		t.Errorf("the run is %s, want it failed without a launch", h.run(run).State)
	}
}
