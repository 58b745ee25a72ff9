package ingest

import (
	"context"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/fsm"
)

// contacts are the targets that gave a sign of life.
type contacts map[saltpeter.TargetRef]int

func (s contacts) Contact(ref saltpeter.TargetRef) { s[ref]++ }
func (contacts) Doubts(saltpeter.TargetRef) bool   { return false }

// newLeader gives one without a cluster. Short says whether the disk is.
func newLeader(t *testing.T, short func() bool) (*apptest.Store, *Leader) {
	if short == nil {
		short = func() bool { return false }
	}
	m := apptest.NewStore(t, nil)
	c := &commit.Committer{Roster: commit.Roster{State: m.Store}, Members: m, Proposer: m, Wall: time.Now}
	return m, NewLeader(Options{State: m.Store, Committer: c, Barrier: func(context.Context) error { return nil }, Scheduler: contacts{},
		Launched: func(saltpeter.WrapperInfo) {}, DiskShort: short})
}

// TestWrappersKeepTheTimesOfTheirRun: what they are told of heartbeats, and until when a grant holds, is what their silence is
// judged by, whatever is active by then.
func TestWrappersKeepTheTimesOfTheirRun(t *testing.T) {
	m, in := newLeader(t, nil)
	m.Activate(apptest.Job("j"))
	ref := m.Grant("j")
	jobs := m.View().Revision().Jobs
	m.Do(&fsm.ApplyConfig{ID: "2", Last: true, Jobs: jobs, Settings: []byte(`{"heartbeat":1000000000,"lost_after":3000000000}`)})
	if got := m.View().Settings().LostAfter; got != 3*time.Second {
		t.Fatalf("lost_after is %s", got)
	}
	if spec := in.spec(ref); spec.Heartbeat != 5*time.Second || spec.ExecWithin != 20*time.Second {
		t.Errorf("a grant says %s, %s", spec.Heartbeat, spec.ExecWithin)
	}
	target, _ := m.View().Target(ref)
	runs, err := in.Hello(t.Context(), saltpeter.WrapperInfo{Launch: target.Launch, Machine: "m"})
	if err != nil || len(runs) != 1 || runs[0].Heartbeat != 5*time.Second {
		t.Errorf("%+v, %v", runs, err)
	}
}

// On a disk that is short of room output waits, with all that is numbered behind it. What is said once is taken, and whoever passes the
// reports on finds them as they were: they come again.
func TestOutputWaitsForRoom(t *testing.T) {
	short := true
	m, in := newLeader(t, func() bool { return short })
	m.Activate(apptest.Job("j"))
	ref := m.Grant("j")
	words := []saltpeter.Update{{Kind: saltpeter.UpdateOutput, Seq: 1, Data: []byte("x")}, {Kind: saltpeter.UpdateRemark, Text: "said once"}, {Kind: saltpeter.UpdateResult, Seq: 2}}
	reports := []saltpeter.Report{{Ref: ref, Nonce: saltpeter.Nonce{1}, Updates: words}}
	for _, want := range []saltpeter.ReportResponse{{Later: true, Next: 1}, {Next: 3, Done: true}} {
		got, err := in.Report(t.Context(), reports)
		if err != nil || len(got) != 1 || got[0].Later != want.Later || got[0].Next != want.Next || got[0].Done != want.Done {
			t.Fatalf("short %t: %+v, %v", short, got, err)
		}
		if len(reports[0].Updates) != len(words) {
			t.Fatal("the caller's report was cut")
		}
		short = false
	}
	if got, _ := m.View().Target(ref); got.Text != "said once" || got.Stored != 1 {
		t.Errorf("%+v", got)
	}
}
