package sim

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// minSeedsForRequiredEvents is large enough that no required event is missing by chance. The rarest occurs in about a
// fifth of the seeds. With fewer seeds, the scenarios still cause each event.
const minSeedsForRequiredEvents = 100

// requiredEvents lists the events that TestSim must cause at least once.
var requiredEvents = []string{
	eventCaughtUp, eventPlannedRan, eventPlannedSkipped, eventPlannedCanceled, eventOverlapSkipped,
}

func TestMain(m *testing.M) {
	if os.Getenv("SIM_ALIKE") == "" {
		debug.SetGCPercent(400) // the simulation makes much garbage, and keeps little
	}
	m.Run()
}

// The default seeds are fixed, so that a new contributor's tests don't fail because of an undiscovered bug. Use "make
// sim" to search for such bugs.
func TestSim(t *testing.T) {
	runSeeds(t, newPlan, testenv.Seeds(16, 250), requiredEvents)
}

// TestSimRollingReboot patches and reboots all machines, beside other jobs and under random faults.
func TestSimRollingReboot(t *testing.T) {
	runSeeds(t, newRebootPlan, testenv.Seeds(4, 40), []string{eventRebooted, eventRebootTimedOut})
}

// runSeeds runs the plan of each selected seed. Together, enough seeds must cause all of wantEvents.
func runSeeds(t *testing.T, planOf func(seed uint64) *plan, defaultCount uint64, wantEvents []string) {
	t.Helper()
	firstSeed, numSeeds := selectedSeeds(t, defaultCount)
	deterministic := os.Getenv("SIM_ALIKE") != ""
	if deterministic {
		cryptotest.SetGlobalRandom(t, firstSeed)
	}
	dir := memoryTempDir(t)
	keyring, keyFile := newClusterKey(t)
	stats := eventStats{counts: map[string]int{}}
	startedAt := time.Now()
	var hasFailed atomic.Bool
	t.Run("seeds", func(t *testing.T) {
		for seed := firstSeed; seed < firstSeed+numSeeds; seed++ {
			t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
				if !deterministic {
					t.Parallel()
				}
				// Parallel subtests have all begun, so go test can't stop them.
				if hasFailed.Load() && flag.Lookup("test.failfast").Value.String() == "true" {
					return
				}
				t.Cleanup(func() { hasFailed.CompareAndSwap(false, t.Failed()) })
				seedDir := filepath.Join(dir, strconv.FormatUint(seed, 10))
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t, planOf(seed), keyring, keyFile, seedDir)
					w.run()
					stats.add(w.history)
				})
				os.RemoveAll(seedDir)
			})
		}
	})
	summary := fmt.Sprintf("%d of %d seeds played", stats.seeds, numSeeds)
	t.Logf("%s, %.1f/s; faults and acts: %s", summary, float64(stats.seeds)/time.Since(startedAt).Seconds(), &stats)
	for _, kind := range wantEvents {
		if stats.seeds >= minSeedsForRequiredEvents && stats.counts[kind] == 0 {
			t.Errorf("none of %d seeds had the event %q, so its checks had nothing to check", stats.seeds, kind)
		}
	}
}

// selectedSeeds returns the range of seeds that the environment selects.
func selectedSeeds(t *testing.T, defaultCount uint64) (first, count uint64) {
	t.Helper()
	first, count = 1, defaultCount
	if v, ok := numberFromEnv(t, "SIM_SEEDS"); ok {
		count = v
	}
	if v, ok := numberFromEnv(t, "SIM_FROM"); ok {
		first = v
	}
	if v, ok := numberFromEnv(t, "SIM_SEED"); ok {
		first, count = v, 1
	}
	if count == 0 {
		t.Fatal("SIM_SEEDS must be at least 1")
	}
	return first, count
}

// numberFromEnv returns the number in an environment variable, and whether the variable is set. A value that is not a
// number fails the test, so that a mistyped seed doesn't look like one that passes.
func numberFromEnv(t *testing.T, name string) (uint64, bool) {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return 0, false
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s=%s is not a number", name, text)
	}
	return n, true
}

// eventStats sums the counts of faults and other events over all seeds.
type eventStats struct {
	mu     sync.Mutex // guards the fields below
	seeds  int
	counts map[string]int
}

func (s *eventStats) add(h *history) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seeds++
	for kind, n := range h.counts {
		s.counts[kind] += n
	}
}

func (s *eventStats) String() string {
	var b strings.Builder
	for _, kind := range sortedKeys(s.counts) {
		fmt.Fprintf(&b, "%s %d, ", kind, s.counts[kind])
	}
	return strings.TrimSuffix(b.String(), ", ")
}

// run executes the plan, waits for the cluster to become idle, checks the guarantees and shuts the world down.
func (w *world) run() {
	w.history.logf("seed %d: %d nodes, %d machines, %d jobs, %d events, tls %v",
		w.seed, len(w.nodes), len(w.machines), len(w.plan.jobs), len(w.plan.events), w.plan.useTLS)
	for _, n := range w.nodes {
		w.clocks.shift(n, w.randDuration(2*w.plan.maxClockOffset+1)-w.plan.maxClockOffset)
	}
	if w.plan.firstNodeSkew != 0 {
		w.history.recordFault("clock-off", "%s by %s", w.nodes[0].name, w.plan.firstNodeSkew)
		w.clocks.shift(w.nodes[0], w.plan.firstNodeSkew)
	}
	w.startNodes()
	w.readers.start()
	startedAt := time.Now()
	for _, ev := range w.plan.events {
		w.sleep(ev.at - time.Since(startedAt))
		if w.history.failed() {
			break
		}
		w.injectEvent(ev)
	}
	w.sleep(w.plan.faultDuration - time.Since(startedAt))
	if !w.history.failed() && w.quiesce() {
		w.checkAll()
	}
	w.shutdown()
	w.reportResult()
}

// reportResult fails the test and prints the history if a guarantee was violated.
func (w *world) reportResult() {
	violations, lines := w.history.results()
	if len(violations) > 0 || w.t.Failed() {
		w.t.Errorf("seed %d: %d violations:\n  %s\nrepeat it with: %s\nhistory:\n%s",
			w.seed, len(violations), strings.Join(violations, "\n  "), w.replayCommand(), strings.Join(lines, "\n"))
	} else if os.Getenv("SIM_LOG") != "" {
		w.t.Logf("history:\n%s", strings.Join(lines, "\n"))
	}
}

func (w *world) replayCommand() string {
	test, _, _ := strings.Cut(w.t.Name(), "/")
	if test == "TestWeek" {
		return fmt.Sprintf("make sim-week SEED=%d", w.seed)
	}
	return fmt.Sprintf("make sim RUN='^%s$' SEED=%d", test, w.seed)
}

// quiesce stops all faults and waits for every run and wrapper to end. It reports whether they ended in time.
func (w *world) quiesce() bool {
	w.history.logf("faults stop")
	w.faultsStopped.Store(true)
	// Timed faults end within half a second.
	w.sleep(time.Second)
	w.net.HealAll()
	w.net.SetLoss(0)
	for _, m := range w.machines {
		w.net.Resume(m.name)
		m.gate.open()
	}
	for _, n := range w.nodes {
		n.logDiskFailing.Store(false)
		n.disk.FailWrites(nil, 0)
		w.net.Resume(n.name)
		n.gate.open()
		n.start()
	}
	w.sleep(15 * time.Second)
	if !w.waitFor(60*time.Second, "the last maintenance",
		func() bool {
			return w.operator.startMaintenance("all", "", client.WindowOptions{Reason: lastMaintenanceReason})
		}) {
		return false
	}
	rolloutTime := time.Duration(len(w.plan.traits)) * 2 * rebootTimeout
	return w.waitFor(200*time.Second+rolloutTime, "every run and every wrapper to end", func() bool {
		// Repeat this on every poll, because some standby wrappers start late. A wrapper that is stopped between a
		// launch and its grant would fail that start.
		isLaunched := func(t *targetHistory) bool { return t.latest.State == model.Launched }
		if !slices.ContainsFunc(w.commits.targetHistories(), isLaunched) {
			for _, m := range w.machines {
				m.stopStandbyWrappers()
			}
		}
		w.operator.releaseLostHolders()
		return w.describeUnfinished() == ""
	})
}

// waitFor polls done once per second until it returns true. If timeout expires first, waitFor records a violation and
// returns false.
func (w *world) waitFor(timeout time.Duration, description string, done func() bool) bool {
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); w.sleep(time.Second) {
		if done() {
			return true
		}
	}
	w.history.failf("liveness", "waited for %s in vain for %s: %s", description, timeout, w.describeUnfinished())
	return false
}

// describeUnfinished describes a wrapper or the runs that have not ended yet. It returns "" if everything has ended.
func (w *world) describeUnfinished() string {
	for _, m := range w.machines {
		for _, p := range m.runningWrappers() {
			return fmt.Sprintf("wrapper %d on %s", p.id, m.name)
		}
	}
	var unfinished string
	n := w.operator.randomNode()
	err := w.operator.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		status, err := c.Status(ctx)
		if err != nil {
			return err
		}
		if status.Value.Runs.Unfinished > 0 {
			unfinished = fmt.Sprintf("%d runs", status.Value.Runs.Unfinished)
		}
		return nil
	})
	if err != nil {
		return fmt.Sprintf("%s answers %v", n.name, err)
	}
	return unfinished
}

const lastMaintenanceReason = "the end"
