package sim

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/entry"
	"github.com/syscollective/saltpeter/internal/wire"
)

// committedEntry is a Raft log entry, with the results from the first node that applied it.
type committedEntry struct {
	index, term uint64
	// appliedAt is when the first node applied the entry, which is at or just after the commit.
	appliedAt time.Time
	data      []byte
	envelopes []fsm.Envelope
	cmds      []fsm.Command
	results   []any
	// deferredRuns lists the runs that the entry created to catch up or for planned starts. The results omit them.
	deferredRuns []model.Run
}

// targetHistory records how one target changed in the replicated state over time.
type targetHistory struct {
	ref     model.TargetRef
	run     string
	machine string
	job     string
	latest  model.Target
	changes []stateChange

	claimedAt  time.Time // when the target's run was claimed
	replacedAt time.Time // when the job's next start flagged the target to be killed
}

// stateChange is one step in a targetHistory.
type stateChange struct {
	at      time.Time
	index   uint64
	state   model.TargetState
	assumed bool
	isBack  bool // the result is assumed, but the wrapper has reconnected
}

// stateAt returns the target's last state change that was committed at or before t, and whether there is one.
func (h *targetHistory) stateAt(t time.Time) (c stateChange, ok bool) {
	for _, change := range h.changes {
		if !change.at.After(t) {
			c, ok = change, true
		}
	}
	return c, ok
}

// commitLog records the Raft log as the nodes apply it, and the resulting history of each target.
type commitLog struct {
	w *world

	mu            sync.Mutex // guards the fields below
	byIndex       map[uint64]*committedEntry
	targets       map[model.TargetRef]*targetHistory
	acked         map[model.TargetRef]uint64 // highest sequence number acknowledged to a wrapper
	startedRuns   map[uint64]bool            // runs that earlier entries started
	firstSent     map[sentUpdate]time.Time
	overlaps      overlapChecker
	forgottenUpTo uint64 // see forgetRecords
}

func newCommitLog(w *world) *commitLog {
	return &commitLog{
		w: w, byIndex: map[uint64]*committedEntry{}, targets: map[model.TargetRef]*targetHistory{},
		acked: map[model.TargetRef]uint64{}, startedRuns: map[uint64]bool{},
		firstSent: map[sentUpdate]time.Time{},
		overlaps: overlapChecker{
			hasResult: map[model.TargetRef]bool{}, unresolvedRuns: map[uint64]*model.Run{},
			skipCounts: map[string]uint64{},
		},
	}
}

// recordApply is called for every entry that any node applies, including replays after a restart. It records a new
// entry, and checks that a known entry has the same contents and results as before.
func (c *commitLog) recordApply(proc *nodeProcess, log *raft.Log, response any) {
	results, ok := response.([]any)
	if !ok {
		err, _ := response.(error)
		if !proc.killed.Load() && !proc.node.diskFailing.Load() {
			c.w.history.failf("apply", "node %s at %d: %v", proc.node.name, log.Index, err)
		}
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if log.Index <= c.forgottenUpTo {
		return
	}
	first := c.byIndex[log.Index]
	if first == nil {
		c.recordNewEntry(proc, log, results)
		return
	}
	if first.term != log.Term || !bytes.Equal(first.data, log.Data) {
		c.w.history.failf("log", "node %s has another entry at %d", proc.node.name, log.Index)
	} else if !reflect.DeepEqual(first.results, results) {
		c.w.history.failf("apply", "node %s made something else of entry %d: %+v, not %+v",
			proc.node.name, log.Index, results, first.results)
	}
}

// recordNewEntry records an entry that no node has applied before, and updates the histories of the targets that it may
// have changed. The caller must hold c.mu.
func (c *commitLog) recordNewEntry(proc *nodeProcess, log *raft.Log, results []any) {
	commit := &committedEntry{
		index: log.Index, term: log.Term, appliedAt: time.Now(), data: bytes.Clone(log.Data), results: results,
	}
	cmds, err := entry.SplitCommands(commit.data)
	for _, cmd := range cmds {
		env, body, decodeErr := fsm.Decode(cmd)
		err = errors.Join(err, decodeErr)
		commit.envelopes = append(commit.envelopes, env)
		commit.cmds = append(commit.cmds, body)
	}
	if err != nil {
		c.w.history.failf("log", "entry %d can't be read: %v", log.Index, err)
	}
	c.byIndex[log.Index] = commit
	if len(commit.cmds) == 0 {
		return
	}
	view := proc.state.View()
	c.recordDeferredRuns(commit, view)
	for _, num := range commit.affectedRuns() {
		c.updateTargetHistories(commit, view, num)
	}
	if c.w.plan.traits != nil {
		// The grant of a reboot also ends other jobs' launches on that machine.
		for ref, target := range c.targets {
			if target.latest.State == model.Launched {
				c.updateTargetHistories(commit, view, ref.Run)
			}
		}
	}
	for _, j := range c.w.plan.jobs {
		// An entry that sets a run's targets may also end earlier runs: the runs that it replaces, and the retries that
		// it supersedes.
		replaces := j.queue == model.QueueReplace
		view.RunsOfJob(j.name, 0, func(r *model.Run) bool {
			mayHaveEnded := commit.setsTargets() && (replaces || r.Cause == model.CauseRetry)
			if mayHaveEnded || strings.HasPrefix(r.KilledBy, killedByNextStartPrefix) {
				c.updateTargetHistories(commit, view, r.Num)
			}
			return replaces || commit.setsTargets()
		})
	}
	c.checkOverlap(commit, view)
	c.checkOverlapSkips(commit, view)
	c.logCommands(proc, commit)
}

// recordDeferredRuns fills in commit.deferredRuns from view, the state after the entry. The caller must hold c.mu.
func (c *commitLog) recordDeferredRuns(commit *committedEntry, view *fsm.View) {
	mayCreateRuns := func(cmd fsm.Command) bool {
		return cmd.Code() == fsm.CodeCatchUp || cmd.Code() == fsm.CodeStartPlanned
	}
	if !slices.ContainsFunc(commit.cmds, mayCreateRuns) {
		return
	}
	view.Runs(0, func(r *model.Run) bool {
		isDeferred := r.Cause == model.CauseCatchUp || r.PlannedMillis != 0
		if isDeferred && !c.startedRuns[r.Num] {
			commit.deferredRuns = append(commit.deferredRuns, *r)
			c.w.history.logf("#%d creates %s (%s) on %v", commit.index, r.ID, r.Cause, r.Machines)
		}
		return true
	})
}

// checkOverlap checks that a job that forbids overlap has at most one active run on each machine, however the runs were
// started. It also checks that a run on all machines does not begin while another run is active, unless the other run
// is limited to certain machines or is only waiting for silent machines.
func (c *commitLog) checkOverlap(commit *committedEntry, view *fsm.View) {
	// A repeated request returns its run again.
	newRuns := slices.DeleteFunc(commit.startedRuns(), func(num uint64) bool { return c.startedRuns[num] })
	for _, num := range newRuns {
		c.startedRuns[num] = true
	}
	for _, j := range c.w.plan.jobs {
		if j.allowsOverlap() {
			continue
		}
		runByMachine := map[string]string{}
		newFullRun := ""
		blockingRun := ""
		view.RunsOfJob(j.name, 0, func(r *model.Run) bool {
			if r.State.Final() {
				return true
			}
			if len(r.Machines) == 0 { // the run is for all machines
				// The view is from after the entry, so machines that it granted may have been silent at the claim.
				silent := int(r.Counts[model.Launched]) + commit.countGrants(r.Num)
				switch {
				case slices.Contains(newRuns, r.Num):
					newFullRun = r.ID
				case r.State == model.RunClaimed || r.Counts.Unfinished() > silent:
					blockingRun = r.ID
				}
			}
			view.TargetsOf(r.Num, 0, func(t model.Target) bool {
				if other := runByMachine[t.Machine]; other != "" && !t.State.Final() {
					c.w.history.failf("overlap", "at %d %s and %s are active together on %s",
						commit.index, r.ID, other, t.Machine)
				}
				if !t.State.Final() {
					runByMachine[t.Machine] = r.ID
				}
				return true
			})
			return true
		})
		if newFullRun != "" && blockingRun != "" && !j.allowsMultipleRuns() {
			c.w.history.failf("overlap", "at %d %s begins while %s goes on", commit.index, newFullRun, blockingRun)
		}
	}
}

// countGrants returns the number of the run's machines that the entry allowed to start.
func (e *committedEntry) countGrants(run uint64) (count int) {
	for i, cmd := range e.cmds {
		start, isStart := cmd.(*fsm.StartTarget)
		if answer, _ := e.results[i].(fsm.GrantResult); isStart && start.Request.Ref.Run == run && answer.Granted {
			count++
		}
	}
	return count
}

func (e *committedEntry) setsTargets() bool {
	return slices.ContainsFunc(e.cmds, func(cmd fsm.Command) bool { return cmd.Code() == fsm.CodeSetTargets })
}

// replacesRun reports whether the entry sets the targets of a later run of the same job, and that run replaces earlier
// on machine.
func (e *committedEntry) replacesRun(view *fsm.View, earlier *model.Run, machine string) bool {
	return slices.ContainsFunc(e.cmds, func(cmd fsm.Command) bool {
		set, ok := cmd.(*fsm.SetTargets)
		if !ok || set.Run <= earlier.Num {
			return false
		}
		next, _ := view.Run(set.Run)
		def, _ := view.Definition(next.Digest)
		return next.Job == earlier.Job && def.OverlapAction == model.QueueReplace &&
			(slices.Contains(set.Machines, machine) || def.NumberOfTargets > 0)
	})
}

// startedRuns returns the numbers of the runs that the entry claimed or started manually, and of its deferred runs.
func (e *committedEntry) startedRuns() (nums []uint64) {
	for _, run := range e.deferredRuns {
		nums = append(nums, run.Num)
	}
	for _, result := range e.results {
		switch res := result.(type) {
		case fsm.ClaimRunsResult:
			for _, r := range res.Results {
				nums = append(nums, r.Run)
			}
		case fsm.RunStarted:
			nums = append(nums, res.Run)
		}
	}
	return nums
}

// logCommands adds the entry's commands to the history, except for routine ones.
func (c *commitLog) logCommands(proc *nodeProcess, commit *committedEntry) {
	for i, cmd := range commit.cmds {
		switch body := cmd.(type) {
		case *fsm.Retain, *fsm.SetNode, *fsm.PutDefinitions, *fsm.Report, *fsm.InitCluster:
		case *fsm.StartTarget:
			c.w.history.logf("#%d term %d (%s) %T run %d.%d on %s → %+v", commit.index, commit.term, proc.node.name,
				cmd, body.Request.Ref.Run, body.Request.Ref.Target, body.Request.Wrapper.Machine, commit.results[i])
		case *fsm.LaunchBatch, *fsm.SetTargets:
			launch := model.LaunchID(0)
			if r, ok := commit.results[i].(fsm.BatchLaunched); ok && r.Launch != nil {
				launch = r.Launch.ID
			}
			c.w.history.logf("#%d term %d (%s) %T %+v → %s",
				commit.index, commit.term, proc.node.name, cmd, cmd, launch)
		case *fsm.ApplyConfig:
			c.w.history.logf("#%d term %d (%s) %T of %s → %+v",
				commit.index, commit.term, proc.node.name, cmd, commit.envelopes[i].Actor, commit.results[i])
		default:
			c.w.history.logf("#%d term %d (%s) %T %+v → %+v",
				commit.index, commit.term, proc.node.name, cmd, cmd, commit.results[i])
		}
	}
}

// affectedRuns returns the numbers of the runs whose targets the entry may have changed.
func (e *committedEntry) affectedRuns() []uint64 {
	var nums []uint64
	add := func(num uint64) {
		if num != 0 && !slices.Contains(nums, num) {
			nums = append(nums, num)
		}
	}
	for _, cmd := range e.cmds {
		switch c := cmd.(type) {
		case *fsm.SetTargets:
			add(c.Run)
		case *fsm.LaunchBatch:
			add(c.Run)
		case *fsm.ExecuteBatch:
			add(c.Run)
		case *fsm.StartTarget:
			add(c.Request.Ref.Run)
		case *fsm.RefuseLock:
			add(c.Refusal.Ref.Run)
		case *fsm.Report:
			for _, r := range c.Reports {
				add(r.Ref.Run)
			}
		case *fsm.EndTargets:
			add(c.Run)
		case *fsm.Kill:
			add(c.Run)
		}
	}
	return nums
}

// updateTargetHistories records the current state of each target of run num, and checks that any change is allowed. The
// caller must hold c.mu.
func (c *commitLog) updateTargetHistories(commit *committedEntry, view *fsm.View, num uint64) {
	run, ok := view.Run(num)
	if !ok {
		return
	}
	view.TargetsOf(num, 0, func(t model.Target) bool {
		hist := c.targets[t.Ref]
		change := stateChange{commit.appliedAt, commit.index, t.State, t.Assumed, t.Reconnected}
		if hist == nil {
			hist = &targetHistory{
				ref:     t.Ref,
				run:     run.ID,
				machine: t.Machine,
				job:     run.Job,
				latest:  model.Target{State: model.Waiting},
			}
			hist.claimedAt = time.UnixMilli(run.ClaimedMillis)
			c.targets[t.Ref] = hist
			hist.changes = []stateChange{change}
		} else if t.State != hist.latest.State || t.Assumed != hist.latest.Assumed ||
			t.Reconnected != hist.latest.Reconnected {
			if t.State != hist.latest.State || t.Assumed != hist.latest.Assumed {
				c.checkTransition(commit, hist, &t)
			}
			hist.changes = append(hist.changes, change)
			c.w.history.logf("#%d %s on %s: %s → %s code %d assumed %v back %v %q",
				commit.index, hist.run, hist.machine, hist.latest.State, t.State, t.Code, t.Assumed, t.Reconnected,
				t.Text)
		}
		wasConfirmed := hist.latest.State.Final() && !hist.latest.Assumed
		resultChanged := t.Code != hist.latest.Code || t.State != hist.latest.State
		reopened := hist.latest.HasWrapperResult && !t.HasWrapperResult
		if reopened || (wasConfirmed && resultChanged) {
			c.w.history.failf("G4", "%s on %s: a confirmed outcome changed at %d: %+v, was %+v",
				hist.run, hist.machine, commit.index, t, hist.latest)
		}
		if t.NextSeq < hist.latest.NextSeq || t.StoredBytes < hist.latest.StoredBytes {
			c.w.history.failf("G3", "%s on %s: output went back at %d", hist.run, hist.machine, commit.index)
		}
		if t.Killing && !hist.latest.Killing && commit.replacesRun(view, run, t.Machine) {
			hist.replacedAt = commit.appliedAt
		}
		hist.latest = t
		return true
	})
}

// allowedTransitions lists the changes of target state that the design allows. It deliberately duplicates the product's
// rules.
var allowedTransitions = map[model.TargetState][]model.TargetState{
	model.Waiting: {model.Launched, model.Killed, model.NotStarted, model.Unreachable,
		model.InMaintenance},
	model.Launched: {model.Granted, model.Killed, model.NotStarted, model.Unreachable,
		model.InMaintenance, model.Unmatched},
	model.Granted: {model.Started, model.Lost, model.NotStarted, model.Killed,
		model.OK, model.Failed, model.TimedOut}, // one entry may report both the start and the result
	model.Started: {model.OK, model.Failed, model.TimedOut, model.Killed, model.Lost},
	model.Lost:    {model.OK, model.Failed, model.TimedOut, model.Killed, model.NotStarted},
}

func (c *commitLog) checkTransition(commit *committedEntry, target *targetHistory, next *model.Target) {
	allowed := allowedTransitions[target.latest.State]
	switch {
	case c.w.plan.usesWrapper(target.job):
	case target.latest.Assumed:
		// docs/salt.md: "Kills and timeouts are assumed to have worked after 30 s." A late result corrects that.
		allowed = slices.Concat(allowedTransitions[model.Lost], []model.TargetState{model.Unmatched})
	case !target.latest.State.Final():
		// ARCHITECTURE.md: "launch's entry counts as the grant". The minion's check comes later.
		allowed = slices.Concat(allowed, []model.TargetState{model.Granted, model.Unmatched})
	}
	if !slices.Contains(allowed, next.State) {
		c.w.history.failf("G4", "%s on %s: %s became %s at %d",
			target.run, target.machine, target.latest.State, next.State, commit.index)
	}
	if target.latest.State.Final() && (!target.latest.Assumed || next.Assumed || !next.AssumptionReplaced) {
		c.w.history.failf("G4", "%s on %s: %s became %s without being marked, at %d",
			target.run, target.machine, target.latest.State, next.State, commit.index)
	}
}

// sentUpdate identifies an update of a wrapper. The number 0 stands for its request to start.
type sentUpdate struct {
	ref model.TargetRef
	seq uint64
}

// recordSent notes when a wrapper first sent an update.
func (c *commitLog) recordSent(update sentUpdate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.firstSent[update].IsZero() {
		c.firstSent[update] = time.Now()
	}
}

func (c *commitLog) firstSentAt(update sentUpdate) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.firstSent[update]
}

// checkAck checks that an ack that a wrapper has just received covers only committed updates.
func (c *commitLog) checkAck(ref model.TargetRef, m *wire.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	target := c.targets[ref]
	if target == nil || m.NextSeq > target.latest.NextSeq {
		c.w.history.failf("G3", "run %d.%d: acked up to %d before it was committed", ref.Run, ref.Target, m.NextSeq)
		return
	}
	hasCommandEnded := target.latest.State.Final() || target.latest.Reboot != nil
	if m.FinalCommitted && !hasCommandEnded && m.NextSeq > 0 {
		c.w.history.failf("G3", "%s on %s: the end was acked before it was committed", target.run, target.machine)
	}
	c.acked[ref] = max(c.acked[ref], m.NextSeq)
}

// checkGrant checks that a grant that a wrapper has just received is already committed.
func (c *commitLog) checkGrant(ref model.TargetRef, p *wrapperProcess) {
	c.mu.Lock()
	defer c.mu.Unlock()
	target := c.targets[ref]
	if target == nil || target.latest.GrantedMillis == 0 {
		c.w.history.failf("G1", "run %d.%d: wrapper %d has a grant that is not committed", ref.Run, ref.Target, p.id)
	}
}

// targetHistory returns a copy of the current history of one target, and whether the target is known.
func (c *commitLog) targetHistory(ref model.TargetRef) (target targetHistory, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known := c.targets[ref]; known != nil {
		target, ok = *known, true
	}
	return target, ok
}

// stateSetAt returns the state that the entry at index set for a target, or Waiting if the entry did not change the
// target.
func (c *commitLog) stateSetAt(ref model.TargetRef, index uint64) model.TargetState {
	c.mu.Lock()
	defer c.mu.Unlock()
	if target := c.targets[ref]; target != nil {
		for _, change := range target.changes {
			if change.index == index {
				return change.state
			}
		}
	}
	return model.Waiting
}

// findIndex returns the index of the first entry for which match returns true.
func (c *commitLog) findIndex(match func(*committedEntry) bool) (uint64, bool) {
	for _, commit := range c.entries() {
		if match(commit) {
			return commit.index, true
		}
	}
	return 0, false
}

// entries returns all committed entries in log order.
func (c *commitLog) entries() []*committedEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make([]*committedEntry, 0, len(c.byIndex))
	for _, commit := range c.byIndex {
		out = append(out, commit)
	}
	slices.SortFunc(out, func(a, b *committedEntry) int { return int(a.index) - int(b.index) })
	return out
}

// matchCommand returns a predicate that matches an entry with an accepted command of type C for which want returns
// true.
func matchCommand[C fsm.Command](want func(C) bool) func(*committedEntry) bool {
	return func(commit *committedEntry) bool {
		for i, cmd := range commit.cmds {
			if _, rejected := commit.results[i].(*fsm.Refusal); rejected {
				continue
			}
			if typed, ok := cmd.(C); ok && want(typed) {
				return true
			}
		}
		return false
	}
}

func matchStart(key string) func(*committedEntry) bool {
	return matchCommand(func(c *fsm.StartRun) bool { return c.Request.IdempotencyKey == key })
}

func matchKill(run uint64) func(*committedEntry) bool {
	return matchCommand(func(c *fsm.Kill) bool { return c.Run == run })
}

func matchWindow(reason string) func(*committedEntry) bool {
	return matchCommand(func(c *fsm.SetWindow) bool { return c.Window.Reason == reason })
}

func isNotFound(err error) bool {
	return model.CodeOf(err) == model.CodeNotFound
}
