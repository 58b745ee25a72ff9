package fsm

import (
	"fmt"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// newGrantedTarget returns a harness with one target, whose grant holder has nonce 1. The job's output_limit is 10
// bytes.
func newGrantedTarget(t *testing.T) (*harness, model.TargetRef) {
	return newGrantedTargetWithRules(t, NewestRules())
}

func newGrantedTargetWithRules(t *testing.T, rules Command) (*harness, model.TargetRef) {
	h := newHarnessWithRules(t, rules)
	j := testJob("j")
	j.OutputLimit = 10
	h.configure(model.DefaultSettings(), j)
	_, launch := h.launchRun("j", t0+1, "m")
	h.requestGrant(launch, 0, 1)
	return h, targetRef(launch, 0)
}

func (h *harness) markLost(ref model.TargetRef) {
	h.t.Helper()
	h.applyAsLeader(&EndTargets{
		Run: ref.Run,
		Ends: []model.TargetEnd{
			{Target: ref.Target, From: h.target(ref).State, State: model.Lost, Text: "silent"},
		},
	})
	if got := h.target(ref); got.State != model.Lost || !got.Assumed {
		h.t.Fatalf("target = %+v, want it assumed lost", got)
	}
}

func TestReportDeclined(t *testing.T) {
	declined := model.Update{Kind: model.UpdateDeclined, Text: "too late"}
	kill := model.Update{Kind: model.UpdateDeclined, Cause: model.EndKill}

	tests := []struct {
		name   string
		setup  func(h *harness, ref model.TargetRef)
		update model.Update
		want   model.TargetState
	}{
		{"after the grant", func(*harness, model.TargetRef) {}, declined, model.NotStarted},
		{"because of a kill", func(*harness, model.TargetRef) {}, kill, model.Killed},
		{"after silence", func(h *harness, ref model.TargetRef) { h.markLost(ref) }, declined,
			model.NotStarted},
		{"killed in silence", func(h *harness, ref model.TargetRef) { h.markLost(ref) }, kill, model.Killed},
		{"after it started", func(h *harness, ref model.TargetRef) {
			h.report(ref, 1, model.Update{Kind: model.UpdateStarted})
		}, declined, model.Started},
		{"after output", func(h *harness, ref model.TargetRef) {
			h.report(ref, 1, model.Update{Kind: model.UpdateOutput, Seq: 1})
		}, declined, model.Started},
		{"after it came back", func(h *harness, ref model.TargetRef) {
			h.markLost(ref)
			h.report(ref, 1, model.Update{Kind: model.UpdateStarted})
		}, declined, model.Lost},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h, ref := newGrantedTarget(t)
			test.setup(h, ref)
			resp := h.report(ref, 1, test.update)
			got := h.target(ref)
			if got.State != test.want || resp.Done != got.HasWrapperResult ||
				got.HasWrapperResult != (test.want == model.NotStarted || test.want == model.Killed) {
				t.Fatalf("target = %+v, response = %+v; wrong state or Done flag", got, resp)
			}
			if got.HasWrapperResult && (got.Code != test.want.Code() || got.Assumed || got.HasGrantHolder) {
				t.Fatalf("target = %+v, want its state's code, and neither Presumed nor Won", got)
			}
		})
	}
}

func TestReportTruncatesOutputAtThreeTimesLimit(t *testing.T) {
	h, ref := newGrantedTarget(t)
	for seq := range uint64(5) {
		h.report(ref, 1, outputUpdate(seq+1, "0123456789"))
	}
	if got := h.target(ref); got.StoredBytes != 30 || got.LeftOutBytes != 20 || got.NextSeq != 6 {
		t.Fatalf("target = %+v, want 30 bytes stored, 20 left out and NextSeq = 6", got)
	}
}

func TestReportIsIdempotent(t *testing.T) {
	h, ref := newGrantedTarget(t)
	outputReport := func(seq uint64) model.Report {
		return model.Report{
			Ref:     ref,
			Nonce:   model.Nonce{1},
			Updates: []model.Update{{Kind: model.UpdateOutput, Seq: seq, Data: []byte{byte('0' + seq)}}},
		}
	}

	// Nothing is accepted after a gap. Otherwise a repeat of this command would accept more than the original did.
	c := &Report{Reports: []model.Report{outputReport(2), outputReport(1)}}
	for range 2 {
		if resp := h.apply(c).(ReportResult).Answers; resp[0].NextSeq != 1 || resp[1].NextSeq != 1 {
			t.Fatalf("responses = %+v, want Next = 1 for both", resp)
		}
	}
	for range 2 { // every response reflects the state after all reports
		resp := h.apply(&Report{Reports: []model.Report{outputReport(1), outputReport(2)}}).(ReportResult).Answers
		if resp[0].NextSeq != 3 || resp[1].NextSeq != 3 {
			t.Fatalf("responses = %+v, want Next = 3 for both", resp)
		}
	}

	soft := model.Update{Kind: model.UpdateSoftTimeout, Text: "slow"}
	remark := model.Update{Kind: model.UpdateRemark, Text: "look"}
	h.report(ref, 1, soft, remark)
	h.report(ref, 1, soft, remark)
	eventCount := 0
	for _, e := range h.events() {
		eventCount += boolToInt(e.Type == model.EventSoftTimeout)
	}
	h.report(ref, 1, resultUpdate(3, 0))
	if got := h.target(ref); eventCount != 1 || got.Text != "look" || got.StoredBytes != 2 {
		t.Fatalf("got %d events, target = %+v; want 1 event, text \"look\" and 2 bytes stored", eventCount, got)
	}
}

func TestReportResultStates(t *testing.T) {
	tests := []struct {
		update model.Update
		want   model.TargetState
		code   int
	}{
		{model.Update{}, model.OK, 0},
		{model.Update{Code: 3}, model.Failed, 3},
		{model.Update{Code: 137, Signal: 9}, model.Failed, 137},
		{model.Update{Code: 137, Cause: model.EndTimeout}, model.TimedOut, 124},
		{model.Update{Code: 0, Cause: model.EndTimeout}, model.TimedOut, 124},
		{model.Update{Code: 0, Cause: model.EndKill}, model.Killed, 143},
	}

	for _, test := range tests {
		t.Run(fmt.Sprintf("%d cause %d", test.update.Code, test.update.Cause), func(t *testing.T) {
			h, ref := newGrantedTarget(t)
			test.update.Kind = model.UpdateResult
			test.update.Seq = 1
			test.update.Text = "why"
			h.report(ref, 1, test.update)
			got := h.target(ref)
			if got.State != test.want || got.Code != test.code || got.Signal != test.update.Signal ||
				got.Text != "why" || got.StartedMillis == 0 {
				t.Fatalf("target = %+v, want the result's state, code, signal and text, and a start time", got)
			}
		})
	}
}

func TestReconnectedTargetCanBeKilled(t *testing.T) {
	h, ref := newGrantedTarget(t)
	h.markLost(ref)
	first := h.run(ref.Run)
	next := h.claim("j", t0+1)
	if next.Run != ref.Run || h.jobStatus("j").ActiveRuns != 0 {
		t.Fatalf("got %+v, want the same run and no active runs", next)
	}

	h.now += 10_000
	for range 2 {
		h.report(ref, 1, model.Update{Kind: model.UpdateStarted})
		if r := h.run(ref.Run); r.ReconnectedTargets != 1 || r.State != model.RunFailed ||
			h.jobStatus("j").ActiveRuns != 1 {
			t.Fatalf("run = %+v, want it failed but active, with 1 reconnected machine", r)
		}
	}

	if got := h.apply(&Kill{Run: ref.Run}); got != (KillResult{Pending: 1}) || !h.target(ref).Killing {
		t.Fatalf("Kill of a reconnected machine = %+v, want 1 pending", got)
	}

	if resp := h.report(ref, 1); !resp.Kill {
		t.Fatalf("response = %+v, want Kill set for the grant holder", resp)
	}

	resp := h.report(ref, 1, model.Update{Kind: model.UpdateResult, Seq: 1, Cause: model.EndKill})
	got, r := h.target(ref), h.run(ref.Run)
	if resp.Kill || !got.AssumptionReplaced || got.Killing || got.Text != "" || r.State != model.RunKilled ||
		r.ReconnectedTargets != 0 ||
		r.EndedMillis != first.EndedMillis || h.jobStatus("j").ActiveRuns != 0 {
		t.Fatalf("target = %+v, run = %+v; want the run killed and inactive, its end time unchanged", got, r)
	}

	var results, replacements, ends int
	for _, e := range h.events() {
		results += boolToInt(e.Type == model.EventMachineResult)
		replacements += boolToInt(e.Type == model.EventMachineResult && e.IsLateResult)
		ends += boolToInt(e.Type == model.EventRunFinished)
	}
	if results != 2 || replacements != 1 || ends != 1 {
		t.Fatalf("got %d results, %d replacements, %d run ends; want 2, 1, 1", results, replacements, ends)
	}

	h.now++
	mustReject(t, h.apply(&Kill{Run: ref.Run}), model.CodeConflict)
}

// Once a silent target is recorded as not started or unreachable, it never gets a grant (G4 in docs/promises.md).
func TestNotStartedTargetIsNeverGranted(t *testing.T) {
	for _, state := range []model.TargetState{model.NotStarted, model.Unreachable} {
		h := newHarness(t)
		h.configure(model.DefaultSettings(), testJob("j"))
		r, launch := h.launchRun("j", t0+1, "m")
		h.applyAsLeader(&EndTargets{Run: r.Num, Ends: []model.TargetEnd{{From: model.Launched, State: state}}})
		if h.requestGrant(launch, 0, 1).Granted ||
			h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateStarted}).Refused == "" {
			t.Fatalf("target in state %s was granted or allowed to report a start", state)
		}
		mustReject(t, h.apply(&Kill{Run: r.Num}), model.CodeConflict)
		if got := h.target(targetRef(launch, 0)); got.State != state || got.Assumed || got.Code != state.Code() {
			t.Fatalf("target = %+v, want its confirmed state and code unchanged", got)
		}
	}
}

func TestMismatchedGrantRequestsAreRejected(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	_, launch := h.launchRun("j", t0+1, "m", "n")
	tests := []struct {
		name    string
		corrupt func(*model.GrantRequest)
	}{
		{"another machine", func(request *model.GrantRequest) { request.Wrapper.Machine = "n" }},
		{"another launch", func(request *model.GrantRequest) { request.Wrapper.Launch++ }},
		{"another run", func(request *model.GrantRequest) { request.Ref.Run++ }},
		{"no such target", func(request *model.GrantRequest) { request.Ref.Target = 2 }},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			request := newGrantRequest(launch, 0, 1)
			test.corrupt(&request)
			if got := h.apply(&StartTarget{Request: request}).(GrantResult); got.Granted || got.Refusal == "" {
				t.Errorf("StartTarget = %+v, want a refusal", got)
			}

			got, ok := h.apply(&RefuseLock{
				Refusal: model.LockRefusal{Wrapper: request.Wrapper, Ref: request.Ref},
			}).(GrantResult)
			if !ok || got.Refusal == "" {
				t.Error("a mismatched RefuseLock was accepted")
			}
		})
	}

	lock := &RefuseLock{
		Refusal: model.LockRefusal{
			Wrapper: newGrantRequest(launch, 1, 1).Wrapper, Ref: targetRef(launch, 1), Text: "held",
		},
	}
	h.apply(lock)
	if got := h.target(targetRef(launch, 1)); got.State != model.NotStarted || got.Assumed || got.Text != "held" {
		t.Errorf("target = %+v, want it confirmed not started with text \"held\"", got)
	}

	h.requestGrant(launch, 0, 1)
	lock.Refusal.Ref = targetRef(launch, 0)
	lock.Refusal.Wrapper.Machine = "m"
	lock.Refusal.Wrapper.BootID = "another"
	h.apply(lock)
	if got := h.target(targetRef(launch, 0)); got.State != model.Granted || !got.HasDuplicateHost {
		t.Errorf("target = %+v, want it still granted after RefuseLock and marked as two hosts", got)
	}
}

// A reconnected grant holder that goes silent again no longer counts for overlap. It can reconnect again, and its
// result still replaces the assumed result once.
func TestReconnectedTargetGoesSilentAgain(t *testing.T) {
	h, ref := newGrantedTarget(t)
	h.report(ref, 1, model.Update{Kind: model.UpdateStarted})
	h.markLost(ref)
	lost := h.target(ref)

	countReconnected := func() (n int) {
		h.store.View().ReconnectedRuns(func(r *model.Run) bool { n += r.ReconnectedTargets; return true })
		return n
	}

	silent := &EndTargets{
		Run: ref.Run, Ends: []model.TargetEnd{{From: model.Lost, State: model.Lost, Text: "again"}},
	}
	h.applyAsLeader(silent) // no effect, because the target has not reconnected
	for range 2 {
		h.now += 1000
		h.report(ref, 1, model.Update{Kind: model.UpdateStarted})
		if got := h.target(ref); !got.Reconnected || countReconnected() != 1 || h.jobStatus("j").ActiveRuns != 1 {
			t.Fatalf("target = %+v, %d reconnected, %d active; want it reconnected, 1 and 1",
				got, countReconnected(), h.jobStatus("j").ActiveRuns)
		}

		events := len(h.events())
		for _, from := range []model.TargetState{model.Started, model.OK} {
			h.applyAsLeader(&EndTargets{Run: ref.Run, Ends: []model.TargetEnd{{From: from, State: from}}})
		}
		if !h.target(ref).Reconnected {
			t.Fatal("EndTargets from another state cleared the reconnected flag")
		}
		for range 2 {
			h.applyAsLeader(silent)
			if got := h.target(ref); got != lost || countReconnected() != 0 || h.jobStatus("j").ActiveRuns != 0 ||
				h.run(ref.Run).ReconnectedTargets != 0 {
				t.Fatalf("target = %+v, want %+v; %d reconnected and %d active, want 0 and 0",
					got, lost, countReconnected(), h.jobStatus("j").ActiveRuns)
			}
		}
		if len(h.events()) != events {
			t.Fatal("events were emitted when the target went silent again")
		}
	}

	h.report(ref, 1, resultUpdate(1, 0))
	if got := h.target(ref); got.State != model.OK || !got.AssumptionReplaced || got.Reconnected ||
		h.run(ref.Run).State != model.RunOK {
		t.Fatalf("target = %+v, want it replaced by ok and the run ok", got)
	}
}

// A run that ends while it has a reconnected target counts for overlap until that target reports its result.
func TestFinishedRunWithReconnectedTargetStaysActive(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	r, launch := h.launchRun("j", t0+1, "a", "b")
	h.requestGrant(launch, 0, 1)
	h.requestGrant(launch, 1, 1)
	h.markLost(targetRef(launch, 0))
	h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateStarted})
	h.report(targetRef(launch, 1), 1, resultUpdate(1, 0))
	if got := h.run(r.Num); got.State != model.RunFailed || got.ReconnectedTargets != 1 ||
		h.jobStatus("j").ActiveRuns != 1 {
		t.Fatalf("run = %+v, %d active; want it failed but active, with 1 reconnected machine",
			got, h.jobStatus("j").ActiveRuns)
	}

	h.now += 2000
	if got := h.claim("j", t0+2); got.Skip != model.SkipOverlap ||
		h.store.View().Skips("j")[0].BlockingRun != r.ID {
		t.Fatalf("claim = %+v, want SkipOverlap naming the finished run", got)
	}

	h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	if got := h.run(r.Num); got.State != model.RunOK || h.jobStatus("j").ActiveRuns != 0 {
		t.Fatalf("run = %+v, want it ok and no longer active", got)
	}
}
