package fsm

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// testingT has the methods that the invariant checks need. Both *testing.T and *rapid.T implement it.
type testingT interface {
	Helper()
	Fatalf(format string, args ...any)
}

// stateBytes encodes a state as snapshot records. It omits the segment manifests, because they differ on a node that
// lacks segments.
func stateBytes(t testingT, s *state) []byte {
	t.Helper()
	var buf bytes.Buffer
	sw := &snapshotWriter{w: bufio.NewWriter(&buf), sum: sha256.New()}
	(&snapshot{state: s}).writeRecords(sw)
	if err := sw.w.Flush(); err != nil || sw.err != nil {
		t.Fatalf("write state: %v, %v", err, sw.err)
	}
	return buf.Bytes()
}

// checkConsistent recomputes the state's counters and indexes from its runs, and checks that they match the stored
// ones.
func checkConsistent(t testingT, s *state) {
	t.Helper()
	checkStartsAndProblems(t, s)
	active := make(map[string]int)
	runs := make(map[string][]uint64)
	refs := make(map[model.Digest]int)
	var targets, empty, finished, unfinished, launches, named, retries int
	var output uint64
	outputByJob := make(map[string]uint64)
	byEnd, withOutput := finishedRunKeys(t, s, false), finishedRunKeys(t, s, true)
	for _, r := range s.runs.all() {
		checkRun(t, r, s.definitionByDigest(r.Digest).job)
		targets += int(r.numTargets())
		output += r.outputSize()
		if r.numTargets() == 0 {
			named += len(r.requestedMachines())
		}
		runs[r.Job] = append(runs[r.Job], r.Num)
		refs[r.Digest]++
		if r.isActive() {
			active[r.Job]++
		}
		if _, indexed := s.activeRuns.Get(jobRunKey{r.Job, r.Num}); indexed != r.isActive() {
			t.Fatalf("run %d: isActive = %t, but in activeRuns = %t", r.Num, r.isActive(), indexed)
		}
		inFinished := byEnd[r.endTimeIndexKey()]
		outputByJob[r.Job] += r.outputSize()
		if j, _ := s.jobs.Get(r.Job); r.outputSize() > 0 && r.Num < j.trimCursor &&
			!slices.Contains(j.untrimmed, r.Num) {
			t.Fatalf("retention would overlook the output of run %d", r.Num)
		}
		if found := withOutput[r.endTimeIndexKey()]; found != (r.State.Final() && r.outputSize() > 0) ||
			s.runs.hasOutput(r.Num) != (r.outputSize() > 0) {
			t.Fatalf("run %d in state %s with %d bytes: in the output index = %t; indexes disagree",
				r.Num, r.State, r.outputSize(), found)
		}
		if _, found := s.assumedRuns.Get(r.endTimeKey()); found != (r.State.Final() && r.assumedCount > 0) {
			t.Fatalf("run %d in state %s with %d assumed outcomes: in assumedRuns = %t, want the opposite",
				r.Num, r.State, r.assumedCount, found)
		}
		if _, indexed := s.lostHolderRuns.Get(r.Num); indexed != (len(r.LostHolders) > 0) {
			t.Fatalf("run %d with lost holders %v: in lostHolderRuns = %t", r.Num, r.LostHolders, indexed)
		}
		for _, i := range r.LostHolders {
			tgt := r.targetAt(i)
			if tgt.State != model.Lost || tgt.nonce == nil || tgt.hasFlag(flagReconnected|flagKilling) {
				t.Fatalf("target %d of run %d holds slots as a lost machine: %+v", i, r.Num, tgt)
			}
		}
		if _, indexed := s.reconnectedRuns.Get(r.Num); indexed != (r.ReconnectedTargets > 0) {
			t.Fatalf("run %d with %d reconnected machines: in reconnectedRuns = %t, want the opposite",
				r.Num, r.ReconnectedTargets, indexed)
		}
		_, inRetries := s.retriesByTime.Get(timeKey[uint64]{retryMillis(r), r.Num})
		failed := r.State == model.RunFailed || r.State == model.RunLaunchFailed
		if inRetries != r.awaitsRetry() || (inRetries && !failed) {
			t.Fatalf("run %d is %s with attempt %+v, inconsistent with in retry index = %t",
				r.Num, r.State, r.Attempt, inRetries)
		}
		retries += boolToInt(r.awaitsRetry())
		_, inUnfinished := s.unfinished.Get(r.Num)
		if r.State.Final() == inUnfinished || r.State.Final() != inFinished {
			t.Fatalf("run %d in state %s is in the wrong index: unfinished %t, finished %t",
				r.Num, r.State, inUnfinished, inFinished)
		}
		if r.State.Final() {
			finished++
			if r.numTargets() == 0 {
				empty++
			}
		} else {
			unfinished++
		}
		if s.runs.runNumByID(r.ID) != r.Num {
			t.Fatalf("run %d is not found by its ID %s", r.Num, r.ID)
		}
		for _, b := range r.Batches {
			if found := s.runs.findByLaunch(b.Launch); found == nil || found.Num != r.Num {
				t.Fatalf("launch %d of run %d is not found", b.Launch, r.Num)
			}
			_, isUnpacked := s.runs.unpacked.Get(r.Num)
			launches += boolToInt(isUnpacked)
		}
	}
	if s.targetCount != targets || s.namedMachines != named || s.emptyRuns != empty || s.outputBytes != output ||
		len(byEnd) != finished || s.unfinished.Len() != unfinished ||
		s.runs.byLaunch.Len() != launches || len(slices.Concat(s.runs.byID.Values()...)) != s.runs.Len() ||
		s.runs.Len() != finished+unfinished || s.retriesByTime.Len() != retries {
		t.Fatalf(
			"targets %d want %d, empty %d want %d, output %d want %d, finished %d want %d, unfinished %d want %d, "+
				"launches %d want %d",
			s.targetCount, targets, s.emptyRuns, empty, s.outputBytes, output, len(byEnd), finished, s.unfinished.Len(),
			unfinished, s.runs.byLaunch.Len(), launches)
	}
	for _, jobDigest := range s.revision.Jobs {
		refs[jobDigest.Digest]++
	}
	for _, d := range s.definitions.Values() {
		if d.refs != refs[d.digest] {
			t.Fatalf("definition %s has %d references, want %d", d.digest, d.refs, refs[d.digest])
		}
		delete(refs, d.digest)
	}
	if len(refs) > 0 {
		t.Fatalf("missing definitions: %v", refs)
	}
	for _, key := range s.startKeys.Keys() {
		k, _ := s.startKeys.Get(key)
		if _, ok := s.startKeysByTime.Get(timeKey[string]{k.Millis, key}); !ok ||
			s.startKeysByTime.Len() != s.startKeys.Len() {
			t.Fatalf("start key %q is not in the time index, or the index has %d entries for %d keys",
				key, s.startKeysByTime.Len(), s.startKeys.Len())
		}
	}
	for _, j := range s.jobs.Values() {
		if j.outputBytes != outputByJob[j.Name] {
			t.Fatalf("the output of job %s counts as %d bytes, want %d", j.Name, j.outputBytes, outputByJob[j.Name])
		}
	}
	checkJobs(t, s, active, runs)
	checkResourceUsage(t, s)
}

// These are the packing configurations for tests. eagerPacking packs every run as early as possible, in small blocks.
// lazyPacking packs some runs from time to time. noPacking never packs.
var (
	eagerPacking = runPackingConfig{runsPerBlock: 4, minLargeTargets: 3, sweepThreshold: 1, eager: true}
	lazyPacking  = runPackingConfig{runsPerBlock: 2, minLargeTargets: 2, sweepThreshold: 3 * unpackedRunWeight}
	noPacking    = runPackingConfig{runsPerBlock: 128, minLargeTargets: math.MaxUint32, sweepThreshold: math.MaxInt / 2}
)

// all returns all runs, with their targets unpacked.
func (h *runHistory) all() (runs []*run) {
	h.Scan(func(r *run) bool {
		if r.packed != nil {
			r = new(*r)
			r.decodeTargetsInPlace()
		}
		runs = append(runs, r)
		return true
	})
	return runs
}

func (h *runHistory) runNumbers() (nums []uint64) {
	h.Scan(func(r *run) bool {
		nums = append(nums, r.Num)
		return true
	})
	return nums
}

// finishedRunKeys returns the keys of the finished runs that retention would scan, and checks that the scan is ordered
// by end time.
func finishedRunKeys(t testingT, s *state, withOutput bool) map[endTimeIndexKey]bool {
	ends, last := make(map[endTimeIndexKey]bool), endTimeIndexKey{}
	s.runs.scanByEndTime(withOutput, func(r *run) bool {
		if len(ends) > 0 && !last.less(r.endTimeIndexKey()) {
			t.Fatalf("run %d is out of order: it does not sort after %v", r.Num, last)
		}
		ends[r.endTimeIndexKey()], last = true, r.endTimeIndexKey()
		return true
	})
	return ends
}

// checkResourceUsage rebuilds the resource slots and queues from the runs, and checks that they match the stored ones.
func checkResourceUsage(t testingT, s *state) {
	t.Helper()
	rebuilt := s.immutableCopy()
	rebuilt.gen = s.gen + 1
	rebuilt.rebuildResourceUsage()
	if got, want := s.usage.inUse.Keys(), rebuilt.usage.inUse.Keys(); !slices.Equal(got, want) ||
		!slices.Equal(s.usage.inUse.Values(), rebuilt.usage.inUse.Values()) {
		t.Fatalf("slots in use = %q: %v, want %q: %v",
			got, s.usage.inUse.Values(), want, rebuilt.usage.inUse.Values())
	}
	if got, want := s.usage.queues.Items(), rebuilt.usage.queues.Items(); !slices.Equal(got, want) {
		t.Fatalf("resource queues = %v, want %v", got, want)
	}
}

func retryMillis(r *run) int64 {
	if r.Attempt == nil {
		return 0
	}
	return r.Attempt.RetryMillis
}

func checkRun(t testingT, r *run, job *model.Job) {
	t.Helper()
	var counts model.Counts
	assumed := 0
	reconnected := 0
	stored := uint64(0)
	seen := make(map[string]bool)
	for i := range r.numTargets() {
		tgt := r.targetAt(i)
		counts[tgt.State]++
		assumed += boolToInt(tgt.hasFlag(flagAssumed))
		reconnected += boolToInt(tgt.hasFlag(flagReconnected))
		stored += tgt.StoredBytes
		checkTarget(t, r, i)
		machine := tgt.machine.Value()
		if seen[machine] {
			t.Fatalf("run %d has machine %q twice", r.Num, machine)
		}
		seen[machine] = true
		if at, ok := r.findMachine(machine); !ok || at != i {
			t.Fatalf("machine %q of run %d is found at %d, want %d", machine, r.Num, at, i)
		}
	}
	if counts != r.Counts || assumed != r.assumedCount || reconnected != r.ReconnectedTargets ||
		stored != r.storedBytes {
		t.Fatalf("run %d: counts %v want %v, assumed %d want %d, backs %d want %d, stored %d want %d",
			r.Num, r.Counts, counts, r.assumedCount, assumed, r.ReconnectedTargets, reconnected, r.storedBytes, stored)
	}
	if (r.State == model.RunRunning && counts.Unfinished() == 0) || (r.State.Final() && counts.Unfinished() > 0) {
		t.Fatalf("run %d is %s with %d unfinished targets", r.Num, r.State, counts.Unfinished())
	}
	outcome := r.computeOutcome(job)
	decidedByTargets := r.State.Final() && r.State != model.RunLaunchFailed && r.numTargets() > 0
	if decidedByTargets && (r.State != outcome.state || r.IgnoredUnreachable != outcome.ignored) {
		t.Fatalf("run %d is %s with %d ignored, want %+v as computed from its targets",
			r.Num, r.State, r.IgnoredUnreachable, outcome)
	}
	for i := range r.launchCursor {
		if r.targetAt(i).State == model.Waiting {
			t.Fatalf("run %d: target %d is still waiting before the launch cursor %d", r.Num, i, r.launchCursor)
		}
	}
}

// isAssumedTimeoutOrKill reports whether a target without a wrapper is assumed to have timed out or been killed.
func isAssumedTimeoutOrKill(tgt *target) bool {
	return tgt.hasFlag(flagAssumed) && tgt.nonce != nil && tgt.nonce.IsWrapperless() &&
		(tgt.State == model.TimedOut || tgt.State == model.Killed)
}

func checkTarget(t testingT, r *run, i uint32) {
	t.Helper()
	tgt := r.targetAt(i)
	final := tgt.State.Final()
	problem := ""
	switch {
	case final != (tgt.EndedMillis != 0):
		problem = "has an end without an outcome, or the reverse"
	case tgt.hasFlag(flagAssumed) && !final, tgt.hasFlag(flagReconnected) && !tgt.hasFlag(flagAssumed),
		tgt.hasFlag(flagReplaced) && (tgt.hasFlag(flagAssumed) || !final):
		problem = "has flags that contradict each other"
	case tgt.hasFlag(flagDone) && (!final || tgt.hasFlag(flagAssumed) || tgt.nonce != nil):
		problem = "is done and yet awaits a word"
	case tgt.nonce != nil && tgt.GrantedMillis == 0,
		(tgt.State == model.Granted || tgt.State == model.Started) && tgt.nonce == nil:
		problem = "has a winner without a grant, or the reverse"
	case tgt.hasFlag(flagKilling) && tgt.nonce == nil:
		problem = "is to be killed, and nobody runs it"
	case tgt.State == model.Waiting && tgt.Batch >= 0, tgt.State == model.Launched && tgt.Batch < 0,
		tgt.GrantedMillis != 0 && tgt.Batch < 0:
		problem = "has a batch that does not fit its state"
	case final && tgt.State != model.Failed && int(tgt.Code) != tgt.State.Code(), !final && tgt.Code != 0:
		problem = fmt.Sprintf("has code %d", tgt.Code)
	case final && (tgt.State == model.Lost) != tgt.hasFlag(flagAssumed) && !isAssumedTimeoutOrKill(tgt):
		problem = "rests on the wrong thing"
	}
	if problem != "" {
		t.Fatalf("target %d of run %d (%s) %s: %+v", i, r.Num, tgt.State, problem, *tgt)
	}
}

func checkJobs(t testingT, s *state, active map[string]int, runs map[string][]uint64) {
	t.Helper()
	for _, j := range s.jobs.Values() {
		if j.ActiveRuns != active[j.Name] || !slices.Equal(j.Runs, runs[j.Name]) {
			t.Fatalf("job %s: active %d want %d, runs %v want %v",
				j.Name, j.ActiveRuns, active[j.Name], j.Runs, runs[j.Name])
		}
		if _, indexed := s.overfullJobs.Get(j.Name); len(j.Runs) > s.limits.RunsPerJob && !indexed {
			t.Fatalf("job %s has %d runs but is not in overfullJobs", j.Name, len(j.Runs))
		}
		if _, indexed := s.removedJobs.Get(j.Name); indexed != (!j.Active && len(j.Runs) == 0) {
			t.Fatalf("job %s: in removedJobs = %t, inconsistent with active = %t and runs = %v",
				j.Name, indexed, j.Active, j.Runs)
		}
		delete(active, j.Name)
		checkTicksAhead(t, s, j)
		for _, skip := range j.skipHistory() {
			if skip.First > skip.Last || skip.Count == 0 || skip.Count > uint64(skip.Last-skip.First)+1 {
				t.Fatalf("job %s has an invalid skip series: %+v", j.Name, skip)
			}
		}
		for i, num := range j.Runs {
			if r, ok := s.runs.Get(num); ok && r.awaitsRetry() && s.supersedingRun(j, r) != nil {
				t.Fatalf("job %s: run %d awaits a retry although superseded by one of %v", j.Name, num, j.Runs[i+1:])
			}
		}
		for _, num := range []uint64{j.LastOK, j.LastFail, j.StatusRun} {
			if r, ok := s.runs.Get(num); num != 0 && (!ok || r.Job != j.Name || !r.State.Final()) {
				t.Fatalf("job %s refers to run %d, which is missing, unfinished or of another job", j.Name, num)
			}
		}
	}
	for name, n := range active {
		if n > 0 {
			t.Fatalf("%d active runs belong to unknown job %s", n, name)
		}
	}
}

// checkTicksAhead checks that runForScheduledTime finds each of the job's runs whose tick is above the high-water mark.
// Otherwise that tick could get a second run.
func checkTicksAhead(t testingT, s *state, j *job) {
	t.Helper()
	for _, num := range j.Runs {
		r, _ := s.runs.Get(num)
		// Manual runs have tick 0.
		if r.Tick > max(j.HighWaterMark, 0) && cmp.Or(s.runForScheduledTime(j, r.Tick), new(run)).Num != num {
			t.Fatalf("job %s: run %d of tick %d, above the mark %d, is not found", j.Name, num, r.Tick, j.HighWaterMark)
		}
	}
}

// transitionChecker checks the invariants that span several states, by remembering facts from all earlier states.
type transitionChecker struct {
	granted        map[model.TargetRef]model.Nonce
	ticks          map[string]uint64 // run number by "job@tick"
	targets        map[model.TargetRef]target
	highWaterMarks map[string]int64
	endTimes       map[uint64]int64 // by run number
	lastRun        uint64
	lastLaunch     model.LaunchID
	failureModel   *openFailureModel
}

func newTransitionChecker() *transitionChecker {
	return &transitionChecker{
		granted:        make(map[model.TargetRef]model.Nonce),
		ticks:          make(map[string]uint64),
		targets:        make(map[model.TargetRef]target),
		highWaterMarks: make(map[string]int64),
		endTimes:       make(map[uint64]int64),
	}
}

// check compares s with the earlier states, and remembers it. now is in Unix seconds. marksMayDrop allows high-water
// marks to decrease, as they do after PullMarks.
func (c *transitionChecker) check(t testingT, s *state, now int64, marksMayDrop bool) {
	t.Helper()
	for _, r := range s.runs.all() {
		if r.Tick != 0 {
			key := fmt.Sprintf("%s@%d", r.Job, r.Tick)
			if num, ok := c.ticks[key]; ok && num != r.Num {
				t.Fatalf("tick %s has two runs: %d and %d", key, num, r.Num)
			}
			c.ticks[key] = r.Num
		}
		if end, ok := c.endTimes[r.Num]; ok && end != r.EndedMillis {
			t.Fatalf("end time of run %d changed from %d to %d", r.Num, end, r.EndedMillis)
		}
		if r.State.Final() {
			c.endTimes[r.Num] = r.EndedMillis
		}
		for i := range r.numTargets() {
			ref := model.TargetRef{Run: r.Num, Target: i}
			if r.rebootOf(i) != nil {
				delete(c.granted, ref) // each step has its own grant; see simulation.checkReboots
			}
			c.checkTarget(t, ref, *r.targetAt(i))
		}
	}
	for name, mark := range c.highWaterMarks {
		if _, ok := s.jobs.Get(name); !ok && mark >= now-removedJobTTLSeconds {
			t.Fatalf("removed job %s was deleted before its TTL expired", name)
		} else if !ok {
			delete(c.highWaterMarks, name)
		}
	}
	for _, j := range s.jobs.Values() {
		if !marksMayDrop && j.HighWaterMark < c.highWaterMarks[j.Name] {
			t.Fatalf("high-water mark of %s decreased from %d to %d", j.Name, c.highWaterMarks[j.Name], j.HighWaterMark)
		}
		c.highWaterMarks[j.Name] = j.HighWaterMark
	}
	if c.failureModel == nil && s.rulesActive(CodeRules3) {
		c.failureModel = newOpenFailureModel(s)
	}
	if c.failureModel != nil && !s.usesStarts() {
		c.failureModel.check(t, s)
	}
	if s.LastRun < c.lastRun || s.LastLaunch < c.lastLaunch {
		t.Fatalf("the last run number or launch ID decreased")
	}
	c.lastRun, c.lastLaunch = s.LastRun, s.LastLaunch
}

func (c *transitionChecker) checkTarget(t testingT, ref model.TargetRef, current target) {
	t.Helper()
	if current.nonce != nil {
		if first, ok := c.granted[ref]; ok && first != *current.nonce {
			t.Fatalf("%v was granted to two different nonces", ref)
		}
		c.granted[ref] = *current.nonce
	}
	previous, ok := c.targets[ref]
	c.targets[ref] = current
	if !ok {
		return
	}
	switch {
	case previous.State.Final() && !previous.hasFlag(flagAssumed):
		if current.State != previous.State || current.Code != previous.Code || current.hasFlag(flagAssumed) ||
			current.EndedMillis != previous.EndedMillis {
			t.Fatalf("the confirmed outcome of %v changed from %+v to %+v", ref, previous, current)
		}
	case previous.State.Final() && (current.State != previous.State || !current.hasFlag(flagAssumed)):
		if previous.GrantedMillis == 0 || current.hasFlag(flagAssumed) || !current.hasFlag(flagReplaced) ||
			current.EndedMillis != previous.EndedMillis {
			t.Fatalf("the assumed outcome of %v changed in an invalid way from %+v to %+v", ref, previous, current)
		}
	case !isReachableState(previous.State, current.State):
		t.Fatalf("%v made an invalid transition from %s to %s", ref, previous.State, current.State)
	}
	if current.NextSeq < previous.NextSeq ||
		current.StoredBytes+current.TruncatedBytes < previous.StoredBytes+previous.TruncatedBytes ||
		current.TruncatedBytes < previous.TruncatedBytes {
		t.Fatalf("output of %v shrank from %+v to %+v", ref, previous, current)
	}
	if previous.GrantedMillis != 0 && current.GrantedMillis != previous.GrantedMillis {
		t.Fatalf("%v was granted twice", ref)
	}
}

// isReachableState reports whether a target can get from one state to the other in any number of allowed transitions.
func isReachableState(from, to model.TargetState) bool {
	return from == to ||
		slices.ContainsFunc(from.Successors(), func(s model.TargetState) bool { return isReachableState(s, to) })
}

// checkOutput checks that the output store holds exactly the output that was accepted for each target.
func checkOutput(t testingT, store *Store, accepted map[model.TargetRef][]byte) {
	t.Helper()
	for ref, want := range accepted {
		r, ok := store.state.runs.Get(ref.Run)
		// After retention dropped the output, only what a lost machine has sent since is stored.
		if ok && r.OutputDropped {
			want = want[len(want)-int(r.targetAt(ref.Target).StoredBytes):]
		}
		if !ok || (r.OutputDropped && r.outputSize() == 0) {
			if stat, ok := store.Output().Stat(outputKeyOf(ref)); ok {
				t.Fatalf("output of deleted target %v is still stored: %+v", ref, stat)
			}
			continue
		}
		got := make([]byte, len(want)+1)
		key, _ := store.View().OutputKey(ref)
		n, err := store.Output().ReadAt(key, got, 0)
		if !bytes.Equal(got[:n], want) || (len(want) > 0 && errors.Is(err, outlog.ErrNoOutput)) {
			t.Fatalf("output of %v is %q, want %q (%v)", ref, got[:n], want, err)
		}
	}
}

// checkSameTargets compares the in-memory targets of two states. Comparing snapshots is not enough, because that would
// miss a field that snapshots fail to store.
func checkSameTargets(t testingT, a, b *state) {
	t.Helper()
	for _, r := range a.runs.all() {
		other, ok := b.runs.Get(r.Num)
		if !ok || other.numTargets() != r.numTargets() {
			t.Fatalf("run %d is missing or has a different number of targets", r.Num)
		}
		for i := range r.numTargets() {
			x, y := *r.targetAt(i), *other.targetAt(i)
			if (x.nonce == nil) != (y.nonce == nil) || (x.nonce != nil && *x.nonce != *y.nonce) {
				t.Fatalf("target %d of run %d has a different nonce", i, r.Num)
			}
			x.nonce, y.nonce = nil, nil
			if x != y {
				t.Fatalf("target %d of run %d differs: %+v vs. %+v", i, r.Num, x, y)
			}
		}
	}
}
