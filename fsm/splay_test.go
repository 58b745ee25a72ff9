package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// configureSplayedJob activates two jobs that share one resource slot: "dump" with splay, and "other" without.
func (h *harness) configureSplayedJob(batchSize int) *model.Job {
	settings := model.DefaultSettings()
	settings.Resources = map[string]model.Resource{"db": {Slots: 1}}
	dump, other := testJob("dump"), testJob("other")
	dump.Uses, other.Uses = []string{"db"}, []string{"db"}
	dump.Splay, dump.Batch.Size = time.Hour, batchSize
	h.configure(settings, dump, other)
	return dump
}

// launchWhenDue advances the clock to the end of the run's next splay delay, and launches the next batch.
func (h *harness) launchWhenDue(run uint64) *model.Launch {
	h.t.Helper()
	h.now = h.run(run).Splay.NextMillis
	return h.applyAsLeader(&LaunchBatch{Run: run, Batch: len(h.run(run).Batches)}).(BatchLaunched).Launch
}

func TestSplayDelayComesBeforeResource(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		h.configureSplayedJob(0)
		dump := h.resolveTo(h.startManually("dump", nil), "m1", "m2")
		if launched := h.launchNext(dump) != nil; launched == isRules5 {
			t.Errorf("launched during the splay delay = %t, want true only before Rules5", launched)
		}
		other := h.resolveTo(h.startManually("other", nil), "m1")
		if free := h.store.View().HasFreeSlot(other); free != isRules5 {
			t.Errorf("resource is free during the splay delay = %t, want true only with Rules5", free)
		}
	})
}

func TestSplayDelaysCountFromStartOfBatch(t *testing.T) {
	for _, batches := range [][][]string{{{"m1", "m2", "m3", "m4"}}, {{"m1", "m2"}, {"m3", "m4"}, {"m5"}}} {
		h := newHarness(t)
		job := h.configureSplayedJob(len(batches[0]))

		run := h.resolveTo(h.startManually("dump", nil), slices.Concat(batches...)...)
		for _, batch := range batches {
			batchStart := h.now
			for range batch {
				launch := h.launchWhenDue(run)
				machine := launch.Machines[0]
				got, want := h.now-batchStart, job.SplayDelay(machine).Milliseconds()
				if got != want || !slices.Contains(batch, machine) {
					t.Errorf("%s was launched %d ms into the batch %q, want %d", machine, got, batch, want)
				}
				h.endTargets(launch, 0)
			}
		}
		if r := h.run(run); r.State != model.RunOK || r.Splay != nil {
			t.Errorf("the run is %s with %+v, want ok", r.State, r.Splay)
		}
	}
}
