package fsm

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
)

func encodedJob(t testing.TB, j *saltpeter.Job) ([]byte, saltpeter.JobDigest) {
	t.Helper()
	b, err := j.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return b, saltpeter.JobDigest{Name: j.Name, Digest: saltpeter.DigestOf(b)}
}

func TestConfigurationInParts(t *testing.T) {
	w := newWorld(t)
	a, da := encodedJob(t, testJob("a"))
	b, db := encodedJob(t, testJob("b"))
	mustDone(t, w.do(&PutDefinitions{Encoded: [][]byte{a, b}}))
	part := func(id string, n int, last bool, jobs ...saltpeter.JobDigest) any {
		return w.plan(&ApplyConfig{ID: id, Part: n, Last: last, Jobs: jobs, Settings: []byte("{}"), FilesDigest: "f-" + id})
	}
	mustRefuse(t, part("x", 1, true, db), saltpeter.CodeConflict)
	mustRefuse(t, part("x", -1, true, db), saltpeter.CodeConflict)
	mustDone(t, part("x", 0, false, da))
	mustRefuse(t, part("y", 1, true, db), saltpeter.CodeConflict)
	mustRefuse(t, part("x", 2, true, db), saltpeter.CodeConflict)
	mustDone(t, part("x", 0, false, da))
	if w.m.View().JobCount() != 0 {
		t.Fatal("in force before its last part")
	}
	mustDone(t, part("x", 1, false, db))
	mustDone(t, part("x", 1, false, db)) // again
	mustDone(t, part("x", 2, true))
	v := w.m.View()
	if v.JobCount() != 2 || v.Revision().Number != 1 || v.Revision().FilesDigest != "f-x" || !v.KnowsFiles("f-x") || v.KnowsFiles("f-y") {
		t.Fatalf("%+v", v.Revision())
	}
	mustDone(t, part("x", 2, true))
	mustDone(t, part("x", 0, false))
	if w.m.View().Revision().Number != 1 || w.m.state.configDraft != nil {
		t.Fatal("a revision that is in force was applied again")
	}
	mustDone(t, part("z", 0, true, db))
	if w.m.View().JobCount() != 1 || w.m.View().Revision().Number != 2 || !w.m.View().KnowsFiles("f-x") {
		t.Fatalf("%+v", w.m.View().Revision())
	}
}

// Machines under maintenance come in parts, too: a list of all may be larger than an entry.
func TestMaintenanceInParts(t *testing.T) {
	w := newWorld(t)
	part := func(n int, fm saltpeter.FileMaintenance) {
		mustDone(t, w.plan(&ApplyConfig{ID: "x", Part: n, Last: n == 2, Settings: []byte("{}"), Maintenance: fm}))
	}
	part(0, saltpeter.FileMaintenance{Machines: []string{"a", "b"}})
	part(0, saltpeter.FileMaintenance{Machines: []string{"a", "b"}}) // again
	part(1, saltpeter.FileMaintenance{Global: true})
	if len(w.m.View().Windows()) != 0 {
		t.Fatal("in force before its last part")
	}
	part(2, saltpeter.FileMaintenance{Machines: []string{"c"}})
	if fm := w.m.View().Revision().Maintenance; !fm.Global || strings.Join(fm.Machines, " ") != "a b c" || len(w.m.View().Windows()) != 4 {
		t.Fatalf("%+v", fm)
	}
}

func TestConfigurationsThatMakeNoSense(t *testing.T) {
	w := newWorld(t)
	a, da := encodedJob(t, testJob("a"))
	b, db := encodedJob(t, testJob("b"))
	mustRefuse(t, w.do(&PutDefinitions{Encoded: [][]byte{a, []byte("{")}}), saltpeter.CodeInvalid)
	if w.m.state.definitions.Len() != 0 {
		t.Fatal("a refused command put a definition")
	}
	mustRefuse(t, w.do(&PutDefinitions{Encoded: [][]byte{[]byte(`{"name":"a\n"}`)}}), saltpeter.CodeInvalid)
	mustDone(t, w.do(&PutDefinitions{Encoded: [][]byte{a, b}}))
	tests := map[string]struct {
		jobs     []saltpeter.JobDigest
		settings string
		want     saltpeter.ErrorCode
	}{
		"no definition":     {[]saltpeter.JobDigest{{Name: "c"}}, "{}", saltpeter.CodeConflict},
		"another's":         {[]saltpeter.JobDigest{{Name: "a", Digest: db.Digest}}, "{}", saltpeter.CodeInvalid},
		"not in order":      {[]saltpeter.JobDigest{db, da}, "{}", saltpeter.CodeInvalid},
		"twice":             {[]saltpeter.JobDigest{da, da}, "{}", saltpeter.CodeInvalid},
		"no settings":       {[]saltpeter.JobDigest{da}, "", saltpeter.CodeInvalid},
		"wrong settings":    {[]saltpeter.JobDigest{da}, "[]", saltpeter.CodeInvalid},
		"settings' numbers": {[]saltpeter.JobDigest{da}, `{"history_runs":"many"}`, saltpeter.CodeInvalid},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			mustRefuse(t, w.plan(&ApplyConfig{ID: name, Last: true, Jobs: test.jobs, Settings: []byte(test.settings)}), test.want)
		})
	}
	if w.m.View().Revision().Number != 0 || w.m.View().Settings().HistoryRuns != saltpeter.DefaultSettings().HistoryRuns {
		t.Fatal("a refused configuration changed something")
	}
	mustRefuse(t, w.do(&InitCluster{}), saltpeter.CodeInvalid)
	mustDone(t, w.do(&InitCluster{ClusterID: "c"}))
	mustRefuse(t, w.do(&InitCluster{ClusterID: "d"}), saltpeter.CodeConflict)
}

// TestSettingsComeBackAsTheyWereCommitted: a value that equals no default must not become one by a snapshot.
func TestSettingsComeBackAsTheyWereCommitted(t *testing.T) {
	w := newWorld(t)
	mustDone(t, w.plan(&ApplyConfig{ID: "x", Last: true, Settings: []byte(`{"elasticsearch_index":"","history_runs":7}`)}))
	s, _, err := readSnapshot(strings.NewReader(string(encodeState(t, w.m))), eagerPacking)
	if err != nil {
		t.Fatal(err)
	}
	if got := s.revision.Settings; got.ElasticsearchIndex != "" || got.HistoryRuns != 7 || got.OpensearchIndex != "saltpeter" {
		t.Fatalf("%+v", got)
	}
}

// TestRunsKeepTheirDefinition: a change of configuration never changes a run in progress.
func TestRunsKeepTheirDefinition(t *testing.T) {
	w := newWorld(t)
	set := saltpeter.DefaultSettings()
	old := testJob("j")
	w.config(set, old)
	r, _ := w.running("j", t0+1, "m")
	for i := range 3 {
		j := testJob("j")
		j.Command = fmt.Sprint(i)
		w.config(set, j)
	}
	if def, ok := w.m.View().Definition(r.Digest); !ok || def.Command != "true" {
		t.Fatal("the run's definition is gone")
	}
	if n := w.m.state.definitions.Len(); n != 2 {
		t.Fatalf("%d definitions, want 2", n)
	}
	// Whoever has seen a definition here doesn't bring it again: it stays until the next revision, needed or not.
	w.do(&Kill{Run: r.Num})
	w.now += 2 * minAssumedRunAgeMillis
	w.m.state.limits.Targets = 0
	w.do(&Retain{})
	if _, ok := w.m.View().Run(r.Num); ok || w.m.state.definitions.Len() != 2 {
		t.Fatalf("run kept: %t, %d definitions", ok, w.m.state.definitions.Len())
	}
	b, err := json.Marshal(set)
	if err != nil {
		t.Fatal(err)
	}
	mustDone(t, w.plan(&ApplyConfig{ID: "back", Last: true, Settings: b, Jobs: []saltpeter.JobDigest{{Name: "j", Digest: r.Digest}}}))
	if w.m.state.definitions.Len() != 1 {
		t.Fatalf("%d definitions, want 1", w.m.state.definitions.Len())
	}
}

func TestRemovedJobs(t *testing.T) {
	w := newWorld(t)
	set := saltpeter.DefaultSettings()
	w.config(set, testJob("a"), testJob("b"))
	w.now = (t0 + 20) * 1000
	first := w.claim("a", t0+20)
	w.config(set)
	mustRefuse(t, w.do(&StartRun{Request: saltpeter.StartRequest{Job: "a", Key: "k"}}), saltpeter.CodeNotFound)
	count := 0
	w.m.View().RunsOfJob("a", 0, func(*saltpeter.Run) bool { count++; return true })
	if count != 1 {
		t.Fatal("the history of a removed job is gone")
	}
	w.now += 10_000
	w.config(set, testJob("a"))
	if st := w.job("a"); st.Mark != t0+30 || st.Active != 1 || st.LastRun.Num != first.Run {
		t.Fatalf("%+v", st)
	}
	if got := w.claim("a", t0+25); got.Outcome != saltpeter.ClaimDecided {
		t.Fatalf("%+v", got)
	}
	// b had no run. Its mark is kept for a while, for a clock that goes back.
	w.now = (t0 + removedJobTTLSeconds) * 1000
	w.do(&Retain{})
	if _, ok := w.m.state.jobs.Get("b"); !ok {
		t.Fatal("b was forgotten within a day")
	}
	w.now += 2000
	w.do(&Retain{})
	if _, ok := w.m.state.jobs.Get("b"); ok || w.m.state.removedJobs.Len() != 0 {
		t.Fatal("b was not forgotten")
	}
}

func TestHistoryOfRevisions(t *testing.T) {
	w := newWorld(t)
	set := saltpeter.DefaultSettings()
	a := testJob("a")
	w.config(set, a, testJob("b"))
	w.config(set, a, testJob("c"))
	a.Command = "false"
	w.config(set, a, testJob("b"), testJob("c"))
	var got []string
	for _, r := range w.m.View().History() {
		got = append(got, fmt.Sprint(r.Number, ": ", r.Jobs, " jobs, ", r.Added, " ", r.Changed, " ", r.Removed))
		if r.Millis == 0 || r.Actor != w.m.View().Revision().Actor || r.FilesDigest != "f" {
			t.Errorf("%+v", r)
		}
	}
	if want := "1: 2 jobs, 2 0 0|2: 2 jobs, 1 0 1|3: 3 jobs, 1 1 0"; strings.Join(got, "|") != want {
		t.Errorf("%q, want %q", got, want)
	}
	for range maxPastRevisions {
		w.config(set)
	}
	if h := w.m.View().History(); len(h) != maxPastRevisions || h[0].Number != 4 {
		t.Errorf("%d revisions from %d on", len(h), h[0].Number)
	}
}

func TestFilesAreRememberedInOrder(t *testing.T) {
	s := newState(eagerPacking)
	for i := range maxFilesDigests + 2 {
		s.recordFilesDigest(fmt.Sprint(i))
		s.recordFilesDigest("2")
	}
	v := View{s}
	if v.KnowsFiles("0") || v.KnowsFiles("1") || !v.KnowsFiles("2") || !v.KnowsFiles(fmt.Sprint(maxFilesDigests+1)) || len(s.FilesDigests) != maxFilesDigests {
		t.Fatalf("%d digests are kept", len(s.FilesDigests))
	}
}

// A node tells every hour how long its log is. That is no news for people.
func TestANodesLogIsNoEvent(t *testing.T) {
	w := newWorld(t)
	n := NodeRecord{ID: "n1", Name: "sp-1"}
	for _, step := range []struct {
		change func()
		events int
	}{{func() {}, 1}, {func() { n.Log = 7 }, 1}, {func() { n.Version = "2" }, 2}, {func() { n.Log = 9 }, 2}} {
		step.change()
		mustDone(t, w.do(&SetNode{Node: n}))
		if got := w.m.View().Nodes(); len(got) != 1 || got[0] != n {
			t.Errorf("recorded: %+v, want %+v", got, n)
		}
		if got := len(w.events()); got != step.events {
			t.Errorf("%+v: %d events, want %d", n, got, step.events)
		}
	}
}

// A proposal names the revision that it was made from: if another one came between, it changes nothing. Who brought a revision is kept.
func TestAConfigurationNamesWhatItWasMadeFrom(t *testing.T) {
	w := newWorld(t)
	apply := func(id string, from uint64, pushed bool) any {
		return w.plan(&ApplyConfig{ID: id, Last: true, Settings: []byte("{}"), FilesDigest: id, From: from, Pushed: pushed, By: "by-" + id})
	}
	mustRefuse(t, apply("early", 1, true), saltpeter.CodeConflict)
	mustDone(t, apply("a", 0, false))
	mustRefuse(t, apply("late", 0, true), saltpeter.CodeConflict) // it was made when there was none
	mustDone(t, apply("b", 1, true))
	mustDone(t, apply("b", 1, true)) // again
	mustRefuse(t, apply("c", 1, false), saltpeter.CodeConflict)
	s, _, err := readSnapshot(strings.NewReader(string(encodeState(t, w.m))), eagerPacking)
	if err != nil {
		t.Fatal(err)
	}
	if rev, past := s.revision, s.PastRevisions; rev.Number != 2 || !rev.Pushed || len(past) != 2 || past[0].Pushed || !past[1].Pushed || past[0].By != "by-a" {
		t.Fatalf("%+v %+v", rev, past)
	}
	mustDone(t, apply("c", 2, false))
	if w.m.View().Revision().Pushed {
		t.Error("files count again, and it is still pushed")
	}
}
