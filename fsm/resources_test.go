package fsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// fakeLeader drives runs in random order, the way the leader does. It only examines a run after the store has reported
// a change to it.
type fakeLeader struct {
	*harness
	rnd         *rand.Rand
	changedRuns map[uint64]bool
	inFlight    []launchedTarget
}

// launchedTarget is a target that was launched and has not ended yet.
type launchedTarget struct {
	launch  *model.Launch
	index   int
	granted bool
}

func newFakeLeader(t *testing.T, seed uint64, rules Command) *fakeLeader {
	ld := &fakeLeader{
		harness:     newHarnessWithRules(t, noRules),
		rnd:         rand.New(rand.NewPCG(seed, 7)),
		changedRuns: make(map[uint64]bool),
	}
	ld.store = New(Options{FS: crashfs.New(1), Dir: "/d", OnChange: func(ch Change) {
		for _, num := range ch.Runs {
			ld.changedRuns[num] = true
		}
	}})
	ld.apply(rules)
	return ld
}

// driveChangedRun picks one of the changed runs, and launches its next batch if the scheduler would.
func (ld *fakeLeader) driveChangedRun() {
	nums := slices.Sorted(maps.Keys(ld.changedRuns))
	num := nums[ld.rnd.IntN(len(nums))]
	delete(ld.changedRuns, num)
	splay := ld.run(num).Splay
	isDue := splay != nil && splay.NextMillis != 0 && splay.NextMillis <= ld.now
	if !ld.store.View().HasFreeSlot(num) && !(isDue && ld.run(num).Counts[model.Launched] == 0) {
		return
	}
	result, ok := ld.applyAsLeader(&LaunchBatch{Run: num, Batch: len(ld.run(num).Batches)}).(BatchLaunched)
	if !ok || result.Launch == nil {
		return
	}
	for i := range result.Launch.Targets {
		ld.inFlight = append(ld.inFlight, launchedTarget{launch: result.Launch, index: i})
	}
}

// awaitSplay advances the clock to the end of the next splay delay, if there is one, and wakes that run.
func (ld *fakeLeader) awaitSplay() {
	var next *model.Run
	ld.store.View().UnfinishedRuns(func(r *model.Run) bool {
		if r.Splay != nil && r.Splay.NextMillis != 0 && (next == nil || r.Splay.NextMillis < next.Splay.NextMillis) {
			next = r
		}
		return true
	})
	if next != nil {
		ld.now, ld.changedRuns[next.Num] = max(ld.now, next.Splay.NextMillis), true
	}
}

// advanceTarget moves a random launched target one step forward: it gets its grant, ends, or is lost. Occasionally, it
// kills a waiting run instead.
func (ld *fakeLeader) advanceTarget() {
	if ld.rnd.IntN(15) == 0 {
		for _, num := range ld.store.state.unfinished.Keys() {
			if r := ld.run(num); r.Counts.Unfinished() == int(r.Counts[model.Waiting]) {
				ld.applyAsLeader(&Kill{Run: num})
				return
			}
		}
	}
	i := ld.rnd.IntN(len(ld.inFlight))
	launched := &ld.inFlight[i]
	if !launched.granted {
		ld.requestGrant(launched.launch, launched.index, 1)
		launched.granted = true
		return
	}
	ref := targetRef(launched.launch, launched.index)
	if ld.rnd.IntN(5) == 0 {
		ld.applyAsLeader(&EndTargets{
			Run:  ref.Run,
			Ends: []model.TargetEnd{{Target: ref.Target, From: model.Granted, State: model.Lost}},
		})
		return // it holds its slots until it reports
	}
	ld.report(ref, 1, model.Update{Kind: model.UpdateResult, Seq: 1, Code: ld.rnd.IntN(2)})
	ld.inFlight = slices.Delete(ld.inFlight, i, i+1)
}

// Every waiting run eventually gets its resource slots, and no limit is exceeded, regardless of the order of events.
func TestWaitingRunsEventuallyGetSlots(t *testing.T) {
	limits := map[string]model.Resource{"db": {Slots: 3}, "licence": {Slots: 1}, "disk": {Slots: 1, PerMachine: true}}
	for seed := range testenv.Seeds(150, 1000) {
		ld := newFakeLeader(t, seed, NewestRules())
		settings := model.DefaultSettings()
		settings.Resources = maps.Clone(limits)
		if seed%3 == 0 {
			settings.Resources[model.AllJobsResource] = model.Resource{Slots: 4}
		}
		var jobs []*model.Job
		for i := range 8 {
			j := testJob(fmt.Sprint("j", i))
			for _, name := range []string{"db", "disk", "licence"} {
				if ld.rnd.IntN(2) == 0 {
					j.Uses = append(j.Uses, name)
				}
			}
			j.Batch.Size = ld.rnd.IntN(3)
			if ld.rnd.IntN(4) == 0 {
				j.Splay = time.Minute
			}
			jobs = append(jobs, j)
		}
		ld.configure(settings, jobs...)

		ld.now += 1000
		for _, j := range jobs {
			machines := []string{"m0"}
			for i := 1; i < 6; i++ {
				if ld.rnd.IntN(2) == 0 {
					machines = append(machines, fmt.Sprint("m", i))
				}
			}
			if ld.rnd.IntN(2) == 0 {
				ld.resolveTo(ld.claim(j.Name, t0+1).Run, machines...)
				continue
			}
			// Runs on named machines have conflicting orders.
			ld.rnd.Shuffle(len(machines), func(a, b int) { machines[a], machines[b] = machines[b], machines[a] })
			request := model.StartRequest{Job: j.Name, IdempotencyKey: j.Name, Machines: machines}
			ld.resolveTo(ld.apply(&StartRun{Request: request}).(RunStarted).Run, machines...)
		}

		for steps := 0; ld.store.state.unfinished.Len()+len(ld.inFlight) > 0; steps++ {
			if len(ld.changedRuns)+len(ld.inFlight) == 0 || ld.rnd.IntN(10) == 0 {
				ld.awaitSplay()
			}
			switch {
			case steps > 5000, len(ld.changedRuns)+len(ld.inFlight) == 0:
				t.Fatalf("seed %d: no progress after %d steps, with %d runs unfinished",
					seed, steps, ld.store.state.unfinished.Len())
			case len(ld.changedRuns) > 0 && (len(ld.inFlight) == 0 || ld.rnd.IntN(3) > 0):
				ld.driveChangedRun()
			default:
				ld.advanceTarget()
			}

			for name, limit := range settings.Resources {
				for i := range 6 {
					machine := fmt.Sprint("m", i)
					if !limit.PerMachine {
						machine = ""
					}
					if n, _ := ld.store.state.usage.inUse.Get(slotUsageKey(name, machine)); n > limit.Slots {
						t.Fatalf("seed %d: %d slots of %s are held on %q, want at most %d",
							seed, n, name, machine, limit.Slots)
					}
				}
			}
		}

		if n := ld.store.state.usage.inUse.Len() + ld.store.state.usage.queues.Len(); n != 0 {
			t.Fatalf("seed %d: %d slots are held or awaited after all runs ended, want 0", seed, n)
		}
	}
}

// A free slot goes to the run that holds the fewest slots, and then to the oldest. A run on many machines therefore
// can't starve a small one.
func TestFreeSlotGoesToRunWithFewestSlots(t *testing.T) {
	ld := newFakeLeader(t, 1, NewestRules())
	settings := model.DefaultSettings()
	settings.Resources = map[string]model.Resource{"db": {Slots: 2}}
	big, small := testJob("big"), testJob("small")
	big.Uses, small.Uses = []string{"db"}, []string{"db"}
	ld.configure(settings, big, small)

	ld.now += 1000
	first := ld.claim("big", t0+1).Run
	mustAccept(t,
		ld.applyAsLeader(&SetTargets{Run: first, ListID: "1", Last: true, Machines: []string{"a", "b", "c", "d"}}))
	launch := ld.applyAsLeader(&LaunchBatch{Run: first}).(BatchLaunched).Launch
	second := ld.claim("small", t0+1).Run
	mustAccept(t, ld.applyAsLeader(&SetTargets{Run: second, ListID: "1", Last: true, Machines: []string{"a"}}))
	if len(launch.Targets) != 2 || ld.store.View().HasFreeSlot(second) {
		t.Fatalf("launched %d machines, want 2 and no slot left for the second run", len(launch.Targets))
	}

	ld.requestGrant(launch, 0, 1)
	ld.requestGrant(launch, 1, 1)
	ld.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	if !ld.store.View().HasFreeSlot(second) || ld.store.View().HasFreeSlot(first) {
		t.Error("the free slot did not go to the run with the fewest slots")
	}

	settings.Resources = map[string]model.Resource{"db": {Slots: 4}}
	clear(ld.changedRuns)
	ld.configure(settings, big, small)
	if !ld.changedRuns[first] || !ld.changedRuns[second] || !ld.store.View().HasFreeSlot(first) {
		t.Error("raising the limit did not wake both runs and free a slot")
	}
}

// A per-machine slot goes to the oldest run, however many slots that run holds on other machines.
func TestResourcesListsPerMachineQueueOldestFirst(t *testing.T) {
	ld := newFakeLeader(t, 1, NewestRules())
	settings := model.DefaultSettings()
	settings.Resources = map[string]model.Resource{"disk": {Slots: 1, PerMachine: true}}
	holder, older, newer := testJob("holder"), testJob("older"), testJob("newer")
	for _, j := range []*model.Job{holder, older, newer} {
		j.Uses = []string{"disk"}
	}
	ld.configure(settings, holder, newer, older) // sorted by name
	ld.now += 1000
	start := func(job string, machines ...string) uint64 {
		num := ld.claim(job, t0+1).Run
		mustAccept(t, ld.applyAsLeader(&SetTargets{Run: num, ListID: "1", Last: true, Machines: machines}))
		return num
	}
	mustAccept(t, ld.applyAsLeader(&LaunchBatch{Run: start("holder", "a")}))
	mustAccept(t, ld.applyAsLeader(&LaunchBatch{Run: start("older", "a", "b")})) // gets only the slot on b
	start("newer", "a")

	waiting := ld.store.View().Resources()[0].Waiting
	if len(waiting) != 2 || waiting[0].Job != "older" || waiting[1].Job != "newer" {
		t.Errorf("waiting = %+v, want older and then newer", waiting)
	}
}

// countingQueues counts the entries of the resource queues that are read.
type countingQueues struct {
	orderedSet[resourceQueueEntry]
	reads int
}

func (q *countingQueues) Ascend(from resourceQueueEntry, yield func(resourceQueueEntry) bool) {
	q.orderedSet.Ascend(from, func(entry resourceQueueEntry) bool {
		q.reads++
		return yield(entry)
	})
}

// HasFreeSlot reads as many queue entries with 100 waiting runs as with 10.
func TestFindsPlaceCostIsIndependentOfQueueLength(t *testing.T) {
	cost := func(runs int) int {
		h := newHarness(t)
		h.skipChecks = true
		settings := model.DefaultSettings()
		settings.Resources = map[string]model.Resource{"db": {Slots: 3}}
		var jobs []*model.Job
		for i := range runs {
			j := testJob(fmt.Sprintf("j%04d", i))
			j.Uses = []string{"db"}
			jobs = append(jobs, j)
		}
		h.configure(settings, jobs...)

		h.now += 1000
		var last uint64
		for i, j := range jobs {
			last = h.claim(j.Name, t0+1).Run
			mustAccept(t, h.applyAsLeader(&SetTargets{Run: last, ListID: "1", Last: true, Machines: []string{"m"}}))
			if i < 3 {
				h.applyAsLeader(&LaunchBatch{Run: last})
			}
		}

		v := h.store.View()
		queues := &countingQueues{orderedSet: v.s.usage.queues}
		v.s.usage.queues = queues
		v.HasFreeSlot(last)
		v.s.usage.queues = queues.orderedSet
		return queues.reads
	}

	if few, many := cost(10), cost(100); few == 0 || many != few {
		t.Errorf("FindsPlace reads %d queue entries with 100 runs and %d with 10, want the same, above 0", many, few)
	}
}
