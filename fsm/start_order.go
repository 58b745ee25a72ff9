package fsm

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// Results are ordered by start, not by time. Once a newer start has run its command on a machine, no older start is
// retried there, and a success repairs the older starts' failures. A job keeps such results only while it has an older
// start that they can affect.

// newerResult is the newest result of a job's command on one machine.
type newerResult struct {
	Machine string `cbor:"1,keyasint,omitempty"`
	// Start is the number of the newest start whose command ran there, or whose catch-up failed there.
	Start uint64 `cbor:"2,keyasint,omitempty"`
	// OK is the number of the newest start that succeeded there, and DefaultOK that of the newest one that did so with
	// the default parameters.
	OK        uint64 `cbor:"3,keyasint,omitempty"`
	DefaultOK uint64 `cbor:"4,keyasint,omitempty"`
}

func compareNewerResults(a, b newerResult) int { return strings.Compare(a.Machine, b.Machine) }

func (j *job) newerResultOn(machine string) newerResult {
	key := newerResult{Machine: machine}
	if i, found := slices.BinarySearchFunc(j.NewerResults, key, compareNewerResults); found {
		return j.NewerResults[i]
	}
	return key
}

// isRepaired reports whether a start newer than st has succeeded on the machine, with the parameters that st needs.
func (j *job) isRepaired(st *start, machine string) bool {
	newer := j.newerResultOn(machine)
	if st.needsDefaults() {
		return newer.DefaultOK > st.number()
	}
	return newer.OK > st.number()
}

// countUndoneSuccesses returns the number of machines on which a newer partial start has failed since st succeeded. A
// newer whole start has an outcome of its own instead.
func (j *job) countUndoneSuccesses(st *start) (count int) {
	if st.Superseded {
		return 0
	}
	for _, newer := range j.NewerResults {
		hasFailed := newer.Start > max(st.number(), newer.OK)
		count += boolToInt(hasFailed && (st.resultOn(newer.Machine) == nil || j.isRepaired(st, newer.Machine)))
	}
	return count
}

// hasOlderStart reports whether the results of st can affect an older start.
func (j *job) hasOlderStart(st *start) bool {
	return slices.ContainsFunc(j.Starts, func(other start) bool {
		return other.number() < st.number() && (other.Open || !other.Superseded)
	})
}

// recordNewerResults remembers where the attempt r of st has run its command, if an older start needs to know. A
// whole start also supersedes the older ones.
//
// A catch-up shares its scheduled time with older starts, and only one of them may retry a machine. So its failures
// count even if the command never started.
func (j *job) recordNewerResults(st *start, r *run) {
	if st.Whole && (r.Counts.Counted() > 0 || r.FailsJob()) {
		for i := 0; j.Starts[i].number() < st.number(); i++ {
			j.Starts[i].Superseded = true
		}
	}
	if !j.hasOlderStart(st) {
		return
	}
	if st.CatchesUp != 0 {
		failures := slices.DeleteFunc(slices.Clone(st.Machines), func(m machineResult) bool { return m.isBusy() })
		j.mergeNewerResults(st, failures)
	}

	var results []machineResult
	for i := range r.numTargets() {
		if t := r.targetAt(i); t.hasRunCommand() {
			results = append(results, machineResult{Machine: t.machineName(), State: t.State})
		}
	}
	j.mergeNewerResults(st, results)
}

// hasRunCommand reports whether the target has a result of its command, even if only an assumed one.
func (t *target) hasRunCommand() bool {
	return t.State.Final() && t.GrantedMillis != 0 && t.State != model.NotStarted && !t.State.IsSkipped()
}

func (j *job) mergeNewerResults(st *start, results []machineResult) {
	updates := make([]newerResult, len(results))
	for i := range results {
		update := j.newerResultOn(results[i].Machine)
		update.Start = max(update.Start, st.number())
		if results[i].State == model.OK {
			update.OK = max(update.OK, st.number())
			if st.Defaults {
				update.DefaultOK = max(update.DefaultOK, st.number())
			}
		}
		updates[i] = update
	}
	j.NewerResults = mergeSorted(j.NewerResults, updates, compareNewerResults)
}

// pruneNewerResults forgets the results that are newer than none of the job's starts.
func (j *job) pruneNewerResults() {
	if len(j.Starts) == 0 {
		j.NewerResults = nil
		return
	}
	isObsolete := func(result newerResult) bool { return result.Start <= j.Starts[0].number() }
	if slices.ContainsFunc(j.NewerResults, isObsolete) {
		j.NewerResults = slices.DeleteFunc(slices.Clone(j.NewerResults), isObsolete)
	}
}

// newerStarts reports what the starts after one start have done on its machines. It implements runFailures.
type newerStarts struct {
	j  *job
	st *start // nil if the start is over
	// unfinished lists their unfinished runs, whose results the job has not recorded yet.
	unfinished []*run
	// yields is true if the start's retry is due, and must not overlap with those runs.
	yields bool
}

// startsAfter returns the starts that are newer than the start of the run r.
func (s *state) startsAfter(r *run) *newerStarts {
	j, _ := s.jobs.Get(r.Job)
	newer := &newerStarts{j: j, st: j.startOf(r.Num)}
	if newer.st == nil {
		return newer
	}
	newer.yields = r.awaitsRetry() && j.Active && !s.definitionByDigest(j.Digest).job.AllowOverlap
	for i := range slices.All(j.Starts) {
		if other := &j.Starts[i]; other.Running && other.number() > newer.st.number() {
			attempt, _ := s.runs.Get(other.lastAttempt())
			newer.unfinished = append(newer.unfinished, attempt)
		}
	}
	return newer
}

// haveRunOn reports whether the command of a newer start has ended on the machine, or a catch-up has failed there.
func (n *newerStarts) haveRunOn(machine string) bool {
	if n.st == nil {
		return false
	}
	return n.j.newerResultOn(machine).Start > n.st.number() || n.anyUnfinishedRunHas(machine, (*target).hasRunCommand)
}

func (n *newerStarts) isUnresolved(machine string) bool {
	return n.st != nil && n.st.resultOn(machine) != nil && !n.haveRunOn(machine)
}

func (n *newerStarts) isFixed(machine string) bool {
	return n.st != nil && n.j.isRepaired(n.st, machine)
}

func (n *newerStarts) isTakenOver(machine string) bool {
	namesMachine := func(r *run) bool { return r.State == model.RunClaimed && slices.Contains(r.Machines, machine) }
	return n.yields &&
		(n.anyUnfinishedRunHas(machine, (*target).isInProgress) || slices.ContainsFunc(n.unfinished, namesMachine))
}

func (n *newerStarts) anyUnfinishedRunHas(machine string, matches func(*target) bool) bool {
	return slices.ContainsFunc(n.unfinished, func(r *run) bool {
		i, isTarget := r.findMachine(machine)
		return isTarget && matches(r.targetAt(i))
	})
}

// overtakenText explains why a retry leaves a machine alone.
const overtakenText = "a newer run has covered this machine"

// findOvertakenMachines returns a function that reports whether r would undo the work of a newer start on a machine.
// That can only be the case for a retry.
func (s *state) findOvertakenMachines(r *run) func(machine string) bool {
	if r.retryNumber() == 0 || !s.usesStarts() {
		return func(string) bool { return false }
	}
	return s.startsAfter(r).haveRunOn
}
