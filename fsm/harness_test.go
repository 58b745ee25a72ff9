package fsm

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"runtime/debug"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/entry"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // the checks after each command make much garbage
	m.Run()
}

// t0 is the time at which the tests start, in Unix seconds: 2026-11-23 00:00:00 UTC.
const t0 = 1795392000

// harness applies commands to a Store the way raft would, with a clock and a term that the test controls.
type harness struct {
	t     testing.TB
	store *Store
	index uint64
	term  uint64
	now   int64 // Unix milliseconds
	log   []raft.Log
	// skipChecks turns off the consistency check after each entry, which is too slow for large states.
	skipChecks bool
	// delaysReports leaves it to the test to call reportProblems.
	delaysReports bool
	// checkedReports is the number of reports that assertReports has seen.
	checkedReports int
}

// newHarness returns a harness with an empty in-memory store and the newest rules, which every cluster activates.
func newHarness(t testing.TB) *harness { return newHarnessWithRules(t, NewestRules()) }

// noRules selects the behavior of the first release.
var noRules Command

// newHarnessWithRules returns a harness for tests of older behavior and of upgrades.
func newHarnessWithRules(t testing.TB, rules Command) *harness {
	h := &harness{t: t, term: 1, now: t0 * 1000}
	h.store = New(Options{FS: crashfs.New(1), Dir: "/d"})
	h.store.state.runs.runPackingConfig = eagerPacking
	t.Cleanup(func() {
		if err := h.store.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	if rules != noRules {
		mustAccept(t, h.apply(rules))
	}
	return h
}

func (h *harness) envelope() Envelope {
	return Envelope{Millis: h.now, Actor: "tester", Origin: "test"}
}

// apply applies a command in its own log entry, and returns the result.
func (h *harness) apply(c Command) any {
	h.t.Helper()
	activatesRules := RulesCommandForFeature(c.Code()).Code() == c.Code()
	if activatesRules && h.store.state.rulesActive(c.Code()) {
		h.t.Fatalf("%T is already active; use newHarnessWithRules to start with older rules", c)
	}
	return h.applyWith(h.envelope(), c)
}

// applyAsLeader applies a command that is stamped with the current term, as the leader's own commands are.
func (h *harness) applyAsLeader(c Command) any {
	h.t.Helper()
	env := h.envelope()
	env.Term = h.term
	return h.applyWith(env, c)
}

// applyWith applies a command with the given envelope, and returns the result. It then reports what the command has
// changed about problems, as a leader would that never pauses.
func (h *harness) applyWith(env Envelope, c Command) any {
	h.t.Helper()
	result := h.applyAndCheck(env, c)
	if !h.delaysReports {
		h.reportProblems(ReportPace{})
	}
	return result
}

// reportProblems reports each job that has unreported changes.
func (h *harness) reportProblems(pace ReportPace) {
	h.t.Helper()
	if h.store.state.unreportedJobs.Len() == 0 {
		return
	}
	command := &ReportProblems{}
	h.store.View().UnreportedJobs(h.now, func(u UnreportedChanges) bool {
		if u.HasNewProblem || u.HasEndedProblem || u.Requested || u.Pace.Unsteady() != pace.Unsteady() {
			command.Jobs = append(command.Jobs, JobReport{Job: u.Job, Pace: pace})
		}
		return true
	})
	if len(command.Jobs) > 0 {
		mustAccept(h.t, h.applyAndCheck(h.envelope(), command))
	}
}

// applyAndCheck applies a command in a log entry, checks that the state is consistent, and returns the result.
func (h *harness) applyAndCheck(env Envelope, c Command) any {
	h.t.Helper()
	b, err := Encode(env, c)
	if err != nil {
		h.t.Fatalf("encode: %v", err)
	}
	h.index++
	logEntry := raft.Log{Index: h.index, Term: h.term, Type: raft.LogCommand, Data: entry.AppendCommand(nil, b)}
	h.log = append(h.log, logEntry)
	results, ok := h.store.Apply(&logEntry).([]any)
	if !ok || len(results) != 1 {
		h.t.Fatalf("apply %T: %v", c, h.store.Err())
	}
	if !h.skipChecks {
		checkConsistent(h.t, h.store.state)
	}
	if c.Code() == CodeRestore {
		checkEqualsReloadedState(h.t, h.store.state)
	}
	return results[0]
}

// configure activates a new configuration revision with the given settings and jobs. The jobs must be sorted by name.
func (h *harness) configure(settings model.Settings, jobs ...*model.Job) {
	h.t.Helper()
	c := &ApplyConfig{
		ID: string(rune('a'+h.index%26)) + "cfg" + string(rune('0'+h.index%10)), Last: true, FilesDigest: "f",
	}
	put := &PutDefinitions{}
	for _, j := range jobs {
		b, err := j.Encode()
		if err != nil {
			h.t.Fatal(err)
		}
		put.Encoded = append(put.Encoded, b)
		c.Jobs = append(c.Jobs, model.JobDigest{Name: j.Name, Digest: model.DigestOf(b)})
	}
	var err error
	if c.Settings, err = json.Marshal(settings); err != nil {
		h.t.Fatal(err)
	}
	mustAccept(h.t, h.apply(put))
	mustAccept(h.t, h.applyAsLeader(c))
}

// testJob returns a job in group "g" that is due every second and targets all machines.
func testJob(name string) *model.Job {
	return &model.Job{Name: name, Group: "g", Command: "true", Targets: []string{"*"}, TargetType: "glob",
		Schedule:    model.Schedule{Sec: "*", Min: "*", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
		OutputLimit: 1 << 20, UseWrapper: true, StartMode: model.StartClaim}
}

// claim claims one tick of an active job, and returns the result.
func (h *harness) claim(name string, tick int64) model.ClaimResult {
	h.t.Helper()
	status, ok := h.store.View().Job(name)
	if !ok {
		h.t.Fatalf("job %s is not in the active configuration", name)
	}
	return h.applyAsLeader(&ClaimRuns{
		Claims: []model.Claim{{Job: name, Digest: status.Digest, Tick: tick, Cause: "tick"}},
	}).(ClaimRunsResult).Results[0]
}

// launchRun claims a run for tick, sets its machines and launches its first batch. It advances the clock to tick if
// necessary.
func (h *harness) launchRun(name string, tick int64, machines ...string) (*model.Run, *model.Launch) {
	h.t.Helper()
	h.now = max(h.now, tick*1000)
	res := h.claim(name, tick)
	if res.Outcome != model.ClaimRun {
		h.t.Fatalf("claim %s@%d = %+v, want a run", name, tick, res)
	}
	mustAccept(h.t, h.applyAsLeader(&SetTargets{Run: res.Run, ListID: "1", Last: true, Machines: machines}))
	launch := h.applyAsLeader(&LaunchBatch{Run: res.Run}).(BatchLaunched).Launch
	r, _ := h.store.View().Run(res.Run)
	return r, launch
}

// requestGrant requests the grant for a target, as a wrapper with the given nonce would. target is an index in
// launch.Targets.
func (h *harness) requestGrant(launch *model.Launch, target int, nonce byte) GrantResult {
	h.t.Helper()
	return h.apply(&StartTarget{Request: newGrantRequest(launch, target, nonce)}).(GrantResult)
}

func newGrantRequest(launch *model.Launch, target int, nonce byte) model.GrantRequest {
	return model.GrantRequest{Ref: targetRef(launch, target), Nonce: model.Nonce{nonce}, RequestNum: 1,
		Wrapper: model.WrapperInfo{Launch: launch.ID, Machine: launch.Machines[target], BootID: "boot", Host: "host"}}
}

func targetRef(launch *model.Launch, target int) model.TargetRef {
	return model.TargetRef{Run: launch.Run, Target: launch.Targets[target]}
}

// report sends updates for a target, as a wrapper with the given nonce would.
func (h *harness) report(ref model.TargetRef, nonce byte, updates ...model.Update) model.ReportResponse {
	h.t.Helper()
	return h.apply(&Report{
		Reports: []model.Report{{Ref: ref, Nonce: model.Nonce{nonce}, Updates: updates}},
	}).(ReportResult).Answers[0]
}

func outputUpdate(seq uint64, text string) model.Update {
	return model.Update{Kind: model.UpdateOutput, Seq: seq, Data: []byte(text)}
}

func resultUpdate(seq uint64, code int) model.Update {
	return model.Update{Kind: model.UpdateResult, Seq: seq, Code: code}
}

func (h *harness) target(ref model.TargetRef) model.Target {
	h.t.Helper()
	t, ok := h.store.View().Target(ref)
	if !ok {
		h.t.Fatalf("target %+v not found", ref)
	}
	return t
}

func (h *harness) run(num uint64) *model.Run {
	h.t.Helper()
	r, ok := h.store.View().Run(num)
	if !ok {
		h.t.Fatalf("run %d not found", num)
	}
	return r
}

func mustAccept(t testing.TB, result any) {
	t.Helper()
	if refusal, rejected := result.(*Refusal); rejected {
		t.Fatalf("command was rejected: %s", refusal.Message)
	}
}

func mustReject(t testing.TB, result any, code model.ErrorCode) {
	t.Helper()
	refusal, ok := result.(*Refusal)
	if !ok || refusal.Code != code {
		t.Fatalf("got %#v, want a refusal with code %s", result, code)
	}
}

// memorySink is an in-memory raft.SnapshotSink.
type memorySink struct{ bytes.Buffer }

func (*memorySink) ID() string    { return "test" }
func (*memorySink) Cancel() error { return nil }
func (*memorySink) Close() error  { return nil }

// snapshotBytes returns a snapshot of the store. Equal states produce equal bytes.
func snapshotBytes(t testing.TB, store *Store) []byte {
	t.Helper()
	snap, err := store.Snapshot()
	if err != nil {
		t.Fatalf("snapshot: %v", err)
	}
	var s memorySink
	if err := snap.Persist(&s); err != nil {
		t.Fatalf("persist: %v", err)
	}
	return s.Bytes()
}

func storeFromSnapshot(t testing.TB, fs outlog.FS, dir string, snap []byte) *Store {
	t.Helper()
	store := New(Options{FS: fs, Dir: dir})
	if err := store.Restore(io.NopCloser(bytes.NewReader(snap))); err != nil {
		t.Fatalf("restore: %v", err)
	}
	return store
}

func outputKeyOf(ref model.TargetRef) outlog.Key {
	return outlog.Key{Run: ref.Run, Target: ref.Target}
}

// events returns all events in the change feed.
func (h *harness) events() []model.Event {
	h.t.Helper()
	var all []model.Event
	err := h.store.Feed().Read(1, func(_ uint64, rec []byte) bool {
		var e model.Event
		if err := cbor.Unmarshal(rec, &e); err != nil {
			h.t.Fatalf("decode event: %v", err)
		}
		all = append(all, e)
		return true
	})
	if err != nil {
		h.t.Fatalf("read feed: %v", err)
	}
	return all
}

func isUnknownCommand(err error) bool { return errors.Is(err, ErrUnknownCommand) }
