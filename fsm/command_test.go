package fsm

import (
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

var updateGolden = flag.Bool("update", false, "write golden files anew (codes.golden only grows)")

// goldenEnvelope is the envelope for goldenCommands. Both have their fields set, so that the encodings show the field
// numbers.
var goldenEnvelope = Envelope{Millis: 1795392000123, Term: 7, Actor: "ann", Origin: "unix socket", RequestID: "r-1"}

func goldenCommands() []Command {
	digest := model.DigestOf([]byte("definition"))
	ref := model.TargetRef{Run: 9, Target: 3}
	wrapper := model.WrapperInfo{
		Launch: 1795392000123456, Machine: "web-1", BootID: "b", Host: "h", Version: "1.0", Remark: "r",
	}
	return []Command{
		&InitCluster{ClusterID: "c-1"},
		&PutDefinitions{Encoded: [][]byte{[]byte("definition")}},
		&ApplyConfig{
			ID:          "p",
			Part:        1,
			Last:        true,
			Jobs:        []model.JobDigest{{Name: "j", Digest: digest}},
			FilesDigest: "f",
			Settings:    []byte("{}"),
			Maintenance: model.FileMaintenance{Global: true, Machines: []string{"m"}},
		},
		&ClaimRuns{
			Claims: []model.Claim{
				{Job: "j", Digest: digest, Tick: 1795392000, Skip: model.SkipMissed, LastTick: 1795392009,
					Count: 10, Cause: "tick"},
			},
		},
		&StartRun{
			Request: model.StartRequest{
				Job: "j", IdempotencyKey: "k", Note: "n", Machines: []string{"m"}, Parent: "j_1",
			},
		},
		&SetTargets{Run: 9, ListID: "a", Part: 1, Last: true, Machines: []string{"m", "n"}, DownIndexes: []int{1}},
		&LaunchBatch{Run: 9, Batch: 1},
		&StartTarget{Request: model.GrantRequest{Wrapper: wrapper, Ref: ref, Nonce: model.Nonce{1}, RequestNum: 2}},
		&RefuseLock{Refusal: model.LockRefusal{Wrapper: wrapper, Ref: ref, Text: "held"}},
		&Report{Reports: []model.Report{{Ref: ref, Nonce: model.Nonce{1}, Updates: []model.Update{
			{Kind: model.UpdateOutput, Seq: 1, AtMillis: 2, Data: []byte("x")},
			{Kind: model.UpdateSkip, Seq: 2, SkippedBytes: 3, SeqSpan: 4},
			{Kind: model.UpdateResult, Seq: 6, Code: 143, Signal: 15, Cause: model.EndKill, Text: "t"}}}}},
		&EndTargets{
			Run:  9,
			Ends: []model.TargetEnd{{Target: 3, From: model.Launched, State: model.NotStarted, Text: "t"}},
		},
		&EndRun{Run: 9, State: model.RunNoTargets, Text: "t"},
		&Kill{Run: 9, Machines: []string{"m"}},
		&SetWindow{
			Window: model.Window{
				Scope:          model.ScopeJob,
				Name:           "j",
				Pause:          true,
				FromFiles:      true,
				FromMillis:     1,
				UntilMillis:    2,
				CanceledMillis: 3,
				Actor:          "a",
				Reason:         "r",
			},
		},
		&LiftWindow{Scope: model.ScopeJob, Name: "j", Pause: true},
		&Retain{Round: 4, ClockUntrusted: true},
		&CompactOutput{From: 1, To: 2},
		&SetNode{Node: NodeRecord{
			ID: "i", Name: "n", Version: "v", MaxCommandCode: 20, Gateway: "wss://h", FilesDigest: "f",
		}},
		&PullMarks{RewindToUnix: 1795392000},
		&BeginEpoch{Epoch: 2, Reason: "r"},
		&PutToken{
			Token: model.Token{
				Name:          "ci",
				Role:          model.RoleOperator,
				Hash:          digest,
				Actor:         "a",
				Origin:        "o",
				CreatedMillis: 1,
				ExpiresMillis: 2,
				RevokedMillis: 3,
				RevokedBy:     "b",
			},
		},
		&RevokeToken{Hash: digest},
		&SetLaunchKey{KeyID: "k"},
		&RestorePart{ID: "r", Part: 1, Kind: 2, Data: []byte("part"), Epoch: 5},
		&Restore{ID: "r", Parts: 2, AllowOtherCluster: true},
		&ForgetNode{ID: "i"},
		&LoseSegments{Round: 2, InFeed: true, Segments: []LostSegment{{FirstNo: 3, LastNo: 4, Gen: 1}}},
		&ExecuteBatch{Run: 9, Batch: 1},
		&Rules1{},
		&SetWindows{
			Windows: []model.Window{
				{
					Scope:       model.ScopeMachine,
					Name:        "web-*",
					IsPattern:   true,
					Planned:     true,
					FromMillis:  1,
					UntilMillis: 2,
					Reason:      "r",
				},
			},
		},
		&MaintainFiles{
			On:  model.FileMaintenance{Global: true, Machines: []string{"m"}, Groups: []string{"g"}},
			Off: model.FileMaintenance{Jobs: []string{"j"}},
		},
		&MoveReader{
			Reader: model.FeedReader{
				Name: "n", Next: 5, AdvancedMillis: 1, Refused: 2, Refusal: "r", Dropped: 3, StallReason: "p",
				StalledMillis: 4,
			},
		},
		&MarkKnown{Job: "j", Remark: "r", Unmark: true},
		&Rules2{},
		&RetryRuns{Runs: []uint64{9, 10}},
		&MarkLate{Runs: []uint64{9, 10}},
		&SetAlerts{Alerts: []model.Alert{{Kind: model.AlertMaintenance, Name: "group db", Text: "t"}}},
		&Rules3{},
		&RunCommand{Definition: []byte("{}"), Request: model.StartRequest{Job: "exec", IdempotencyKey: "k", Note: "n"}},
		&Rules4{},
		&PackOutput{Parts: []OutputPackPart{{
			Run: 9, Key: 1, UnpackedBytes: 70, Part: 2, Last: true, Data: []byte("p"),
		}}},
		&Rules5{},
		&StartPlanned{IDs: []string{"j_1", "j_2"}},
		&CancelPlannedStart{ID: "j_1"},
		&CatchUp{Job: "j", Machines: []string{"m", "n"}},
		&Rules6{},
		&ReportProblems{
			Jobs: []JobReport{{
				Job: "j", Pace: ReportPace{LastMessageMillis: 1, OpenProblems: 2, Messages: 3, PauseMillis: 4},
			}},
			RemindChannels: []string{"ops"},
		},
		&Checkpoint{},
		&SetUnreachedGateways{Machine: "m1", URLs: []string{"wss://b:8889", "wss://c:8889"}},
		&Rules7{FailedStates: []failedSaltStates{{Ref: model.TargetRef{Run: 9, Target: 3}, Hashes: []uint32{7}}}},
		&Rules8{},
		&Rules9{},
		&SetVoters{Count: 3},
		&Rules10{},
	}
}

// TestCommandEncodingIsStable compares the code, name and encoding of each command with the golden file. Raft logs
// contain these encodings, so lines may be added to the file, but never changed.
func TestCommandEncodingIsStable(t *testing.T) {
	const file = "testdata/codes.golden"
	var lines []string
	for i, c := range goldenCommands() {
		if int(c.Code()) != i+1 {
			t.Fatalf("%T has code %d, want %d", c, c.Code(), i+1)
		}

		b, err := Encode(goldenEnvelope, c)
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, fmt.Sprintf("%d %s %s", c.Code(), reflect.TypeOf(c).Elem().Name(), hex.EncodeToString(b)))
	}
	if len(lines) != int(NewestCode) {
		t.Fatalf("got %d golden commands, want NewestCode = %d", len(lines), NewestCode)
	}

	golden, err := os.ReadFile(file)
	if err != nil && !*updateGolden {
		t.Fatal(err)
	}
	old := strings.Fields(strings.ReplaceAll(strings.TrimSpace(string(golden)), " ", "\x00"))
	for i, line := range old {
		line = strings.ReplaceAll(line, "\x00", " ")
		if i >= len(lines) || lines[i] != line {
			t.Errorf("line %d differs from the golden file, which has\n%s", i+1, line)
		}
	}
	switch {
	case t.Failed():
		t.Fatal("the encoding of a released command changed")
	case *updateGolden:
		if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	case len(old) != len(lines):
		t.Errorf("%d lines, want %d: run with -update", len(old), len(lines))
	}
}

func TestCommandRoundTrip(t *testing.T) {
	for _, c := range goldenCommands() {
		if v := reflect.ValueOf(c).Elem(); firstUnsetField(v) != "" {
			t.Errorf("%T: field %s of the golden value is not set", c, firstUnsetField(v))
		}

		b, err := Encode(goldenEnvelope, c)
		if err != nil {
			t.Fatal(err)
		}
		env, got, err := Decode(b)
		if err != nil || !reflect.DeepEqual(env, goldenEnvelope) || !reflect.DeepEqual(got, c) {
			t.Errorf("%T: Decode = %+v, %+v, %v; want the original envelope and command", c, env, got, err)
		}
		for n := range b {
			if _, _, err := Decode(b[:n]); err == nil {
				t.Errorf("%T: Decode accepted the first %d of %d bytes", c, n, len(b))
			}
		}
		if _, _, err := Decode(append(b, 0)); err == nil {
			t.Errorf("%T: Decode accepted a trailing byte", c)
		}
	}
}

// A former leader must decide nothing. Whoever adds a command has to say here or in checkLeaderTerm whether it is such
// a decision.
func TestLeadersDecisionsNeedTheirOwnTerm(t *testing.T) {
	validInAnyTerm := strings.Fields(`BeginEpoch CancelPlannedStart Checkpoint CompactOutput InitCluster Kill LiftWindow
		MarkKnown PutDefinitions PutToken RefuseLock Report Restore RestorePart Retain RevokeToken Rules1 Rules2 Rules3
		Rules4 Rules5 Rules6 Rules7 Rules8 Rules9 Rules10 RunCommand SetNode SetUnreachedGateways SetWindow
		SetWindows StartRun StartTarget`)
	a := &applier{env: &Envelope{Term: 1}, term: 2}

	for _, c := range goldenCommands() {
		name := reflect.TypeOf(c).Elem().Name()
		if refused := a.checkLeaderTerm(c) != nil; refused == slices.Contains(validInAnyTerm, name) {
			t.Errorf("list %s either in checkLeaderTerm or in validInAnyTerm", name)
		}
	}
}

// fieldsAddedLater lists the released fields that are newer than their command's line in the golden file. The recorded
// logs pin their encoding.
var fieldsAddedLater = strings.Fields(`ApplyConfig.Pushed ApplyConfig.BaseRevision ApplyConfig.By ApplyConfig.Files
	ApplyConfig.SettingChanges SetTargets.Launch SetTargets.DepartedMachines
	Retain.MaxOutputBytes Retain.MaxFeedBytes Retain.Disk
	RevokeToken.KeepStarts MarkKnown.ForMillis MarkLate.Failing MarkLate.Hanging ReportProblems.Resume`)

// firstUnsetField returns the name of the first top-level field of v that is zero, or "" if there is none. It ignores
// fieldsAddedLater, and the unreleased fields, which have a `since` tag.
func firstUnsetField(v reflect.Value) string {
	for field, value := range v.Fields() {
		isNewer := field.Tag.Get("since") != "" || slices.Contains(fieldsAddedLater, v.Type().Name()+"."+field.Name)
		if value.IsZero() && !isNewer {
			return field.Name
		}
	}
	return ""
}

func TestDecodeRejectsUnknownCommands(t *testing.T) {
	b, err := Encode(goldenEnvelope, &Retain{})
	if err != nil {
		t.Fatal(err)
	}
	for _, head := range [][2]byte{
		{0, 1}, {byte(NewestCode) + 1, 1}, {255, 1}, {byte(CodeRetain), 2}, {byte(CodeRetain), 0},
	} {
		c := append([]byte{head[0], head[1]}, b[2:]...)
		if _, _, err := Decode(c); !isUnknownCommand(err) {
			t.Errorf("code %d version %d: err = %v, want an unknown command error", head[0], head[1], err)
		}
	}
	if _, err := DecodeBody(NewestCode+1, []byte{0xa0}); !isUnknownCommand(err) {
		t.Errorf("DecodeBody(unknown code) = %v, want an unknown command error", err)
	}
	if _, err := DecodeBody(CodeKill, []byte{0xff}); err == nil || isUnknownCommand(err) {
		t.Errorf("DecodeBody(malformed body) = %v, want an error other than unknown command", err)
	}
}

// Every node must be able to decode whatever was encoded, including invalid UTF-8. Otherwise the cluster would halt.
func TestCommandWithInvalidUTF8IsAccepted(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	h.now += 1000
	res := h.claim("j", t0+1)
	h.applyAsLeader(&EndRun{Run: res.Run, State: model.RunLaunchFailed, Text: "stderr: \xff\xfe"})
	if got := h.run(res.Run); got.State != model.RunLaunchFailed || got.Text != "stderr: \xff\xfe" {
		t.Fatalf("run = %+v, want launch-failed with the text unchanged", got)
	}
	snap := snapshotBytes(t, h.store)
	if _, _, err := readSnapshot(strings.NewReader(string(snap)), eagerPacking); err != nil {
		t.Fatal(err)
	}
	for _, e := range h.events() {
		if strings.ToValidUTF8(e.Text, "") != e.Text {
			t.Fatalf("event %+v is not valid UTF-8", e)
		}
	}
}
