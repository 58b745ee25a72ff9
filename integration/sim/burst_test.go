package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/testenv"
)

const (
	burstMachines = 40
	burstJobs     = 6
	burstSecond   = 30
)

// TestSimBurst lets nodes fail while several jobs start on all machines. A burst costs as much as 20 other seeds.
func TestSimBurst(t *testing.T) {
	first, count := selectedSeeds(t, 20*testenv.Seeds(8, 16))
	faults := []string{
		"kill-leader", "pause-leader", "transfer", "power-all", "isolate-leader",
		"kill-node", "pause-node", "stop-node",
	}
	for seed := first; seed < first+max(count/20, 1); seed++ {
		rng := rand.New(rand.NewPCG(seed, 1))
		fault := event{
			kind: faults[seed%uint64(len(faults))], at: randDurationBetween(rng, 0, 150*time.Millisecond),
			duration: randDurationBetween(rng, time.Second, 9*time.Second), choice1: rng.Uint64(),
		}
		t.Run(fmt.Sprint(seed, "-", fault.kind), func(t *testing.T) {
			runScenarioPlan(t, newBurstPlan(seed), func(t *testing.T, w *world) { w.checkBurst(t, fault) })
		})
	}
}

func newBurstPlan(seed uint64) *plan {
	p := newScenarioPlan(3, nil)
	p.seed = seed
	p.keepsWrapperBinary = true
	p.maxNetworkDelay = 20 * time.Millisecond
	p.salt.maxDelay = 100 * time.Millisecond
	p.machines = nil
	for i := range burstMachines {
		p.machines = append(p.machines, fmt.Sprint("m", i+1))
	}
	for i := range burstJobs {
		p.jobs = append(p.jobs, testJob{
			name: fmt.Sprint("job", i), seconds: fmt.Sprint(burstSecond),
			roleTargets: []string{"m*", roleTargets[0]}[i%2],
		})
	}
	return p
}

// checkBurst causes the fault during the first burst, and counts what the machines did until all commands had started.
func (w *world) checkBurst(t *testing.T, fault event) {
	w.sleep(time.Until(time.Now().Truncate(time.Minute).Add(burstSecond*time.Second + fault.at)))
	wrappersBefore, connectionsBefore := w.lastWrapperID.Load(), w.connections.Load()

	w.injectEvent(fault)
	w.waitFor(50*time.Second, "all commands",
		func() bool { return len(w.executionsByTarget()) == burstJobs*burstMachines })

	wrappers := w.lastWrapperID.Load() - wrappersBefore
	connections := w.connections.Load() - connectionsBefore
	const portChecks = 3 * burstMachines // a node that restarts asks for them at once
	if wrappers > burstMachines || connections-portChecks > 5*burstMachines {
		t.Errorf("%d machines started %d more wrappers, and made %d connections", burstMachines, wrappers, connections)
	}
}
