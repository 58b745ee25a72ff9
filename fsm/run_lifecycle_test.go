package fsm

import (
	"fmt"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestRunFromClaimToResult(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	r, launch := h.launchRun("j", t0+1, "a", "b")
	if r.ID != "j_1795392001" || r.State != model.RunRunning {
		t.Fatalf("run = %+v, want j_1795392001 running", r)
	}
	for i, n := range []byte{1, 2} {
		if resp := h.requestGrant(launch, i, n); !resp.Granted {
			t.Fatalf("machine %d: response = %+v, want a grant", i, resp)
		}
	}

	a, b := targetRef(launch, 0), targetRef(launch, 1)
	resp := h.report(a, 1, model.Update{Kind: model.UpdateStarted}, outputUpdate(1, "hello"),
		resultUpdate(2, 0))
	if !resp.Done || resp.NextSeq != 3 {
		t.Fatalf("response = %+v, want Done and Next = 3", resp)
	}
	if h.run(r.Num).State != model.RunRunning {
		t.Fatal("the run finished before its last target")
	}

	h.report(b, 2, resultUpdate(1, 3))
	if got := h.run(r.Num); got.State != model.RunFailed || got.Counts[model.OK] != 1 ||
		got.Counts[model.Failed] != 1 {
		t.Fatalf("run = %+v, want it failed with 1 machine ok and 1 failed", got)
	}

	output := make([]byte, 10)
	n, _ := h.store.Output().ReadAt(outputKeyOf(a), output, 0)
	if string(output[:n]) != "hello" {
		t.Fatalf("output = %q, want hello", output[:n])
	}

	status, _ := h.store.View().Job("j")
	if status.ActiveRuns != 0 || status.StatusRun.Num != r.Num {
		t.Fatalf("job status = %+v, want no active runs and this run as LastEnd", status)
	}
}

func TestStartTargetRejectsSecondNonce(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	_, launch := h.launchRun("j", t0+1, "a")
	for range 2 {
		if !h.requestGrant(launch, 0, 1).Granted {
			t.Fatal("the first nonce was refused")
		}
	}

	if h.requestGrant(launch, 0, 2).Granted {
		t.Fatal("a second nonce was granted")
	}
	if h.target(targetRef(launch, 0)).HasDuplicateHost {
		t.Fatal("a target with one boot ID is marked as two hosts")
	}

	if resp := h.report(targetRef(launch, 0), 2, model.Update{Kind: model.UpdateStarted}); resp.Refused == "" {
		t.Fatal("a report with a nonce that was not granted was accepted")
	}

	other := newGrantRequest(launch, 0, 3)
	other.Wrapper.BootID = "another"
	h.apply(&StartTarget{Request: other})
	if !h.target(targetRef(launch, 0)).HasDuplicateHost {
		t.Fatal("a target with two boot IDs is not marked as two hosts")
	}

	h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateStarted})
	if h.requestGrant(launch, 0, 1).Granted {
		t.Fatal("the target was granted again after it started")
	}
}

func TestReportStopsAtSequenceGap(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	_, launch := h.launchRun("j", t0+1, "a")
	h.requestGrant(launch, 0, 1)
	ref := targetRef(launch, 0)
	chunk := func(seq uint64, s string) model.Update {
		return outputUpdate(seq, s)
	}
	if resp := h.report(ref, 1, chunk(1, "a"), chunk(3, "c"), resultUpdate(4, 0)); resp.NextSeq != 2 || resp.Done {
		t.Fatalf("answer %+v, want next 2", resp)
	}

	if resp := h.report(ref, 1, chunk(1, "a"), chunk(2, "b"), chunk(3, "c")); resp.NextSeq != 4 {
		t.Fatalf("answer %+v, want next 4", resp)
	}

	skip := model.Update{Kind: model.UpdateSkip, Seq: 4, SeqSpan: 3, SkippedBytes: 100}
	if resp := h.report(ref, 1, skip, chunk(7, "d")); resp.NextSeq != 8 {
		t.Fatalf("answer %+v, want next 8", resp)
	}

	got := h.target(ref)
	if got.StoredBytes != 4 || got.LeftOutBytes != 100 {
		t.Fatalf("stored %d bytes and left out %d, want 4 and 100", got.StoredBytes, got.LeftOutBytes)
	}
}

func TestTickIsClaimedOnce(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	h.now = (t0 + 10) * 1000
	first := h.claim("j", t0+5)
	if first.Outcome != model.ClaimRun {
		t.Fatalf("first claim = %+v, want a run", first)
	}

	if again := h.claim("j", t0+5); again != first {
		t.Fatalf("repeated claim = %+v, want %+v", again, first)
	}

	if late := h.claim("j", t0+4); late.Outcome != model.ClaimAlreadyDecided {
		t.Fatalf("claim below the mark = %+v, want ClaimDecided", late)
	}

	if early := h.claim("j", t0+11); early.Outcome != model.ClaimEarly {
		t.Fatalf("claim of a future tick = %+v, want ClaimEarly", early)
	}

	if overlapping := h.claim("j", t0+6); overlapping.Skip != model.SkipOverlap {
		t.Fatalf("overlapping claim = %+v, want SkipOverlap", overlapping)
	}

	h.applyAsLeader(&PullMarks{RewindToUnix: t0})
	if again := h.claim("j", t0+5); again != first {
		t.Fatalf("claim after PullMarks = %+v, want the first result", again)
	}
}

func TestMissedTicksAreRecorded(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	status, _ := h.store.View().Job("j")
	h.now = (t0 + 100) * 1000
	res := h.applyAsLeader(&ClaimRuns{
		Claims: []model.Claim{
			{Job: "j", Digest: status.Digest, Tick: t0 + 1, LastTick: t0 + 40, Count: 40, Skip: model.SkipMissed},
		},
	}).(ClaimRunsResult).Results[0]
	if res.Skip != model.SkipMissed {
		t.Fatalf("claim = %+v, want SkipMissed", res)
	}
	skips := h.store.View().Skips("j")
	if len(skips) != 1 || skips[0].Count != 40 || skips[0].First != t0+1 || skips[0].Last != t0+40 {
		t.Fatalf("skips = %+v, want one series of 40 from t0+1 to t0+40", skips)
	}
}

// Ticks that would not have run anyway, because of maintenance or a pause, are not recorded as missed.
func TestMissedTicksUnderMaintenance(t *testing.T) {
	all := model.Window{Scope: model.ScopeAll}
	paused := model.Window{Scope: model.ScopeJob, Name: "j", Pause: true}

	tests := []struct {
		name          string
		win           model.Window // set at t0+10
		canceled      bool         // at t0+30
		first, last   int64
		plannerReason model.SkipReason
		want          model.SkipReason
	}{
		{"within a maintenance", all, false, 11, 40, model.SkipMissed, model.SkipMaintenance},
		{"within one that is over", all, true, 10, 29, model.SkipMissed, model.SkipMaintenance},
		{"within a pause", paused, false, 11, 40, model.SkipMissed, model.SkipPaused},
		{"without a launcher", all, false, 11, 40, model.SkipNoLauncher, model.SkipMaintenance},
		{"from before it began", all, false, 9, 40, model.SkipMissed, model.SkipMissed},
		{"until after it was lifted", all, true, 11, 30, model.SkipMissed, model.SkipMissed},
		{"launcherless before it all", all, false, 1, 9, model.SkipNoLauncher, model.SkipNoLauncher},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			h.configure(model.DefaultSettings(), testJob("j"))

			h.now = (t0 + 10) * 1000
			mustAccept(t, h.apply(&SetWindow{Window: test.win}))
			if test.canceled {
				h.now = (t0 + 30) * 1000
				h.apply(&LiftWindow{Scope: test.win.Scope})
			}
			h.now = (t0 + 100) * 1000
			c := model.Claim{
				Job:      "j",
				Digest:   h.jobStatus("j").Digest,
				Tick:     t0 + test.first,
				LastTick: t0 + test.last,
				Count:    uint64(test.last - test.first + 1),
				Skip:     test.plannerReason,
			}
			for range 2 {
				if got := h.applyClaims(c)[0]; got.Skip != test.want {
					t.Errorf("claim = %+v, want skip reason %s", got, test.want)
				}
			}
		})
	}
}

func TestClaimFromEarlierTermIsRejected(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	env := h.envelope()
	env.Term = h.term
	h.term++
	status, _ := h.store.View().Job("j")
	h.now += 5000
	claims := []model.Claim{{Job: "j", Digest: status.Digest, Tick: t0 + 1}}
	mustReject(t, h.applyWith(env, &ClaimRuns{Claims: claims}), model.CodeNoLeader)
}

func TestMaintenanceBlocksScheduledAndManualRuns(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	h.now = (t0 + 10) * 1000
	mustAccept(t, h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeGroup, Name: "g", Reason: "SAN"}}))
	// The tick is before the window, but is decided during it.
	if res := h.claim("j", t0+9); res.Skip != model.SkipMaintenance {
		t.Fatalf("claim at t0+9 = %+v, want SkipMaintenance", res)
	}

	mustReject(t, h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}}), model.CodeConflict)
	h.now = (t0 + 20) * 1000
	if got := h.apply(&LiftWindow{Scope: model.ScopeGroup, Name: "g"}).(LiftWindowResult); got.Count != 1 {
		t.Fatalf("LiftWindow = %+v, want 1 window lifted", got)
	}

	// The tick is within the window, but is decided after it.
	if res := h.claim("j", t0+15); res.Skip != model.SkipMaintenance {
		t.Fatalf("claim at t0+15 = %+v, want SkipMaintenance", res)
	}

	if res := h.claim("j", t0+20); res.Outcome != model.ClaimRun {
		t.Fatalf("claim at t0+20 = %+v, want a run", res)
	}
}

func TestMachineMaintenanceIsCheckedAtEveryStep(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.Batch = model.Batch{Size: 1}
	h.configure(model.DefaultSettings(), j)

	startMaintenance := func(machine string) {
		mustAccept(t, h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: machine}}))
	}
	startMaintenance("a")
	r, launch := h.launchRun("j", t0+1, "a", "b", "c", "d") // SetTargets skips a, and b is launched
	startMaintenance("c")
	if h.target(model.TargetRef{Run: r.Num}).State != model.InMaintenance {
		t.Fatal("SetTargets did not mark the machine as under maintenance")
	}

	h.requestGrant(launch, 0, 1)
	h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	secondLaunch := h.applyAsLeader(&LaunchBatch{Run: r.Num, Batch: 1}).(BatchLaunched).Launch
	if len(secondLaunch.Machines) != 1 || secondLaunch.Machines[0] != "d" {
		t.Fatalf("LaunchBatch launched %v, want [d]", secondLaunch.Machines)
	}

	startMaintenance("d")
	if resp := h.requestGrant(secondLaunch, 0, 2); resp.Granted {
		t.Fatal("StartTarget granted under maintenance")
	}
	if v := h.store.View(); v.MachineMaintenance("d", h.now) == "" || v.MachineMaintenance("b", h.now) != "" {
		t.Fatalf("KeptFrom: d = %q, b = %q; want only d under maintenance",
			v.MachineMaintenance("d", h.now), v.MachineMaintenance("b", h.now))
	}
	if got := h.run(r.Num); got.State != model.RunOK || got.Counts[model.InMaintenance] != 3 {
		t.Fatalf("run = %+v, want it ok with 3 machines under maintenance", got)
	}
}

func TestAssumedResultIsReplacedOnce(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	r, launch := h.launchRun("j", t0+1, "a")
	ref := targetRef(launch, 0)
	h.requestGrant(launch, 0, 1)
	h.report(ref, 1, model.Update{Kind: model.UpdateStarted})
	h.applyAsLeader(&EndTargets{
		Run: r.Num, Ends: []model.TargetEnd{{From: model.Started, State: model.Lost, Text: "silent"}},
	})
	ended := h.run(r.Num)
	if got := h.target(ref); got.Code != 253 || !got.Assumed || ended.State != model.RunFailed {
		t.Fatalf("target = %+v, want an assumed code 253 and the run failed", got)
	}

	if h.claim("j", t0+1).Run != r.Num {
		t.Fatal("claiming the tick again did not return the same run")
	}

	h.now += 60_000
	resp := h.report(ref, 1, model.Update{Kind: model.UpdateStarted}, outputUpdate(1, "x"))
	if resp.NextSeq != 2 || !h.target(ref).Reconnected {
		t.Fatalf("response = %+v, want Next = 2 and the target reconnected", resp)
	}

	if res := h.claim("j", t0+30); res.Skip != model.SkipOverlap {
		t.Fatalf("claim = %+v, want SkipOverlap while the reconnected command runs", res)
	}

	h.report(ref, 1, resultUpdate(2, 0))
	got, after := h.target(ref), h.run(r.Num)
	if got.State != model.OK || got.Assumed || !got.AssumptionReplaced || got.Reconnected ||
		after.State != model.RunOK ||
		after.EndedMillis != ended.EndedMillis {
		t.Fatalf("target = %+v, run = %+v; want both ok and the run's end time unchanged", got, after)
	}

	h.report(ref, 1, resultUpdate(3, 9))
	if got := h.target(ref); got.State != model.OK {
		t.Fatalf("a confirmed outcome changed: %+v", got)
	}

	if res := h.claim("j", t0+40); res.Outcome != model.ClaimRun {
		t.Fatalf("claim = %+v, want a run now that the command has ended", res)
	}
}

func TestKillWholeRun(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	r, launch := h.launchRun("j", t0+1, "a", "b", "c")
	h.requestGrant(launch, 0, 1)
	h.requestGrant(launch, 1, 2)
	h.report(targetRef(launch, 1), 2, model.Update{Kind: model.UpdateStarted})
	if got := h.apply(&Kill{Run: r.Num}).(KillResult); got != (KillResult{Ended: 1, Pending: 2}) {
		t.Fatalf("Kill = %+v, want 1 ended and 2 pending", got)
	}

	if h.requestGrant(launch, 2, 3).Granted {
		t.Fatal("a target was granted after the kill")
	}

	if resp := h.requestGrant(launch, 0, 1); !resp.Granted || !resp.Kill {
		t.Fatalf("response = %+v, want a grant with Kill set", resp)
	}

	h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateDeclined, Cause: model.EndKill})
	h.report(targetRef(launch, 1), 2, model.Update{
		Kind: model.UpdateResult, Seq: 1, Code: 143, Cause: model.EndKill,
	})
	if got := h.run(r.Num); got.State != model.RunKilled || got.Counts[model.Killed] != 3 {
		t.Fatalf("run = %+v, want it killed on all 3 machines", got)
	}

	h.now++ // with the same timestamp, it would count as a repeat of the first Kill
	mustReject(t, h.apply(&Kill{Run: r.Num}), model.CodeConflict)
}

func TestStartRunIsIdempotentByKey(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	req := model.StartRequest{Job: "j", IdempotencyKey: "k", Note: "n"}
	first := h.apply(&StartRun{Request: req})
	if _, ok := first.(RunStarted); !ok {
		t.Fatalf("StartRun = %+v, want RunStarted", first)
	}
	if again := h.apply(&StartRun{Request: req}); again != first || h.run(1).Cause != "manual" {
		t.Fatalf("repeated StartRun = %+v, want %+v and a manual run; run = %+v", again, first, h.run(1))
	}
	req.Note = "another"
	mustReject(t, h.apply(&StartRun{Request: req}), model.CodeMismatch)
	req.IdempotencyKey = "k2"
	mustReject(t, h.apply(&StartRun{Request: req}), model.CodeConflict) // overlaps the first run
	mustReject(t, h.apply(&StartRun{Request: model.StartRequest{Job: "x", IdempotencyKey: "k3"}}), model.CodeNotFound)
}

func TestRunIDCollisionUsesNextSecond(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.AllowOverlap = true
	h.configure(model.DefaultSettings(), j)
	h.now = (t0 + 5) * 1000
	manual := h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}}).(RunStarted)
	scheduled := h.claim("j", t0+5)
	if manual.RunID != "j_1795392005" || scheduled.RunID != "j_1795392006" {
		t.Fatalf("run IDs = %s, %s; want j_1795392005 and j_1795392006", manual.RunID, scheduled.RunID)
	}
}

// Each run in the same second gets the next free ID, and finding that ID stays cheap as the runs add up.
func TestUnusedRunIDWithManyRunsPerSecond(t *testing.T) {
	const runs = 5000
	h := newHarness(t)
	s := h.store.state
	for i := range int64(runs) {
		name := s.unusedRunID("j", t0)
		if want := fmt.Sprint("j_", t0+i); name != want {
			t.Fatalf("run ID = %s, want %s", name, want)
		}
		s.runs.add(&run{Num: uint64(i + 1), ID: name})
	}
	if n := testing.AllocsPerRun(1, func() { s.unusedRunID("j", t0) }); n > 100 {
		t.Errorf("unusedRunID made %v allocations after %d runs, want at most 100", n, runs)
	}
	s.runs.remove(s.runs.findByID(fmt.Sprint("j_", t0+7))) // as if retention had deleted the run
	if name := s.unusedRunID("j", t0+7); name != fmt.Sprint("j_", t0+7) {
		t.Errorf("unusedRunID = %s, want the ID of the run's own second, which is free", name)
	}
}

func TestApplyConfigSetsHighWaterMarks(t *testing.T) {
	h := newHarness(t)
	settings := model.DefaultSettings()
	a, b := testJob("a"), testJob("b")
	h.configure(settings, a, b)
	h.now += 10_000
	sameSchedule := *a
	sameSchedule.Command = "false"
	rescheduled := *b
	rescheduled.Schedule.Sec = "5"
	h.configure(settings, &sameSchedule, &rescheduled, testJob("c"))

	mark := func(name string) int64 {
		status, ok := h.store.View().Job(name)
		if !ok {
			t.Fatalf("job %s not found", name)
		}
		return status.DecidedThrough - t0
	}

	if mark("a") != 0 || mark("b") != 10 || mark("c") != 10 {
		t.Fatalf("marks of a, b, c = %d, %d, %d; want 0, 10, 10", mark("a"), mark("b"), mark("c"))
	}

	h.configure(settings, &sameSchedule)
	if _, ok := h.store.View().Job("b"); ok {
		t.Fatal("a removed job is still active")
	}
	if n := h.store.state.definitions.Len(); n != 1 {
		t.Fatalf("%d definitions are kept, want 1", n)
	}
}
