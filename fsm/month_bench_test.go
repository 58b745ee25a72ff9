package fsm

import (
	"bufio"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"
	"time"
	"unique"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

var monthBackup = flag.String("month-backup", "",
	"file to which BenchmarkMonth writes a backup of its history, for bench history")

// BenchmarkMonth measures the heap size for 30 days of history, and the time to list one page of a machine's runs.
func BenchmarkMonth(b *testing.B) {
	for name, shape := range map[string]struct{ jobs, runs, machines int }{
		"large": {1, 8750, 4000}, "small": {400, 1_000_000, 1}, "fleet": {1, 8750, 10_000},
	} {
		b.Run(name, func(b *testing.B) {
			settings := model.DefaultSettings()
			settings.Auth = "none" // so that a node that restores the backup can be queried at once
			settings.HistoryTargets = max(settings.HistoryTargets, 2*shape.runs*shape.machines)
			h := newBenchHarness(b, shape.jobs, settings)
			h.addMonthOfRuns(shape.runs, shape.machines)
			heap, v := heapMiB(), h.store.View()
			gcTime := timeCall(runtime.GC)
			for b.Loop() {
				found := 0
				v.FindRuns(model.RunFilter{Machine: "m-0"}, func(*model.Run, *model.Target) bool {
					found++
					return found < 50
				})
			}
			b.ReportMetric(heap, "heap-MiB")
			b.ReportMetric(gcTime.Seconds()*1000, "collection-ms")
			if *monthBackup == "" {
				return
			}
			f := must(os.Create(*monthBackup))
			defer f.Close()
			writer := bufio.NewWriter(f)
			_, err := h.store.WriteBackup(writer, backup.Metadata{WithOutput: true, Created: time.Now().UnixMilli()})
			if err != nil || writer.Flush() != nil {
				b.Fatal(err)
			}
		})
	}
}

// addMonthOfRuns adds finished runs that span 30 days. It builds them directly, because applying their commands would
// take ten minutes.
//
// The runs are realistic: machines are in random order and reboot about once each, times vary, and one result in a
// hundred is a failure. If machines is 1, each run also has a line of output.
func (h *harness) addMonthOfRuns(runs, machines int) {
	s, rng := h.store.state, rand.New(rand.NewPCG(1, 2))
	const span = 30 * 24 * hourMillis
	a := &applier{s: s, env: &Envelope{}, term: 1, effects: noEffects{}}
	fleet := make([]target, machines)
	reboot := func(t *target) {
		t.host = unique.Make(hostInfo{
			fmt.Sprintf("%016x-%016x", rng.Uint64(), rng.Uint64()), t.machine.Value() + ".example.org", "1.0",
		})
	}
	for i := range fleet {
		fleet[i] = newWaitingTarget(fmt.Sprint("m-", i))
		reboot(&fleet[i])
	}
	first := time.Now().UnixMilli() - span - hourMillis
	for n := range runs {
		tick := (first + int64(n)*span/int64(runs)) / 1000
		a.env.Millis, a.changed = tick*1000+rng.Int64N(20), Change{}
		j := s.mutableJob(fmt.Sprintf("job-%05d", n%s.jobs.Len()))
		r := a.newRun(j, s.definitionByDigest(j.Digest).job, tick)
		j.HighWaterMark = max(j.HighWaterMark, tick)
		r.Tick = tick
		r.Cause = "tick"
		r.Actor = "schedule"
		r.Origin = "node sp-1"
		a.registerNewRun(j, r)
		r.State = model.RunRunning
		r.StartedMillis = a.env.Millis + 5
		r.Selected = machines
		r.BatchSize = machines
		r.AllSelected = true
		s.LastLaunch = model.LaunchID(r.StartedMillis * 1000)
		r.Batches = []model.RunBatch{{Launch: s.LastLaunch, Millis: r.StartedMillis}}
		if rng.IntN(runs) < machines {
			reboot(&fleet[rng.IntN(machines)])
		}
		rng.Shuffle(machines, func(i, k int) { fleet[i], fleet[k] = fleet[k], fleet[i] })
		for i := range fleet {
			t := &fleet[i]
			t.targetStatus = targetStatus{
				State: model.OK, Flags: flagDone, NextSeq: 2, GrantedMillis: r.StartedMillis + rng.Int64N(1000),
			}
			t.StartedMillis = t.GrantedMillis + rng.Int64N(30)
			t.EndedMillis = t.StartedMillis + 2000 + rng.Int64N(1000)
			if rng.IntN(100) == 0 {
				t.State, t.Code = model.Failed, 1
			}
			a.env.Millis = max(a.env.Millis, t.EndedMillis)
			r.Batches[0].Targets = append(r.Batches[0].Targets, uint32(i))
		}
		r.setTargets(fleet)
		s.targetCount += machines
		if machines == 1 {
			a.effects = (*outputAndFeedWriter)(h.store)
			r.mutableTarget(0).NextSeq++
			a.storeOutputFrame(r, r.mutableTarget(0), 0, &outlog.Frame{
				Seq: 1, Kind: outlog.Data, Data: fmt.Appendf(nil, "copied %d files\n", rng.IntN(1000)),
			})
			a.effects = noEffects{}
		}
		a.finishRunIfDone(r)
		s.packSomeFinishedRuns()
	}
}
