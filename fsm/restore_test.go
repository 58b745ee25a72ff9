package fsm

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

func encodeFrames(t testing.TB, list ...backup.Frame) []byte {
	t.Helper()
	b, err := cbor.Marshal(list)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// takeBackup returns a backup of the store, as the parts to upload for a restore.
func (h *harness) takeBackup(withOutput bool) []RestorePart {
	return backupParts(h.t, h.store, withOutput)
}

func backupParts(t testingT, store *Store, withOutput bool) (parts []RestorePart) {
	t.Helper()
	var b bytes.Buffer
	if _, err := store.WriteBackup(&b, backup.Metadata{WithOutput: withOutput}); err != nil {
		t.Fatalf("save: %v", err)
	}
	_, totals, err := backup.Read(&b, func(k backup.PartKind, body []byte) error {
		parts = append(parts, RestorePart{Part: len(parts), Kind: k, Data: slices.Clone(body)})
		return nil
	})
	if err != nil || totals.Parts != len(parts) {
		t.Fatalf("totals = %+v, err = %v; want every part counted", totals, err)
	}
	return parts
}

// restore uploads the parts under the given ID, applies Restore, and returns its result.
func (h *harness) restore(id string, parts []RestorePart) any {
	h.t.Helper()
	for _, p := range parts {
		p.ID = id
		if got := h.apply(&p); got != (RestorePartResult{Next: p.Part + 1}) {
			h.t.Fatalf("part %d: result = %+v, want the next part number", p.Part, got)
		}
	}
	return h.apply(&Restore{ID: id, Parts: len(parts)})
}

// readOutput returns a target's output, using the key that the replicated state has for it.
func (h *harness) readOutput(ref model.TargetRef) string {
	h.t.Helper()
	key, ok := h.store.View().OutputKey(ref)
	if !ok {
		h.t.Fatalf("no output key for %+v", ref)
	}
	var b strings.Builder
	err := h.store.Output().Frames(key, 0, func(f outlog.Frame) bool { b.Write(f.Data); return true })
	if err != nil && !errors.Is(err, outlog.ErrNoOutput) {
		h.t.Fatal(err)
	}
	return b.String()
}

// newHarnessWithBackup returns a harness and a backup of it, which was taken while run 1 was finished and run 2 was
// running. After the backup, the harness gets more output, another run and a node. finished and running are the first
// targets of runs 1 and 2.
func newHarnessWithBackup(
	t *testing.T, withOutput bool,
) (h *harness, parts []RestorePart, finished, running model.TargetRef) {
	h = newHarness(t)
	mustAccept(t, h.apply(&InitCluster{ClusterID: "cluster-1"}))
	h.configure(model.DefaultSettings(), testJob("a"), testJob("b"))
	_, launchA := h.launchRun("a", t0+1, "m1")
	_, launchB := h.launchRun("b", t0+1, "m1", "m2")
	finished, running = targetRef(launchA, 0), targetRef(launchB, 0)
	h.requestGrant(launchA, 0, 1)
	h.report(finished, 1, outputUpdate(1, "all of a"), resultUpdate(2, 0))
	h.requestGrant(launchB, 0, 2)
	h.report(running, 2, outputUpdate(1, "b's beginning, "))
	parts = h.takeBackup(withOutput)
	h.report(running, 2, outputUpdate(2, "middle, "))
	h.now += 3_600_000
	h.launchRun("a", t0+1800, "m3")
	mustAccept(t, h.apply(&SetNode{Node: NodeRecord{ID: "n9", Name: "new"}}))
	return h, parts, finished, running
}

func TestRestoreBeginsNewEpoch(t *testing.T) {
	h, parts, finished, running := newHarnessWithBackup(t, true)
	before := h.store.View()
	got, ok := h.restore("r1", parts).(Restored)
	if !ok || got.Epoch != 2 || got.Ended != 2 || got.LeftOut != 0 || got.Index != h.index {
		t.Fatalf("Restore = %+v, want epoch 2, 2 ended, none left out and the current index", got)
	}
	if h.store.Progress() == 0 {
		t.Error("Worked() = 0, so a large restore would look like a stalled disk")
	}

	v := h.store.View()
	if v.Epoch() != 2 || v.ClusterID() != "cluster-1" || len(v.Nodes()) != 1 || v.Index() != h.index ||
		v.NextEventSeq() <= before.NextEventSeq() {
		t.Errorf("epoch %d, cluster %q, %d nodes, index %d; want epoch 2 of the same cluster",
			v.Epoch(), v.ClusterID(), len(v.Nodes()), v.Index())
	}
	if _, ok := v.Run(3); ok || v.UnfinishedCount() != 0 {
		t.Error("a run from after the backup or an unfinished run remains")
	}
	for i := range uint32(2) {
		tgt := h.target(model.TargetRef{Run: running.Run, Target: i})
		if tgt.State != model.Lost || tgt.Code != 253 || !tgt.Assumed || tgt.Text != "restored" {
			t.Errorf("target %d = %+v, want it assumed lost with code 253 and text \"restored\"", i, tgt)
		}
	}
	if tgt := h.target(finished); tgt.State != model.OK || tgt.Assumed {
		t.Errorf("finished target = %+v, want it confirmed ok", tgt)
	}
	if a, b := h.readOutput(finished), h.readOutput(running); a != "all of a" || b != "b's beginning, " {
		t.Errorf("outputs = %q, %q; want them as in the backup", a, b)
	}
	if ws := v.Windows(); len(ws) != 1 || ws[0].Scope != model.ScopeAll || !ws[0].ActiveAt(h.now) {
		t.Errorf("windows = %+v, want one active global maintenance", ws)
	}

	status, _ := v.Job("a")
	if status.DecidedThrough != h.now/1000 || h.claim("a", t0+1801).Outcome != model.ClaimAlreadyDecided {
		t.Errorf("mark = %d, want the restore time, with earlier ticks already decided", status.DecidedThrough)
	}

	if res := h.claim("a", h.now/1000+1); res.Outcome == model.ClaimRun {
		t.Error("a run was claimed during the maintenance after a restore")
	}
}

func TestRestoreDoesNotCountFailureTwice(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		h.configure(model.DefaultSettings(), testJob("j"))
		_, launch := h.launchRun("j", t0+1, "m1")
		parts := h.takeBackup(false)
		h.endTargets(launch, 1)
		h.restore("r1", parts)

		want := 2 // as released
		if isRules5 {
			want = 1
		}
		if got := h.jobStatus("j").FailureStreak; got != want {
			t.Errorf("%d failures in a row, want %d", got, want)
		}
	})
}

// After a restore, the grant holder continues from the sequence number that the restored state expects.
func TestGrantHolderResumesAfterRestore(t *testing.T) {
	for _, withOutput := range []bool{true, false} {
		h, parts, _, running := newHarnessWithBackup(t, withOutput)
		h.restore("r1", parts)
		if resp := h.report(running, 2, outputUpdate(3, "end")); resp.NextSeq != 2 || resp.Refused != "" {
			t.Fatalf("response = %+v, want Next = 2 and no refusal", resp)
		}

		skip := model.Update{Kind: model.UpdateSkip, Seq: 2, SeqSpan: 1, SkippedBytes: 8}
		if resp := h.report(running, 2, skip, outputUpdate(3, "end"), resultUpdate(4, 7)); resp.NextSeq != 5 ||
			!resp.Done {
			t.Fatalf("response = %+v, want Next = 5 and Done", resp)
		}

		tgt := h.target(running)
		if tgt.State != model.Failed || tgt.Code != 7 || !tgt.AssumptionReplaced || tgt.Assumed {
			t.Errorf("target = %+v, want the assumed result replaced by a failure with code 7", tgt)
		}

		want, truncated := "b's beginning, end", uint64(8)
		if !withOutput {
			want, truncated = "end", 8+15
		}
		if got := h.readOutput(running); got != want || tgt.LeftOutBytes != truncated ||
			tgt.StoredBytes != uint64(len(want)) {
			t.Errorf("with output %t: unexpected output %q or counts (%d left out, %d stored)",
				withOutput, got, tgt.LeftOutBytes, tgt.StoredBytes)
		}
	}
}

// When a backup without output is restored, a run that has not changed since keeps its output. Output that is no longer
// available is counted as truncated.
func TestRestoreWithoutOutputKeepsExistingOutput(t *testing.T) {
	h, parts, finished, running := newHarnessWithBackup(t, false)
	got := h.restore("r1", parts).(Restored)
	if got.LeftOut != 15 || h.readOutput(finished) != "all of a" || h.readOutput(running) != "" {
		t.Errorf("Restore = %+v, outputs %q, %q; want 15 left out and only the finished output",
			got, h.readOutput(finished), h.readOutput(running))
	}
	if tgt := h.target(running); tgt.StoredBytes != 0 || tgt.LeftOutBytes != 15 {
		t.Errorf("running target = %+v, want 0 bytes stored and 15 left out", tgt)
	}
}

// A restore doesn't change the network, so the current reports of machines win over those in the backup.
func TestRestoreKeepsUnreachedGateways(t *testing.T) {
	h := newHarness(t)
	h.apply(&SetUnreachedGateways{Machine: "repaired", URLs: []string{"wss://a"}})
	parts := h.takeBackup(false)
	h.apply(&SetUnreachedGateways{Machine: "repaired"})
	h.apply(&SetUnreachedGateways{Machine: "blocked", URLs: []string{"wss://b"}})

	if got, ok := h.restore("r1", parts).(Restored); !ok {
		t.Fatalf("Restore = %+v, want success", got)
	}

	if got := h.store.View().UnreachedGateways(); len(got) != 1 || !slices.Equal(got["blocked"], []string{"wss://b"}) {
		t.Errorf("UnreachedGateways = %v, want only wss://b for the machine blocked", got)
	}
}

func TestRestoreMarksRunsWhoseOutputIsMissing(t *testing.T) {
	h, parts, finished, running := newHarnessWithBackup(t, false)

	h.restore("r1", parts)

	for _, v := range []*View{h.store.View(), h.reloadedView(t)} {
		var got []uint64
		v.FindRuns(model.RunFilter{OutputDropped: true}, func(r *model.Run, _ *model.Target) bool {
			got = append(got, r.Num)
			return true
		})
		kept, _ := v.Run(finished.Run)
		lacking, _ := v.Run(running.Run)
		if !slices.Equal(got, []uint64{running.Run}) || kept.OutputNotRestored || !lacking.OutputNotRestored {
			t.Errorf("runs %v lack output, want %v\n%+v\n%+v", got, running.Run, kept, lacking)
		}
	}
}

// Restoring the same backup a second time starts another epoch, and reuses no run number.
func TestRestoreTwice(t *testing.T) {
	h, parts, finished, running := newHarnessWithBackup(t, true)
	first := h.restore("r1", parts).(Restored)
	if again := h.apply(&Restore{ID: "r1", Parts: len(parts)}); again != first {
		t.Errorf("repeated Restore = %+v, want the first result", again)
	}
	h.apply(&LiftWindow{Scope: model.ScopeAll})
	r, _ := h.launchRun("a", h.now/1000+5, "m1")
	second, ok := h.restore("r2", parts).(Restored)
	if !ok || second.Epoch != first.Epoch+1 {
		t.Fatalf("second restore = %+v, want the next epoch", second)
	}
	h.apply(&LiftWindow{Scope: model.ScopeAll})
	if r2, _ := h.launchRun("a", h.now/1000+10, "m1"); r2.Num <= r.Num {
		t.Errorf("new run number = %d, want it greater than %d", r2.Num, r.Num)
	}
	if h.readOutput(finished) != "all of a" || h.readOutput(running) != "b's beginning, " {
		t.Error("the output differs from the backup")
	}
}

func TestRestoreRejectsInvalidAndForeignBackups(t *testing.T) {
	h, parts, _, _ := newHarnessWithBackup(t, true)
	comparableState := func() []byte {
		c := h.store.state.immutableCopy()
		c.Index = 0
		c.HighestCode = 0
		c.LastOutputKey = 0
		c.restoreDraft = nil
		return stateBytes(t, c)
	}

	before := comparableState()
	assertUnchanged := func(name string) {
		t.Helper()
		if !bytes.Equal(comparableState(), before) {
			t.Errorf("%s: the state changed", name)
		}
	}

	mustReject(t, h.apply(&Restore{ID: "x", Parts: 1}), model.CodeConflict)
	mustReject(t, h.apply(&RestorePart{ID: "x", Part: 1, Kind: backup.KindSnapshot}), model.CodeConflict)
	mustReject(t, h.apply(&RestorePart{ID: "x", Kind: backup.KindEnd}), model.CodeInvalid)
	mustReject(t, h.apply(&RestorePart{ID: "x", Kind: backup.KindOutput, Data: []byte("nonsense")}),
		model.CodeInvalid)
	mustReject(t, h.apply(&RestorePart{ID: "x", Kind: backup.KindOutput, Data: encodeFrames(t, backup.Frame{Run: 1})}),
		model.CodeInvalid)
	mustReject(t, h.restore("short", parts[:len(parts)-1]), model.CodeInvalid)
	assertUnchanged("a record that is not whole")

	foreign := newHarness(t)
	mustAccept(t, foreign.apply(&InitCluster{ClusterID: "another"}))
	foreignParts := foreign.takeBackup(true)
	mustReject(t, h.restore("foreign", foreignParts), model.CodeConflict)
	assertUnchanged("a foreign record")

	for _, p := range foreignParts {
		p.ID = "foreign"
		mustAccept(t, h.apply(&p))
	}
	got, ok := h.apply(&Restore{ID: "foreign", Parts: len(foreignParts), AllowOtherCluster: true}).(Restored)
	if !ok || h.store.View().ClusterID() != "cluster-1" {
		t.Errorf("Restore = %+v, cluster ID = %s; want success and cluster-1", got, h.store.View().ClusterID())
	}
}

// A new restore deletes the parts that an abandoned restore has uploaded.
func TestRestoreDiscardsAbandonedRestore(t *testing.T) {
	h, parts, _, _ := newHarnessWithBackup(t, true)
	first := parts[0]
	first.ID = "given up"
	mustAccept(t, h.apply(&first))
	if n := h.store.Output().Usage().Keys; n != 4 {
		t.Fatalf("got %d output keys, want 4", n)
	}
	h.restore("r1", parts)
	if n := h.store.Output().Usage().Keys; n != 2 {
		t.Errorf("%d output keys remain, want 2", n)
	}
	mustReject(t, h.apply(&Restore{ID: "given up", Parts: 1}), model.CodeConflict)
}

// Retention deletes the parts of an abandoned restore after an hour, even if no other restore follows.
func TestAbandonedRestoreExpiresAfterOneHour(t *testing.T) {
	h, parts, _, _ := newHarnessWithBackup(t, true)
	for _, p := range parts[:len(parts)-1] {
		p.ID = "broken off"
		mustAccept(t, h.apply(&p))
		h.now += restoreDraftTTLMillis
		h.apply(&Retain{})
	}
	if n := h.store.Output().Usage().Keys; n != 4 {
		t.Fatalf("got %d output keys during the restore, want 4", n)
	}
	h.now++
	h.apply(&Retain{})
	if n := h.store.Output().Usage().Keys; n != 2 || h.store.state.restoreDraft != nil {
		t.Errorf("%d output keys remain, draft = %+v; want 2 and no draft", n, h.store.state.restoreDraft)
	}
	last := parts[len(parts)-1]
	last.ID = "broken off"
	mustReject(t, h.apply(&last), model.CodeConflict)
}

// A restore that was requested before another restore completed can't be resumed or restarted afterward.
func TestRestoreFromEarlierEpochIsRejected(t *testing.T) {
	h, parts, finished, _ := newHarnessWithBackup(t, true)
	late := append([]RestorePart{}, parts...)
	for i := range late {
		late[i].ID, late[i].Epoch = "late", 1
	}
	mustAccept(t, h.apply(&late[0])) // then its client disconnects
	if got, ok := h.restore("r1", parts).(Restored); !ok || got.Epoch != 2 {
		t.Fatalf("Restore = %+v, want epoch 2", got)
	}

	comparableState := func() []byte {
		c := h.store.state.immutableCopy()
		c.Index = 0
		return stateBytes(t, c)
	}

	before := comparableState()
	for i := range late {
		mustReject(t, h.apply(&late[i]), model.CodeConflict)
	}
	mustReject(t, h.apply(&Restore{ID: "late", Parts: len(late)}), model.CodeConflict)
	if n := h.store.Output().Usage().Keys; n != 2 || h.readOutput(finished) != "all of a" ||
		h.store.View().Epoch() != 2 {
		t.Errorf("got %d output keys, epoch %d; want 2, 2 and the output intact", n, h.store.View().Epoch())
	}
	if !bytes.Equal(comparableState(), before) {
		t.Error("the rejected restore changed the state")
	}

	for i := range late {
		late[i].ID, late[i].Epoch = "anew", 2
		mustAccept(t, h.apply(&late[i]))
	}
	if got, ok := h.apply(&Restore{ID: "anew", Parts: len(late)}).(Restored); !ok || got.Epoch != 3 {
		t.Errorf("restarted restore = %+v, want epoch 3", got)
	}
}

// Parts that were uploaded before a snapshot are still there after that snapshot is loaded.
func TestRestorePartsSurviveSnapshot(t *testing.T) {
	h, parts, finished, _ := newHarnessWithBackup(t, true)
	lastIndex := len(parts) - 1
	for _, p := range parts[:lastIndex] {
		p.ID = "r1"
		mustAccept(t, h.apply(&p))
	}
	fs := crashfs.New(1)
	replica := &harness{
		t: t, index: h.index, term: 1, now: h.now, store: storeFromSnapshot(t, fs, "/d", snapshotBytes(t, h.store)),
	}
	defer func() { _ = replica.store.Close() }()
	for _, node := range []*harness{h, replica} {
		last := parts[lastIndex]
		last.ID = "r1"
		mustAccept(t, node.apply(&last))
		if _, ok := node.apply(&Restore{ID: "r1", Parts: len(parts)}).(Restored); !ok {
			t.Fatal("the restore was rejected")
		}
	}
	if !bytes.Equal(stateBytes(t, h.store.state), stateBytes(t, replica.store.state)) {
		t.Error("the replica restored from a snapshot has a different state")
	}
	if h.readOutput(finished) != "all of a" {
		t.Error("the restored output is missing or wrong")
	}
}
