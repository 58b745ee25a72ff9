package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// checkAll checks the whole simulation against the guarantees. The cluster must be idle (see quiesce).
func (w *world) checkAll() {
	view := w.finalView()
	if view == nil {
		return
	}
	log := w.commits.entries()
	w.checkFinalState(view)
	w.checkExecutions()
	w.checkLocks()
	w.checkSplay()
	w.checkResults()
	w.checkReboots(log)
	for _, n := range w.nodes {
		w.checkOutput(n)
	}
	w.checkCommandsWithoutWrapper(w.nodes[0])
	w.checkTargets(view)
	w.checkSignals(log, view)
	w.checkSilence(log)
	w.checkTerms(log)
	w.checkClocks(log)
	w.checkConfig(log)
	w.checkTicks(log, view)
	w.checkRetries(view)
	w.checkCatchUpRuns(log, view)
	w.checkStartsPerScheduledTime(view)
	w.checkPlannedStarts(log, view)
	w.checkAfterSuccess(view)
	w.checkAfterFailure(view)
	w.checkResourceLimits(log)
	w.checkQueuedStarts(view)
	w.checkStopAfterFailures(view)
	w.checkBusyMachinesAreSkipped(view)
	w.checkMaintenance(log)
	w.checkAckedWrites(log, view)
	w.checkReplicas()
}

// finalView updates every node with a strong read, and returns the state of a random node. It records a violation and
// returns nil if a node fails to respond.
func (w *world) finalView() *fsm.View {
	for _, n := range w.nodes {
		read := func() error {
			return w.operator.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
				_, err := c.Maintenance(ctx)
				return err
			})
		}
		// A write that failed in the background halts the node only when it next stores output, which can be long
		// after the fault. Such a node may be restarting now.
		if n.diskFailing.Load() && !w.waitFor(30*time.Second, "node "+n.name, func() bool { return read() == nil }) {
			return nil
		}
		if err := read(); err != nil {
			w.history.failf("liveness", "final read from node %s: %v", n.name, err)
			return nil
		}
	}
	return w.nodes[w.randIntN(len(w.nodes))].proc.Load().state.View()
}

// checkFinalState checks that all runs have finished, and that the final replicated state agrees with the recorded
// history of each target.
func (w *world) checkFinalState(view *fsm.View) {
	view.UnfinishedRuns(func(r *model.Run) bool {
		w.history.failf("liveness", "run %s is %s at the end", r.ID, r.State)
		return true
	})
	for _, target := range w.commits.targetHistories() {
		final, ok := view.Target(target.ref)
		if !ok {
			w.history.failf("G4", "%s on %s is not in the replicated state", target.run, target.machine)
			continue
		}
		if final.State != target.latest.State || final.Code != target.latest.Code ||
			final.NextSeq != target.latest.NextSeq || final.StoredBytes != target.latest.StoredBytes {
			w.history.failf("G4", "%s on %s is %+v at the end, and was %+v",
				target.run, target.machine, final, target.latest)
		}
		if final.State.Final() && final.State != model.Failed && final.Code != exitCodes[final.State] {
			w.history.failf("G4", "%s on %s is %s with code %d", target.run, target.machine, final.State, final.Code)
		}
		if got := w.commits.ackedSeq(target.ref); got > final.NextSeq {
			w.history.failf("G3", "%s on %s: %d was acked, the replicated state has %d",
				target.run, target.machine, got, final.NextSeq)
		}
	}
}

// exitCodes maps final target states to their exit codes. It deliberately duplicates the product's values.
var exitCodes = map[model.TargetState]int{
	model.OK: 0, model.TimedOut: 124, model.Killed: 143, model.Lost: 253, model.NotStarted: 254,
	model.Unreachable: 255, model.InMaintenance: 0,
}

// checkAckedWrites checks that every acknowledged write is in the replicated state (G6).
func (w *world) checkAckedWrites(log []*committedEntry, view *fsm.View) {
	o := w.operator
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, write := range o.acked {
		if !slices.ContainsFunc(log, write.match) {
			w.history.failf("G6", "%s was acknowledged and is not in the log", write.description)
		}
	}
	for key, id := range o.runIDByKey {
		r, ok := view.RunByID(id)
		if !ok || r.IdempotencyKey != key {
			w.history.failf("G6", "run %s of %s was acknowledged and is not in the replicated state", id, key)
		}
	}
	// Each idempotency key must produce only one run.
	for _, entry := range log {
		for i, cmd := range entry.cmds {
			start, ok := cmd.(*fsm.StartRun)
			started, succeeded := entry.results[i].(fsm.RunStarted)
			if ok && succeeded && o.runIDByKey[start.Request.IdempotencyKey] != "" &&
				o.runIDByKey[start.Request.IdempotencyKey] != started.RunID {
				w.history.failf("G6", "%s made run %s, and %s was acknowledged",
					start.Request.IdempotencyKey, started.RunID, o.runIDByKey[start.Request.IdempotencyKey])
			}
		}
	}
}

// checkReplicas waits until all nodes are at the same log index, and checks that their states are identical.
func (w *world) checkReplicas() {
	for range 2000 {
		var views []*fsm.View
		for _, n := range w.nodes {
			proc := n.proc.Load()
			if proc == nil {
				w.history.failf("liveness", "node %s is not alive at the end", n.name)
				return
			}
			views = append(views, proc.state.View())
		}
		sameIndex := true
		for _, view := range views {
			sameIndex = sameIndex && view.Index() == views[0].Index()
		}
		if !sameIndex {
			w.sleep(7 * time.Millisecond)
			continue
		}
		first := dumpState(views[0])
		for i, view := range views {
			if text := dumpState(view); text != first {
				w.history.failf("apply", "the state of %s differs from that of %s:\n%s",
					w.nodes[i].name, w.nodes[0].name, firstDifference(first, text))
			}
		}
		return
	}
	w.history.failf("liveness", "the nodes do not come to the same index")
}

// dumpState formats a view as text, so that the states of two nodes can be compared.
func dumpState(view *fsm.View) string {
	var b strings.Builder
	fmt.Fprintf(&b, "epoch %d revision %d next event %d windows %+v\n",
		view.Epoch(), view.Revision().Number, view.NextEventSeq(), view.Windows())
	fmt.Fprintf(&b, "planned %+v\n", view.PlannedStarts(""))
	view.Jobs("", func(j model.JobStatus) bool {
		fmt.Fprintf(&b, "job %s %s mark %d active %d skipped %d %+v\n",
			j.Job.Name, j.Digest, j.DecidedThrough, j.ActiveRuns, j.Skipped, view.Skips(j.Job.Name))
		return true
	})
	view.Runs(0, func(r *model.Run) bool {
		run, attempt := *r, model.Attempt{}
		// The pointer differs between nodes, so print the value instead.
		if run.Attempt != nil {
			run.Attempt, attempt = nil, *run.Attempt
		}
		awaited, _ := view.CatchUpMachines(r, 0)
		fmt.Fprintf(&b, "run %+v %+v awaits %v\n", run, attempt, awaited)
		view.TargetsOf(r.Num, 0, func(t model.Target) bool {
			fmt.Fprintf(&b, "target %+v\n", t)
			return true
		})
		return true
	})
	return b.String()
}

func firstDifference(a, b string) string {
	linesA, linesB := strings.Split(a, "\n"), strings.Split(b, "\n")
	for i := range min(len(linesA), len(linesB)) {
		if linesA[i] != linesB[i] {
			return linesA[i] + "\n" + linesB[i]
		}
	}
	return "one is longer"
}
