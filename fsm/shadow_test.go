package fsm

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// In shadow mode, every due tick is recorded as skipped, and nothing starts. There are no overlaps, failures or run
// events. Jobs in groups that were taken over run normally.
func TestShadowModeSkipsEveryTick(t *testing.T) {
	h := newHarness(t)
	shadowed, takenOver := testJob("theirs"), testJob("ours")
	shadowed.Group, takenOver.Group = "web", "db-1"
	settings := model.DefaultSettings()
	h.configure(settings, takenOver, shadowed)

	// This run is still in progress when shadow mode begins.
	earlierRun, _ := h.launchRun("theirs", t0+1, "a")
	settings.Shadow, settings.TakenOverGroups = true, []string{"db-*"}
	h.configure(settings, takenOver, shadowed)

	eventsBefore := len(h.events())
	for tick := int64(t0 + 2); tick < t0+5; tick++ {
		h.now = tick * 1000
		if r := h.claim("theirs", tick); r.Outcome != model.ClaimSkipped || r.Skip != model.SkipShadow {
			t.Errorf("claim = %+v, want it skipped with SkipShadow", r)
		}
	}

	h.now = (t0 + 7) * 1000
	status := h.jobStatus("theirs")
	h.applyClaims(
		model.Claim{
			Job: "theirs", Digest: status.Digest, Tick: t0 + 5, LastTick: t0 + 6, Count: 2, Skip: model.SkipNoLauncher,
		},
		model.Claim{
			Job: "theirs", Digest: status.Digest, Tick: t0 + 7, LastTick: t0 + 7, Count: 1, Skip: model.SkipMissed,
		},
	)
	if got := h.skipSummaries("theirs"); !slices.Equal(got, []string{"shadow 5", "missed 1"}) {
		t.Errorf("skips = %q, want 5 shadow ticks and 1 missed tick", got)
	}
	for _, e := range h.events()[eventsBefore:] {
		if e.Type != model.EventSkipped {
			t.Errorf("event = %+v, want only skip events in shadow mode", e)
		}
	}

	mustReject(t, h.apply(&StartRun{Request: model.StartRequest{Job: "theirs", IdempotencyKey: "1"}}),
		model.CodeConflict)
	if r := h.claim("ours", t0+7); r.Outcome != model.ClaimRun {
		t.Errorf("claim of a job that was taken over = %+v, want a run", r)
	}

	if _, rejected := h.apply(&Kill{Run: earlierRun.Num}).(*Refusal); rejected {
		t.Error("the kill of a run from before shadow mode was rejected")
	}

	settings.Shadow = false
	h.configure(settings, takenOver, shadowed)
	if h.store.View().Settings().IsGroupInShadowMode("web") {
		t.Error("the group is still in shadow mode after the setting was removed")
	}
}
