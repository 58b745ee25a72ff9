package rig

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// epochSlack is the time that a busy host may need between a grant and the command's first log line, or between a tick
// and its claim.
const epochSlack = 3 * time.Second

// Epoch records, from the operator's point of view, that the replicated state was replaced with an earlier one. That
// state is either a restored backup or the state of the node that survived a lost majority.
type Epoch struct {
	// captureStart and captureEnd bound the time at which the earlier state was captured.
	captureStart, captureEnd time.Time
	// activateSent and activateAcked bound the time at which that state and its maintenance window became active.
	activateSent, activateAcked time.Time
	// discardsChanges is true if the changes between the capture and the activation are lost.
	discardsChanges bool
	// runsBefore lists the runs that existed just before the restore was requested.
	runsBefore []Run
	backup     []byte
	window     *MaintenanceWindow
}

// SaveBackup takes a backup, and returns the Epoch that RestoreBackup needs to restore it.
func (o *Operator) SaveBackup(ctx context.Context, withOutput bool) (*Epoch, error) {
	e := &Epoch{captureStart: time.Now(), discardsChanges: true}
	var err error
	e.backup, err = o.Cluster.requestWithRetry(ctx, http.MethodGet, fmt.Sprintf("/snapshot?output=%t", withOutput), nil,
		nil)
	e.captureEnd = time.Now()
	return e, err
}

// LoseMajority simulates the loss of the cluster's majority by calling the given function, which must stop all nodes.
// It returns the Epoch to pass to WaitForRecovery. Unlike a restore, this epoch is expected to keep all changes.
func (o *Operator) LoseMajority(kill func() error) (*Epoch, error) {
	e := &Epoch{captureStart: time.Now()}
	err := kill()
	e.captureEnd = time.Now()
	return e, err
}

// RestoreBackup restores the epoch's backup, retrying until any node acknowledges it.
//
// The timeout of each request is long enough for a paused node to resume. Otherwise that node could continue a
// half-finished restore after a retry had already been acknowledged.
func (o *Operator) RestoreBackup(ctx context.Context, e *Epoch) error {
	var err error
	if e.runsBefore, err = List[Run](ctx, o.Cluster, "/runs"); err != nil {
		return err
	}
	return o.enterEpoch(ctx, e, func(n *Node) error {
		_, err := n.request(ctx, http.MethodPut, "/snapshot", e.backup, nil)
		return err
	})
}

// WaitForRecovery waits until a node reports the cluster-wide maintenance window that begins a new epoch.
func (o *Operator) WaitForRecovery(ctx context.Context, e *Epoch) error {
	return o.enterEpoch(ctx, e, func(*Node) error {
		var page page[struct {
			Scope  string `json:"scope"`
			Active bool   `json:"active"`
		}]
		if err := o.Cluster.Get(ctx, "/maintenance", &page); err != nil {
			return err
		}
		for _, w := range page.Items {
			if w.Scope == "all" && w.Active {
				return nil
			}
		}
		return errors.New("there is no maintenance")
	})
}

// enterEpoch records the epoch and its maintenance window in the history. It then calls activate for each live node in
// turn, until a call succeeds.
func (o *Operator) enterEpoch(ctx context.Context, e *Epoch, activate func(n *Node) error) error {
	e.activateSent = time.Now()
	e.window = &MaintenanceWindow{scope: "all", startSent: e.activateSent, startUnconfirmed: true}
	o.History.mu.Lock()
	o.History.epochs = append(o.History.epochs, e)
	o.History.windows = append(o.History.windows, e.window)
	o.History.mu.Unlock()
	err := Await(ctx, "the new epoch", func() error {
		n := o.Cluster.Nodes[int(o.Cluster.nextNode.Add(1))%len(o.Cluster.Nodes)]
		if !n.Alive() {
			return fmt.Errorf("%s is down", n.Name)
		}
		return activate(n)
	})
	e.activateAcked = time.Now()
	e.window.startAcked = e.activateAcked
	e.window.startUnconfirmed = err != nil
	return err
}

// EndEpochMaintenance ends the epoch's maintenance window. It first waits a few seconds, so that the checker can verify
// that nothing starts during the window.
func (o *Operator) EndEpochMaintenance(ctx context.Context, e *Epoch) error {
	time.Sleep(time.Until(e.activateAcked.Add(epochSlack + time.Second)))
	return o.endMaintenance(ctx, e.window)
}

// decisionMayBeDiscarded reports whether a restore or recovery may have discarded the decision to run or skip the
// scheduled time tick.
// docs/promises.md: "G2 records nothing for the time that a restore skips. A recovery can forget the last runs too."
func (c *checker) decisionMayBeDiscarded(tick time.Time) bool {
	return slices.ContainsFunc(c.history.epochs, func(e *Epoch) bool {
		mayBeUndecided := tick.After(e.captureStart.Add(-epochSlack)) || c.latestDecisionTime(tick).After(e.captureEnd)
		return mayBeUndecided && !tick.After(e.activateAcked)
	})
}

// spansEpoch reports whether an epoch may have begun between from and to.
func (c *checker) spansEpoch(from, to time.Time) bool {
	return slices.ContainsFunc(c.history.epochs, func(e *Epoch) bool {
		return !from.After(e.activateAcked) && !to.Before(e.captureStart)
	})
}

// mayBeDiscarded reports whether a restore may have discarded something that happened at the given time. That is the
// case from the start of the backup until margin after the restore. The margin is for the start of a command, which
// comes slightly after the cluster has permitted it.
// docs/recovery.md: "Runs that began after the backup are forgotten"
func (c *checker) mayBeDiscarded(at time.Time, margin time.Duration) bool {
	return slices.ContainsFunc(c.history.epochs, func(e *Epoch) bool {
		return e.discardsChanges && !at.Before(e.captureStart) && at.Before(e.activateAcked.Add(margin))
	})
}

// mayBeUnfinishedAtEpoch reports whether run may have been unfinished in the state from which a new epoch began. That
// state is a restored backup or the data of a recovered node.
func (c *checker) mayBeUnfinishedAtEpoch(run *Run) bool {
	return slices.ContainsFunc(c.history.epochs, func(e *Epoch) bool {
		return !run.Claimed.After(e.captureEnd) && (run.Ended == nil || !run.Ended.Before(e.captureStart))
	})
}

// countDiscardedRuns counts the job's runs that a restore discarded, and adds them to runsByTick under their scheduled
// times. This lets the caller detect a scheduled time that ran both before and after the restore.
func (c *checker) countDiscardedRuns(job string, runsByTick map[int64]int) {
	known := make(map[string]bool)
	for i := range c.runs {
		known[c.runs[i].ID] = true
	}
	for _, epoch := range c.history.epochs {
		for _, run := range epoch.runsBefore {
			if run.Job == job && run.Scheduled != nil && !known[run.ID] {
				known[run.ID] = true
				runsByTick[run.Scheduled.Unix()]++
			}
		}
	}
}

// checkEpochs checks that no command started during the maintenance window that follows a restore or recovery. None
// can, because the tokens of earlier launches are invalid by then, and nothing new is launched until the window ends.
func (c *checker) checkEpochs() {
	for key, executions := range c.executions {
		for _, execution := range executions {
			at := time.Unix(0, execution.Start.unixNano)
			for _, epoch := range c.history.epochs {
				if at.After(epoch.activateAcked.Add(epochSlack)) && epoch.window.mustBeActiveAt(at) {
					c.report("G5", at, "%s on %s began in the maintenance of a new epoch", key.Instance, key.Machine)
				}
			}
		}
	}
}

// lockHeldFromEarlierEpoch reports whether the job's lock on the machine was held during run by a command that started
// before a restore or recovery. It uses the execution logs, because the replicated state may not know that command, or
// may consider it lost.
// docs/recovery.md: "Runs that began after the backup are forgotten, and reports show no gap. Their commands continue"
func (c *checker) lockHeldFromEarlierEpoch(job, machine string, run *Run) bool {
	for key, executions := range c.executions {
		for _, execution := range executions {
			at := time.Unix(0, execution.Start.unixNano)
			if key.Machine != machine || execution.Start.Job != job || key.Instance == run.ID || execution.end == nil ||
				!c.spansEpoch(at, *run.Claimed) {
				continue
			}
			if at.Before(run.endedOr(time.Now())) && execution.end.unixNano > run.Claimed.UnixNano() {
				return true
			}
		}
	}
	return false
}

// matchesWithGaps reports whether got equals want with some ranges removed.
func matchesWithGaps(want, got []byte) bool {
	for len(got) > 0 {
		i := bytes.Index(want, got[:min(fingerprintLen, len(got))])
		if i < 0 {
			return false
		}
		n := commonPrefixLen(want[i:], got)
		want, got = want[i+n:], got[n:]
	}
	return true
}
