package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// configureSplayedJob activates two jobs that share one place: "dump" with splay, and "other" without.
func (w *world) configureSplayedJob(batchSize int) *saltpeter.Job {
	settings := saltpeter.DefaultSettings()
	settings.Resources = map[string]saltpeter.Resource{"db": {Most: 1}}
	dump, other := testJob("dump"), testJob("other")
	dump.Uses, other.Uses = []string{"db"}, []string{"db"}
	dump.Splay, dump.Batch.Size = time.Hour, batchSize
	w.config(settings, dump, other)
	return dump
}

// launchWhenDue advances the clock to the end of the run's next splay delay, and launches it.
func (w *world) launchWhenDue(run uint64) *saltpeter.Launch {
	w.t.Helper()
	w.now = w.run(run).Splay.NextMillis
	return w.plan(&LaunchBatch{Run: run, Batch: len(w.run(run).Batches)}).(BatchLaunched).Launch
}

func TestSplayDelayComesBeforeResource(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		w.configureSplayedJob(0)
		dump := w.resolveTo(w.startManually("dump", nil), "m1", "m2")
		if launched := w.launchNext(dump) != nil; launched == isNew {
			t.Errorf("a machine was launched during its delay: %t", launched)
		}
		other := w.resolveTo(w.startManually("other", nil), "m1")
		if free := w.m.View().FindsPlace(other); free != isNew {
			t.Errorf("another job gets the resource meanwhile: %t", free)
		}
	})
}

func TestSplayDelaysCountFromStartOfBatch(t *testing.T) {
	for _, batches := range [][][]string{{{"m1", "m2", "m3", "m4"}}, {{"m1", "m2"}, {"m3", "m4"}, {"m5"}}} {
		w := newWorld(t)
		w.do(&Rules5{})
		job := w.configureSplayedJob(len(batches[0]))
		run := w.resolveTo(w.startManually("dump", nil), slices.Concat(batches...)...)
		for _, batch := range batches {
			began := w.now
			for range batch {
				launch := w.launchWhenDue(run)
				machine := launch.Machines[0]
				got, want := w.now-began, job.Moment(machine).Milliseconds()
				if got != want || !slices.Contains(batch, machine) {
					t.Errorf("%s was launched %d ms into the batch %q, want %d", machine, got, batch, want)
				}
				w.end(launch, 0)
			}
		}
		if r := w.run(run); r.State != saltpeter.RunOK || r.Splay != nil {
			t.Errorf("the run is %s with %+v, want ok", r.State, r.Splay)
		}
	}
}
