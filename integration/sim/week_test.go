package sim

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// weekStart is four days before the clocks go back in Berlin, and forward in Adelaide.
var weekStart = time.Date(2000, 10, 25, 0, 0, 0, 0, time.UTC)

// weekJob is a job of the long simulation, with the test's own model of its schedule.
type weekJob struct {
	testJob
	isDue func(minute time.Time) bool
}

func weekJobs() []weekJob {
	every := func(minutes int64) func(time.Time) bool {
		return func(t time.Time) bool { return t.Unix()/60%minutes == 0 }
	}
	at := func(times ...string) func(time.Time) bool {
		return func(t time.Time) bool { return slices.Contains(times, t.UTC().Format("02 15:04")) }
	}
	job := func(name, schedule, targets string, script commandScript, yaml ...string) testJob {
		script.onSIGTERM = "exit"
		return testJob{name: name, schedule: schedule, roleTargets: targets, script: script, extraYAML: yaml}
	}
	short := commandScript{duration: time.Second, outputBytes: 2000}
	direct := job("direct", "0 * * * *", "m*", short)
	direct.lacksWrapper = true
	return []weekJob{
		{job("often", "* * * * *", "m*", short), every(1)},
		{job("by-grain", "*/5 * * * *", "G@role:db", commandScript{duration: 20 * time.Second}), every(5)},
		{job("failing", "*/20 * * * *", "I@role:db", commandScript{exitCode: 1, outputBytes: 100}), every(20)},
		{direct, every(60)},
		{job("berlin", "30 2 * * *", "m*", short, "timezone: Europe/Berlin"),
			at("25 00:30", "26 00:30", "27 00:30", "28 00:30", "29 00:30", "30 01:30", "31 01:30")},
		{job("adelaide", "30 2 * * *", "m*", short, "timezone: Australia/Adelaide"),
			at("25 17:00", "26 17:00", "27 17:00", "28 16:30", "29 16:00", "30 16:00", "31 16:00")},
	}
}

func newWeekPlan(seed uint64) *plan {
	p := newScenarioPlan(3, nil)
	p.seed = seed
	p.usesRealDisk = true   // the simulated disk would count as the nodes' memory
	p.feedBytes = 512 << 10 // the feed's index grows until the feed is full, which takes weeks at 32 MiB
	p.salt.maxDelay = 100 * time.Millisecond
	p.timings = cluster.Timings{
		Heartbeat: time.Second, RPC: 2 * time.Second, SnapshotLogs: 500, SnapshotEvery: time.Minute, TrailingLogs: 200,
	}
	p.settings = []string{
		"history_age: 6h", "history_runs: 100", "history_delay: 1m", "output_limit: 4096", "output_total: 1MiB",
	}
	for _, j := range weekJobs() {
		p.jobs = append(p.jobs, j.testJob)
	}
	return p
}

// limitFeed adds the plan's limit on the change feed to a command that deletes old history, as a small disk would.
func (w *world) limitFeed(encoded []byte) []byte {
	if w.plan.feedBytes == 0 {
		return encoded
	}
	envelope, cmd, _ := fsm.Decode(encoded)
	retain, ok := cmd.(*fsm.Retain)
	if !ok {
		return encoded
	}
	retain.MaxFeedBytes = w.plan.feedBytes
	encoded, err := fsm.Encode(envelope, retain)
	if err != nil {
		w.t.Error(err)
	}
	return encoded
}

// usage is what the simulation holds at the end of an hour. The world has forgotten its own records by then.
type usage struct{ goroutines, heapKiB, diskKiB int }

// TestWeek runs three nodes for SIM_HOURS, with one fault in every hour. The node c never restarts, so its memory shows
// any leak. Growth is checked only from a day on, which "make sim-week" does.
func TestWeek(t *testing.T) {
	hours, ok := numberFromEnv(t, "SIM_HOURS")
	if !ok {
		hours = 1
	}
	if hours < 1 || hours > 7*24 {
		t.Fatal("SIM_HOURS must be 1 to 168, because the test knows the jobs' times for one week")
	}
	seed, _ := selectedSeeds(t, 1)
	dir := memoryTempDir(t)
	keyring, keyFile := newClusterKey(t)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(weekStart.Add(-30 * time.Second)))
		w := newWorld(t, newWeekPlan(seed), keyring, keyFile, dir)
		w.startNodes()
		rng := rand.New(rand.NewPCG(seed, 9))
		starts := map[weekStartKey]int{}
		var samples []usage

		for hour := weekStart; len(samples) < int(hours) && !w.history.failed(); hour = hour.Add(time.Hour) {
			faultAt := hour.Add(time.Duration(rng.IntN(11))*5*time.Minute + randDurationBetween(rng, 0, 2*time.Second))
			w.sleep(time.Until(faultAt))
			w.injectWeekFault(rng)
			w.sleep(time.Until(hour.Add(time.Hour - 15*time.Second)))

			w.checkHour(hour, faultAt, starts)
			if !w.history.failed() {
				w.forgetRecords()
				samples = append(samples, measureUsage(dir))
			}
		}

		w.checkGrowth(samples)
		if _, isKept := w.nodes[2].proc.Load().state.View().Run(1); isKept && len(samples) > 6 {
			w.history.failf("growth", "the history hasn't rolled over")
		}
		w.shutdown()
		w.reportResult()
	})
}

// injectWeekFault causes one fault that two of three nodes and one of two masters must survive.
func (w *world) injectWeekFault(rng *rand.Rand) {
	kinds := []string{
		"kill-node", "stop-node", "isolate-leader", "isolate-node", "pause-leader", "transfer", "reset", "master-dead",
		"master-hang", "cache-lost",
	}
	ev := event{
		kind: kinds[rng.IntN(len(kinds))], duration: randDurationBetween(rng, 5*time.Second, 3*time.Minute),
		choice1: rng.Uint64N(2), choice2: 1 + 2*rng.Uint64N(100), // a or b, and the machines stay connected
	}
	if ev.kind == "pause-leader" {
		ev.duration = min(ev.duration, 8*time.Second) // after ten seconds it would exit
	}
	w.injectEvent(ev)
}

type weekStartKey struct {
	job, machine string
	due          int64
}

// checkHour checks that each start of the past hour has run exactly once on each machine. starts counts the executions.
func (w *world) checkHour(hour, faultAt time.Time, starts map[weekStartKey]int) {
	count := func(run, machine string) {
		job, due, _ := strings.Cut(run, "_")
		seconds, _ := strconv.ParseInt(due, 10, 64)
		starts[weekStartKey{job, machine, seconds}]++
	}
	w.executions.mu.Lock()
	for _, exec := range w.executions.execs {
		count(exec.run, exec.machine)
	}
	w.executions.mu.Unlock()
	w.salt.mu.Lock()
	for _, command := range w.salt.commands {
		count(command.run, command.machine)
	}
	w.salt.mu.Unlock()

	for minute := hour; minute.Before(hour.Add(time.Hour)); minute = minute.Add(time.Minute) {
		for _, job := range weekJobs() {
			// docs/salt.md: "A start that may have been lost is never retried."
			mayBeLost := job.lacksWrapper && faultAt.Sub(minute).Abs() < time.Minute
			for _, machine := range w.plan.machines {
				key := weekStartKey{job.name, machine, minute.Unix()}
				if got := starts[key]; job.isDue(minute) && (got > 1 || (got == 0 && !mayBeLost)) {
					w.history.failf("G2", "%s of %s ran %d times on %s", job.name, minute, got, machine)
				} else if job.isDue(minute) {
					delete(starts, key)
				}
			}
		}
	}
	if len(starts) > 0 && !w.history.failed() {
		w.history.failf("G1", "these starts were not due, or were repeated: %v", starts)
	}
}

// forgetRecords drops what the world has recorded, so that only the nodes and wrappers can grow.
func (w *world) forgetRecords() {
	w.history.mu.Lock()
	w.history.lines = nil
	w.history.mu.Unlock()
	w.executions.mu.Lock()
	w.executions.execs = nil
	w.executions.mu.Unlock()
	w.proposals.mu.Lock()
	w.proposals.list = nil
	w.proposals.mu.Unlock()
	w.salt.mu.Lock()
	w.salt.commands = nil
	w.salt.mu.Unlock()
	w.salt.ForgetJobsBefore(time.Now())

	c := w.commits
	c.mu.Lock()
	c.forgottenUpTo = slices.Max(slices.Collect(maps.Keys(c.byIndex)))
	c.byIndex = map[uint64]*committedEntry{}
	c.firstSent = map[sentUpdate]time.Time{}
	c.acked = map[model.TargetRef]uint64{}
	c.startedRuns = map[uint64]bool{}
	clear(c.overlaps.hasResult)
	maps.DeleteFunc(c.targets, func(_ model.TargetRef, t *targetHistory) bool { return t.latest.State.Final() })
	c.mu.Unlock()

	for _, m := range w.machines {
		running := m.runningWrappers()
		m.mu.Lock()
		m.wrappers = running
		maps.DeleteFunc(m.procs, func(p *commandProcess, _ bool) bool { return !p.isAlive() })
		m.mu.Unlock()
	}
}

func measureUsage(dir string) usage {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	now := usage{goroutines: runtime.NumGoroutine(), heapKiB: int(stats.HeapAlloc >> 10)}
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, _ error) error { // files come and go
		if info, err := entry.Info(); err == nil && strings.Contains(path, "segments") {
			now.diskKiB += int(info.Size() >> 10)
		}
		return nil
	})
	return now
}

// checkGrowth compares the last quarter of the hours with the second. The first quarter fills the history.
func (w *world) checkGrowth(samples []usage) {
	if len(samples) < 24 || w.history.failed() {
		return
	}
	var quarters []usage
	for quarter := range slices.Chunk(samples[len(samples)%4:], len(samples)/4) {
		median := func(value func(usage) int) int {
			return value(slices.SortedFunc(slices.Values(quarter), func(a, b usage) int {
				return value(a) - value(b)
			})[len(quarter)/2])
		}
		quarters = append(quarters, usage{
			median(func(u usage) int { return u.goroutines }), median(func(u usage) int { return u.heapKiB }),
			median(func(u usage) int { return u.diskKiB }),
		})
	}
	w.t.Logf("medians of each quarter of %d hours: %+v", len(samples), quarters)

	before, after := quarters[1], quarters[3]
	if after.goroutines > before.goroutines*11/10 || after.heapKiB > before.heapKiB*11/10 {
		w.history.failf("growth", "from %+v to %+v; %s", before, after, writeHeapProfile())
	}
}

func writeHeapProfile() (advice string) {
	file, err := os.CreateTemp("", "week-*.pprof")
	if err == nil {
		defer file.Close()
		err = pprof.WriteHeapProfile(file)
	}
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint("see: go tool pprof -top ", file.Name())
}
