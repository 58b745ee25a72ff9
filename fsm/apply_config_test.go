package fsm

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func encodedJob(t testing.TB, j *model.Job) ([]byte, model.JobDigest) {
	t.Helper()
	b, err := j.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return b, model.JobDigest{Name: j.Name, Digest: model.DigestOf(b)}
}

func TestApplyConfigInParts(t *testing.T) {
	h := newHarness(t)
	a, digestA := encodedJob(t, testJob("a"))
	b, digestB := encodedJob(t, testJob("b"))
	mustAccept(t, h.apply(&PutDefinitions{Encoded: [][]byte{a, b}}))

	applyPart := func(id string, n int, last bool, jobs ...model.JobDigest) any {
		return h.applyAsLeader(&ApplyConfig{
			ID: id, Part: n, Last: last, Jobs: jobs, Settings: []byte("{}"), FilesDigest: "f-" + id,
		})
	}

	mustReject(t, applyPart("x", 1, true, digestB), model.CodeConflict)
	mustReject(t, applyPart("x", -1, true, digestB), model.CodeConflict)
	mustAccept(t, applyPart("x", 0, false, digestA))
	mustReject(t, applyPart("y", 1, true, digestB), model.CodeConflict)
	mustReject(t, applyPart("x", 2, true, digestB), model.CodeConflict)
	mustAccept(t, applyPart("x", 0, false, digestA))
	if h.store.View().JobCount() != 0 {
		t.Fatal("the configuration became active before its last part")
	}

	mustAccept(t, applyPart("x", 1, false, digestB))
	mustAccept(t, applyPart("x", 1, false, digestB)) // a repeated part
	mustAccept(t, applyPart("x", 2, true))
	v := h.store.View()
	if v.JobCount() != 2 || v.Revision().Number != 1 || v.Revision().FilesDigest != "f-x" ||
		!v.HasAppliedConfigDigest("f-x") ||
		v.HasAppliedConfigDigest("f-y") {
		t.Fatalf("revision = %+v, want number 1 with 2 jobs and digest f-x", v.Revision())
	}

	mustAccept(t, applyPart("x", 2, true))
	mustAccept(t, applyPart("x", 0, false))
	if h.store.View().Revision().Number != 1 || h.store.state.configDraft != nil {
		t.Fatal("the active revision was applied again")
	}

	mustAccept(t, applyPart("z", 0, true, digestB))
	if h.store.View().JobCount() != 1 || h.store.View().Revision().Number != 2 ||
		!h.store.View().HasAppliedConfigDigest("f-x") {
		t.Fatalf("revision = %+v, want number 2 with 1 job, and digest f-x still recorded", h.store.View().Revision())
	}
}

// The machines under maintenance can also be split into parts, because the full list may not fit in one log entry.
func TestApplyConfigMaintenanceInParts(t *testing.T) {
	h := newHarness(t)
	applyPart := func(n int, maintenance model.FileMaintenance) {
		mustAccept(t, h.applyAsLeader(&ApplyConfig{
			ID: "x", Part: n, Last: n == 2, Settings: []byte("{}"), Maintenance: maintenance,
		}))
	}
	applyPart(0, model.FileMaintenance{Machines: []string{"a", "b"}})
	applyPart(0, model.FileMaintenance{Machines: []string{"a", "b"}}) // a repeated part
	applyPart(1, model.FileMaintenance{Global: true})
	if len(h.store.View().Windows()) != 0 {
		t.Fatal("the maintenance became active before its last part")
	}
	applyPart(2, model.FileMaintenance{Machines: []string{"c"}})
	if maintenance := h.store.View().Revision().Maintenance; !maintenance.Global ||
		strings.Join(maintenance.Machines, " ") != "a b c" || len(h.store.View().Windows()) != 4 {
		t.Fatalf("maintenance = %+v, want global and machines a, b, c, as 4 windows", maintenance)
	}
}

func TestInvalidConfigurationIsRejected(t *testing.T) {
	h := newHarness(t)
	a, digestA := encodedJob(t, testJob("a"))
	b, digestB := encodedJob(t, testJob("b"))
	mustReject(t, h.apply(&PutDefinitions{Encoded: [][]byte{a, []byte("{")}}), model.CodeInvalid)
	if h.store.state.definitions.Len() != 0 {
		t.Fatal("a rejected command stored a definition")
	}

	mustReject(t, h.apply(&PutDefinitions{Encoded: [][]byte{[]byte(`{"name":"a\n"}`)}}), model.CodeInvalid)
	mustAccept(t, h.apply(&PutDefinitions{Encoded: [][]byte{a, b}}))

	tests := []struct {
		name     string
		jobs     []model.JobDigest
		settings string
		want     model.ErrorCode
	}{
		{"no definition", []model.JobDigest{{Name: "c"}}, "{}", model.CodeConflict},
		{"another's", []model.JobDigest{{Name: "a", Digest: digestB.Digest}}, "{}", model.CodeInvalid},
		{"not in order", []model.JobDigest{digestB, digestA}, "{}", model.CodeInvalid},
		{"twice", []model.JobDigest{digestA, digestA}, "{}", model.CodeInvalid},
		{"no settings", []model.JobDigest{digestA}, "", model.CodeInvalid},
		{"wrong settings", []model.JobDigest{digestA}, "[]", model.CodeInvalid},
		{"settings' numbers", []model.JobDigest{digestA}, `{"history_runs":"many"}`, model.CodeInvalid},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			mustReject(t, h.applyAsLeader(&ApplyConfig{
				ID: test.name, Last: true, Jobs: test.jobs, Settings: []byte(test.settings),
			}), test.want)
		})
	}
	if h.store.View().Revision().Number != 0 ||
		h.store.View().Settings().HistoryRuns != model.DefaultSettings().HistoryRuns {
		t.Fatal("a rejected configuration changed the revision or the settings")
	}

	mustReject(t, h.apply(&InitCluster{}), model.CodeInvalid)
	mustAccept(t, h.apply(&InitCluster{ClusterID: "c"}))
	mustReject(t, h.apply(&InitCluster{ClusterID: "d"}), model.CodeConflict)
}

// A setting that was explicitly set to its zero value must not revert to its default when a snapshot is loaded.
func TestSnapshotPreservesCommittedSettings(t *testing.T) {
	h := newHarness(t)
	mustAccept(t, h.applyAsLeader(&ApplyConfig{
		ID: "x", Last: true, Settings: []byte(`{"elasticsearch_index":"","history_runs":7}`),
	}))
	s, _, err := readSnapshot(strings.NewReader(string(snapshotBytes(t, h.store))), eagerPacking)
	if err != nil {
		t.Fatal(err)
	}
	if got := s.revision.Settings; got.ElasticsearchIndex != "" || got.HistoryRuns != 7 ||
		got.OpensearchIndex != "saltpeter" {
		t.Fatalf("settings = %+v, want them as committed", got)
	}
}

// A configuration change never affects a run in progress.
func TestRunsKeepTheirDefinition(t *testing.T) {
	h := newHarness(t)
	settings := model.DefaultSettings()
	old := testJob("j")
	h.configure(settings, old)
	r, _ := h.launchRun("j", t0+1, "m")
	for i := range 3 {
		j := testJob("j")
		j.Command = fmt.Sprint(i)
		h.configure(settings, j)
	}

	if def, ok := h.store.View().Definition(r.Digest); !ok || def.Command != "true" {
		t.Fatal("the run's definition is missing or changed")
	}
	if n := h.store.state.definitions.Len(); n != 2 {
		t.Fatalf("%d definitions, want 2", n)
	}

	// An unreferenced definition stays until the next revision, because a proposer that has seen it will not upload it
	// again.
	h.apply(&Kill{Run: r.Num})
	h.now += 2 * minAssumedRunAgeMillis
	h.store.state.limits.Targets = 0
	h.apply(&Retain{})
	if _, ok := h.store.View().Run(r.Num); ok || h.store.state.definitions.Len() != 2 {
		t.Fatalf("run kept = %t, %d definitions; want false and 2", ok, h.store.state.definitions.Len())
	}

	b, err := json.Marshal(settings)
	if err != nil {
		t.Fatal(err)
	}
	mustAccept(t, h.applyAsLeader(&ApplyConfig{
		ID: "back", Last: true, Settings: b, Jobs: []model.JobDigest{{Name: "j", Digest: r.Digest}},
	}))
	if h.store.state.definitions.Len() != 1 {
		t.Fatalf("%d definitions, want 1", h.store.state.definitions.Len())
	}
}

func TestRemovedJobKeepsHistoryAndHighWaterMark(t *testing.T) {
	h := newHarness(t)
	settings := model.DefaultSettings()
	h.configure(settings, testJob("a"), testJob("b"))
	h.now = (t0 + 20) * 1000
	first := h.claim("a", t0+20)
	h.configure(settings)

	mustReject(t, h.apply(&StartRun{Request: model.StartRequest{Job: "a", IdempotencyKey: "k"}}), model.CodeNotFound)
	count := 0
	h.store.View().RunsOfJob("a", 0, func(*model.Run) bool { count++; return true })
	if count != 1 {
		t.Fatal("the history of a removed job was not kept")
	}

	h.now += 10_000
	h.configure(settings, testJob("a"))
	if status := h.jobStatus("a"); status.DecidedThrough != t0+30 || status.ActiveRuns != 1 ||
		status.LastRun.Num != first.Run {
		t.Fatalf("status = %+v, want mark t0+30 and the first run still active", status)
	}

	if got := h.claim("a", t0+25); got.Outcome != model.ClaimAlreadyDecided {
		t.Fatalf("claim below the mark = %+v, want ClaimDecided", got)
	}

	// Job b never ran. Its high-water mark is still kept for a while, in case the clock goes backward.
	h.now = (t0 + removedJobTTLSeconds) * 1000
	h.apply(&Retain{})
	if _, ok := h.store.state.jobs.Get("b"); !ok {
		t.Fatal("removed job b was deleted before its TTL expired")
	}

	h.now += 2000
	h.apply(&Retain{})
	if _, ok := h.store.state.jobs.Get("b"); ok || h.store.state.removedJobs.Len() != 0 {
		t.Fatal("removed job b was kept after its TTL expired")
	}
}

func TestRevisionHistory(t *testing.T) {
	h := newHarness(t)
	settings := model.DefaultSettings()
	a := testJob("a")
	h.configure(settings, a, testJob("b"))
	h.configure(settings, a, testJob("c"))
	a.Command = "false"
	h.configure(settings, a, testJob("b"), testJob("c"))

	var got []string
	for _, r := range h.store.View().Revisions() {
		got = append(got, fmt.Sprint(r.Number, ": ", r.Jobs, " jobs, ", r.Added, " ", r.Changed, " ", r.Removed))
		if r.Millis == 0 || r.Actor != h.store.View().Revision().Actor || r.FilesDigest != "f" {
			t.Errorf("revision = %+v, want its time, actor and files digest", r)
		}
	}
	if want := "1: 2 jobs, 2 0 0|2: 2 jobs, 1 0 1|3: 3 jobs, 1 1 0"; strings.Join(got, "|") != want {
		t.Errorf("history = %q, want %q", got, want)
	}

	for range maxPastRevisions {
		h.configure(settings)
	}
	if revisions := h.store.View().Revisions(); len(revisions) != maxPastRevisions || revisions[0].Number != 4 {
		t.Errorf("got %d revisions starting at %d, want maxPastRevisions starting at 4",
			len(revisions), revisions[0].Number)
	}
}

func TestRecordFilesDigestEvictsOldest(t *testing.T) {
	s := newState(eagerPacking)
	for i := range maxFilesDigests + 2 {
		s.recordConfigFilesDigest(fmt.Sprint(i))
		s.recordConfigFilesDigest("2")
	}
	v := View{s}
	if v.HasAppliedConfigDigest("0") || v.HasAppliedConfigDigest("1") || !v.HasAppliedConfigDigest("2") ||
		!v.HasAppliedConfigDigest(fmt.Sprint(maxFilesDigests+1)) ||
		len(s.FilesDigests) != maxFilesDigests {
		t.Fatalf("%d digests are kept, want maxFilesDigests with the two oldest evicted", len(s.FilesDigests))
	}
}

// Each node publishes its log position every hour. That emits no event, because it is of no interest to users.
func TestSetNodeEmitsNoEventForLogPosition(t *testing.T) {
	h := newHarness(t)
	node := NodeRecord{ID: "n1", Name: "sp-1"}
	for _, step := range []struct {
		change func()
		events int
	}{{func() {}, 1}, {func() {
		node.MinLogIndex = 7
	}, 1}, {func() { node.Version = "2" }, 2}, {func() { node.MinLogIndex = 9 }, 2}} {
		step.change()
		mustAccept(t, h.apply(&SetNode{Node: node}))
		if got := h.store.View().Nodes(); len(got) != 1 || got[0] != node {
			t.Errorf("Nodes() = %+v, want only %+v", got, node)
		}
		if got := len(h.events()); got != step.events {
			t.Errorf("%+v: %d events, want %d", node, got, step.events)
		}
	}
}

// A proposal specifies the revision that it is based on, and is rejected if another revision was activated in the
// meantime. The history records which user activated each revision.
func TestApplyConfigChecksBaseRevision(t *testing.T) {
	h := newHarness(t)
	apply := func(id string, from uint64, pushed bool) any {
		return h.applyAsLeader(&ApplyConfig{
			ID: id, Last: true, Settings: []byte("{}"), FilesDigest: id, BaseRevision: from, Pushed: pushed,
			By: "by-" + id,
		})
	}

	mustReject(t, apply("early", 1, true), model.CodeConflict)
	mustAccept(t, apply("a", 0, false))
	mustReject(t, apply("late", 0, true), model.CodeConflict) // based on no revision, but now there is one
	mustAccept(t, apply("b", 1, true))
	mustAccept(t, apply("b", 1, true)) // a repeated proposal
	mustReject(t, apply("c", 1, false), model.CodeConflict)
	s, _, err := readSnapshot(strings.NewReader(string(snapshotBytes(t, h.store))), eagerPacking)
	if err != nil {
		t.Fatal(err)
	}
	if rev, past := s.revision, s.PastRevisions; rev.Number != 2 || !rev.Pushed || len(past) != 2 || past[0].Pushed ||
		!past[1].Pushed || past[0].By != "by-a" {
		t.Fatalf("revision = %+v, history = %+v; want 2 revisions, only the second pushed", rev, past)
	}

	mustAccept(t, apply("c", 2, false))
	if h.store.View().Revision().Pushed {
		t.Error("the revision is still marked as pushed after applying from files")
	}
}

// The job of spctl exec is left without runs, so all replicas must prune it, whether or not they have restarted.
func TestRefusedExecLeavesReplicasEqual(t *testing.T) {
	for _, rules := range []Command{&Rules5{}, NewestRules()} {
		h := newHarnessWithRules(t, rules)
		h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryTargets = 1 }))
		j := testJob(model.ExecJob)
		j.OneOff = true
		request := model.StartRequest{Job: j.Name, IdempotencyKey: "k", Machines: []string{"m1", "m2"}}

		exec := &RunCommand{Definition: must(j.Encode()), Request: request}
		if rules.Code() >= CodeRules6 {
			mustReject(t, h.apply(exec), model.CodeTooMany)
		} else {
			h.applyEntry(h.encodeEntry(exec)) // the invariants don't hold until the upgrade
			mustAccept(t, h.apply(NewestRules()))
		}

		got, want := h.store.state.removedJobs.Keys(), h.reloadedView(t).s.removedJobs.Keys()
		if !slices.Equal(got, want) {
			t.Errorf("refused under %T: jobs to prune = %q, but %q after a restart", rules, got, want)
		}
	}
}

func TestApplyConfigRecordsFilesAndSettingChanges(t *testing.T) {
	h := newHarness(t)
	changes := []model.SettingChange{{Type: "channel", Name: "ops", Kind: "removed"}}

	mustAccept(t, h.applyAsLeader(&ApplyConfig{ID: "x", Files: []string{"a.yaml"}}))
	mustAccept(t, h.applyAsLeader(&ApplyConfig{
		ID: "x", Part: 1, Last: true, Files: []string{"b.yaml"}, Settings: []byte("{}"), SettingChanges: changes,
	}))

	v := h.store.View()
	if got := v.Revision().Files; !slices.Equal(got, []string{"a.yaml", "b.yaml"}) {
		t.Errorf("files = %q, want those of both parts", got)
	}
	if got := v.Revisions()[0].SettingChanges; !slices.Equal(got, changes) {
		t.Errorf("changes = %v, want %v", got, changes)
	}
}
