package fsm

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestComputeOutcomeAppliesThresholds(t *testing.T) {
	type counts = map[model.TargetState]uint32
	ok := model.OK
	failed := model.Failed
	unreachable := model.Unreachable
	maintenance := model.InMaintenance

	tests := []struct {
		name                 string
		unreachable, success model.Share
		counts               counts
		want                 model.RunState
		ignored              int
		text                 string
	}{
		{
			"by default each fails the run",
			0, 0, counts{ok: 3999, unreachable: 1},
			model.RunFailed, 0, "",
		},
		{
			"ignored",
			model.FullShare, 0, counts{ok: 3, unreachable: 7},
			model.RunOK, 7, "3 of 10 machines ok, 7 unreachable (not counted)",
		},
		{
			"ignored, but one failed",
			model.FullShare, 0, counts{ok: 3, unreachable: 7, failed: 1},
			model.RunFailed, 7, "3 of 11 machines ok, 7 unreachable (not counted); 100% needed",
		},
		{
			"all are dead",
			model.FullShare, 0, counts{unreachable: 7},
			model.RunFailed, 0, "no machine was reached",
		},
		{
			"all that are not under maintenance",
			model.FullShare, 100, counts{unreachable: 1, maintenance: 9},
			model.RunFailed, 0, "no machine was reached",
		},
		{
			"all are under maintenance",
			model.FullShare, 0, counts{maintenance: 9},
			model.RunNoTargets, 0, "",
		},
		{
			"exactly the share",
			200, 0, counts{ok: 49, unreachable: 1},
			model.RunOK, 1, "49 of 50 machines ok, 1 unreachable (not counted)",
		},
		{
			"more than the share",
			200, 0, counts{ok: 48, unreachable: 1},
			model.RunFailed, 0, "48 of 49 machines ok, 1 unreachable (more than 2%: counted); 100% needed",
		},
		{
			"maintenance does not make room",
			200, 0, counts{ok: 48, unreachable: 1, maintenance: 100},
			model.RunFailed, 0, "48 of 49 machines ok, 1 unreachable (more than 2%: counted); 100% needed",
		},
		{
			"enough are ok",
			0, 9500, counts{ok: 95, failed: 3, unreachable: 2},
			model.RunOK, 0, "95 of 100 machines ok, 2 unreachable",
		},
		{
			"not enough",
			0, 9500, counts{ok: 94, failed: 4, unreachable: 2},
			model.RunFailed, 0, "94 of 100 machines ok, 2 unreachable; 95% needed",
		},
		{
			"enough of those that are reached",
			200, 9500, counts{ok: 95, failed: 5, unreachable: 2},
			model.RunOK, 2, "95 of 102 machines ok, 2 unreachable (not counted)",
		},
		{
			"more than the share, but enough is ok",
			200, 9500, counts{ok: 96, unreachable: 4},
			model.RunOK, 0, "96 of 100 machines ok, 4 unreachable (more than 2%: counted)",
		},
		{
			"all ok",
			200, 9500, counts{ok: 3},
			model.RunOK, 0, "",
		},
		{
			"lost ones may have run",
			model.FullShare, 0, counts{ok: 3, model.Lost: 1},
			model.RunFailed, 0, "3 of 4 machines ok; 100% needed",
		},
		{
			"a few are killed",
			0, 5000, counts{ok: 3, model.Killed: 1},
			model.RunOK, 0, "3 of 4 machines ok",
		},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			r := &run{}
			for state, n := range test.counts {
				r.Counts[state] = n
			}
			want := runOutcome{test.want, test.ignored, test.text}
			got := r.computeOutcome(&model.Job{MaxUnreachable: test.unreachable, MinSuccess: test.success})
			if got != want {
				t.Errorf("outcome = %+v, want %+v", got, want)
			}
		})
	}
	r := &run{KilledBy: "ann", Counts: model.Counts{model.OK: 99, model.Killed: 1}}
	if got := r.computeOutcome(&model.Job{MinSuccess: 100}); got.state != model.RunKilled {
		t.Errorf("killed run that meets the success threshold: outcome = %+v, want killed", got)
	}
}

// When a lost machine sends a late result, the run's outcome is computed again with the job's thresholds.
func TestLateResultRecomputesOutcome(t *testing.T) {
	h := newHarness(t)
	job := testJob("j")
	job.MinSuccess, job.MaxUnreachable = 6000, model.FullShare
	h.configure(model.DefaultSettings(), job)

	r, launch := h.launchRun("j", t0+1, "a", "b", "c")
	for i := range 2 {
		h.requestGrant(launch, i, byte(i+1))
		h.report(targetRef(launch, i), byte(i+1), model.Update{Kind: model.UpdateStarted})
	}
	h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	h.applyAsLeader(&EndTargets{
		Run: r.Num,
		Ends: []model.TargetEnd{{Target: 1, From: model.Started, State: model.Lost},
			{Target: 2, From: model.Launched, State: model.Unreachable}},
	})
	if got := h.run(r.Num); got.State != model.RunFailed || got.IgnoredUnreachable != 1 ||
		!strings.Contains(got.Text, "1 of 3 machines ok") {
		t.Fatalf("run is %s with %d ignored (%s), want failed, 1 ignored and 1 of 3 ok",
			got.State, got.IgnoredUnreachable, got.Text)
	}

	h.report(targetRef(launch, 1), 2, resultUpdate(1, 0))
	if got := h.run(r.Num); got.State != model.RunOK || got.IgnoredUnreachable != 1 ||
		got.Text != "2 of 3 machines ok, 1 unreachable (not counted)" {
		t.Fatalf("run is %s with %d ignored (%s), want ok, 1 ignored and 2 of 3 ok", got.State, got.IgnoredUnreachable,
			got.Text)
	}
	for _, e := range h.events() {
		if e.Type == model.EventRunFinished && (e.OKCount != 1 || e.Counted != 2 || e.Text == "") {
			t.Errorf("run-finished event = %+v, want 1 of 2 machines ok and a text", e)
		}
	}
	if s, _, err := readSnapshot(strings.NewReader(string(snapshotBytes(t, h.store))), eagerPacking); err != nil {
		t.Fatal(err)
	} else if got, _ := s.runs.Get(r.Num); got.IgnoredUnreachable != 1 {
		t.Error("the Ignored count was not restored from the snapshot")
	}
}
