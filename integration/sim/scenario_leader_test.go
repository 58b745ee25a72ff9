package sim

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
)

// follower returns a node other than the latest leader.
func (w *world) follower() *node {
	for _, n := range w.nodes {
		if n != w.lastLeader.Load() {
			return n
		}
	}
	return nil
}

// makeLeader transfers leadership to n through the API, as an operator would.
func (w *world) makeLeader(n *node) error {
	return w.operator.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		_, err := c.TransferLeader(ctx, n.name)
		return err
	})
}

// countClaims returns the number of entries after afterIndex in which n claimed a run.
func (w *world) countClaims(n *node, afterIndex uint64) (count int) {
	proposers := w.proposals.proposersByIndex()
	for _, entry := range w.commits.entries() {
		if entry.index > afterIndex && proposers[entry.index] == n.name &&
			slices.ContainsFunc(entry.results, hasClaimedRun) {
			count++
		}
	}
	return count
}

func (w *world) lastIndex() uint64 {
	log := w.commits.entries()
	return log[len(log)-1].index
}

// A node with a badly skewed clock becomes the leader. It must claim nothing, and another node must take over soon. No
// tick may be claimed early, missed or run twice.
func TestSkewedNodeGivesUpLeadership(t *testing.T) {
	for name, skew := range map[string]time.Duration{"ahead": 40 * time.Second, "behind": -40 * time.Second} {
		t.Run(name, func(t *testing.T) {
			jobs := []testJob{
				{
					name:      "often",
					seconds:   "*/2",
					script:    commandScript{onSIGTERM: "exit"},
					extraYAML: []string{"targets: m1"},
				},
			}
			runScenario(t, 3, jobs, func(t *testing.T, w *world) {
				skewed := w.follower()
				w.clocks.shift(skewed, skew)
				startIndex := w.lastIndex()
				if err := w.makeLeader(skewed); err != nil {
					t.Error(err)
				}
				w.sleep(15 * time.Second)
				if n := w.countClaims(skewed, startIndex); n != 0 || w.lastLeader.Load() == skewed {
					t.Errorf("%s claimed %d runs with a skew of %s, leader is %s; want 0 and another leader",
						skewed.name, n, skew, w.lastLeader.Load().name)
				}
				totalClaims := 0
				for _, n := range w.nodes {
					totalClaims += w.countClaims(n, startIndex)
				}
				if totalClaims < 5 {
					t.Errorf("%d runs were claimed in 15 s, want at least 5", totalClaims)
				}
				w.clocks.shift(skewed, -skew)
			})
		})
	}
}

// The leader's clock drifts in steps that are too small to count as jumps. The leader must transfer leadership before
// the skew becomes large.
func TestLeaderStepsDownOnClockDrift(t *testing.T) {
	jobs := []testJob{
		{name: "often", seconds: "*/2", script: commandScript{onSIGTERM: "exit"}, extraYAML: []string{"targets: m1"}},
	}
	runScenario(t, 3, jobs, func(t *testing.T, w *world) {
		skewed := w.lastLeader.Load()
		for range 5 {
			w.clocks.shift(skewed, -1500*time.Millisecond)
			w.sleep(3 * time.Second)
		}
		w.sleep(22 * time.Second)
		startIndex := w.lastIndex()
		w.sleep(10 * time.Second)
		if n := w.countClaims(skewed, startIndex); n != 0 || w.lastLeader.Load() == skewed {
			t.Errorf("%s claimed %d runs with its clock 7.5 s behind, want 0 and another leader", skewed.name, n)
		}
		w.clocks.shift(skewed, 7500*time.Millisecond)
	})
}

// The leader's clock jumps and is later corrected. A forward jump must not skip ticks, and a backward jump must not
// repeat them. The common checks that follow every scenario verify the rest.
func TestLeaderClockJumpSkipsNoTicks(t *testing.T) {
	for name, jump := range map[string]time.Duration{"ahead": time.Hour, "back": -time.Hour} {
		t.Run(name, func(t *testing.T) {
			jobs := []testJob{
				{
					name:    "often",
					seconds: "*/2",
					script:  commandScript{onSIGTERM: "exit"},
					// The tick that the handover delays can start just before the next one.
					extraYAML: []string{"targets: m1", "allow_overlap: 'i know what i am doing!'"},
				},
			}
			runScenario(t, 3, jobs, func(t *testing.T, w *world) {
				skewed, startedAt := w.lastLeader.Load(), time.Now()
				w.clocks.shift(skewed, jump)
				w.sleep(30 * time.Second)
				w.clocks.shift(skewed, -jump)
				w.sleep(10 * time.Second)
				runs := 0
				for _, entry := range w.commits.entries() {
					if entry.appliedAt.After(startedAt) && slices.ContainsFunc(entry.results, hasClaimedRun) {
						runs++
					}
				}
				// There are 20 ticks, but the first and the last may still be in flight when the measurement starts or
				// ends.
				if runs < 18 {
					t.Errorf("got %d runs in 40 s, want at least 18", runs)
				}
				w.lastLeader.Load().proc.Load().state.View().Jobs("", func(j model.JobStatus) bool {
					if j.Skipped != 0 {
						t.Errorf("%d ticks of %s were skipped, want 0", j.Skipped, j.Job.Name)
					}
					return true
				})
			})
		})
	}
}

// The configuration changes on the leader only, and becomes active. A node that then becomes the leader with outdated
// or invalid files must not revert the change, and must report a problem with its files.
func TestOutdatedFilesDoNotRevertConfig(t *testing.T) {
	runScenario(t, 3, []testJob{manualJob("x", commandScript{onSIGTERM: "exit"})}, func(t *testing.T, w *world) {
		revision := func() uint64 { return w.lastLeader.Load().proc.Load().state.View().Revision().Number }
		initialRevision := revision()
		w.files.mu.Lock()
		w.files.maintenanceMachine = "m2"
		w.files.writeCurrent(w.lastLeader.Load())
		w.files.mu.Unlock()
		if !w.waitFor(30*time.Second, "the change to be active",
			func() bool { return revision() == initialRevision+1 }) {
			return
		}
		for _, broken := range []bool{false, true} {
			outdated := w.follower()
			if broken {
				w.files.mu.Lock()
				w.files.writeFile(outdated, "saltpeter_config: [what?\n")
				w.files.mu.Unlock()
				w.sleep(configReadDelay)
			}
			if err := w.makeLeader(outdated); err != nil {
				t.Error(err)
			}
			w.sleep(20 * time.Second)
			if w.lastLeader.Load() != outdated || revision() != initialRevision+1 {
				t.Errorf("leader = %s, revision = %d; want the outdated node and revision %d",
					w.lastLeader.Load().name, revision(), initialRevision+1)
			}
			if len(w.configProblems(outdated)) == 0 {
				t.Errorf("%s reports no problem with its configuration files (broken = %t)", outdated.name, broken)
			}
		}
		// A node's files can only undo a setting that they once contained, so add the maintenance before removing it.
		for _, maintenance := range []string{"m2", ""} {
			w.files.mu.Lock()
			w.files.maintenanceMachine = maintenance
			w.files.writeCurrent(w.lastLeader.Load())
			w.files.mu.Unlock()
			w.sleep(configReadDelay)
		}
		w.waitFor(30*time.Second, "the leader's repaired files to be active",
			func() bool { return revision() == initialRevision+2 })
	})
}

func (w *world) configProblems(n *node) (messages []string) {
	err := w.operator.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		status, err := c.Status(ctx)
		for _, p := range status.Value.Config.Problems {
			messages = append(messages, p.Message)
		}
		return err
	})
	if err != nil {
		w.history.failf("liveness", "%s does not say how it is: %v", n.name, err)
	}
	return messages
}

// A node that was down catches up from a snapshot, so it lacks output until it has fetched the segments. In the
// meantime, it must forward output reads to another node.
func TestOutputReadIsForwardedWhenSegmentsAreMissing(t *testing.T) {
	jobs := []testJob{manualJob("wrote", commandScript{duration: time.Second, outputBytes: 50_000, onSIGTERM: "exit"}),
		{
			name:      "often",
			seconds:   "*/2",
			script:    commandScript{outputBytes: 2000, onSIGTERM: "exit"},
			extraYAML: []string{"targets: m1"},
		}}
	runScenario(t, 3, jobs, func(t *testing.T, w *world) {
		restarted := w.follower()
		restarted.stop()
		if w.startAndWaitForExec("wrote") == nil {
			return
		}
		w.sleep(40 * time.Second) // long enough for several snapshots
		restarted.start()
		missingOutput := func() bool {
			proc := restarted.proc.Load()
			return proc != nil && hasMissingSegments(proc)
		}
		deadline := time.Now().Add(30 * time.Second)
		for !missingOutput() && time.Now().Before(deadline) {
			w.sleep(time.Millisecond)
		}
		if !missingOutput() {
			t.Error("the restarted node never had missing segments")
			return
		}
		for key, exec := range w.executionsByTarget() {
			if exec.spec.Job != "wrote" {
				continue
			}
			var got bytes.Buffer
			err := w.operator.withClient(restarted, requestTimeout, func(ctx context.Context, c *client.Client) error {
				return c.Output(ctx, key.run, key.machine, 0, false, &got)
			})
			if err != nil || !bytes.Equal(got.Bytes(), exec.output) {
				t.Errorf("output differs: got %d bytes, want %d (error %v)", got.Len(), len(exec.output), err)
			}
		}
	})
}
