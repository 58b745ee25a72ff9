package scheduler

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/model"
)

// plannerSim is the simulation for the planner's property test. It has a model state machine, a wall clock, and a new
// planner for each leadership. For each job, it computes by brute force which ticks must be decided.
type plannerSim struct {
	t       *rapid.T
	model   *stateModel
	now     time.Time
	planner *tickPlanner
	jobs    map[string]*tickOracle
}

// tickOracle tracks which ticks of one job must be decided. Each due tick after from and up to the high-water mark must
// be decided exactly once, and no other tick may be.
type tickOracle struct {
	interval int64 // seconds between ticks
	grace    time.Duration
	from     int64
	expected map[int64]bool // ticks up to from that must have been decided
}

func newPlannerSim(t *rapid.T) *plannerSim {
	sim := &plannerSim{t: t, now: timeAfterTick(1_767_225_600, 0), jobs: map[string]*tickOracle{}}
	sim.model = newModel(func() time.Time { return sim.now })
	sim.model.quiet, sim.model.term = true, 1
	return sim
}

func (s *plannerSim) electLeader() {
	s.model.term++
	s.planner = newTickPlanner()
	s.sync()
}

func (s *plannerSim) sync() { s.planner.syncJobsFromView(modelView{s.model}, s.failOnBadSchedule) }

func (s *plannerSim) failOnBadSchedule(job string, err error) {
	s.t.Fatalf("invalid schedule of %s: %v", job, err)
}

// putJob activates a random definition for the named job. As in the claim loop, all ticks up to now must have been
// claimed first.
func (s *plannerSim) putJob(t *rapid.T, name string) {
	intervals := []int64{1, 2, 3, 7, 20, 30, 60}
	oracle := &tickOracle{interval: rapid.SampledFrom(intervals).Draw(t, "step"), expected: map[int64]bool{}}
	oracle.grace = time.Duration(rapid.SampledFrom([]int64{0, 1, 5, 60, 600}).Draw(t, "grace")) * time.Second
	j := newTestJob(name)
	j.Schedule.Sec, j.MisfireGrace = "*/"+strconv.FormatInt(oracle.interval, 10), oracle.grace
	if oracle.interval == 60 {
		j.Schedule.Sec = "0"
	}
	if old := s.jobs[name]; old != nil {
		s.recordExpectedTicks(name, old)
		oracle.expected = old.expected
	}
	s.model.putJob(j, s.now.Unix())
	oracle.from = s.model.jobs[name].mark
	s.jobs[name] = oracle
}

// isDue reports whether the job is due at tick, which is the case when the second within the minute is a multiple of
// the interval.
func (o *tickOracle) isDue(tick int64) bool { return (tick%60)%o.interval == 0 }

// recordExpectedTicks adds the due ticks up to the job's high-water mark to the oracle's expected ticks.
func (s *plannerSim) recordExpectedTicks(name string, oracle *tickOracle) {
	for tick := oracle.from + 1; tick <= s.model.jobs[name].mark; tick++ {
		if oracle.isDue(tick) {
			oracle.expected[tick] = true
		}
	}
	oracle.from = s.model.jobs[name].mark
}

// claimDue plans and claims until no tick is due. The fault, if any, applies to the first plan:
//
//   - "lifted" ends a maintenance window between planning and claiming.
//   - "lost" changes the leader before the claims are committed.
//   - "unknown" changes the leader after the claims are committed.
func (s *plannerSim) claimDue(t *rapid.T, fault string) {
	for {
		claims := s.planner.planDueClaims(s.now, true)
		if len(claims) == 0 {
			return
		}
		s.checkAges(t, claims)
		switch fault {
		case "lost", "unknown":
			if fault == "unknown" {
				s.claim(t, claims)
			}
			s.electLeader()
		case "lifted":
			for name := range s.jobs {
				s.endWindow(name)
				break
			}
			fallthrough
		default:
			results := s.claim(t, claims)
			s.planner.applyClaimResults(modelView{s.model}, claims, results, s.failOnBadSchedule)
		}
		fault = ""
	}
}

func (s *plannerSim) claim(t *rapid.T, claims []model.Claim) []model.ClaimResult {
	results, err := memoryState{s.model, s.model.term}.Claim(t.Context(), claims)
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range results {
		if r.Outcome == model.ClaimEarly {
			t.Fatalf("claimed before its tick: %+v at %s", claims[i], s.now)
		}
	}
	return results
}

// checkAges checks that each claim is classified correctly for its age, as on time, caught up or missed.
func (s *plannerSim) checkAges(t *rapid.T, claims []model.Claim) {
	for _, c := range claims {
		oracle := s.jobs[c.Job]
		for _, tick := range []int64{c.Tick, max(c.Tick, c.LastTick)} {
			age := s.now.Sub(time.Unix(tick, 0))
			missed := age > 2*time.Second && age >= oracle.grace
			if age < 0 || missed != (c.Skip == model.SkipMissed) ||
				(!missed && (c.Cause == "misfire") != (age > 2*time.Second)) {
				t.Fatalf("claim %+v has the wrong skip or cause for age %s and grace %s", c, age, oracle.grace)
			}
		}
	}
}

// endWindow simulates the end of a maintenance window, which moves the high-water mark to now. The ticks that the mark
// passes were covered by the window, so they need no decision.
func (s *plannerSim) endWindow(name string) {
	oracle := s.jobs[name]
	s.recordExpectedTicks(name, oracle)
	s.model.jobs[name].mark = max(s.model.jobs[name].mark, s.now.Unix())
	oracle.from = s.model.jobs[name].mark
}

// checkAllDecidedOnce checks that the model decided exactly the ticks that the oracles expect, each of them once.
func (s *plannerSim) checkAllDecidedOnce(t *rapid.T) {
	for name, oracle := range s.jobs {
		s.recordExpectedTicks(name, oracle)
		j := s.model.jobs[name]
		decided := map[int64]string{}
		markDecided := func(tick int64, outcome string) {
			if decided[tick] != "" {
				t.Fatalf("%s %d decided twice: %s, %s", name, tick, decided[tick], outcome)
			}
			decided[tick] = outcome
		}
		for tick, run := range j.ticks {
			markDecided(tick, fmt.Sprint("run ", run))
		}
		for _, skip := range j.skips {
			n := uint64(0)
			for tick := skip.First; tick <= skip.Last; tick++ {
				if oracle.expected[tick] {
					markDecided(tick, skip.Reason.String())
					n++
				}
			}
			if n != skip.Count {
				t.Fatalf("%s: skip %+v covers %d ticks, want its Count", name, skip, n)
			}
		}
		for tick := range oracle.expected {
			if decided[tick] == "" {
				t.Fatalf("%s: tick %d was never decided", name, tick)
			}
		}
		if len(decided) != len(oracle.expected) {
			t.Fatalf("%s: %d ticks decided, %d were due", name, len(decided), len(oracle.expected))
		}
	}
}

// TestNoTickLost checks promise G2 of docs/promises.md for the planner. With random schedules, pauses, configuration
// changes, clock jumps and leader changes, every tick is run or skipped exactly once, and never early.
func TestNoTickLost(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sim := newPlannerSim(t)
		for i := range rapid.IntRange(1, 4).Draw(t, "jobs") {
			sim.putJob(t, fmt.Sprint("job", i))
		}
		sim.electLeader()
		latest := sim.now
		for range rapid.IntRange(1, 30).Draw(t, "rounds") {
			name := fmt.Sprint("job", rapid.IntRange(0, len(sim.jobs)-1).Draw(t, "which"))
			actions := []string{"go", "go", "go", "wait", "elect", "put", "pause", "lift", "back"}
			switch rapid.SampledFrom(actions).Draw(t, "what") {
			case "go":
				sim.now = sim.now.Add(time.Duration(rapid.IntRange(1, 90_000).Draw(t, "ms")) * time.Millisecond)
				sim.claimDue(t, rapid.SampledFrom([]string{"", "", "lost", "unknown", "lifted"}).Draw(t, "trouble"))
			case "wait":
				sim.now = sim.now.Add(time.Duration(rapid.IntRange(1, 900).Draw(t, "s")) * time.Second)
			case "elect":
				sim.electLeader()
			case "put":
				sim.claimDue(t, "")
				sim.putJob(t, name)
				sim.sync()
			case "pause":
				sim.model.jobs[name].paused = !sim.model.jobs[name].paused
			case "lift":
				sim.endWindow(name)
				sim.sync()
			case "back":
				sim.now = sim.now.Add(-time.Duration(rapid.IntRange(1, 100_000).Draw(t, "ms")) * time.Millisecond)
			}
			if sim.now.After(latest) {
				latest = sim.now
			}
			sim.checkAllDecidedOnce(t)
		}
		sim.now = latest.Add(time.Minute)
		sim.claimDue(t, "")
		sim.checkAllDecidedOnce(t)
		for name, oracle := range sim.jobs {
			for tick := sim.model.jobs[name].mark + 1; tick <= sim.now.Unix(); tick++ {
				if oracle.isDue(tick) {
					t.Fatalf("%s %d is due and was not decided", name, tick)
				}
			}
		}
	})
}
