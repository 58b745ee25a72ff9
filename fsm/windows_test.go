package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter"
)

func set(windows ...saltpeter.Window) *SetWindows { return &SetWindows{Windows: windows} }

func minions(names ...string) (list []saltpeter.Window) {
	for _, name := range names {
		list = append(list, saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: name, Pattern: saltpeter.IsPattern(name)})
	}
	return list
}

func overlapping(name string) *saltpeter.Job {
	j := testJob(name)
	j.AllowOverlap = true
	return j
}

// TestAPatternCoversWhatComesLater: a machine, a job and a group that nobody knew when the maintenance began (G5).
func TestAPatternCoversWhatComesLater(t *testing.T) {
	w := newWorld(t)
	mustDone(t, w.do(set(append(minions("web-*", "db-1"), saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "back*", Pattern: true},
		saltpeter.Window{Scope: saltpeter.ScopeGroup, Name: "b?", Pattern: true})...)))
	free, kept, grouped := testJob("free"), testJob("backup"), testJob("x")
	grouped.Group = "b1"
	w.config(saltpeter.DefaultSettings(), kept, free, grouped)
	w.now += 10_000
	for _, name := range []string{"backup", "x"} {
		if res := w.claim(name, t0+10); res.Skip != saltpeter.SkipMaintenance {
			t.Errorf("%s: %+v", name, res)
		}
	}
	r, _ := w.running("free", t0+11, "web-new", "db-1", "db-2")
	for i, want := range []saltpeter.TargetState{saltpeter.InMaintenance, saltpeter.InMaintenance, saltpeter.Launched} {
		if got := w.target(saltpeter.TargetRef{Run: r.Num, Target: uint32(i)}).State; got != want {
			t.Errorf("machine %d is %s, want %s", i, got, want)
		}
	}
	if got := w.do(&LiftWindow{Scope: saltpeter.ScopeMachine, Name: "web-*"}).(Lifted); got.Count != 1 || w.m.View().KeptFrom("web-new", w.now) != "" {
		t.Errorf("lifted %+v", got)
	}
}

func TestAPlannedMaintenanceBeginsWhenItIsToBegin(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), overlapping("j"))
	w.now = (t0 + 10) * 1000
	plan := set(saltpeter.Window{Scope: saltpeter.ScopeAll, Planned: true, FromMillis: (t0 + 20) * 1000, UntilMillis: (t0 + 30) * 1000})
	mustDone(t, w.do(plan))
	mustDone(t, w.do(plan))
	if n := len(w.m.View().Windows()); n != 1 {
		t.Fatalf("the same plan made %d windows", n)
	}
	for _, test := range []struct {
		tick int64
		skip bool
	}{{19, false}, {20, true}, {29, true}, {30, false}} {
		w.now = (t0+test.tick)*1000 + 3
		if got := w.claim("j", t0+test.tick); (got.Skip == saltpeter.SkipMaintenance) != test.skip {
			t.Errorf("%d s: %+v", test.tick, got)
		}
		if got := w.m.View().Windows(); len(got) != 1 {
			t.Fatalf("%+v", got)
		}
	}
}

// TestAPlanThatIsLiftedNeverWas: neither what was due before it nor what is due in it is skipped. A maintenance that is on stays as it is when
// another is planned.
func TestAPlanThatIsLiftedNeverWas(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), overlapping("j"))
	w.now = (t0 + 10) * 1000
	mustDone(t, w.do(set(saltpeter.Window{Scope: saltpeter.ScopeAll, Planned: true, FromMillis: (t0 + 60) * 1000})))
	w.now = (t0 + 12) * 1000
	if got := w.do(&LiftWindow{Scope: saltpeter.ScopeAll}).(Lifted); got.Count != 1 {
		t.Fatalf("%+v", got)
	}
	w.now += 500
	if got := w.claim("j", t0+11); got.Outcome != saltpeter.ClaimRun {
		t.Errorf("before the lift: %+v", got)
	}
	w.now = (t0 + 61) * 1000
	if got := w.claim("j", t0+61); got.Outcome != saltpeter.ClaimRun {
		t.Errorf("when it was to begin: %+v", got)
	}
	mustDone(t, w.do(set(saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: "m"})))
	mustDone(t, w.do(set(saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: "m", Planned: true, FromMillis: w.now + 1000})))
	if w.m.View().KeptFrom("m", w.now) == "" {
		t.Error("a plan has ended the maintenance that is on")
	}
}

func TestSetWindowsTakesAllOrNothing(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), testJob("j"))
	tests := map[string]struct {
		last saltpeter.Window
		want saltpeter.ErrorCode
	}{
		"a pause":              {saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "j", Pause: true}, saltpeter.CodeInvalid},
		"all with a name":      {saltpeter.Window{Scope: saltpeter.ScopeAll, Name: "x"}, saltpeter.CodeInvalid},
		"a pattern without":    {saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "j", Pattern: true}, saltpeter.CodeInvalid},
		"over before it began": {saltpeter.Window{Scope: saltpeter.ScopeAll, Planned: true, FromMillis: w.now + 9, UntilMillis: w.now + 9}, saltpeter.CodeInvalid},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			mustRefuse(t, w.do(set(append(minions("m"), test.last)...)), test.want)
			if got := w.m.View().Windows(); len(got) != 0 {
				t.Errorf("%+v", got)
			}
		})
	}
	var many []string
	for i := range maxPatternWindows {
		many = append(many, string(rune('a'+i%26))+string(rune('a'+i/26))+"*")
	}
	mustDone(t, w.do(set(minions(many...)...)))
	mustDone(t, w.do(set(minions(many[3])...)))
	mustRefuse(t, w.do(set(minions("one-more*")...)), saltpeter.CodeConflict)
	mustDone(t, w.do(set(minions("one-more")...)))
}

// TestWildcardsInFilesCountOnceAllNodesKnowThem: older programs take a name by the letter.
func TestWildcardsInFilesCountOnceAllNodesKnowThem(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), testJob("j"))
	jobs, settings := w.m.state.revision.Jobs, w.m.state.settingsJSON
	apply := func(id string) {
		mustDone(t, w.do(&ApplyConfig{ID: id, Last: true, Jobs: jobs, Settings: settings, FilesDigest: id, Maintenance: saltpeter.FileMaintenance{Machines: []string{"web-*"}}}))
	}
	apply("1")
	if w.m.View().KeptFrom("web-1", w.now) != "" {
		t.Fatal("an old program would not keep it")
	}
	mustDone(t, w.do(&Rules1{}))
	if w.m.View().KeptFrom("web-1", w.now) != "" {
		t.Fatal("before the files are applied again")
	}
	apply("2")
	if w.m.View().KeptFrom("web-1", w.now) == "" {
		t.Fatal("web-1 may start")
	}
	w.now += 1000
	mustDone(t, w.do(&MaintainFiles{On: saltpeter.FileMaintenance{Groups: []string{"g"}}, Off: saltpeter.FileMaintenance{Machines: []string{"web-*"}}}))
	if w.m.View().KeptFrom("web-1", w.now) != "" || w.claim("j", t0+1).Skip != saltpeter.SkipMaintenance {
		t.Errorf("%+v", w.m.View().Windows())
	}
}
