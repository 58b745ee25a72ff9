package fsm

import (
	"fmt"
	"math"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// executeRun claims a run of job "j" and launches its first batch with ExecuteBatch, that is, without a wrapper.
func (h *harness) executeRun(tick int64, machines ...string) (*model.Run, *model.Launch) {
	h.t.Helper()
	h.now = max(h.now, tick*1000)
	num := h.claim("j", tick).Run
	mustAccept(h.t, h.applyAsLeader(&SetTargets{Run: num, ListID: "1", Last: true, Machines: machines}))
	launch := h.applyAsLeader(&ExecuteBatch{Run: num}).(BatchLaunched).Launch
	return h.run(num), launch
}

// reportExecution sends updates for target i of a launch that runs without a wrapper.
func (h *harness) reportExecution(
	launch *model.Launch, i int, updates ...model.Update,
) model.ReportResponse {
	h.t.Helper()
	rep := model.Report{Ref: targetRef(launch, i), Nonce: model.WrapperlessNonce(launch.ID), Updates: updates}
	return h.apply(&Report{Reports: []model.Report{rep}}).(ReportResult).Answers[0]
}

func TestExecuteBatchGrantsItsTargets(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	r, launch := h.executeRun(t0+1, "a", "b")
	if got := h.applyAsLeader(&ExecuteBatch{Run: r.Num}).(BatchLaunched); got.Launch == nil ||
		got.Launch.ID != launch.ID || len(h.run(r.Num).Batches) != 1 {
		t.Fatalf("repeated ExecuteBatch = %+v, want the same launch and one batch", got)
	}
	for i := range 2 {
		if got := h.target(targetRef(launch, i)); got.State != model.Granted || got.GrantedMillis == 0 ||
			got.Nonce != model.WrapperlessNonce(launch.ID) {
			t.Fatalf("target = %+v, want it granted with the wrapperless nonce", got)
		}
	}

	// No wrapper gets a grant for such a target, even if it presents the execution's own nonce.
	forged := newGrantRequest(launch, 0, 1)
	for _, nonce := range []model.Nonce{{1}, model.WrapperlessNonce(launch.ID)} {
		forged.Nonce = nonce
		if h.apply(&StartTarget{Request: forged}).(GrantResult).Granted {
			t.Errorf("StartTarget with forged nonce %x was granted", nonce)
		}
	}

	if resp := h.reportExecution(launch, 0, outputUpdate(1, "hi"), resultUpdate(2, 3)); !resp.Done {
		t.Errorf("response = %+v, want Done", resp)
	}

	if resp := h.reportExecution(launch, 0, resultUpdate(1, 0)); !resp.Done || resp.NextSeq != 3 {
		t.Errorf("second result: response = %+v, want Done and Next = 3", resp)
	}
	if got := h.target(targetRef(launch, 0)); got.State != model.Failed || got.Code != 3 || got.StoredBytes != 2 ||
		got.Assumed {
		t.Errorf("target = %+v, want a confirmed failure with code 3 and 2 bytes stored", got)
	}
}

// The leader may assume that a command without a wrapper timed out or was killed. For a command with a wrapper, it may
// only assume that the machine is lost.
func TestEndTargetsAssumesResultsWithoutWrapper(t *testing.T) {
	tests := []struct {
		name     string
		started  bool
		killed   bool
		to       model.TargetState
		accepted bool
	}{
		{"granted is lost", false, false, model.Lost, true},
		{"started is lost", true, false, model.Lost, true},
		{"started, timeout", true, false, model.TimedOut, true},
		{"granted, timeout", false, false, model.TimedOut, false},
		{"granted, killed", false, true, model.Killed, true},
		{"started, killed", true, true, model.Killed, true},
		{"killed by nobody", true, false, model.Killed, false},
		{"not started", false, false, model.NotStarted, false},
		{"ok", true, false, model.OK, false},
	}

	for _, test := range tests {
		for _, useWrapper := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,wrapper=%t", test.name, useWrapper), func(t *testing.T) {
				h := newHarness(t)
				h.configure(model.DefaultSettings(), testJob("j"))

				var launch *model.Launch
				nonce, from := model.Nonce{1}, model.Granted
				if useWrapper {
					_, launch = h.launchRun("j", t0+1, "a")
					h.requestGrant(launch, 0, 1)
				} else {
					_, launch = h.executeRun(t0+1, "a")
					nonce = model.WrapperlessNonce(launch.ID)
				}
				if test.started {
					from = model.Started
					h.apply(&Report{
						Reports: []model.Report{
							{
								Ref:     targetRef(launch, 0),
								Nonce:   nonce,
								Updates: []model.Update{{Kind: model.UpdateStarted}},
							},
						},
					})
				}
				if test.killed {
					h.apply(&Kill{Run: launch.Run})
				}

				h.applyAsLeader(&EndTargets{
					Run:  launch.Run,
					Ends: []model.TargetEnd{{Target: 0, From: from, State: test.to, Text: "silent"}},
				})

				want := test.accepted && (!useWrapper || test.to == model.Lost)
				got := h.target(targetRef(launch, 0))
				if (got.State == test.to && got.Assumed) != want || (!want && got.State != from) {
					t.Errorf("target = %+v, want an assumed result if allowed, else no change", got)
				}

				if !want || useWrapper {
					return
				}
				h.reportExecution(launch, 0, resultUpdate(1, 0))
				if got := h.target(targetRef(launch, 0)); got.State != model.OK || got.Assumed ||
					!got.AssumptionReplaced {
					t.Errorf("after a result: target = %+v, want the assumed result replaced by ok", got)
				}
			})
		}
	}
}

func TestExecuteBatchRespectsMaintenanceAndKill(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	h.now = (t0 + 1) * 1000
	num := h.claim("j", t0+1).Run
	mustAccept(t, h.applyAsLeader(&SetTargets{Run: num, ListID: "1", Last: true, Machines: []string{"a", "b"}}))
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "a"}})
	if launch := h.applyAsLeader(&ExecuteBatch{Run: num}).(BatchLaunched).Launch; launch == nil ||
		len(launch.Machines) != 1 || launch.Machines[0] != "b" {
		t.Errorf("launch = %+v, want only machine b", launch)
	}
	batch := h.run(num).Batches[0]
	h.reportExecution(&model.Launch{ID: batch.Launch, Run: num, Targets: batch.Targets}, 0, resultUpdate(1, 0))
	h.now += 1000
	num = h.claim("j", t0+2).Run
	mustAccept(t, h.applyAsLeader(&SetTargets{Run: num, ListID: "1", Last: true, Machines: []string{"b"}}))
	h.apply(&Kill{Run: num})
	if launch, ok := h.applyAsLeader(&ExecuteBatch{Run: num}).(BatchLaunched); ok && launch.Launch != nil {
		t.Errorf("a killed run was launched: %+v", launch)
	}
}

// Under Rules5, a command without a wrapper starts when it is published, not when the leader first learns about it.
func TestWrapperlessCommandStartsAtPublish(t *testing.T) {
	started := func(delayMillis uint64) model.Update {
		return model.Update{Kind: model.UpdateStarted, AtMillis: delayMillis}
	}
	const reportedAfterMillis = 5000

	tests := []struct {
		name            string
		rules           Command
		assumedLost     bool
		first           model.Update
		wantAfterMillis int64
	}{
		{"result", NewestRules(), false, resultUpdate(1, 0), 0},
		{"output", NewestRules(), false, outputUpdate(1, "hi"), 0},
		{"found running", NewestRules(), false, started(0), 0},
		{"result after lost", NewestRules(), true, resultUpdate(1, 0), 0},
		{"published late", NewestRules(), false, started(3000), 3000},
		{"delay beyond now", NewestRules(), false, started(math.MaxUint64), reportedAfterMillis},
		{"old rules", &Rules4{}, false, started(3000), reportedAfterMillis},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarnessWithRules(t, test.rules)
			h.configure(model.DefaultSettings(), testJob("j"))

			_, launch := h.executeRun(t0+1, "a")
			h.now += reportedAfterMillis
			if test.assumedLost {
				lost := model.TargetEnd{From: model.Granted, State: model.Lost}
				h.applyAsLeader(&EndTargets{Run: launch.Run, Ends: []model.TargetEnd{lost}})
			}
			h.reportExecution(launch, 0, test.first)
			got := h.target(targetRef(launch, 0))
			if after := got.StartedMillis - got.GrantedMillis; after != test.wantAfterMillis {
				t.Errorf("started %d ms after the grant, want %d", after, test.wantAfterMillis)
			}
		})
	}
}

// Windows exit codes exceed one byte, and may be negative.
func TestWindowsExitCodesAreStored(t *testing.T) {
	for _, code := range []int{256, 3010, -1073741819} {
		h := newHarness(t)
		h.configure(model.DefaultSettings(), testJob("j"))
		_, launch := h.executeRun(t0+1, "a")
		h.reportExecution(launch, 0, resultUpdate(1, code))
		if got := h.target(targetRef(launch, 0)); got.State != model.Failed || got.Code != code {
			t.Errorf("target = %+v, want failed with code %d", got, code)
		}
	}
}
