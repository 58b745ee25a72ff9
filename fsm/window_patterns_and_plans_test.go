package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func newSetWindows(windows ...model.Window) *SetWindows { return &SetWindows{Windows: windows} }

func machineWindows(names ...string) (list []model.Window) {
	for _, name := range names {
		list = append(list, model.Window{
			Scope: model.ScopeMachine, Name: name, IsPattern: model.IsPattern(name),
		})
	}
	return list
}

func jobAllowingOverlap(name string) *model.Job {
	j := testJob(name)
	j.AllowOverlap = true
	return j
}

// A pattern also covers machines, jobs and groups that were unknown when the maintenance began (G5 in
// docs/promises.md).
func TestWindowPatternCoversNewNames(t *testing.T) {
	h := newHarness(t)
	windows := append(machineWindows("web-*", "db-1"),
		model.Window{Scope: model.ScopeJob, Name: "back*", IsPattern: true},
		model.Window{Scope: model.ScopeGroup, Name: "b?", IsPattern: true})
	mustAccept(t, h.apply(newSetWindows(windows...)))
	free := testJob("free")
	covered := testJob("backup")
	grouped := testJob("x")
	grouped.Group = "b1"
	h.configure(model.DefaultSettings(), covered, free, grouped)

	h.now += 10_000
	for _, name := range []string{"backup", "x"} {
		if res := h.claim(name, t0+10); res.Skip != model.SkipMaintenance {
			t.Errorf("claim of %s = %+v, want a maintenance skip", name, res)
		}
	}

	r, _ := h.launchRun("free", t0+11, "web-new", "db-1", "db-2")
	for i, want := range []model.TargetState{model.InMaintenance, model.InMaintenance, model.Launched} {
		if got := h.target(model.TargetRef{Run: r.Num, Target: uint32(i)}).State; got != want {
			t.Errorf("machine %d is %s, want %s", i, got, want)
		}
	}

	if got := h.apply(&LiftWindow{Scope: model.ScopeMachine, Name: "web-*"}).(LiftWindowResult); got.Count != 1 ||
		h.store.View().MachineMaintenance("web-new", h.now) != "" {
		t.Errorf("LiftWindow = %+v, want 1 window lifted and web-new out of maintenance", got)
	}
}

func TestPlannedWindowStartsOnSchedule(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), jobAllowingOverlap("j"))

	h.now = (t0 + 10) * 1000
	plan := newSetWindows(model.Window{
		Scope: model.ScopeAll, Planned: true, FromMillis: (t0 + 20) * 1000, UntilMillis: (t0 + 30) * 1000,
	})
	mustAccept(t, h.apply(plan))
	mustAccept(t, h.apply(plan))

	if n := len(h.store.View().Windows()); n != 1 {
		t.Fatalf("got %d windows after applying the same plan twice, want 1", n)
	}
	for _, test := range []struct {
		tick int64
		skip bool
	}{{19, false}, {20, true}, {29, true}, {30, false}} {
		h.now = (t0+test.tick)*1000 + 3
		if got := h.claim("j", t0+test.tick); (got.Skip == model.SkipMaintenance) != test.skip {
			t.Errorf("claim at %d s = %+v, want a maintenance skip only from 20 s to 29 s", test.tick, got)
		}
		if got := h.store.View().Windows(); len(got) != 1 {
			t.Fatalf("windows = %+v, want 1", got)
		}
	}
}

// A planned window that is canceled before it starts skips no ticks, either before or during its planned time. Planning
// a window does not affect one that is already active.
func TestCanceledPlannedWindowHasNoEffect(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), jobAllowingOverlap("j"))

	h.now = (t0 + 10) * 1000
	mustAccept(t, h.apply(newSetWindows(model.Window{
		Scope: model.ScopeAll, Planned: true, FromMillis: (t0 + 60) * 1000,
	})))
	h.now = (t0 + 12) * 1000
	if got := h.apply(&LiftWindow{Scope: model.ScopeAll}).(LiftWindowResult); got.Count != 1 {
		t.Fatalf("LiftWindow = %+v, want 1 window lifted", got)
	}

	h.now += 500
	if got := h.claim("j", t0+11); got.Outcome != model.ClaimRun {
		t.Errorf("claim of a tick before the cancellation = %+v, want a run", got)
	}

	h.now = (t0 + 61) * 1000
	if got := h.claim("j", t0+61); got.Outcome != model.ClaimRun {
		t.Errorf("claim of a tick in the canceled window = %+v, want a run", got)
	}

	mustAccept(t, h.apply(newSetWindows(model.Window{Scope: model.ScopeMachine, Name: "m"})))
	mustAccept(t, h.apply(newSetWindows(model.Window{
		Scope: model.ScopeMachine, Name: "m", Planned: true, FromMillis: h.now + 1000,
	})))
	if h.store.View().MachineMaintenance("m", h.now) == "" {
		t.Error("planning a window ended the active one")
	}
}

func TestSetWindowsIsAtomic(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	tests := []struct {
		name string
		last model.Window
		want model.ErrorCode
	}{
		{"a pause", model.Window{Scope: model.ScopeJob, Name: "j", Pause: true},
			model.CodeInvalid},
		{"all with a name", model.Window{Scope: model.ScopeAll, Name: "x"}, model.CodeInvalid},
		{"a pattern without", model.Window{Scope: model.ScopeJob, Name: "j", IsPattern: true},
			model.CodeInvalid},
		{"over before it began", model.Window{
			Scope: model.ScopeAll, Planned: true, FromMillis: h.now + 9, UntilMillis: h.now + 9,
		}, model.CodeInvalid},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			mustReject(t, h.apply(newSetWindows(append(machineWindows("m"), test.last)...)), test.want)
			if got := h.store.View().Windows(); len(got) != 0 {
				t.Errorf("windows = %+v, want none after a rejected command", got)
			}
		})
	}
	var many []string
	for i := range maxPatternWindows {
		many = append(many, string(rune('a'+i%26))+string(rune('a'+i/26))+"*")
	}
	mustAccept(t, h.apply(newSetWindows(machineWindows(many...)...)))
	mustAccept(t, h.apply(newSetWindows(machineWindows(many[3])...)))
	mustReject(t, h.apply(newSetWindows(machineWindows("one-more*")...)), model.CodeConflict)
	mustAccept(t, h.apply(newSetWindows(machineWindows("one-more")...)))
}

// Wildcards in the configuration files only take effect since Rules1, because older versions treat every name
// literally.
func TestFileWindowWildcardsNeedRules1(t *testing.T) {
	h := newHarnessWithRules(t, noRules)
	h.configure(model.DefaultSettings(), testJob("j"))

	jobs, settings := h.store.state.revision.Jobs, h.store.state.settingsJSON
	apply := func(id string) {
		mustAccept(t, h.apply(&ApplyConfig{
			ID:          id,
			Last:        true,
			Jobs:        jobs,
			Settings:    settings,
			FilesDigest: id,
			Maintenance: model.FileMaintenance{Machines: []string{"web-*"}},
		}))
	}

	apply("1")
	if h.store.View().MachineMaintenance("web-1", h.now) != "" {
		t.Fatal("the wildcard took effect before Rules1")
	}

	mustAccept(t, h.apply(&Rules1{}))
	if h.store.View().MachineMaintenance("web-1", h.now) != "" {
		t.Fatal("the wildcard took effect before the files were applied again")
	}

	apply("2")
	if h.store.View().MachineMaintenance("web-1", h.now) == "" {
		t.Fatal("web-1 is not under maintenance after the files were applied again")
	}

	h.now += 1000
	mustAccept(t, h.apply(&MaintainFiles{
		On:  model.FileMaintenance{Groups: []string{"g"}},
		Off: model.FileMaintenance{Machines: []string{"web-*"}},
	}))
	if h.store.View().MachineMaintenance("web-1", h.now) != "" || h.claim("j", t0+1).Skip != model.SkipMaintenance {
		t.Errorf("windows = %+v, want web-* lifted and group g under maintenance", h.store.View().Windows())
	}
}
