package sim

import (
	"fmt"
	"testing"
	"time"
)

// realCallCost is what one more minion adds to a start in "make bench-salt", where all minions share two cores.
const realCallCost = 70 * time.Millisecond

// However slow Salt is, a start costs each minion one call for its wrapper. Jobs share a waiting wrapper, which adds
// one question for each distinct expression about grains or pillar. A new leader asks again.
// If no wrapper connects within silence_to_ping, the launch is repeated, and a ping then finds each minion's master.
func TestSaltCallsForEachMinion(t *testing.T) {
	glob, grain, pillar := "m*", "G@role:db", "I@role:db"
	for name, test := range map[string]struct {
		machines    int
		targets     []string
		key         string // a further key of the jobs
		killsLeader bool
		maxCalls    float64       // for each minion
		maxDelay    time.Duration // of the last command
	}{
		"one grain":        {40, []string{grain, grain}, "", false, 2, time.Second},
		"grain, pillar":    {40, []string{grain, pillar, grain}, "", false, 3, time.Second},
		"glob, grain":      {80, []string{glob, glob, grain, grain}, "", false, 2, time.Second},
		"a killed leader":  {80, []string{glob, glob, grain, grain}, "", true, 3, 15 * time.Second},
		"two to ask again": {60, []string{grain, pillar, grain}, "", true, 5, 20 * time.Second},
		"not prepared":     {80, []string{grain}, "splay: 1s", false, 1, 8 * time.Second},
		"silent for 6 s":   {120, []string{grain}, "splay: 1s", false, 2, 12 * time.Second},
		"pinged first":     {80, []string{grain}, "batch_size: 80", false, 3, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			p := newBurstPlan(1)
			p.salt.callCost = realCallCost
			p.machines, p.jobs = nil, nil
			for i := range test.machines {
				p.machines = append(p.machines, fmt.Sprint("m", i+1))
			}
			for i, targets := range test.targets {
				job := testJob{name: fmt.Sprint("job", i), seconds: "40", roleTargets: targets}
				if targets == glob {
					job.roleTargets, job.extraYAML = "", []string{"targets: " + glob}
				}
				if test.key != "" {
					job.extraYAML = append(job.extraYAML, test.key)
				}
				p.jobs = append(p.jobs, job)
			}
			runScenarioPlan(t, p, func(t *testing.T, w *world) {
				due := time.Now().Truncate(time.Minute).Add(40 * time.Second)
				w.sleep(time.Until(due.Add(-20 * time.Second)))
				callsBefore := w.salt.countCalls()
				w.sleep(time.Until(due))

				if test.killsLeader {
					w.injectEvent(event{kind: "kill-leader", duration: 5 * time.Second})
				}
				w.waitFor(40*time.Second, "all commands",
					func() bool { return len(w.executionsByTarget()) == len(test.targets)*test.machines })

				delay := time.Since(due)
				const probeCalls = 2 * 5 // a new leader pings five minions through each master
				calls := float64(w.salt.countCalls()-callsBefore-probeCalls) / float64(test.machines)
				if calls > test.maxCalls || delay > test.maxDelay {
					t.Errorf("%.1f calls for each minion, and a delay of %s; want at most %g and %s",
						calls, delay, test.maxCalls, test.maxDelay)
				}
			})
		})
	}
}

func (s *fakeSalt) countCalls() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls
}
