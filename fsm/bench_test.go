package fsm

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/entry"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/storage/spill"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// newBenchHarness returns a harness with the given number of jobs, named job-00000, job-00001 and so on. Its store uses
// a temporary directory.
func newBenchHarness(b *testing.B, jobs int, settings model.Settings) *harness {
	b.Helper()
	h := &harness{t: b, term: 1, now: t0 * 1000}
	h.store = New(Options{FS: outlog.OS(), Dir: b.TempDir(), SpillFile: must(spill.Open(b.TempDir() + "/shelf"))})
	h.apply(NewestRules())
	b.Cleanup(func() {
		if err := h.store.Close(); err != nil {
			b.Error(err)
		}
	})
	list := make([]*model.Job, jobs)
	for i := range list {
		list[i] = testJob(fmt.Sprintf("job-%05d", i))
		list[i].AllowOverlap = true
	}
	h.configure(settings, list...)
	return h
}

func machineNames(n int) []string {
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprintf("web-%05d.example.com", i)
	}
	return list
}

// encodeEntry encodes commands as one log entry.
func (h *harness) encodeEntry(cmds ...Command) []byte {
	h.t.Helper()
	var data []byte
	for _, c := range cmds {
		b, err := Encode(h.envelope(), c)
		if err != nil {
			h.t.Fatal(err)
		}
		data = entry.AppendCommand(data, b)
	}
	return data
}

func (h *harness) applyEntry(data []byte) {
	h.index++
	if err, failed := h.store.Apply(&raft.Log{Index: h.index, Term: h.term, Data: data}).(error); failed {
		h.t.Fatal(err)
	}
}

// startAll grants and starts every target of a launch.
func (h *harness) startAll(launch *model.Launch) {
	h.t.Helper()
	for i := range launch.Targets {
		h.applyEntry(h.encodeEntry(&StartTarget{Request: newGrantRequest(launch, i, 1)},
			&Report{
				Reports: []model.Report{
					{
						Ref:     targetRef(launch, i),
						Nonce:   model.Nonce{1},
						Updates: []model.Update{{Kind: model.UpdateStarted}},
					},
				},
			}))
	}
}

// BenchmarkApplyReport measures decoding and applying one entry with n output chunks of 200 bytes. Each chunk comes
// from a different machine of a run on 10,000 machines. A view is taken between entries, as readers would.
func BenchmarkApplyReport(b *testing.B) {
	for _, n := range []int{256, 1024} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			h := newBenchHarness(b, 1, model.DefaultSettings())
			_, launch := h.launchRun("job-00000", t0+1, machineNames(10_000)...)
			h.startAll(launch)
			data := bytes.Repeat([]byte("x"), 200)
			seq := uint64(0)
			next := len(launch.Targets)
			b.ResetTimer()
			for b.Loop() {
				b.StopTimer()
				if next+n > len(launch.Targets) {
					next, seq = 0, seq+1
				}
				c := &Report{}
				for i := next; i < next+n; i++ {
					c.Reports = append(c.Reports, model.Report{Ref: targetRef(launch, i), Nonce: model.Nonce{1},
						Updates: []model.Update{{Kind: model.UpdateOutput, Seq: seq, Data: data}}})
				}
				next += n
				encoded := h.encodeEntry(c)
				b.StartTimer()
				h.applyEntry(encoded)
				h.store.View()
			}
			b.ReportMetric(float64(b.N*n)/b.Elapsed().Seconds(), "words/s")
		})
	}
}

// BenchmarkClaimTicks claims one tick of each of 10,000 jobs in one command.
func BenchmarkClaimTicks(b *testing.B) {
	const jobs = 10_000
	h := newBenchHarness(b, jobs, model.DefaultSettings())
	var claims []model.Claim
	h.store.View().Jobs("", func(status model.JobStatus) bool {
		claims = append(claims, model.Claim{Job: status.Job.Name, Digest: status.Digest, Cause: "tick"})
		return true
	})
	b.ResetTimer()
	for b.Loop() {
		b.StopTimer()
		h.now += 1000
		for i := range claims {
			claims[i].Tick = h.now / 1000
		}
		encoded := h.encodeEntry(&ClaimRuns{Claims: claims})
		h.store.View()
		b.StartTimer()
		h.applyEntry(encoded)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*jobs), "ns/claim")
}

// BenchmarkPausedJobs measures how paused jobs slow down three operations: adding another pause, listing all jobs, and
// claiming one tick of every job.
func BenchmarkPausedJobs(b *testing.B) {
	const jobs = 10_000
	for _, paused := range []int{0, jobs} {
		b.Run(fmt.Sprintf("paused=%d", paused), func(b *testing.B) {
			h := newBenchHarness(b, jobs, model.DefaultSettings())
			pause := func(i int) []byte {
				return h.encodeEntry(&SetWindow{
					Window: model.Window{Scope: model.ScopeJob, Name: fmt.Sprintf("job-%05d", i), Pause: true},
				})
			}
			for i := range paused {
				h.applyEntry(pause(i))
			}
			var pauseTime, listTime, claimTime time.Duration
			for b.Loop() {
				h.now += 1000
				pauseEntry := pause(jobs / 2)
				pauseTime += timeCall(func() { h.applyEntry(pauseEntry) })
				v, claims := h.store.View(), make([]model.Claim, 0, jobs)
				listTime += timeCall(func() {
					v.Jobs("", func(status model.JobStatus) bool {
						claims = append(claims, model.Claim{
							Job: status.Job.Name, Digest: status.Digest, Tick: h.now / 1000,
						})
						return true
					})
				})
				claimEntry := h.encodeEntry(&ClaimRuns{Claims: claims})
				claimTime += timeCall(func() { h.applyEntry(claimEntry) })
				h.applyEntry(h.encodeEntry(&LiftWindow{
					Scope: model.ScopeJob, Name: fmt.Sprintf("job-%05d", jobs/2), Pause: true,
				}))
			}
			b.ReportMetric(float64(pauseTime.Microseconds())/float64(b.N), "µs/pause")
			b.ReportMetric(float64(listTime.Microseconds())/float64(b.N)/1000, "ms/look")
			b.ReportMetric(float64(claimTime.Microseconds())/float64(b.N)/1000, "ms/claims")
		})
	}
}

// BenchmarkViewThenWrite measures the cost of copy-on-write. It takes a view, and then changes one target of a run on
// 10,000 machines.
func BenchmarkViewThenWrite(b *testing.B) {
	h := newBenchHarness(b, 1, model.DefaultSettings())
	_, launch := h.launchRun("job-00000", t0+1, machineNames(10_000)...)
	h.startAll(launch)
	encoded := h.encodeEntry(&Report{
		Reports: []model.Report{{Ref: targetRef(launch, 5000), Nonce: model.Nonce{1},
			Updates: []model.Update{{Kind: model.UpdateRemark, Text: "x"}}}},
	})
	b.ReportAllocs()
	for b.Loop() {
		h.store.View()
		h.applyEntry(encoded)
	}
}

// addFinishedRuns adds finished runs with machineCount targets each. It calls the commands' apply methods directly,
// because encoding entries for a million targets takes minutes, and callers only need the resulting state.
func addFinishedRuns(h *harness, runs, machineCount int) {
	names := machineNames(machineCount)
	s := h.store.state
	j := s.mutableJob("job-00000")
	def := s.definitionByDigest(j.Digest).job
	a := &applier{
		s: s, env: &Envelope{Millis: h.now, Actor: "schedule", Origin: "node sp-1"}, term: 1, effects: noEffects{},
	}
	for range runs {
		a.env.Millis += 1000
		tick := a.env.Millis / 1000
		j = s.mutableJob(fmt.Sprintf("job-%05d", int(tick)%s.jobs.Len()))
		j.HighWaterMark = tick
		r := a.newRun(j, def, tick)
		r.Tick = tick
		r.Cause = "tick"
		r.Actor = a.env.Actor
		r.Origin = a.env.Origin
		a.registerNewRun(j, r)
		(&SetTargets{Run: r.Num, ListID: "1", Last: true, Machines: names}).apply(a)
		launch := (&LaunchBatch{Run: r.Num}).apply(a).(BatchLaunched).Launch
		for i := range launch.Targets {
			(&StartTarget{Request: newGrantRequest(launch, i, 1)}).apply(a)
			rep := model.Report{
				Ref:     targetRef(launch, i),
				Nonce:   model.Nonce{1},
				Updates: []model.Update{{Kind: model.UpdateResult, Seq: 1}},
			}
			(&Report{Reports: []model.Report{rep}}).apply(a)
		}
		a.settleChangedJobs()
		a.changed = Change{}
		s.packSomeFinishedRuns()
	}
	h.now = a.env.Millis
}

// noEffects is an implementation of the applier's side effects that does nothing.
type noEffects struct{}

func (noEffects) markSegmentsLost(bool, []outlog.SegmentInfo) {}
func (noEffects) appendOutput(outlog.Key, outlog.Frame)       {}
func (noEffects) dropOutput(uint64)                           {}
func (noEffects) dropKey(outlog.Key)                          {}
func (noEffects) compactOutput(uint64, uint64)                {}
func (noEffects) appendEvent(uint64, []byte, int64)           {}
func (noEffects) trimFeed(int64)                              {}
func (noEffects) halt(error)                                  {}
func (noEffects) reportProgress()                             {}

// historyShapes lists the history sizes to benchmark. Each name has the form runs x targets per run.
var historyShapes = []struct {
	name       string
	jobs, runs int
	targets    int
}{
	{"10000x100", 1000, 10_000, 100},
	{"250x4000", 1, 250, 4000},
	{"100000x1", 1000, 100_000, 1},
	{"1000000x1", 10_000, 1_000_000, 1},
}

// BenchmarkMillionTargets measures the memory and the snapshot times for up to 1,000,000 targets. The budgets for the
// first shape are 300 MiB of memory, 5 ms for the call to Snapshot, and 10 s for Restore.
func BenchmarkMillionTargets(b *testing.B) {
	for _, shape := range historyShapes {
		b.Run(shape.name, func(b *testing.B) {
			h := newBenchHarness(b, shape.jobs, model.DefaultSettings())
			addFinishedRuns(h, shape.runs, shape.targets)
			debug.FreeOSMemory()
			heap, rss := heapMiB(), residentMiB()
			var snap raft.FSMSnapshot
			var pause, write, read time.Duration
			file := b.TempDir() + "/snapshot"
			for b.Loop() {
				var err error
				pause += timeCall(func() { snap, err = h.store.Snapshot() })
				if err != nil {
					b.Fatal(err)
				}
				write += timeCall(func() { persistToFile(b, snap, file) })
				read += timeCall(func() { restoreFromFile(b, file, h.store.state.targetCount) })
			}
			info, err := os.Stat(file)
			if err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(float64(pause.Microseconds())/float64(b.N), "pause-µs")
			b.ReportMetric(write.Seconds()/float64(b.N), "persist-s")
			b.ReportMetric(read.Seconds()/float64(b.N), "restore-s")
			b.ReportMetric(float64(info.Size())/(1<<20), "file-MiB")
			b.ReportMetric(heap, "heap-MiB")
			b.ReportMetric(rss, "rss-MiB")
			runtime.KeepAlive(h)
		})
	}
}

// BenchmarkRestoreMillionTargets measures how long applying a Restore command blocks the state machine, which happens
// on every node at the same entry. The state that is replaced is as large as the backup.
func BenchmarkRestoreMillionTargets(b *testing.B) {
	for _, shape := range historyShapes {
		b.Run(shape.name, func(b *testing.B) {
			h := newBenchHarness(b, shape.jobs, model.DefaultSettings())
			addFinishedRuns(h, shape.runs, shape.targets)
			parts := backupParts(b, h.store, false)
			a := &applier{s: h.store.state, env: &Envelope{Millis: h.now}, term: 1, effects: noEffects{}}
			var blocked time.Duration
			for i := 0; b.Loop(); i++ {
				id := fmt.Sprintf("r%d", i)
				for _, p := range parts {
					p.ID = id
					p.apply(a)
				}
				blocked += timeCall(func() {
					if got, ok := (&Restore{ID: id, Parts: len(parts)}).apply(a).(Restored); !ok {
						b.Fatalf("Restore = %+v, want a Restored result", got)
					}
				})
			}
			b.ReportMetric(blocked.Seconds()/float64(b.N), "held-s")
			b.ReportMetric(float64(len(parts)), "parts")
		})
	}
}

func timeCall(f func()) time.Duration {
	begin := time.Now()
	f()
	return time.Since(begin)
}

func persistToFile(b *testing.B, snap raft.FSMSnapshot, name string) {
	f, err := os.Create(name)
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()
	w := bufio.NewWriter(f)
	if err := snap.(*snapshot).persist(w); err != nil {
		b.Fatal(err)
	}
	if err := w.Flush(); err != nil {
		b.Fatal(err)
	}
}

func restoreFromFile(b *testing.B, name string, targets int) {
	f, err := os.Open(name)
	if err != nil {
		b.Fatal(err)
	}
	store := New(Options{FS: crashfs.New(1), Dir: "/d", SpillFile: must(spill.Open(name + ".shelf"))})
	if err := store.Restore(f); err != nil {
		b.Fatal(err)
	}
	if store.View().TargetCount() != targets {
		b.Fatalf("got %d targets, want all of them restored", store.View().TargetCount())
	}
}

func heapMiB() float64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc) / (1 << 20)
}

// residentMiB returns the process's resident memory in MiB, or 0 if the system does not report it.
func residentMiB() float64 {
	b, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(b), "VmRSS:")
	var kib float64
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		return 0
	}
	return kib / 1024
}

// BenchmarkRetain measures deleting history beyond a limit, in rounds of 2,000 targets. The cost per deleted target
// must not grow with the size of the history.
func BenchmarkRetain(b *testing.B) {
	for _, kept := range []int{10_000, 100_000, 400_000} {
		b.Run(fmt.Sprintf("kept=%d", kept), func(b *testing.B) {
			settings := model.DefaultSettings()
			settings.HistoryTargets, settings.HistoryRuns = kept, 1<<30
			h := newBenchHarness(b, 1000, settings)
			addFinishedRuns(h, kept, 1)
			dropped := 0
			var longest time.Duration
			b.ResetTimer()
			for b.Loop() {
				b.StopTimer()
				addFinishedRuns(h, maxDropsPerRound, 1)
				h.store.View()
				encoded := h.encodeEntry(&Retain{})
				b.StartTimer()
				longest = max(longest, timeCall(func() { h.applyEntry(encoded) }))
				dropped += maxDropsPerRound
			}
			if got := h.store.state.targetCount; got != kept {
				b.Fatalf("%d targets are kept, want %d", got, kept)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(dropped), "ns/dropped")
			b.ReportMetric(float64(longest.Microseconds())/1000, "longest-ms")
		})
	}
}

// BenchmarkRetainNothing measures a retention round that can delete nothing. Every job exceeds history_runs, but all
// runs are too young. The state also holds a day's idempotency keys, at 6 manual runs per second.
func BenchmarkRetainNothing(b *testing.B) {
	settings := model.DefaultSettings()
	settings.HistoryRuns = 1
	h := newBenchHarness(b, 1000, settings)
	addFinishedRuns(h, 100_000, 1)
	h.now -= 99_000_000 // now all runs end in the future
	for i := range 500_000 {
		h.store.state.addIdempotencyRecord(idempotencyRecord{Key: fmt.Sprint("key-", i), Millis: h.now})
	}
	encoded := h.encodeEntry(&Retain{})
	for b.Loop() {
		h.applyEntry(encoded)
	}
	if h.store.state.targetCount != 100_000 {
		b.Fatal("Retain deleted targets, want all kept")
	}
}
