package ingest

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// fakeScheduler counts the calls to RecordContact for each target.
type fakeScheduler map[model.TargetRef]int

func (s fakeScheduler) RecordContact(ref model.TargetRef) { s[ref]++ }
func (fakeScheduler) SuspectsReboot(model.TargetRef) bool { return false }

// newTestLeader returns a Leader that works without a cluster. diskShort reports whether disk space is low, and may be
// nil.
func newTestLeader(t *testing.T, diskShort func() bool) (*apptest.Store, *Leader) {
	if diskShort == nil {
		diskShort = func() bool { return false }
	}
	store := apptest.NewStore(t, nil)
	committer := &commit.Committer{
		Roster: commit.NodeDirectory{State: store.Store}, Members: store, Proposer: store, Wall: time.Now,
	}
	return store, NewLeader(Options{
		State:            store.Store,
		Committer:        committer,
		Barrier:          func(context.Context) error { return nil },
		Scheduler:        fakeScheduler{},
		OnWrapperContact: func(model.WrapperInfo) {},
		RefusesOutput:    diskShort,
	})
}

// A wrapper gets the heartbeat interval and grant lifetime of its run, even if the settings have changed since, because
// its silence is measured against the run's values.
func TestSpecUsesTimingsOfRun(t *testing.T) {
	store, leader := newTestLeader(t, nil)
	store.Activate(apptest.NewJob("j"))
	ref := store.StartGrantedRun("j")
	jobs := store.View().Revision().Jobs
	store.MustApply(&fsm.ApplyConfig{
		ID: "2", Last: true, Jobs: jobs, Settings: []byte(`{"heartbeat":1000000000,"lost_after":3000000000}`),
	})
	if got := store.View().Settings().LostAfter; got != 3*time.Second {
		t.Fatalf("lost_after = %s, want 3s", got)
	}
	spec := leader.buildCommandSpec(ref, model.Nonce{})
	if spec.Heartbeat != 5*time.Second || spec.ExecWithin != 20*time.Second {
		t.Errorf("Heartbeat = %s, ExecWithin = %s, want 5s and 20s", spec.Heartbeat, spec.ExecWithin)
	}
	target, _ := store.View().Target(ref)
	runs, err := leader.Hello(t.Context(), model.WrapperInfo{Launch: target.Launch, Machine: "m"})
	if err != nil || len(runs) != 1 || runs[0].Heartbeat != 5*time.Second {
		t.Errorf("runs = %+v, %v, want one with a 5s heartbeat", runs, err)
	}
}

// When disk space is low, output and all numbered updates after it are deferred, but unnumbered updates are committed.
// The caller's reports must stay unchanged, because it sends them again.
func TestReportDefersOutputWhenDiskIsLow(t *testing.T) {
	diskShort := true
	store, leader := newTestLeader(t, func() bool { return diskShort })
	store.Activate(apptest.NewJob("j"))
	ref := store.StartGrantedRun("j")
	updates := []model.Update{
		{Kind: model.UpdateOutput, Seq: 1, Data: []byte("x")},
		{Kind: model.UpdateRemark, Text: "said once"},
		{Kind: model.UpdateResult, Seq: 2},
	}
	reports := []model.Report{{Ref: ref, Nonce: model.Nonce{1}, Updates: updates}}
	for _, want := range []model.ReportResponse{{RetryLater: true, NextSeq: 1}, {NextSeq: 3, Done: true}} {
		got, err := leader.Report(t.Context(), reports)
		if err != nil || len(got) != 1 || got[0].RetryLater != want.RetryLater || got[0].NextSeq != want.NextSeq ||
			got[0].Done != want.Done {
			t.Fatalf("disk low = %t: got %+v, %v, want the report deferred only if low", diskShort, got, err)
		}
		if len(reports[0].Updates) != len(updates) {
			t.Fatal("the caller's report was truncated")
		}
		diskShort = false
	}
	if got, _ := store.View().Target(ref); got.Text != "said once" || got.StoredBytes != 1 {
		t.Errorf("target = %+v, want the remark and 1 stored byte", got)
	}
}

// A wrapper that doesn't know functions runs Script or else Command, so neither may hold the job's salt-call.
func TestSpecOfFunctionFailsOnOlderWrappers(t *testing.T) {
	store, leader := newTestLeader(t, nil)
	job := apptest.NewJob("j")
	job.Function = "state.apply"
	job.Limits = model.Limits{"nofile": 64}
	store.Activate(job)
	spec := leader.buildCommandSpec(store.StartGrantedRun("j"), model.Nonce{})
	if spec.Function != job.Function || spec.Command != model.TooOldCommand || spec.Script != "" {
		t.Errorf("spec = %+v, want the function, TooOldCommand and no script", spec)
	}
}

func TestSpecRefusesValueThatBecameAnOption(t *testing.T) {
	store, leader := newTestLeader(t, nil)
	job := apptest.NewJob("j")
	job.Function = `state.apply "$STATE" test=True`
	job.Parameters = map[string]string{"STATE": ".+"}
	store.Activate(job)
	request := model.StartRequest{Job: "j", IdempotencyKey: "k", Parameters: map[string]string{"STATE": "--it's"}}
	store.MustApply(&fsm.StartRun{Request: request})
	store.MustApply(&fsm.SetTargets{Run: 1, ListID: "1", Last: true, Machines: []string{"m"}})

	spec := leader.buildCommandSpec(model.TargetRef{Run: 1}, model.Nonce{})
	output, err := exec.Command("/bin/sh", "-c", spec.Command).Output()

	if spec.Function != "" || err == nil || !strings.Contains(string(output), `STATE="--it's" is not allowed`) {
		t.Errorf("function = %q, and the command printed %q (%v), want only a refusal", spec.Function, output, err)
	}
}

func TestRetryKeepsSlotUnlessMachineReportedFailure(t *testing.T) {
	synctest.Test(t, checkSlotsOfRetry)
}

func checkSlotsOfRetry(t *testing.T) {
	store, _ := newTestLeader(t, nil)
	store.Activate(apptest.NewJob("j"))
	status, _ := store.View().Job("j")
	tick := time.Now().Unix() + 1
	time.Sleep(time.Until(time.Unix(tick, 0)))
	store.MustApply(&fsm.ClaimRuns{Claims: []model.Claim{{Job: "j", Digest: status.Digest, Tick: tick}}})
	ref := store.GrantFirstRun()
	store.MustApply(&fsm.Report{Reports: []model.Report{{
		Ref: ref, Nonce: model.Nonce{1},
		Updates: []model.Update{{Kind: model.UpdateResult, Seq: 1, Code: 1}},
	}}})
	view := store.View()
	first, _ := view.Run(1)
	retry := &model.Run{Num: 2, Job: "j", Cause: model.CauseRetry, Parent: first.ID}

	for machine, wantSame := range map[string]bool{"m": false, "silent": true} {
		target := &model.Target{Machine: machine}
		before, after := startSlot(view, first, target), startSlot(view, retry, target)
		if before == "" || after == "" || (before == after) != wantSame {
			t.Errorf("slots on %s = %q and %q, want them equal: %v", machine, before, after, wantSame)
		}
	}
}
