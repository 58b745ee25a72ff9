package fsm

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// applyClaims applies one ClaimRuns command, and returns its results.
func (h *harness) applyClaims(claims ...model.Claim) []model.ClaimResult {
	h.t.Helper()
	return h.applyAsLeader(&ClaimRuns{Claims: claims}).(ClaimRunsResult).Results
}

func (h *harness) jobStatus(name string) model.JobStatus {
	h.t.Helper()
	status, ok := h.store.View().Job(name)
	if !ok {
		h.t.Fatalf("job %s is not in the active configuration", name)
	}
	return status
}

func TestClaimRunsIgnoresInvalidClaims(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	h.now = (t0 + 100) * 1000
	digest := h.jobStatus("j").Digest
	mark := h.jobStatus("j").DecidedThrough

	tests := []struct {
		name  string
		claim model.Claim
		want  model.ClaimResult
	}{
		{
			"another definition",
			model.Claim{Job: "j", Tick: t0 + 1},
			model.ClaimResult{Outcome: model.ClaimStale},
		},
		{
			"unknown job",
			model.Claim{Job: "x", Digest: digest, Tick: t0 + 1},
			model.ClaimResult{Outcome: model.ClaimStale},
		},
		{
			"a manual run's tick",
			model.Claim{Job: "j", Digest: digest},
			model.ClaimResult{Outcome: model.ClaimAlreadyDecided},
		},
		{
			"before 1970",
			model.Claim{Job: "j", Digest: digest, Tick: -1},
			model.ClaimResult{Outcome: model.ClaimAlreadyDecided},
		},
		{
			"the end of time",
			model.Claim{Job: "j", Digest: digest, Tick: math.MaxInt64},
			model.ClaimResult{Outcome: model.ClaimEarly},
		},
		{
			"a skip beyond now",
			model.Claim{Job: "j", Digest: digest, Tick: t0 + 1, LastTick: t0 + 101, Skip: model.SkipMissed},
			model.ClaimResult{Outcome: model.ClaimEarly},
		},
		{
			"a skip without an end",
			model.Claim{Job: "j", Digest: digest, Tick: t0 + 1, LastTick: math.MaxInt64, Skip: model.SkipMissed},
			model.ClaimResult{Outcome: model.ClaimEarly},
		},
	}

	h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}})
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			if got := h.applyClaims(test.claim)[0]; got != test.want {
				t.Errorf("claim = %+v, want %+v", got, test.want)
			}
		})
	}
	if h.jobStatus("j").DecidedThrough != mark {
		t.Errorf("mark = %d, want it unchanged", h.jobStatus("j").DecidedThrough)
	}
}

// A claim may only supply the skip reasons that the planner knows, so it can't declare maintenance by itself. A claim
// that becomes a run covers only its own tick.
func TestClaimRunsAcceptsOnlyPlannerSkipReasons(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	h.now = (t0 + 100) * 1000
	digest := h.jobStatus("j").Digest
	res := h.applyClaims(model.Claim{
		Job: "j", Digest: digest, Tick: t0 + 1, LastTick: t0 + 50, Count: 50, Skip: model.SkipMaintenance,
	})[0]
	if res.Outcome != model.ClaimRun || h.jobStatus("j").DecidedThrough != t0+1 {
		t.Fatalf("claim = %+v, mark = %d; want a run and mark t0+1", res, h.jobStatus("j").DecidedThrough)
	}
	res = h.applyClaims(model.Claim{
		Job: "j", Digest: digest, Tick: t0 + 10, LastTick: t0 + 19, Count: 1000, Skip: model.SkipNoLauncher,
	})[0]
	if res.Skip != model.SkipNoLauncher || h.jobStatus("j").DecidedThrough != t0+19 {
		t.Fatalf("claim = %+v, mark = %d; want SkipNoLauncher and mark t0+19", res, h.jobStatus("j").DecidedThrough)
	}
	if skips := h.store.View().Skips("j"); len(skips) != 1 || skips[0].Count != 10 || h.jobStatus("j").Skipped != 10 {
		t.Fatalf("skips = %+v, want one series of 10", skips)
	}
}

func TestConsecutiveSkipsFormSeries(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	h.configure(model.DefaultSettings(), j)

	h.now = (t0 + 1000) * 1000
	first := h.claim("j", t0+1)
	h.claim("j", t0+2)
	before := h.store.View().Skips("j")
	h.claim("j", t0+3)
	if before[0].Count != 1 || before[0].Last != t0+2 {
		t.Fatalf("skips of an earlier view changed: %+v", before)
	}

	want := model.Skip{Reason: model.SkipOverlap, First: t0 + 2, Last: t0 + 3, Count: 2, Detail: first.RunID}
	want.BlockingRun = first.RunID
	if got := h.store.View().Skips("j"); len(got) != 1 || got[0] != want {
		t.Fatalf("skips = %+v, want one overlap series from t0+2 to t0+3", got)
	}

	// A run between two skips with the same reason splits them into two series.
	h.apply(&Kill{Run: first.Run})
	second := h.claim("j", t0+4)
	h.claim("j", t0+5)
	if got := h.store.View().Skips("j"); second.Outcome != model.ClaimRun || len(got) != 2 || got[1].First != t0+5 {
		t.Fatalf("skips = %+v, want a run and then a second series starting at t0+5", got)
	}

	// Lowering the high-water mark also starts a new series, because the same ticks are decided again.
	h.applyAsLeader(&PullMarks{RewindToUnix: t0 + 4})
	h.claim("j", t0+5)
	if got := h.store.View().Skips("j"); len(got) != 3 || got[2].First != t0+5 || got[2].Last != t0+5 {
		t.Fatalf("skips = %+v, want a third series with only t0+5", got)
	}
}

// A job keeps its last 100 series of skips, and all series of the last hour. The latter are capped, because a wrong
// clock could create any number of them.
func TestSkipSeriesOfLastHourAreKept(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryAge = time.Hour }), testJob("j"))

	digest := h.jobStatus("j").Digest
	skip := func(n, intervalSeconds int64) []model.Skip {
		claims := make([]model.Claim, n)
		for i := range claims {
			h.now += intervalSeconds * 1000
			claims[i] = model.Claim{
				Job: "j", Digest: digest, Tick: h.now / 1000, Skip: model.SkipMissed + model.SkipReason(i%2),
			}
		}
		h.applyClaims(claims...)
		return h.store.View().Skips("j")
	}

	if got := skip(1800, 2); len(got) != 1800 || got[0].First != t0+2 {
		t.Errorf("kept %d series of the last hour, want all 1800", len(got))
	}

	h.now += 2 * hourMillis
	if got := skip(2, 2); len(got) != minSkipSeriesPerJob || got[minSkipSeriesPerJob-1].Last != h.now/1000 {
		t.Errorf("two hours later: kept %d series ending with %+v, want the newest minSkipSeriesPerJob",
			len(got), got[len(got)-1])
	}

	correctTime := h.now
	h.now += 100 * hourMillis
	skip(3000, 1)
	h.now = correctTime
	h.applyAsLeader(&PullMarks{RewindToUnix: h.now / 1000})
	if got := skip(9000, 1); len(got) != maxSkipSeriesPerJob {
		t.Errorf("kept %d series, want maxSkipSeriesPerJob", len(got))
	}
}

// Every overlap emits an event, because the Python Saltpeter logged each one. Other skips emit an event only for the
// first tick of a series.
func TestSkipEvents(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	h.now = (t0 + 100) * 1000
	digest := h.jobStatus("j").Digest
	for i := range int64(3) {
		h.applyClaims(model.Claim{Job: "j", Digest: digest, Tick: t0 + 1 + i, Skip: model.SkipNoLauncher})
	}
	run := h.claim("j", t0+10)
	h.claim("j", t0+11)
	h.claim("j", t0+12)
	count := make(map[string]int)
	for _, e := range h.events() {
		count[fmt.Sprint(e.Type, " ", e.Text)]++
	}
	if count["skipped "] != 1 || count["overlap "+run.RunID] != 2 {
		t.Fatalf("event counts = %v, want 1 skipped and 2 overlap", count)
	}
}

func TestPauseSkipsTicksButAllowsManualRuns(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	h.now = (t0 + 10) * 1000
	pause := &SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "j", Pause: true}}
	mustAccept(t, h.apply(pause))
	if res := h.claim("j", t0+10); res.Skip != model.SkipPaused || h.jobStatus("j").Paused == nil {
		t.Fatalf("claim = %+v, want SkipPaused and the job paused", res)
	}
	mustAccept(t, h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}}))
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeAll}})
	if res := h.claim("j", t0+9); res.Outcome != model.ClaimAlreadyDecided {
		t.Fatalf("claim of an earlier tick = %+v, want ClaimDecided", res)
	}
	h.now += 1000
	if res := h.claim("j", t0+11); res.Skip != model.SkipMaintenance {
		t.Fatalf("claim = %+v, want SkipMaintenance to take precedence over the pause", res)
	}
}

// An idempotency key returns the same run for a day, even after that run has ended.
func TestStartKeyExpiresAfterOneDay(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	mustReject(t, h.apply(&StartRun{Request: model.StartRequest{Job: "j"}}), model.CodeInvalid)
	first := h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k", Parent: "p"}}).(RunStarted)
	if r := h.run(first.Run); r.Cause != "rerun" || r.Parent != "p" || r.Actor != "tester" || r.Tick != 0 ||
		r.IdempotencyKey != "k" {
		t.Fatalf("run = %+v, want a rerun of p by tester with key k and no tick", r)
	}

	h.apply(&Kill{Run: first.Run})
	start := func() any {
		return h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k", Parent: "p"}})
	}
	h.now += idempotencyKeyTTLMillis
	h.apply(&Retain{})
	if got := start(); got != first {
		t.Fatalf("start within a day = %+v, want the first run", got)
	}

	h.now++
	h.apply(&Retain{})
	if got := start().(RunStarted); got.Run == first.Run {
		t.Fatal("a key older than a day still returns its first run")
	}
}

// If maintenance blocks a manual run, the error says when the maintenance ends, so that the user knows how long to
// wait.
func TestStartRunRejectionIncludesEndOfMaintenance(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	h.now = time.Date(2026, 11, 23, 7, 5, 0, 0, time.UTC).UnixMilli()
	for length, want := range map[time.Duration]string{
		0:              "not started: maintenance of all by tester (SAN)",
		2 * time.Hour:  "not started: maintenance of all by tester (SAN) until 09:05:00 UTC",
		17 * time.Hour: "not started: maintenance of all by tester (SAN) until 2026-11-24 00:05:00 UTC",
	} {
		win := model.Window{Scope: model.ScopeAll, FromMillis: h.now, Reason: "SAN"}
		if length > 0 {
			win.UntilMillis = h.now + length.Milliseconds()
		}
		h.apply(&SetWindow{Window: win})
		refusal := h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}}).(*Refusal)
		if refusal.Message != want {
			t.Errorf("%s: message = %q, want %q", length, refusal.Message, want)
		}
	}
}

func TestEndWindowHintAndDescribeWindow(t *testing.T) {
	tests := map[string]model.Window{
		"spctl maintenance off --all":     {Scope: model.ScopeAll},
		"spctl maintenance off --group g": {Scope: model.ScopeGroup, Name: "g"},
		"spctl maintenance off --job j":   {Scope: model.ScopeJob, Name: "j", Reason: "SAN"},
		"saltpeter_maintenance":           {Scope: model.ScopeAll, FromFiles: true},
	}
	for want, win := range tests {
		if got := howToEndMaintenance(&win); !strings.Contains(got, want) {
			t.Errorf("howToEndMaintenance(%+v) = %q, which lacks the expected hint", win, got)
		}
	}
	pause := model.Window{Scope: model.ScopeJob, Name: "j", Pause: true, Actor: "ann", Reason: "SAN"}
	if got := describeWindow(&pause); got != `pause of job "j" by ann (SAN)` {
		t.Errorf("describeWindow = %q, want the pause with its job, actor and reason", got)
	}
}

// A claim with SkipChanged records ticks that a configuration change dropped. Before Rules3, that reason is ignored,
// and the claim becomes a run.
func TestClaimWithSkipChangedNeedsRules3(t *testing.T) {
	h := newHarnessWithRules(t, noRules)
	h.configure(model.DefaultSettings(), testJob("j"))
	h.now = (t0 + 100) * 1000
	claim := model.Claim{
		Job: "j", Digest: h.jobStatus("j").Digest, Tick: t0 + 10, LastTick: t0 + 12, Count: 3, Skip: model.SkipChanged,
	}
	if got := h.applyClaims(claim)[0]; got.Outcome != model.ClaimRun || h.jobStatus("j").DecidedThrough != t0+10 {
		t.Errorf("before Rules3: claim = %+v, want a run and mark t0+10", got)
	}
	h.apply(NewestRules())
	claim.Tick, claim.LastTick = t0+20, t0+22
	got, skips := h.applyClaims(claim)[0], h.store.View().Skips("j")
	want := (model.Skip{Reason: model.SkipChanged, First: t0 + 20, Last: t0 + 22, Count: 3})
	if got.Skip != model.SkipChanged || len(skips) != 1 || skips[0] != want {
		t.Errorf("claim = %+v, skips = %+v; want one SkipChanged series", got, skips)
	}
	if h.jobStatus("j").DecidedThrough != t0+22 {
		t.Errorf("mark = %d, want t0+22", h.jobStatus("j").DecidedThrough)
	}
}
