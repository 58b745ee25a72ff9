package fsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"

	"bufio"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// failer is what checkers need of *testing.T and *rapid.T.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// stateBytes gives a state as a snapshot's records, without the manifests: they are another on a node that lacks segments.
func stateBytes(t failer, s *state) []byte {
	t.Helper()
	var buf bytes.Buffer
	sw := &snapshotWriter{w: bufio.NewWriter(&buf), sum: sha256.New()}
	(&snapshot{state: s}).writeRecords(sw)
	if err := sw.w.Flush(); err != nil || sw.err != nil {
		t.Fatalf("write state: %v, %v", err, sw.err)
	}
	return buf.Bytes()
}

// checkConsistent compares what the state keeps with what follows from its runs.
func checkConsistent(t failer, s *state) {
	t.Helper()
	active := make(map[string]int)
	runs := make(map[string][]uint64)
	refs := make(map[saltpeter.Digest]int)
	targets, empty, finished, unfinished, launches, named, retries := 0, 0, 0, 0, 0, 0, 0
	var output uint64
	outputOf := make(map[string]uint64)
	byEnd, withOutput := endsOf(t, s, false), endsOf(t, s, true)
	for _, r := range s.runs.all() {
		checkRun(t, r, s.definition(r.Digest).job)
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
		if _, going := s.activeRuns.Get(jobRunKey{r.Job, r.Num}); going != r.isActive() {
			t.Fatalf("run %d counts for overlap: %t, and is found among those: %t", r.Num, r.isActive(), going)
		}
		ok := byEnd[r.endKey()]
		outputOf[r.Job] += r.outputSize()
		if j, _ := s.jobs.Get(r.Job); r.outputSize() > 0 && r.Num < j.trimCursor && !slices.Contains(j.untrimmed, r.Num) {
			t.Fatalf("retention would overlook the output of run %d", r.Num)
		}
		if found := withOutput[r.endKey()]; found != (r.State.Final() && r.outputSize() > 0) || s.runs.hasOutput(r.Num) != (r.outputSize() > 0) {
			t.Fatalf("run %d in state %s with %d bytes is found among those with output: %t", r.Num, r.State, r.outputSize(), found)
		}
		if _, found := s.assumedRuns.Get(r.endTimeKey()); found != (r.State.Final() && r.assumedCount > 0) {
			t.Fatalf("run %d in state %s with %d assumed outcomes is found among those with some: %t", r.Num, r.State, r.assumedCount, found)
		}
		if _, back := s.reconnectedRuns.Get(r.Num); back != (r.Backs > 0) {
			t.Fatalf("run %d with %d machines back is found as one: %t", r.Num, r.Backs, back)
		}
		if _, waits := s.retriesByTime.Get(timeKey[uint64]{retryMillis(r), r.Num}); waits != r.awaitsRetry() || waits && !slices.Contains([]saltpeter.RunState{saltpeter.RunFailed, saltpeter.RunLaunchFailed}, r.State) {
			t.Fatalf("run %d is %s with %+v, and is found among those to be tried again: %t", r.Num, r.State, r.Attempt, waits)
		}
		retries += boolToInt(r.awaitsRetry())
		_, open := s.unfinished.Get(r.Num)
		if r.State.Final() == open || r.State.Final() != ok {
			t.Fatalf("run %d in state %s: unfinished %t, finished %t", r.Num, r.State, open, ok)
		}
		if r.State.Final() {
			finished++
			if r.numTargets() == 0 {
				empty++
			}
		} else {
			unfinished++
		}
		if s.runs.numberOf(r.ID) != r.Num {
			t.Fatalf("run %d is not found as %s", r.Num, r.ID)
		}
		for _, b := range r.Batches {
			if found := s.runs.findByLaunch(b.Launch); found == nil || found.Num != r.Num {
				t.Fatalf("launch %d of run %d is not found", b.Launch, r.Num)
			}
			_, loose := s.runs.unpacked.Get(r.Num)
			launches += boolToInt(loose)
		}
	}
	if s.targetCount != targets || s.namedMachines != named || s.emptyRuns != empty || s.outputBytes != output || len(byEnd) != finished || s.unfinished.Len() != unfinished ||
		s.runs.byLaunch.Len() != launches || len(slices.Concat(s.runs.byID.Values()...)) != s.runs.Len() || s.runs.Len() != finished+unfinished || s.retriesByTime.Len() != retries {
		t.Fatalf("targets %d want %d, empty %d want %d, output %d want %d, finished %d want %d, unfinished %d want %d, launches %d want %d",
			s.targetCount, targets, s.emptyRuns, empty, s.outputBytes, output, len(byEnd), finished, s.unfinished.Len(), unfinished, s.runs.byLaunch.Len(), launches)
	}
	for _, jd := range s.revision.Jobs {
		refs[jd.Digest]++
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
		if _, ok := s.startKeysByTime.Get(timeKey[string]{k.Millis, key}); !ok || s.startKeysByTime.Len() != s.startKeys.Len() {
			t.Fatalf("key %q is not found by its age, or %d are for %d keys", key, s.startKeysByTime.Len(), s.startKeys.Len())
		}
	}
	for _, j := range s.jobs.Values() {
		if j.outputBytes != outputOf[j.Name] {
			t.Fatalf("the output of job %s counts as %d bytes, want %d", j.Name, j.outputBytes, outputOf[j.Name])
		}
	}
	checkJobs(t, s, active, runs)
	checkUsage(t, s)
}

// eagerPacking packs every run as soon as it can, in small blocks; lazyPacking some, from time to time; noPacking none.
var (
	eagerPacking = packingConfig{runsPerBlock: 4, minLargeTargets: 3, sweepThreshold: 1, eager: true}
	lazyPacking  = packingConfig{runsPerBlock: 2, minLargeTargets: 2, sweepThreshold: 3 * runWeight}
	noPacking    = packingConfig{runsPerBlock: 128, minLargeTargets: math.MaxUint32, sweepThreshold: math.MaxInt / 2}
)

// all gives the runs, unpacked.
func (h *history) all() (runs []*run) {
	h.Scan(func(r *run) bool {
		if r.packed != nil {
			r = new(*r)
			r.unpackTargets()
		}
		runs = append(runs, r)
		return true
	})
	return runs
}

func (h *history) numbers() (nums []uint64) {
	h.Scan(func(r *run) bool {
		nums = append(nums, r.Num)
		return true
	})
	return nums
}

// endsOf lists the finished runs as retention sees them, which must be in order.
func endsOf(t failer, s *state, withOutput bool) map[endKey]bool {
	ends, last := make(map[endKey]bool), endKey{}
	s.runs.scanByEnd(withOutput, func(r *run) bool {
		if len(ends) > 0 && !last.less(r.endKey()) {
			t.Fatalf("run %d comes after %v", r.Num, last)
		}
		ends[r.endKey()], last = true, r.endKey()
		return true
	})
	return ends
}

// checkUsage holds who has places and who waits to what follows from the runs.
func checkUsage(t failer, s *state) {
	t.Helper()
	c := s.freeze()
	c.gen = s.gen + 1
	c.rebuildUsage()
	if got, want := s.usage.inUse.Keys(), c.usage.inUse.Keys(); !slices.Equal(got, want) || !slices.Equal(s.usage.inUse.Values(), c.usage.inUse.Values()) {
		t.Fatalf("places are held of %q: %v, want %q: %v", got, s.usage.inUse.Values(), want, c.usage.inUse.Values())
	}
	if got, want := s.usage.queues.Items(), c.usage.queues.Items(); !slices.Equal(got, want) {
		t.Fatalf("in line are %v, want %v", got, want)
	}
}

func retryMillis(r *run) int64 {
	if r.Attempt == nil {
		return 0
	}
	return r.Attempt.RetryMillis
}

func checkRun(t failer, r *run, job *saltpeter.Job) {
	t.Helper()
	var counts saltpeter.Counts
	assumed, backs, stored, seen := 0, 0, uint64(0), make(map[string]bool)
	for i := range r.numTargets() {
		tg := r.targetAt(i)
		counts[tg.State]++
		assumed += boolToInt(tg.hasFlag(flagAssumed))
		backs += boolToInt(tg.hasFlag(flagReconnected))
		stored += tg.StoredBytes
		checkTarget(t, r, i)
		if m := tg.machine.Value(); seen[m] {
			t.Fatalf("run %d has machine %q twice", r.Num, m)
		} else if at, ok := r.findMachine(m); !ok || at != i {
			t.Fatalf("machine %q of run %d is found at %d, want %d", m, r.Num, at, i)
		} else {
			seen[m] = true
		}
	}
	if counts != r.Counts || assumed != r.assumedCount || backs != r.Backs || stored != r.storedBytes {
		t.Fatalf("run %d: counts %v want %v, assumed %d want %d, backs %d want %d, stored %d want %d",
			r.Num, r.Counts, counts, r.assumedCount, assumed, r.Backs, backs, r.storedBytes, stored)
	}
	if r.State == saltpeter.RunRunning && counts.Unfinished() == 0 || r.State.Final() && counts.Unfinished() > 0 {
		t.Fatalf("run %d is %s with %d unfinished targets", r.Num, r.State, counts.Unfinished())
	}
	if v := r.computeOutcome(job); r.State.Final() && r.State != saltpeter.RunLaunchFailed && r.numTargets() > 0 && (r.State != v.state || r.Ignored != v.ignored) {
		t.Fatalf("run %d is %s with %d ignored, its targets make it %+v", r.Num, r.State, r.Ignored, v)
	}
	for i := range r.launchCursor {
		if r.targetAt(i).State == saltpeter.Waiting {
			t.Fatalf("run %d: target %d waits before the cursor %d", r.Num, i, r.launchCursor)
		}
	}
}

// forcedEnd says that a target of an execution was taken to have been ended, by its timeout or a kill.
func forcedEnd(tg *target) bool {
	return tg.hasFlag(flagAssumed) && tg.nonce != nil && tg.nonce.OfExecution() && (tg.State == saltpeter.TimedOut || tg.State == saltpeter.Killed)
}

func checkTarget(t failer, r *run, i uint32) {
	t.Helper()
	tg := r.targetAt(i)
	final := tg.State.Final()
	bad := ""
	switch {
	case final != (tg.EndedMillis != 0):
		bad = "has an end without an outcome, or the reverse"
	case tg.hasFlag(flagAssumed) && !final, tg.hasFlag(flagReconnected) && !tg.hasFlag(flagAssumed), tg.hasFlag(flagReplaced) && (tg.hasFlag(flagAssumed) || !final):
		bad = "has flags that contradict each other"
	case tg.hasFlag(flagDone) && (!final || tg.hasFlag(flagAssumed) || tg.nonce != nil):
		bad = "is done and yet awaits a word"
	case tg.nonce != nil && tg.GrantedMillis == 0, (tg.State == saltpeter.Granted || tg.State == saltpeter.Started) && tg.nonce == nil:
		bad = "has a winner without a grant, or the reverse"
	case tg.hasFlag(flagKilling) && tg.nonce == nil:
		bad = "is to be killed, and nobody runs it"
	case tg.State == saltpeter.Waiting && tg.Batch >= 0, tg.State == saltpeter.Launched && tg.Batch < 0, tg.GrantedMillis != 0 && tg.Batch < 0:
		bad = "has a batch that does not fit its state"
	case final && tg.State != saltpeter.Failed && int(tg.Code) != tg.State.Code(), !final && tg.Code != 0:
		bad = fmt.Sprintf("has code %d", tg.Code)
	case final && (tg.State == saltpeter.Lost) != tg.hasFlag(flagAssumed) && !forcedEnd(tg):
		bad = "rests on the wrong thing"
	}
	if bad != "" {
		t.Fatalf("target %d of run %d (%s) %s: %+v", i, r.Num, tg.State, bad, *tg)
	}
}

func checkJobs(t failer, s *state, active map[string]int, runs map[string][]uint64) {
	t.Helper()
	for _, j := range s.jobs.Values() {
		if j.ActiveRuns != active[j.Name] || !slices.Equal(j.Runs, runs[j.Name]) {
			t.Fatalf("job %s: active %d want %d, runs %v want %v", j.Name, j.ActiveRuns, active[j.Name], j.Runs, runs[j.Name])
		}
		if _, noted := s.overfullJobs.Get(j.Name); len(j.Runs) > s.limits.Runs && !noted {
			t.Fatalf("job %s has %d runs and is not noted as overfull", j.Name, len(j.Runs))
		}
		if _, gone := s.removedJobs.Get(j.Name); gone != (!j.Active && len(j.Runs) == 0) {
			t.Fatalf("job %s: gone %t, active %t, runs %v", j.Name, gone, j.Active, j.Runs)
		}
		delete(active, j.Name)
		checkAhead(t, s, j)
		for _, sk := range j.skipSeries() {
			if sk.First > sk.Last || sk.Count == 0 || sk.Count > uint64(sk.Last-sk.First)+1 {
				t.Fatalf("job %s: series %+v", j.Name, sk)
			}
		}
		for i, num := range j.Runs {
			if r, ok := s.runs.Get(num); ok && r.awaitsRetry() && s.supersedingRun(j, r) != nil {
				t.Fatalf("job %s: run %d is to be tried again, and %v began later", j.Name, num, j.Runs[i+1:])
			}
		}
		for _, num := range []uint64{j.LastOK, j.LastFail, j.StatusRun} {
			if r, ok := s.runs.Get(num); num != 0 && (!ok || r.Job != j.Name || !r.State.Final()) {
				t.Fatalf("job %s remembers run %d", j.Name, num)
			}
		}
	}
	for name, n := range active {
		if n > 0 {
			t.Fatalf("%d active runs of job %s, which is not in the record", n, name)
		}
	}
}

// checkAhead holds that a tick that is claimed for the first time has no run that is not found.
func checkAhead(t failer, s *state, j *job) {
	t.Helper()
	for _, num := range j.Runs {
		r, _ := s.runs.Get(num)
		if r.Tick > max(j.HighWaterMark, 0) && cmp.Or(s.runOfTick(j, r.Tick), new(run)).Num != num { // 0 is a start by hand
			t.Fatalf("job %s: run %d of tick %d, above the mark %d, is not found", j.Name, num, r.Tick, j.HighWaterMark)
		}
	}
}

// seenBefore is what a checker remembers of all states that it has seen.
type seenBefore struct {
	granted map[saltpeter.TargetRef]saltpeter.Nonce
	ticks   map[string]uint64 // job@tick → run
	targets map[saltpeter.TargetRef]target
	marks   map[string]int64
	ends    map[uint64]int64 // run → its end
	lastRun uint64
	launch  saltpeter.LaunchID
	owed    *owedModel
}

func newSeen() *seenBefore {
	return &seenBefore{granted: make(map[saltpeter.TargetRef]saltpeter.Nonce), ticks: make(map[string]uint64),
		targets: make(map[saltpeter.TargetRef]target), marks: make(map[string]int64), ends: make(map[uint64]int64)}
}

// check compares a state with what was seen before, now being a tick. mayFall says that marks may have been pulled back.
func (h *seenBefore) check(t failer, s *state, now int64, mayFall bool) {
	t.Helper()
	for _, r := range s.runs.all() {
		if r.Tick != 0 {
			key := fmt.Sprintf("%s@%d", r.Job, r.Tick)
			if num, ok := h.ticks[key]; ok && num != r.Num {
				t.Fatalf("%s has runs %d and %d", key, num, r.Num)
			}
			h.ticks[key] = r.Num
		}
		if end, ok := h.ends[r.Num]; ok && end != r.EndedMillis {
			t.Fatalf("run %d ended at %d, now at %d", r.Num, end, r.EndedMillis)
		}
		if r.State.Final() {
			h.ends[r.Num] = r.EndedMillis
		}
		for i := range r.numTargets() {
			h.checkTarget(t, saltpeter.TargetRef{Run: r.Num, Target: i}, *r.targetAt(i))
		}
	}
	for name, mark := range h.marks {
		if _, ok := s.jobs.Get(name); !ok && mark >= now-removedJobTTLSeconds {
			t.Fatalf("job %s was forgotten at once", name)
		} else if !ok {
			delete(h.marks, name)
		}
	}
	for _, j := range s.jobs.Values() {
		if !mayFall && j.HighWaterMark < h.marks[j.Name] {
			t.Fatalf("mark of %s fell from %d to %d", j.Name, h.marks[j.Name], j.HighWaterMark)
		}
		h.marks[j.Name] = j.HighWaterMark
	}
	if h.owed == nil && s.follows(CodeRules3) {
		h.owed = newOwedModel(s)
	}
	if h.owed != nil {
		h.owed.check(t, s)
	}
	if s.LastRun < h.lastRun || s.LastLaunch < h.launch {
		t.Fatalf("run numbers or launch ids fell")
	}
	h.lastRun, h.launch = s.LastRun, s.LastLaunch
}

func (h *seenBefore) checkTarget(t failer, ref saltpeter.TargetRef, now target) {
	t.Helper()
	if now.nonce != nil {
		if first, ok := h.granted[ref]; ok && first != *now.nonce {
			t.Fatalf("%v was granted to two", ref)
		}
		h.granted[ref] = *now.nonce
	}
	was, ok := h.targets[ref]
	h.targets[ref] = now
	if !ok {
		return
	}
	switch {
	case was.State.Final() && !was.hasFlag(flagAssumed):
		if now.State != was.State || now.Code != was.Code || now.hasFlag(flagAssumed) || now.EndedMillis != was.EndedMillis {
			t.Fatalf("the confirmed outcome of %v changed: %+v, %+v", ref, was, now)
		}
	case was.State.Final() && (now.State != was.State || !now.hasFlag(flagAssumed)):
		if was.GrantedMillis == 0 || now.hasFlag(flagAssumed) || !now.hasFlag(flagReplaced) || now.EndedMillis != was.EndedMillis {
			t.Fatalf("the assumed outcome of %v changed: %+v, %+v", ref, was, now)
		}
	case !reachable(was.State, now.State):
		t.Fatalf("%v went from %s to %s", ref, was.State, now.State)
	}
	if now.NextSeq < was.NextSeq || now.StoredBytes+now.TruncatedBytes < was.StoredBytes+was.TruncatedBytes || now.TruncatedBytes < was.TruncatedBytes {
		t.Fatalf("output of %v shrank: %+v, %+v", ref, was, now)
	}
	if was.GrantedMillis != 0 && now.GrantedMillis != was.GrantedMillis {
		t.Fatalf("%v was granted twice", ref)
	}
}

// reachable reports whether the table of states leads from one to the other.
func reachable(from, to saltpeter.TargetState) bool {
	return from == to || slices.ContainsFunc(from.Nexts(), func(s saltpeter.TargetState) bool { return reachable(s, to) })
}

// checkOutput compares the store with what was taken.
func checkOutput(t failer, m *Store, taken map[saltpeter.TargetRef][]byte) {
	t.Helper()
	for ref, want := range taken {
		r, ok := m.state.runs.Get(ref.Run)
		if ok && r.OutputDropped { // only what a lost machine has sent since is there
			want = want[len(want)-int(r.targetAt(ref.Target).StoredBytes):]
		}
		if !ok || r.OutputDropped && r.outputSize() == 0 {
			if st, ok := m.Output().Stat(outKey(ref)); ok {
				t.Fatalf("output of %v, which was dropped, is there: %+v", ref, st)
			}
			continue
		}
		got := make([]byte, len(want)+1)
		key, _ := m.View().OutputKey(ref)
		n, err := m.Output().ReadAt(key, got, 0)
		if !bytes.Equal(got[:n], want) || len(want) > 0 && errors.Is(err, outlog.ErrNoOutput) {
			t.Fatalf("output of %v is %q, want %q (%v)", ref, got[:n], want, err)
		}
	}
}

// checkSameTargets compares targets as they are in memory: what a snapshot doesn't write, its bytes don't show.
func checkSameTargets(t failer, a, b *state) {
	t.Helper()
	for _, r := range a.runs.all() {
		other, ok := b.runs.Get(r.Num)
		if !ok || other.numTargets() != r.numTargets() {
			t.Fatalf("run %d is another", r.Num)
		}
		for i := range r.numTargets() {
			x, y := *r.targetAt(i), *other.targetAt(i)
			if (x.nonce == nil) != (y.nonce == nil) || x.nonce != nil && *x.nonce != *y.nonce {
				t.Fatalf("target %d of run %d has another winner", i, r.Num)
			}
			if x.nonce, y.nonce = nil, nil; x != y {
				t.Fatalf("target %d of run %d: %+v and %+v", i, r.Num, x, y)
			}
		}
	}
}
