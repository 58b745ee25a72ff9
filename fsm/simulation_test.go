package fsm

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/entry"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// replica is one node's state machine in the simulation.
type replica struct {
	fs    outlog.FS
	store *Store
}

func newReplica(p runPackingConfig) *replica {
	r := &replica{fs: crashfs.New(1)}
	r.store = New(replicaOptions(r.fs))
	r.store.state.runs.runPackingConfig = p
	return r
}

// replicaOptions returns options with segments so small that the simulation rolls over, deletes and compacts them.
func replicaOptions(fs outlog.FS) Options {
	return Options{
		FS: fs, Dir: "/d", Output: outlog.Options{SegmentBytes: 2 << 10}, Feed: outlog.Options{SegmentBytes: 4 << 10},
	}
}

func (r *replica) snapshot(t testingT) []byte {
	snap, err := r.store.Snapshot()
	if err != nil {
		t.Fatalf("snapshot: %v", err)
	}
	var s memorySink
	if err := snap.Persist(&s); err != nil {
		t.Fatalf("persist: %v", err)
	}
	return slices.Clone(s.Bytes())
}

// restoreReplica creates a replica from a snapshot. fs holds the node's old files for a restart, or is empty if the
// snapshot comes from another node.
func restoreReplica(t testingT, fs outlog.FS, snap []byte) *replica {
	r := &replica{fs: fs, store: New(replicaOptions(fs))}
	r.store.state.runs.runPackingConfig = lazyPacking
	if err := r.store.Restore(readCloser{bytes.NewReader(snap)}); err != nil {
		t.Fatalf("restore: %v", err)
	}
	return r
}

type readCloser struct{ *bytes.Reader }

func (readCloser) Close() error { return nil }

func (r *replica) apply(t testingT, logEntry *raft.Log) []any {
	res, ok := r.store.Apply(logEntry).([]any)
	if !ok {
		t.Fatalf("entry %d: %v", logEntry.Index, r.store.Err())
	}
	return res
}

// savedView holds a view and its encoded state at the time when the view was taken.
type savedView struct {
	view *View
	want []byte
}

// simulation applies the same random commands to four replicas, and checks that they agree.
type simulation struct {
	t                    *rapid.T
	primary              *replica // applies each command once, and packs runs immediately
	twice                *replica // applies each command twice in a row, and never packs
	restarted            *replica // is restarted from its own snapshots
	joined               *replica // starts from a snapshot of primary, without older segments
	entriesSinceSnapshot []raft.Log
	lastSnapshot         []byte // the last snapshot of restarted

	index, term    uint64
	now            int64
	transitions    *transitionChecker
	laterStarts    *laterStartModel
	reboots        map[model.TargetRef]model.Nonce // the wrappers that were granted reboot.command
	views          []savedView
	acceptedOutput map[model.TargetRef][]byte
	backupParts    []RestorePart // a backup that includes output
	outputAtBackup map[model.TargetRef][]byte
	restores       int
	launches       []*model.Launch
	configs        int
	commandCounts  map[Code]int
}

func newSimulation(t *rapid.T) *simulation {
	return &simulation{
		t:              t,
		primary:        newReplica(eagerPacking),
		twice:          newReplica(noPacking),
		restarted:      newReplica(lazyPacking),
		term:           1,
		now:            t0 * 1000,
		transitions:    newTransitionChecker(),
		laterStarts:    newLaterStartModel(),
		acceptedOutput: make(map[model.TargetRef][]byte),
		reboots:        make(map[model.TargetRef]model.Nonce),
		commandCounts:  make(map[Code]int),
	}
}

func (sim *simulation) intn(n int, label string) int {
	return rapid.IntRange(0, n-1).Draw(sim.t, label)
}
func (sim *simulation) chance(percent int, label string) bool {
	return sim.intn(100, label) < percent
}

func pick[T any](sim *simulation, label string, choices ...T) T {
	return choices[sim.intn(len(choices), label)]
}

// apply applies a command to all replicas, checks all invariants, and returns the result.
func (sim *simulation) apply(c Command) any {
	sim.t.Helper()
	env := Envelope{Millis: sim.now, Actor: pick(sim, "actor", "ann", "bob", ""), Origin: "test"}
	if sim.chance(50, "planned") {
		env.Term = sim.term - uint64(boolToInt(sim.chance(5, "stale")))
	}
	b, err := Encode(env, c)
	if err != nil {
		sim.t.Fatalf("encode: %v", err)
	}
	sim.commandCounts[c.Code()]++
	if sim.chance(20, "view") {
		v := sim.primary.store.View()
		sim.views = append(sim.views, savedView{v, stateBytes(sim.t, v.s)})
	}
	startsBefore, before := sim.countStarts(), sim.primary.store.View()
	sim.index++
	once := &raft.Log{Index: sim.index, Term: sim.term, Data: entry.AppendCommand(nil, b)}
	res := sim.primary.apply(sim.t, once)[0]
	sim.compareReplicas(c, once, b, res)
	s := sim.primary.store.state
	checkConsistent(sim.t, s)
	checkEqualsReloadedState(sim.t, s)
	if _, isRefused := res.(*Refusal); isRefused {
		checkRefusalChangedNothing(sim.t, before.s, s, c)
	}
	sim.transitions.check(sim.t, s, sim.now/1000, c.Code() == CodePullMarks)
	sim.checkMaintenance(c, env, startsBefore)
	checkCombinedKeys(sim.t, before.s, s, c, env)
	sim.checkReboots(c, res)
	sim.laterStarts.check(sim.t, s, c, env, res)
	return res
}

// isIdempotent reports whether applying c twice must leave the same state and answer as applying it once.
func isIdempotent(c Command) bool {
	switch c := c.(type) {
	case *CompactOutput: // rewrites the same frames under another generation
		return false
	case *Retain: // only numbered rounds are deduplicated, and a leader proposes no others
		return c.Round != 0
	case *SetAlerts: // the state corrects invalid UTF-8, and then takes the repeat for another alert
		isInvalid := func(a model.Alert) bool { return !utf8.ValidString(string(a.Kind) + a.Name) }
		return !slices.ContainsFunc(c.Alerts, isInvalid)
	default:
		return true
	}
}

// compareReplicas applies the command to the other replicas, and checks that their results and states match the
// primary's.
func (sim *simulation) compareReplicas(c Command, once *raft.Log, encoded []byte, want any) {
	double := &raft.Log{
		Index: sim.index, Term: sim.term, Data: entry.AppendCommand(entry.AppendCommand(nil, encoded), encoded),
	}
	if !isIdempotent(c) {
		double = once
	}
	for i, res := range sim.twice.apply(sim.t, double) {
		if !reflect.DeepEqual(res, want) {
			sim.t.Fatalf("%T %+v: application %d of 2 = %+v, want %+v as when applied once", c, c, i+1, res, want)
		}
	}
	sim.entriesSinceSnapshot = append(sim.entriesSinceSnapshot, *once)
	for _, r := range []*replica{sim.restarted, sim.joined} {
		if r == nil {
			continue
		}
		if res := r.apply(sim.t, once)[0]; !reflect.DeepEqual(res, want) {
			sim.t.Fatalf("%T %+v: a restored replica gave %+v, want %+v", c, c, res, want)
		}
	}
	primaryBytes := stateBytes(sim.t, sim.primary.store.state)
	for name, r := range map[string]*replica{
		"applied twice": sim.twice, "restarted": sim.restarted, "fed": sim.joined,
	} {
		if r == nil {
			continue
		}
		checkConsistent(sim.t, r.store.state)
		checkSameTargets(sim.t, sim.primary.store.state, r.store.state)
		if !bytes.Equal(stateBytes(sim.t, r.store.state), primaryBytes) {
			sim.t.Fatalf("after %T %+v, the state of replica %s differs from the primary's", c, c, name)
		}
	}
}

// snapshotStep randomly takes a snapshot of the restarted replica, restarts that replica from its last snapshot, or
// creates a new joined replica.
func (sim *simulation) snapshotStep() {
	switch sim.intn(3, "snapshot") {
	case 0:
		sim.lastSnapshot, sim.entriesSinceSnapshot = sim.restarted.snapshot(sim.t), nil
	case 1:
		if sim.lastSnapshot == nil {
			return
		}
		before := sim.restarted.snapshotWithoutRelease(sim.t)
		if err := sim.restarted.store.Close(); err != nil {
			sim.t.Fatalf("close: %v", err)
		}
		sim.restarted = restoreReplica(sim.t, sim.restarted.fs, sim.lastSnapshot)
		for i := range sim.entriesSinceSnapshot {
			sim.restarted.apply(sim.t, &sim.entriesSinceSnapshot[i])
		}
		if !bytes.Equal(sim.restarted.snapshotWithoutRelease(sim.t), before) {
			sim.t.Fatalf("snapshot and replay of %d entries differ from direct application",
				len(sim.entriesSinceSnapshot))
		}
	case 2:
		sim.joined = restoreReplica(sim.t, crashfs.New(1), sim.primary.snapshot(sim.t))
	}
}

// snapshotWithoutRelease returns the bytes of a snapshot, including its manifests. The store does not treat that
// snapshot as durable.
func (r *replica) snapshotWithoutRelease(t testingT) []byte {
	snap, err := r.store.Snapshot()
	if err != nil {
		t.Fatalf("snapshot: %v", err)
	}
	var s memorySink
	if err := snap.(*snapshot).persist(&s); err != nil {
		t.Fatalf("persist: %v", err)
	}
	return slices.Clone(s.Bytes())
}

// countStarts returns the highest run number so far, and the number of targets that were granted.
func (sim *simulation) countStarts() (counts struct{ runs, grants int }) {
	counts.runs = int(sim.primary.store.state.LastRun)
	for _, r := range sim.primary.store.state.runs.all() {
		for i := range r.numTargets() {
			counts.grants += boolToInt(r.targetAt(i).GrantedMillis != 0)
		}
	}
	return counts
}

// checkMaintenance checks that the command started nothing that a maintenance window covers (G5 in docs/promises.md).
func (sim *simulation) checkMaintenance(c Command, env Envelope, before struct{ runs, grants int }) {
	s := sim.primary.store.state
	after := sim.countStarts()
	anyActiveWindow := func(match func(*model.Window) bool) bool {
		return slices.ContainsFunc(s.windows.list, func(win *model.Window) bool {
			return win.CanceledMillis == 0 && (win.UntilMillis == 0 || env.Millis < win.UntilMillis) &&
				(!win.Planned || win.FromMillis <= env.Millis) && match(win)
		})
	}
	if c.Code() != CodeBeginEpoch && c.Code() != CodeRestore && after.runs > before.runs {
		for num := uint64(before.runs) + 1; num <= uint64(after.runs); num++ {
			r, ok := s.runs.Get(num)
			if ok && anyActiveWindow(func(win *model.Window) bool {
				return win.CoversJob(r.Job, r.Group) && (!win.Pause || r.Tick != 0 || r.Cause == model.CauseCatchUp)
			}) {
				sim.t.Fatalf("run %s started under maintenance", r.ID)
			}
		}
	}
	start, ok := c.(*StartTarget)
	if ok && after.grants > before.grants && anyActiveWindow(func(win *model.Window) bool {
		return win.CoversMachine(start.Request.Wrapper.Machine)
	}) {
		sim.t.Fatalf("machine %s was granted a start under maintenance", start.Request.Wrapper.Machine)
	}
}

// finish runs the checks that are only done at the end of a simulation, and closes the replicas.
func (sim *simulation) finish() {
	for i, saved := range sim.views {
		if !bytes.Equal(stateBytes(sim.t, saved.view.s), saved.want) {
			sim.t.Fatalf("saved view %d of %d was modified by later commands", i, len(sim.views))
		}
	}
	for _, r := range []*replica{sim.primary, sim.twice, sim.restarted} {
		checkOutput(sim.t, r.store, sim.acceptedOutput)
		checkSameQueryResults(sim.t, r.store.View(), sim.twice.store.View())
	}
	for _, r := range []*replica{sim.primary, sim.twice, sim.restarted, sim.joined} {
		if r != nil {
			if err := r.store.Close(); err != nil {
				sim.t.Fatalf("close: %v", err)
			}
		}
	}
}

// TestRandomSimulations runs simulations until every command type has been applied at least once. That may take more
// than one series of simulations.
func TestRandomSimulations(t *testing.T) {
	seen := make(map[Code]int)
	missing := func() (codes []Code) {
		for code := Code(1); code <= NewestCode; code++ {
			if seen[code] == 0 {
				codes = append(codes, code)
			}
		}
		return codes
	}
	for series := 0; len(missing()) > 0 && !t.Failed(); series++ {
		if series == 50 {
			t.Fatalf("no commands were generated for codes %v", missing())
		}
		runSimulations(t, seen)
	}
}

// runSimulations runs one series of simulations, and counts the applied commands in seen.
func runSimulations(t *testing.T, seen map[Code]int) {
	rapid.Check(t, func(t *rapid.T) {
		sim := newSimulation(t)
		if sim.chance(50, "newest rules") {
			sim.apply(NewestRules())
		} else if rules := pick(sim, "rules", append(AllRules(), noRules)...); rules != noRules {
			sim.apply(rules)
		}
		sim.configure()
		for range rapid.IntRange(20, 120).Draw(t, "steps") {
			sim.step()
		}
		sim.finish()
		for code, n := range sim.commandCounts {
			seen[code] += n
		}
	})
}

func (sim *simulation) configure() {
	settings := model.DefaultSettings()
	settings.HistoryAge = pick(sim, "age", 2*time.Hour, 30*24*time.Hour)
	settings.HistoryRuns = pick(sim, "runs", 1, 3, 100)
	settings.HistoryTargets = pick(sim, "targets", 5, 20, 1000)
	settings.OutputTotal = pick(sim, "output", int64(20), 1<<20)
	settings.HistoryDelay = pick(sim, "delay", 0, time.Second)
	settings.FeedTotal = pick(sim, "feed", int64(8<<10), 16<<10)
	settings.Resources = pick(sim, "resources", nil,
		map[string]model.Resource{"db": {Slots: 2}, "heavy": {Slots: 1, PerMachine: true}},
		map[string]model.Resource{"db": {Slots: 1}, "*": {Slots: 3}})
	sim.configs++
	put := &PutDefinitions{}
	conf := &ApplyConfig{ID: fmt.Sprint("c", sim.configs), FilesDigest: fmt.Sprint("f", sim.intn(3, "files"))}
	for _, name := range []string{"a", "b", "c"} {
		if sim.configs > 1 && sim.chance(15, "removed") {
			continue
		}
		j := testJob(name)
		j.AllowOverlap = name == "b"
		j.Command = pick(sim, "command", "true", "false")
		j.Schedule.Sec = pick(sim, "sec", "*", "5")
		j.OutputLimit = pick(sim, "limit", int64(10), 1<<20)
		if name == "c" {
			j.NumberOfTargets, j.Batch = 3, model.Batch{Size: 1}
			j.OverlapScope = pick(sim, "overlap", "", model.OverlapMachine)
			j.StopAfterFailures = pick(sim, "stop", model.MachineLimit{}, model.MachineLimit{Machines: 1})
		}
		if name != "c" {
			j.Retry = pick(sim, "retry", model.Retry{}, model.Retry{Times: 1},
				model.Retry{Times: 3, Delay: time.Second, IncludesLost: true})
		}
		if name != "a" && sim.chance(30, "after") {
			j.After = "a"
		}
		if name == "a" {
			j.MaxUnreachable = pick(sim, "unreachable", 0, 3000, model.FullShare)
			j.MinSuccess = pick(sim, "success", model.Share(0), 5000)
		}
		if name != "b" && sim.primary.store.View().RulesActive(CodeRules2) {
			j.Notify = pick(sim, "notify", nil, []string{"ops"})
			j.NotifyAfter = sim.intn(3, "after")
			j.FinishWithin = pick(sim, "within", 0, time.Second)
			settings.Notify = j.Notify
		}
		if len(j.Notify) > 0 && sim.primary.store.View().RulesActive(CodeRules5) {
			j.NotifyOutput = j.Notify
			settings.Channels = []model.Channel{{Name: "ops", Kind: model.ChannelWebhook}}
		}
		if sim.primary.store.View().RulesActive(CodeRules3) && sim.chance(70, "control") {
			j.Uses = pick(sim, "uses", nil, []string{"db"}, []string{"db", "heavy"}, []string{"heavy"})
			j.OverlapAction = pick(sim, "queue", "", model.QueueWait, model.QueueReplace)
			j.Splay = pick(sim, "splay", 0, 0, 2*time.Second)
			j.StartWithin = pick(sim, "start within", 0, time.Second, time.Hour)
			if name != "a" && j.After == "" {
				j.AfterAll = pick(sim, "after all", nil, []string{"a", "b"})
				j.AfterFailure = pick(sim, "after failure", "", "a")
			}
		}
		if sim.primary.store.View().RulesActive(CodeRules5) && name != "c" && j.StartWithin == 0 {
			j.CatchUp = pick(sim, "catch up", time.Hour, time.Hour, time.Minute, 0)
		}
		if name != "b" && sim.primary.store.View().RulesActive(CodeRules7) && sim.chance(30, "reboot") {
			sim.addReboot(j)
		}
		enc, err := j.Encode()
		if err != nil {
			sim.t.Fatalf("encode: %v", err)
		}
		put.Encoded = append(put.Encoded, enc)
		conf.Jobs = append(conf.Jobs, model.JobDigest{Name: name, Digest: model.DigestOf(enc)})
	}
	sim.apply(put)
	conf.Maintenance = model.FileMaintenance{
		Global: sim.chance(5, "global"), Machines: pick(sim, "machines", nil, nil, []string{"m1"}),
	}
	if len(conf.Jobs) > 1 && sim.chance(50, "parts") {
		sim.apply(&ApplyConfig{ID: conf.ID, Jobs: conf.Jobs[:1], Maintenance: conf.Maintenance})
		conf.Part = 1
		conf.Jobs = conf.Jobs[1:]
		conf.Maintenance = model.FileMaintenance{}
		if sim.chance(20, "half") {
			return
		}
	}
	conf.Last = true
	conf.Settings = must(json.Marshal(settings))
	sim.apply(conf)
}
