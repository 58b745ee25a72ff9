package fsm

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"
	"unique"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// newHarnessWithAllRecords returns a harness whose snapshot has records of all the usual kinds, including unfinished
// drafts.
func newHarnessWithAllRecords(t testing.TB) *harness { return newHarness(t).withAllRecords() }

func (h *harness) withAllRecords() *harness {
	t := h.t
	h.withActiveRuns()
	mustAccept(t, h.apply(&InitCluster{ClusterID: "cluster-1"}))
	mustAccept(t, h.apply(&StartRun{
		Request: model.StartRequest{Job: "a", IdempotencyKey: "key-1", Note: "by hand", Machines: []string{"m2"}},
	}))
	h.applyAsLeader(&SetTargets{Run: 5, ListID: "1", Machines: []string{"m2", "m3"}, DownIndexes: []int{1}})
	status, _ := h.store.View().Job("a")
	h.now += 100_000
	h.applyAsLeader(&ClaimRuns{
		Claims: []model.Claim{
			{Job: "a", Digest: status.Digest, Tick: t0 + 10, LastTick: t0 + 19, Count: 10, Skip: model.SkipMissed},
		},
	})
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeGroup, Name: "g", Reason: "SAN"}})
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "a", Pause: true}})
	h.apply(&LiftWindow{Scope: model.ScopeJob, Name: "a", Pause: true})
	h.apply(&SetNode{
		Node: NodeRecord{
			ID:                 "n1",
			Name:               "sp-1",
			Version:            "1.0",
			MaxCommandCode:     20,
			Gateway:            "wss://h",
			FilesDigest:        "f",
			MaxEnvelopeVersion: 1,
			MaxSnapshotVersion: 1,
			OnSaltMaster:       true,
			MinLogIndex:        9,
			FilesBaseDigest:    "g",
		},
	})
	h.apply(&Retain{Round: 1})
	h.applyAsLeader(&ApplyConfig{
		ID:          "half",
		Jobs:        []model.JobDigest{{Name: "a", Digest: status.Digest}},
		Maintenance: model.FileMaintenance{Machines: []string{"m1"}},
	})
	h.apply(&PutDefinitions{Encoded: [][]byte{[]byte(`{"name":"not in force"}`)}})
	return h
}

func TestDamagedSnapshotsAreRejected(t *testing.T) {
	h := newHarnessWithAllRecords(t)
	snap := snapshotBytes(t, h.store)
	other := newHarnessWithActiveRuns(t)

	before, view := stateBytes(t, other.store.state), other.store.View()
	assertRejected := func(name string, b []byte) {
		t.Helper()
		if err := other.store.Restore(io.NopCloser(bytes.NewReader(b))); !errors.Is(err, ErrSnapshot) {
			t.Fatalf("%s: Restore = %v, want ErrSnapshot", name, err)
		}
	}

	for n := 0; n < len(snap); n += 1 + n%13 {
		assertRejected("truncated", snap[:n])
		flipped := slices.Clone(snap)
		flipped[n] ^= 1 << (n % 8)
		assertRejected("flipped", flipped)
	}
	assertRejected("a byte too many", append(slices.Clone(snap), 0))
	assertRejected("another format", withChecksum(append([]byte(snapshotMagic), snapshotVersion+1)))
	assertRejected("a record kind of later", withChecksum(append([]byte(snapshotMagic), snapshotVersion, 2, 99, 0xa0)))
	assertRejected("a huge record",
		withChecksum(append([]byte(snapshotMagic), snapshotVersion, 0xff, 0xff, 0xff, 0xff, 0x7f)))
	if other.store.View() != view || !bytes.Equal(stateBytes(t, other.store.state), before) {
		t.Fatal("a refused snapshot changed the state")
	}
	if other.store.Err() != nil || other.claim("a", t0+3).Outcome != model.ClaimRun {
		t.Fatal("the store is unusable after a rejected snapshot")
	}
}

// withChecksum appends the checksum that ends a snapshot.
func withChecksum(b []byte) []byte {
	sum := sha256.Sum256(b)
	return append(b, sum[:]...)
}

// A snapshot with a valid checksum is still rejected if it violates the invariants that apply relies on.
func TestInconsistentSnapshotsAreRejected(t *testing.T) {
	tests := map[string]func(s *state){
		"run without definition": func(s *state) { s.mutableRun(1).Digest[0]++ },
		"job without definition": func(s *state) { s.mutableJob("a").Digest[0]++ },
		"batch without targets":  func(s *state) { s.mutableRun(1).Batches[0].Targets = []uint32{4} },
		"target without batch":   func(s *state) { s.mutableRun(1).mutableTarget(0).Batch = 1 },
		"batch below none":       func(s *state) { s.mutableRun(1).mutableTarget(0).Batch = -2 },
		"unknown state":          func(s *state) { s.mutableRun(1).mutableTarget(0).State = 99 },
		"empty window":           func(s *state) { s.windows.list = []*model.Window{nil} },
		"settings":               func(s *state) { s.settingsJSON = []byte("{") },
		"definition":             func(s *state) { s.definitions.Set("x", &jobDefinition{encoded: []byte("{")}) },
	}

	for name, corrupt := range tests {
		t.Run(name, func(t *testing.T) {
			h := newHarnessWithActiveRuns(t)
			corrupt(h.store.state)
			_, _, err := readSnapshot(bytes.NewReader(snapshotBytes(t, h.store)), eagerPacking)
			if !errors.Is(err, ErrSnapshot) {
				t.Fatalf("readSnapshot = %v, want ErrSnapshot", err)
			}
		})
	}
}

func TestStoreRestoreCallsChanged(t *testing.T) {
	h := newHarnessWithAllRecords(t)
	var changes []Change
	store := New(Options{FS: crashfs.New(1), Dir: "/d", OnChange: func(c Change) { changes = append(changes, c) }})
	empty := store.View()
	if err := store.Restore(io.NopCloser(bytes.NewReader(snapshotBytes(t, h.store)))); err != nil {
		t.Fatal(err)
	}
	if len(changes) != 1 || !changes[0].NeedsReplan || changes[0].Index != h.index || store.AppliedIndex() != h.index {
		t.Fatalf("changes = %+v at index %d, want one Plan change at the snapshot's index",
			changes, store.AppliedIndex())
	}
	if store.View() == empty || empty.JobCount() != 0 || store.View().JobCount() != 2 {
		t.Fatal("Restore did not publish a new view, or modified the old one")
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
}

// A node that has replayed its log may be ahead of the snapshot that its leader sends. That snapshot must not roll the
// state back.
func TestStoreRestoreIgnoresOlderSnapshot(t *testing.T) {
	h := newHarnessWithAllRecords(t)
	older := snapshotBytes(t, h.store)
	mustAccept(t, h.apply(&SetNode{Node: NodeRecord{ID: "later"}}))
	index, view := h.store.AppliedIndex(), h.store.View()
	if err := h.store.Restore(io.NopCloser(bytes.NewReader(older))); err != nil || h.store.AppliedIndex() != index ||
		h.store.View() != view {
		t.Errorf("Restore = %v, applied index %d; want nil, index %d and the same view",
			err, h.store.AppliedIndex(), index)
	}
}

// failingSink is a snapshot sink that fails after a number of bytes, and records whether it was canceled or closed.
type failingSink struct {
	memorySink
	remaining        int
	canceled, closed bool
}

var errSink = errors.New("disk full")

func (s *failingSink) Write(p []byte) (int, error) {
	s.remaining -= len(p)
	if s.remaining < 0 {
		return 0, errSink
	}
	return s.memorySink.Write(p)
}

func (s *failingSink) Cancel() error { s.canceled = true; return nil }
func (s *failingSink) Close() error  { s.closed = true; return nil }

func TestPersistCancelsSinkOnWriteError(t *testing.T) {
	h := newHarnessWithAllRecords(t)
	size := len(snapshotBytes(t, h.store))
	for _, capacity := range []int{0, size / 2, size - 1, size} {
		snap, err := h.store.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		s := &failingSink{remaining: capacity}
		err = snap.Persist(s)
		if fails := capacity < size; errors.Is(err, errSink) != fails || s.canceled != fails || s.closed == fails {
			t.Fatalf("room for %d of %d bytes: %v, canceled %t, closed %t; want canceled if short, else closed",
				capacity, size, err, s.canceled, s.closed)
		}
		snap.Release()
	}
}

// Every future version must load the version 1 snapshot. Never regenerate its golden file; add a new file for a new
// format.
func TestSnapshotVersion1Loads(t *testing.T) {
	const file = "testdata/snapshot-v1.snap"
	if _, err := os.Stat(file); *updateGolden && errors.Is(err, os.ErrNotExist) {
		if err := os.WriteFile(file, snapshotBytes(t, newHarnessWithAllRecords(t).store), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	store := storeFromSnapshot(t, crashfs.New(1), "/d", b)
	checkConsistent(t, store.state)
	checkVersion1Contents(t, store.View())
	if s := store.state; s.configDraft == nil || s.configDraft.ID != "half" || len(s.configDraft.Jobs) != 1 ||
		s.definitions.Len() != 3 {
		t.Errorf("draft = %+v, %d definitions; want draft \"half\" with 1 job, 3 definitions",
			s.configDraft, s.definitions.Len())
	}
	if d := store.state.mutableRun(5).draft; d == nil || d.NextPart != 1 ||
		!slices.Equal(d.Machines, []string{"m2", "m3"}) || !slices.Equal(d.Down, []bool{false, true}) {
		t.Errorf("target draft = %+v, want next part 1 with m2 up and m3 down", d)
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
}

// checkVersion1Contents checks that v has the contents of testdata/snapshot-v1.snap.
func checkVersion1Contents(t *testing.T, v *View) {
	t.Helper()
	check := func(name string, got, want any) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
	check("cluster", v.ClusterID(), "cluster-1")
	check("epoch", v.Epoch(), uint64(1))
	check("index", v.Index(), uint64(31))
	check("revision", v.Revision().Number, uint64(1))
	check("history_runs", v.Settings().HistoryRuns, 1000)
	check("start window", v.Settings().StartWindow, time.Minute)
	check("jobs", v.JobCount(), 2)
	check("known files", v.HasAppliedConfigDigest("f"), true)
	check("targets", v.TargetCount(), 7)
	check("next round of retention", v.NextRetentionRound(), uint64(2))
	check("next event", v.NextEventSeq(), uint64(21))

	a, _ := v.Job("a")
	check("command", a.Job.Command, "true")
	check("mark", a.DecidedThrough, int64(t0+19))
	check("active", a.ActiveRuns, 3)
	check("skips", v.Skips("a")[0], model.Skip{
		Reason: model.SkipMissed, First: t0 + 10, Last: t0 + 19, Count: 10,
	})
	b, _ := v.Job("b")
	check("last end", b.StatusRun.ID, "b_1795392003")

	r, _ := v.RunByID("a_1795392001")
	check("run", r.State, model.RunRunning)
	check("tick", r.Tick, int64(t0+1))
	check("cause", r.Cause, "tick")
	check("granted", r.Counts[model.Granted], uint32(1))
	check("batch", len(r.Batches[0].Targets), 4)
	granted, _ := v.Target(model.TargetRef{Run: 1, Target: 0})
	check("nonce", granted.Nonce, model.Nonce{1})
	check("won", granted.HasGrantHolder, true)
	check("boot id", granted.BootID, "boot")
	started, _ := v.FindTarget(1, "m1")
	check("started", started.State, model.Started)
	check("next number", started.NextSeq, uint64(2))
	check("stored", started.StoredBytes, uint64(1))
	lost, _ := v.FindTarget(1, "m2")
	check("lost", lost.State, model.Lost)
	check("presumed", lost.Assumed, true)
	check("launch", v.TargetsOfLaunchOnMachine(r.Batches[0].Launch, "m3")[0].State, model.Launched)

	manual, _ := v.Run(5)
	check("note", manual.Note, "by hand")
	check("key", manual.IdempotencyKey, "key-1")
	check("windows", len(v.Windows()), 2)
	check("reason", v.Windows()[0].Reason, "SAN")
	check("lifted", v.Windows()[1].CanceledMillis, int64(t0+103)*1000)
	check("node", v.Nodes()[0], NodeRecord{
		ID: "n1", Name: "sp-1", Version: "1.0", MaxCommandCode: 20, Gateway: "wss://h", FilesDigest: "f",
	})
}

// A snapshot preserves the grant holder, the next expected sequence number, a pending kill, and whether the soft
// timeout was already reported.
func TestGrantHolderSurvivesSnapshot(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	r, launch := h.launchRun("j", t0+1, "a", "b")
	h.requestGrant(launch, 0, 1)
	h.requestGrant(launch, 1, 1)
	h.report(targetRef(launch, 0), 1, outputUpdate(1, "x"), model.Update{Kind: model.UpdateSoftTimeout})
	h.apply(&Kill{Run: r.Num, Machines: []string{"b"}})
	restarted := &harness{
		t:     t,
		index: h.index,
		term:  1,
		now:   h.now,
		store: storeFromSnapshot(t, crashfs.New(1), "/d", snapshotBytes(t, h.store)),
	}
	for _, node := range []*harness{h, restarted} {
		if node.requestGrant(launch, 1, 2).Granted ||
			node.requestGrant(launch, 1, 1) != (GrantResult{Granted: true, Kill: true}) {
			t.Fatal("another wrapper was granted the start, or the holder's grant or kill was lost")
		}
		if node.report(targetRef(launch, 0), 2).Refused == "" ||
			node.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateSoftTimeout}).NextSeq != 2 {
			t.Fatal("another wrapper's report was accepted, or the holder's next sequence number is not 2")
		}
	}
	if h.store.View().NextEventSeq() != restarted.store.View().NextEventSeq() {
		t.Fatal("event counts differ after the restart, want one soft timeout event")
	}
	if err := restarted.store.Close(); err != nil {
		t.Fatal(err)
	}
}

// Output and events from before a snapshot must survive a restart, because the log no longer contains their entries.
func TestRestartFromSnapshotKeepsOutputAndFeed(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	_, launch := h.launchRun("j", t0+1, "a")
	h.requestGrant(launch, 0, 1)
	h.report(targetRef(launch, 0), 1, outputUpdate(1, "hello"))
	eventCount := len(h.events())
	snap := snapshotBytes(t, h.store)
	if err := h.store.Close(); err != nil {
		t.Fatal(err)
	}
	h.store = storeFromSnapshot(t, h.store.opts.FS, "/d", snap)
	output := make([]byte, 10)
	if n, _ := h.store.Output().ReadAt(outputKeyOf(targetRef(launch, 0)), output, 0); string(output[:n]) != "hello" {
		t.Errorf("output = %q, want \"hello\"", output[:n])
	}
	if got := len(h.events()); got != eventCount || eventCount == 0 {
		t.Errorf("got %d events after the restart, want %d (nonzero)", got, eventCount)
	}
}

// newHarnessWithAllFields is like newHarnessWithAllRecords, but also sets every field of those records to a nonzero
// value.
func newHarnessWithAllFields(t testing.TB) *harness {
	h := newHarnessWithRules(t, noRules).withAllRecords()
	h.now += 1000
	h.store.state.HighestCode = CodeRules3
	h.store.state.RetainCursor = "a"
	h.store.state.DroppedEarly = 1
	h.store.state.LastRetain.Retained = Retained{Runs: 1, Targets: 1, Early: 1, More: true}
	h.store.state.overfullJobs.Set("a", struct{}{})
	h.store.state.Readers = []model.FeedReader{{Name: "search", Next: 1}}
	h.store.state.revision.Maintenance.Global, h.store.state.revision.Pushed = true, true
	mustAccept(t,
		h.apply(&PutToken{Token: model.Token{Name: "ci", Role: model.RoleViewer, Hash: model.Digest{1}}}))
	mustAccept(t, h.applyAsLeader(&SetLaunchKey{KeyID: "k1"}))
	mustAccept(t, h.apply(&LoseSegments{Round: 1, Segments: []LostSegment{{FirstNo: 900, LastNo: 900}}}))
	j := h.store.state.mutableJob("b")
	j.LastFail, j.KnownFailure = j.LastOK, &model.KnownFailure{Remark: "r"}
	h.store.state.openFailures.Set(openFailure{Job: "b", Machine: "m", LastRun: 1, ConfirmedRun: 1})
	j.Alert = &model.Alert{Kind: model.AlertFailed}
	j.FailureStreak = 1
	h.store.state.AlertEvents = []model.Event{{Seq: 1}}
	h.store.state.ClusterAlerts = []model.Alert{{Kind: model.AlertSalt}}
	h.store.state.lastRestore = lastRestoreResult{ID: "r", Epoch: 1, Index: 1, Ended: 1, LeftOut: 1}
	mustAccept(t, h.apply(&RestorePart{
		ID: "draft", Kind: backup.KindOutput, Data: encodeFrames(t, backup.Frame{Run: 1, Seq: 1, Data: []byte("x")}),
	}))
	r := h.store.state.mutableRun(4)
	r.OutputKey = 1
	r.OutputOverhead = 1
	r.DownAtStart = 1
	r.Attempt, r.SuccessPropagated = &model.Attempt{Number: 1}, true
	r.Command = "c"
	r.OutputDropped = true
	r.PackedBytes = 1
	h.store.state.PackDraft = partialOutputPack{Key: 1, OutputSize: 1, NextPart: 1, Bytes: 1}
	r.Parameters = map[string]string{"A": "1"}
	r.OnFailureStarted = true
	r.EndReason = model.ReasonReplaced
	j.SucceededDeps = []string{"a"}
	h.store.state.DelayedLimits = previousRetentionLimits{retentionLimits{1, 1, 1, 1, true, 1}, 1}
	h.store.state.DiskLimit = DiskLimit{
		Bytes: 1, Node: "n", NodeCapacityBytes: 1, PendingBytes: 1, PendingSinceMillis: 1,
	}
	r.OriginalTrigger, r.ReplaceAttempt = "a", "u"
	r.Splay = &model.SplayProgress{BeganMillis: 1, NextMillis: 1, NextTarget: 1, BatchEnd: 1}
	r.IdempotencyKey = "k"
	r.Note = "n"
	r.Parent = "p"
	r.Text = "t"
	r.KilledBy = "b"
	r.KilledMillis = 1
	r.ReconnectedTargets = 1
	r.IgnoredUnreachable = 1
	*r.mutableTarget(0) = target{
		machine:        r.targetAt(0).machine,
		host:           unique.Make(hostInfo{"b", "h", "v"}),
		nonce:          &model.Nonce{1},
		State:          model.Failed,
		Flags:          0x7f,
		Code:           1,
		Signal:         9,
		GrantedMillis:  1,
		StartedMillis:  1,
		EndedMillis:    1,
		NextSeq:        2,
		StoredBytes:    1,
		TruncatedBytes: 1,
		Text:           "t",
	}
	return h
}

// Equal states must have equal snapshots, whichever version writes them. The golden file may change only when snapshots
// store something new. To regenerate it, delete it and run with -update.
func TestSnapshotFormatIsStable(t *testing.T) {
	const file = "testdata/snapshot-rich.snap"
	got := snapshotBytes(t, newHarnessWithAllFields(t).store)

	if _, err := os.Stat(file); *updateGolden && errors.Is(err, os.ErrNotExist) {
		if err := os.WriteFile(file, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("snapshot (%d bytes) differs from the golden one (%d bytes)", len(got), len(want))
	}

	s, head, err := readSnapshot(bytes.NewReader(want), eagerPacking)
	if err != nil {
		t.Fatal(err)
	}
	var rewritten bytes.Buffer
	err = (&snapshot{state: s, outputManifest: head.Outputs, feedManifest: head.Events}).write(&rewritten)
	if err != nil || !bytes.Equal(rewritten.Bytes(), want) {
		t.Errorf("rewritten snapshot (%d bytes, error %v) differs from the golden one", rewritten.Len(), err)
	}
}

// Every field of every record type must have a nonzero value somewhere in the snapshot of a fully populated state.
func TestSnapshotWritesEveryField(t *testing.T) {
	h := newHarnessWithAllFields(t)

	// These fields are newer than testdata/snapshot-rich.snap, so they are only set here.
	h.store.state.mutableJob("b").LastSuccessMillis = 1
	h.store.state.mutableJob("b").LastDurationMillis = 1
	h.store.state.mutableRun(4).OutputNotRestored = true
	h.store.state.mutableRun(4).Partial = true
	h.store.state.mutableRun(4).LostHolders = []uint32{0}
	h.store.state.mutableJob("a").lastSkip.BlockingRun = "a_1"
	h.store.state.mutableRun(4).PlannedMillis = 1
	h.store.state.mutableRun(4).PlannedFor = 1
	h.store.state.mutableJob("a").CatchUp = &catchUpState{Run: 1, RunID: "a_1", Tick: 1, Failed: 1, Total: 1}
	h.store.state.mutableJob("a").lastSkip.PlannedStart = "a_2"
	h.store.state.awaited.Set(machineAwaitingCatchUp{Job: "a", Machine: "m", Tries: 1})
	h.store.state.planned.put(&plannedStart{
		TokenHash: &model.Digest{1}, KeyPrefix: "token t ",
		ID: "a_2", State: "s", Request: model.StartRequest{At: 2}, Group: "g", Actor: "a", Origin: "o",
		PlannedMillis: 1, EndedMillis: 1, Text: "t",
		AllowedGroups: []string{"g"},
		Notify:        []string{"ops"},
	})
	h.store.state.UnreachedGateways = []SetUnreachedGateways{{Machine: "m", URLs: []string{"wss://b"}}}
	h.store.state.Origin = "o"
	h.store.state.HistoryID = 7
	h.store.state.Voters = 2
	h.store.state.ShrunkMillis = 1
	h.store.state.Reminders = []reminder{{Channel: "ops", Millis: 1}}
	h.store.state.mutableRun(4).SaltStateLines = []saltStateLines{{Target: 1}}
	h.store.state.mutableRun(4).UnreachableAfterFailure = 1
	withStarts := h.store.state.mutableJob("a")
	withStarts.Starts = []start{{Attempts: []uint64{1}}}
	withStarts.NewerResults = []newerResult{{Machine: "m"}}
	withStarts.Problems = []problem{{Kind: problemLate}}
	withStarts.Blockers = []blocker{{Run: 1}}
	withStarts.SuccessDurationMillis = 1
	withStarts.SkippedRuns = 1
	withStarts.NewestQueuedRun = 1
	h.store.state.Commands = []rememberedCommand{{ID: 1}}
	h.store.state.revision.Files = []string{"a.yaml"}
	h.store.state.configDraft.Files = []string{"b.yaml"}
	withStarts.LastChange = &model.JobChange{
		Job: "a", Kind: "changed", Keys: []string{"command"}, Revision: 1, Millis: 1, Person: "p", Node: "n",
	}
	withStarts.Reports = reportLog{
		Pace: ReportPace{
			LastMessageMillis: 1, OpenProblems: 1, Messages: 1, PauseMillis: 1, Kinds: 1, PartialRecoveries: 1,
		},
		EndedBy:       endingRun{Num: 1, ID: "a_1", Text: "t"},
		ChangedMillis: 1, AlertGroup: "g", LastChannels: []string{"ops"}, Outdated: []string{"ops"},
		News: 2, EndedNews: 1, WasMarked: true,
	}
	withStarts.Suspended = []problem{{}}
	withStarts.Durations = durationLog{Longest: []datedDuration{{1, 1}}, Hang: datedDuration{1, 1}}
	withStarts.UnfinishedReboots = []string{"m1"}
	h.store.state.Downtimes = []*downtime{{}}
	h.store.state.LastLossMillis = 1
	h.store.state.RestoredRevision = 1
	h.store.state.Rules10Millis = 1
	h.store.state.nodes.Set("n2", NodeRecord{ID: "n2", Host: "h"})
	h.store.state.mutableRun(h.store.state.unfinished.Keys()[0]).Reboots = []*model.RebootProgress{{}}

	reader := &snapshotReader{r: bufio.NewReader(bytes.NewReader(snapshotBytes(t, h.store))), sum: sha256.New()}
	reader.readBytes(len(snapshotMagic) + 1)
	isSet := make(map[string]bool)
	recordTypes := map[recordKind]any{
		kindHead:         snapshotHeaderRecord{},
		kindJob:          jobRecord{},
		kindRun:          runRecord{},
		kindPage:         targetPageRecord{},
		kindStartKey:     idempotencyRecord{},
		kindNode:         NodeRecord{},
		kindPlannedStart: plannedStart{},
	}
	for _, v := range recordTypes {
		collectSetFields(isSet, reflect.ValueOf(v))
	}
	for {
		kind, body := reader.readRecord()
		if reader.err != nil {
			t.Fatal(reader.err)
		}
		if kind == kindEnd {
			break
		}
		if recordTypes[kind] == nil {
			continue
		}
		v := reflect.New(reflect.TypeOf(recordTypes[kind]))
		if err := snapshotDecoder.Unmarshal(body, v.Interface()); err != nil {
			t.Fatal(err)
		}
		collectSetFields(isSet, v.Elem())
	}

	for name, written := range isSet {
		if !written {
			t.Errorf("%s is never written", name)
		}
	}
}

// collectSetFields adds each encoded field of the record v to isSet, and records whether it has a nonzero value. It
// descends into embedded structs, this package's structs and target records.
func collectSetFields(isSet map[string]bool, v reflect.Value) {
	for i := range v.NumField() {
		value, field := v.Field(i), v.Type().Field(i)
		isNested := field.Anonymous ||
			(value.Kind() == reflect.Struct &&
				value.Type().PkgPath() == reflect.TypeFor[snapshotHeaderRecord]().PkgPath())
		switch {
		case field.Tag.Get("cbor") == "-", !field.IsExported() && !field.Anonymous:
			continue
		case isNested:
			collectSetFields(isSet, value)
			continue
		case value.Type() == reflect.TypeFor[[]targetRecord]():
			collectSetFields(isSet, reflect.Zero(value.Type().Elem()))
			for k := range value.Len() {
				collectSetFields(isSet, value.Index(k))
			}
		}
		name := v.Type().Name() + "." + field.Name
		isSet[name] = isSet[name] || !value.IsZero()
	}
}

func TestTimeOfLossSurvivesRestart(t *testing.T) {
	h := newHarness(t)

	mustAccept(t, h.apply(&LoseSegments{Round: 1, Segments: []LostSegment{{FirstNo: 900, LastNo: 900}}}))

	if got := h.store.View().LastSegmentLossMillis(); got != h.now {
		t.Errorf("time of the loss = %d, want %d", got, h.now)
	}
	checkEqualsReloadedState(t, h.store.state)
}
