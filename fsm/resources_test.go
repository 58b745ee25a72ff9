package fsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// crowd is a world whose runs are driven as a leader does it: only a run that apply has touched is looked at.
type crowd struct {
	*world
	rnd     *rand.Rand
	touched map[uint64]bool
	flying  []flight
}

// flight is a machine on which a command was launched, and may have been granted the start.
type flight struct {
	launch  *saltpeter.Launch
	at      int
	granted bool
}

func newCrowd(t *testing.T, seed uint64, rules Command) *crowd {
	c := &crowd{world: newWorld(t), rnd: rand.New(rand.NewPCG(seed, 7)), touched: make(map[uint64]bool)}
	c.m = New(Options{FS: outlog.NewLossy(1), Dir: "/d", Changed: func(ch Change) {
		for _, num := range ch.Runs {
			c.touched[num] = true
		}
	}})
	c.do(rules)
	return c
}

// look does for a touched run what its driver would.
func (c *crowd) look() {
	nums := slices.Sorted(maps.Keys(c.touched))
	num := nums[c.rnd.IntN(len(nums))]
	delete(c.touched, num)
	splay := c.run(num).Splay
	isDue := splay != nil && splay.NextMillis != 0 && splay.NextMillis <= c.now
	if !c.m.View().FindsPlace(num) && !(isDue && c.run(num).Counts[saltpeter.Launched] == 0) {
		return
	}
	answer, ok := c.plan(&LaunchBatch{Run: num, Batch: len(c.run(num).Batches)}).(BatchLaunched)
	if !ok || answer.Launch == nil {
		return
	}
	for i := range answer.Launch.Targets {
		c.flying = append(c.flying, flight{launch: answer.Launch, at: i})
	}
}

// awaitSplay advances the clock to the end of the next splay delay, if there is one, and wakes that run.
func (c *crowd) awaitSplay() {
	var next *saltpeter.Run
	c.m.View().Unfinished(func(r *saltpeter.Run) bool {
		if r.Splay != nil && r.Splay.NextMillis != 0 && (next == nil || r.Splay.NextMillis < next.Splay.NextMillis) {
			next = r
		}
		return true
	})
	if next != nil {
		c.now, c.touched[next.Num] = max(c.now, next.Splay.NextMillis), true
	}
}

// proceed has something happen to a launched machine: it gets the start, ends, or is lost; now and then a person kills a run that waits.
func (c *crowd) proceed() {
	if c.rnd.IntN(15) == 0 {
		for _, num := range c.m.state.unfinished.Keys() {
			if r := c.run(num); r.Counts.Unfinished() == int(r.Counts[saltpeter.Waiting]) {
				c.plan(&Kill{Run: num})
				return
			}
		}
	}
	i := c.rnd.IntN(len(c.flying))
	f := &c.flying[i]
	if !f.granted {
		c.ask(f.launch, f.at, 1)
		f.granted = true
		return
	}
	ref := refOf(f.launch, f.at)
	if c.rnd.IntN(5) == 0 {
		c.plan(&EndTargets{Run: ref.Run, Ends: []saltpeter.TargetEnd{{Target: ref.Target, From: saltpeter.Granted, State: saltpeter.Lost}}})
	} else {
		c.say(ref, 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1, Code: c.rnd.IntN(2)})
	}
	c.flying = slices.Delete(c.flying, i, i+1)
}

// Whoever waits for a place gets one, in whatever order things happen, and no limit is exceeded.
func TestWaitingRunsFindTheirPlaces(t *testing.T) {
	limits := map[string]saltpeter.Resource{"db": {Most: 3}, "licence": {Most: 1}, "disk": {Most: 1, Each: true}}
	for seed := range uint64(1000) {
		c := newCrowd(t, seed, []Command{&Rules3{}, &Rules5{}, &Rules5{}, &Rules5{}}[seed%4])
		set := saltpeter.DefaultSettings()
		set.Resources = maps.Clone(limits)
		if seed%3 == 0 {
			set.Resources[saltpeter.EveryJob] = saltpeter.Resource{Most: 4}
		}
		var jobs []*saltpeter.Job
		for i := range 8 {
			j := testJob(fmt.Sprint("j", i))
			for _, name := range []string{"db", "disk", "licence"} {
				if c.rnd.IntN(2) == 0 {
					j.Uses = append(j.Uses, name)
				}
			}
			if c.rnd.IntN(3) == 0 {
				j.Batch.Size = 2
			}
			if c.rnd.IntN(4) == 0 {
				j.Splay = time.Minute
			}
			jobs = append(jobs, j)
		}
		c.config(set, jobs...)
		c.now += 1000
		for _, j := range jobs {
			machines := []string{"m0"}
			for i := 1; i < 6; i++ {
				if c.rnd.IntN(2) == 0 {
					machines = append(machines, fmt.Sprint("m", i))
				}
			}
			mustDone(t, c.plan(&SetTargets{Run: c.claim(j.Name, t0+1).Run, Attempt: "1", Last: true, Machines: machines}))
		}
		for steps := 0; c.m.state.unfinished.Len() > 0; steps++ {
			if len(c.touched)+len(c.flying) == 0 || c.rnd.IntN(10) == 0 {
				c.awaitSplay()
			}
			switch {
			case steps > 5000, len(c.touched)+len(c.flying) == 0:
				t.Fatalf("seed %d: after %d steps %d runs are left, and nobody is woken", seed, steps, c.m.state.unfinished.Len())
			case len(c.touched) > 0 && (len(c.flying) == 0 || c.rnd.IntN(3) > 0):
				c.look()
			default:
				c.proceed()
			}
			for name, limit := range set.Resources {
				for i := range 6 {
					machine := fmt.Sprint("m", i)
					if !limit.Each {
						machine = ""
					}
					if n, _ := c.m.state.usage.inUse.Get(inUseKey(name, machine)); n > limit.Most {
						t.Fatalf("seed %d: %d places of %s are held on %q, of %d", seed, n, name, machine, limit.Most)
					}
				}
			}
		}
		if n := c.m.state.usage.inUse.Len() + c.m.state.usage.queues.Len(); n != 0 {
			t.Fatalf("seed %d: %d are held or waited for after the end", seed, n)
		}
	}
}

// A free place goes to the run that holds fewest, then to the oldest: one on many machines doesn't keep a small one out.
func TestASmallRunGetsTheFirstFreePlace(t *testing.T) {
	c := newCrowd(t, 1, &Rules3{})
	set := saltpeter.DefaultSettings()
	set.Resources = map[string]saltpeter.Resource{"db": {Most: 2}}
	big, small := testJob("big"), testJob("small")
	big.Uses, small.Uses = []string{"db"}, []string{"db"}
	c.config(set, big, small)
	c.now += 1000
	first := c.claim("big", t0+1).Run
	mustDone(t, c.plan(&SetTargets{Run: first, Attempt: "1", Last: true, Machines: []string{"a", "b", "c", "d"}}))
	l := c.plan(&LaunchBatch{Run: first}).(BatchLaunched).Launch
	second := c.claim("small", t0+1).Run
	mustDone(t, c.plan(&SetTargets{Run: second, Attempt: "1", Last: true, Machines: []string{"a"}}))
	if len(l.Targets) != 2 || c.m.View().FindsPlace(second) {
		t.Fatalf("%d machines are launched, and another finds a place", len(l.Targets))
	}
	c.ask(l, 0, 1)
	c.ask(l, 1, 1)
	c.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
	if !c.m.View().FindsPlace(second) || c.m.View().FindsPlace(first) {
		t.Error("the free place is not the small run's")
	}
	set.Resources = map[string]saltpeter.Resource{"db": {Most: 4}}
	clear(c.touched)
	c.config(set, big, small)
	if !c.touched[first] || !c.touched[second] || !c.m.View().FindsPlace(first) {
		t.Error("a raised limit wakes nobody")
	}
}

// Looking for a place costs as much with a thousand runs in line as with a hundred.
func TestTheLineCostsTheSameHoweverLongItIs(t *testing.T) {
	cost := func(runs int) time.Duration {
		w := newWorld(t)
		w.unchecked = true
		w.do(&Rules3{})
		set := saltpeter.DefaultSettings()
		set.Resources = map[string]saltpeter.Resource{"db": {Most: 3}}
		var jobs []*saltpeter.Job
		for i := range runs {
			j := testJob(fmt.Sprintf("j%04d", i))
			j.Uses = []string{"db"}
			jobs = append(jobs, j)
		}
		w.config(set, jobs...)
		w.now += 1000
		var last uint64
		for i, j := range jobs {
			last = w.claim(j.Name, t0+1).Run
			mustDone(t, w.plan(&SetTargets{Run: last, Attempt: "1", Last: true, Machines: []string{"m"}}))
			if i < 3 {
				w.plan(&LaunchBatch{Run: last})
			}
		}
		v, best := w.m.View(), time.Hour
		for range 20 {
			began := time.Now()
			for range 1000 {
				v.FindsPlace(last)
			}
			best = min(best, time.Since(began))
		}
		return best
	}
	if few, many := cost(100), cost(1000); many > 5*few {
		t.Errorf("a look takes %s with 1,000 runs in line, and %s with 100", many/1000, few/1000)
	}
}
