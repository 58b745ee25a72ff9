package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/jobparams"
)

// A start is what users think of as "tonight's backup": one tick, request or trigger of a job. Each of its runs is an
// attempt. This file records what the attempts did, and settle.go decides what follows. See DESIGN.md.

// start is the record of one start. Its slices are never modified in place.
type start struct {
	// Attempts lists the numbers of the start's runs, oldest first.
	Attempts []uint64 `cbor:"1,keyasint"`
	// Running is true while an attempt is unfinished. Open is true until no retry waits either.
	Running bool `cbor:"15,keyasint,omitempty"`
	Open    bool `cbor:"2,keyasint,omitempty"`
	// Whole is true if the start does all of the job's work. It is set when an attempt ends.
	Whole bool `cbor:"3,keyasint,omitempty"`
	// Defaults is true if the start uses the job's default parameters.
	Defaults bool `cbor:"4,keyasint,omitempty"`
	// Manual is true if a user made the start. It is always false before Rules7.
	Manual bool `cbor:"16,keyasint,omitempty"`
	// Planned is true if a user planned the start in advance.
	Planned bool `cbor:"5,keyasint,omitempty"`
	// CatchesUp is the number of the scheduled start that this one makes up for, or 0.
	CatchesUp uint64 `cbor:"6,keyasint,omitempty"`

	// Succeeded counts the machines that succeeded, and Excused those that a user's kill of the run stopped.
	Succeeded int `cbor:"7,keyasint,omitempty"`
	Excused   int `cbor:"8,keyasint,omitempty"`
	// Machines holds the machines that failed or were busy, sorted by name.
	Machines []machineResult `cbor:"9,keyasint,omitempty"`
	// Departed lists the machines that were found to have left the job while the current attempt runs, sorted.
	Departed []string `cbor:"17,keyasint,omitempty"`
	// FailedEarly lists the machines whose problems were opened while the last attempt was running, sorted.
	// EarlyNewsMillis is when that was last news to the job's channels.
	FailedEarly     []string `cbor:"18,keyasint,omitempty"`
	EarlyNewsMillis int64    `cbor:"19,keyasint,omitempty"`
	// HasFailedEarly is true if any attempt has had such machines.
	HasFailedEarly bool `cbor:"20,keyasint,omitempty"`
	// FirstEndMillis is when the first attempt ended.
	FirstEndMillis int64 `cbor:"10,keyasint,omitempty"`

	// Late is true if the start has been overdue (finish_within).
	Late bool `cbor:"11,keyasint,omitempty"`
	// Superseded is true once a newer whole start has a result.
	Superseded bool `cbor:"12,keyasint,omitempty"`
	// HasFailed and HasSucceeded record that the start's failure or success has had its effects. A start that has
	// failed can still succeed, by a repair.
	HasFailed    bool `cbor:"13,keyasint,omitempty"`
	HasSucceeded bool `cbor:"14,keyasint,omitempty"`
}

// number returns the number of the start's first run. Results are ordered by it, whichever attempt produced them.
func (st *start) number() uint64 { return st.Attempts[0] }

func (st *start) lastAttempt() uint64 { return st.Attempts[len(st.Attempts)-1] }

// needsDefaults reports whether only a start with the default parameters can repair this one.
func (st *start) needsDefaults() bool { return st.Defaults && !st.Manual }

func (r *run) isManual() bool {
	return r.Cause == model.CauseManual || r.Cause == model.CauseRerun
}

// machineResult is a start's result on one machine.
type machineResult struct {
	// Machine is noMachine if the start failed as a whole.
	Machine string            `cbor:"1,keyasint,omitempty"`
	Ref     model.TargetRef   `cbor:"2,keyasint,omitzero"`
	State   model.TargetState `cbor:"3,keyasint,omitempty"`
	Code    int32             `cbor:"4,keyasint,omitempty"`
	// Canceled is true if the machine never started, because the run was stopped.
	Canceled bool `cbor:"5,keyasint,omitempty"`
	// SaltStates holds the hashes of the Salt states that failed, sorted (see salt_states.go).
	SaltStates []uint32 `cbor:"6,keyasint,omitempty"`
}

// noMachine replaces a machine's name where a result or a problem concerns the job as a whole.
const noMachine = ""

func (r *run) machineResultAt(i uint32) machineResult {
	t := r.targetAt(i)
	wasSparedByKill := t.endReason() == model.ReasonRolloutKilled && t.GrantedMillis == 0
	return machineResult{
		Machine:  t.machineName(),
		Ref:      r.targetRef(i),
		State:    t.State,
		Code:     t.Code,
		Canceled: wasSparedByKill || (t.State == model.NotStarted && t.endReason() == model.ReasonCanceled),
	}
}

func (m *machineResult) isBusy() bool { return m.State == model.Overlapping }

// ranCommand reports whether the command ran on the machine, or may have.
func (m *machineResult) ranCommand() bool {
	return m.State != model.NotStarted && m.State != model.Unreachable && !m.isBusy()
}

func compareMachineResults(a, b machineResult) int { return strings.Compare(a.Machine, b.Machine) }

// resultOn returns the start's result on a machine, or nil if the machine neither failed nor was busy.
func (st *start) resultOn(machine string) *machineResult {
	i, found := slices.BinarySearchFunc(st.Machines, machineResult{Machine: machine}, compareMachineResults)
	if !found {
		return nil
	}
	return &st.Machines[i]
}

// mergeSorted returns a new sorted list with the elements of both lists. An element of added replaces an equal one of
// sorted. The function sorts added in place.
func mergeSorted[T any](sorted, added []T, compare func(a, b T) int) []T {
	slices.SortFunc(added, compare)
	merged := make([]T, 0, len(sorted)+len(added))
	for _, element := range added {
		end, replaces := slices.BinarySearchFunc(sorted, element, compare)
		merged = append(merged, sorted[:end]...)
		merged = append(merged, element)
		sorted = sorted[end+boolToInt(replaces):]
	}
	return append(merged, sorted...)
}

// startOf returns the start to which a run belongs, for reading only. It returns nil if the start's record is gone.
func (j *job) startOf(runNum uint64) *start {
	byNumber := func(st start, num uint64) int { return cmp.Compare(st.number(), num) }
	if i, isFirstAttempt := slices.BinarySearchFunc(j.Starts, runNum, byNumber); isFirstAttempt {
		return &j.Starts[i]
	}
	for i := range slices.Backward(j.Starts) {
		if slices.Contains(j.Starts[i].Attempts, runNum) {
			return &j.Starts[i]
		}
	}
	return nil
}

// mutableStartOf is like startOf, but the caller may modify the start until the job's list of starts changes.
func (j *job) mutableStartOf(runNum uint64) *start {
	j.unshareStarts()
	return j.startOf(runNum)
}

// unshareStarts makes it safe to modify the elements of j.Starts.
func (j *job) unshareStarts() {
	if j.startsGen != j.gen {
		j.Starts = slices.Clone(j.Starts)
		j.startsGen = j.gen
	}
}

// addStart inserts a start in the order of the starts' numbers, and returns it for modification.
func (j *job) addStart(st start) *start {
	j.unshareStarts()
	i := len(j.Starts)
	for i > 0 && j.Starts[i-1].number() > st.number() {
		i--
	}
	j.Starts = slices.Insert(j.Starts, i, st)
	return &j.Starts[i]
}

// newStart returns the record of the start whose first attempt is r.
func (s *state) newStart(j *job, r *run) start {
	st := start{
		Attempts: []uint64{r.Num},
		Running:  true,
		Open:     true,
		Defaults: s.usesDefaultParameters(r),
		Manual:   r.isManual() && s.repairsManualStartsWithAnyValues(),
		Planned:  r.PlannedMillis != 0,
	}
	if r.Cause == model.CauseCatchUp && j.CatchUp != nil {
		st.CatchesUp = j.CatchUp.Run
	}
	return st
}

// usesDefaultParameters reports whether r has its job's default values. If a parameter has no default, the job has
// no usual way to run, and so all values count as defaults.
func (s *state) usesDefaultParameters(r *run) bool {
	if len(r.Parameters) == 0 {
		return true
	}
	def := s.definitionOfRun(r)
	return jobparams.AreDefaults(def, r.Parameters) || jobparams.Check(def, nil) != nil
}

// recordNewAttempt records a new run, as a new start or as a retry of an existing one.
func (s *state) recordNewAttempt(j *job, r *run) {
	switch {
	case r.Cause == model.CauseExec: // a one-off command has no job that could fail
	case r.retryNumber() == 0:
		j.addStart(s.newStart(j, r))
	default:
		st := j.mutableStartOf(s.runs.runNumByID(r.Parent))
		st.Attempts = append(slices.Clip(st.Attempts), r.Num)
		st.Running = true
		st.Open = true
		st.FailedEarly = nil // an edit has allowed another retry, whose failures are new
	}
}

// recordFinishedAttempt records the results of a run that has just finished.
func (a *applier) recordFinishedAttempt(j *job, r *run) {
	st := j.mutableStartOf(r.Num)
	if st == nil {
		return // the run is a one-off command, or a restore has abandoned its start
	}
	st.Running = false
	if r.Class() == model.ClassSkipped {
		j.SkippedRuns++
	}
	a.s.addResultsOfAttempt(st, r)

	a.s.recordDuration(j, r)
	if !r.wasCanceledWhileWaiting() {
		j.recordNewerResults(st, r)
		a.endProblemsAfterAttempt(j, st, r)
	}
	a.forgetDepartedMachines(j, st, r)

	if duration := a.s.representativeDurationMillis(r); duration != 0 {
		j.LastDurationMillis = duration
		if r.State == model.RunOK && !a.s.leavesHangsToLeader() {
			j.SuccessDurationMillis = duration
		}
	}
	a.markJobChanged(j, r)
}

// addResultsOfAttempt updates the start with the results of its run r. Unfinished machines are excused.
func (s *state) addResultsOfAttempt(st *start, r *run) {
	st.Whole = st.Whole || s.isFullRunOfJob(r)
	if st.FirstEndMillis == 0 {
		st.FirstEndMillis = r.EndedMillis
	}
	if r.wasCanceledWhileWaiting() {
		return
	}
	if r.Counts[model.Unmatched] == r.numTargets() && len(st.Machines) == 0 {
		st.Machines = r.failuresWithoutMachines()
		return
	}

	// An update in state OK deletes the machine's entry.
	var updates []machineResult
	for _, machine := range r.machinesReplacedByAttempt() {
		if i, isTarget := r.findMachine(machine); !isTarget || r.targetAt(i).State.IsSkipped() {
			updates = append(updates, machineResult{Machine: machine, State: model.OK})
		}
	}
	saltStates := r.failedSaltStatesByTarget()
	for i := range r.numTargets() {
		if result, isUpdate := st.countTarget(r, i); isUpdate {
			result.SaltStates = saltStates[i]
			updates = append(updates, result)
		}
	}
	st.updateMachines(updates)
}

// countTarget counts target i of the attempt r. It returns the machine's new entry, if that changes.
func (st *start) countTarget(r *run, i uint32) (result machineResult, isUpdate bool) {
	t := r.targetAt(i)
	earlier := st.resultOn(t.machineName())
	result = r.machineResultAt(i)

	switch {
	case t.State == model.OK:
		st.Succeeded++
		return result, earlier != nil
	case t.State == model.Unmatched:
		result.State = model.OK
		return result, earlier != nil
	case r.wasStoppedByUser(t) || !t.State.Final():
		st.Excused += boolToInt(earlier == nil) // killing a retry doesn't excuse the failure that caused it
		return result, false
	case t.State == model.Unreachable && r.Cause == model.CauseCatchUp:
		return result, false // the scheduled start has counted that already
	case earlier != nil:
		// A machine that failed doesn't get a milder result by being off, busy or spared in the retry.
		return result, t.isFailure() && !result.Canceled && (result.ranCommand() || !earlier.ranCommand())
	default:
		return result, t.isFailure() || result.isBusy()
	}
}

// wasStoppedByUser reports whether a user's kill of the whole run has ended its target t, and so excuses it.
func (r *run) wasStoppedByUser(t *target) bool {
	// A killed rollout is unfinished: some of its machines may be down, and the others have yet to follow.
	if reason := t.endReason(); reason == model.ReasonRebootFailed || reason == model.ReasonRolloutKilled {
		return false
	}
	return t.State == model.Killed && r.KilledBy != "" && r.EndReason != model.ReasonReplaced &&
		t.EndedMillis >= r.KilledMillis // or else it was killed on its own, before the run
}

// updateMachines replaces the start's entries for the given machines. An update in state OK deletes the entry.
func (st *start) updateMachines(updates []machineResult) {
	if len(updates) > 0 {
		merged := mergeSorted(st.Machines, updates, compareMachineResults)
		st.Machines = slices.DeleteFunc(merged, func(m machineResult) bool { return m.State == model.OK })
	}
}

// failuresWithoutMachines returns the failures of a run that found no machine, sorted by machine.
func (r *run) failuresWithoutMachines() (failures []machineResult) {
	machines := r.requestedMachines()
	switch {
	case !r.FailsJob():
		return nil
	case len(machines) == 0:
		machines = []string{noMachine}
	case r.State != model.RunLaunchFailed:
		return nil // a user named machines that the job doesn't match
	}
	for _, machine := range machines {
		ref := model.TargetRef{Run: r.Num}
		failures = append(failures, machineResult{Machine: machine, Ref: ref, State: model.NotStarted})
	}
	slices.SortFunc(failures, compareMachineResults)
	return slices.CompactFunc(failures, func(a, b machineResult) bool { return a.Machine == b.Machine })
}

// machinesReplacedByAttempt returns the machines whose failures no longer count, because the retry r has used other
// machines in their place. The list has noMachine if r has made up for a failed launch.
func (r *run) machinesReplacedByAttempt() []string {
	allInMaintenance := r.Counts[model.InMaintenance] == r.numTargets()
	switch {
	case r.retryNumber() == 0 || allInMaintenance || r.State == model.RunKilled:
		return nil
	case len(r.requestedMachines()) == 0:
		return []string{noMachine}
	case r.Counts.Counted() > 0:
		return r.Attempt.ReplacedMachines
	default:
		return nil
	}
}

// recordLateResult records that target i of the finished run r got its real result, after the leader had assumed one.
func (a *applier) recordLateResult(j *job, r *run, i uint32) {
	result := r.machineResultAt(i)
	st := j.mutableStartOf(r.Num)
	if st == nil {
		st = new(a.s.newStart(j, a.s.firstAttemptOf(r))) // the start is over, but the result still counts
	}

	if earlier := st.resultOn(result.Machine); earlier != nil && earlier.Ref == result.Ref {
		st.Succeeded += boolToInt(result.State == model.OK)
		if result.State == model.Unmatched {
			st.updateMachines([]machineResult{{Machine: result.Machine, State: model.OK}})
		} else {
			st.updateMachines([]machineResult{result})
		}
	}
	if result.State == model.OK {
		j.mergeNewerResults(st, []machineResult{result})
	}
	a.updateProblemAfterLateResult(j, st, r, &result)
	a.markJobChanged(j, r)
}

// startOutcome is the outcome of a start so far.
type startOutcome struct {
	failed, succeeded bool // neither is true if no machine took part, or if a user killed the start
	// repaired is true if newer starts have succeeded where this one didn't, and it would be no success without them.
	repaired bool
	// toleratesOff is true if the unreachable machines don't count.
	toleratesOff bool
	// skippedBusy is true if the start left out a machine because another run was in progress there.
	skippedBusy bool
	// undone is true if newer partial starts have failed where this one succeeded, and that makes it a failure.
	undone  bool
	counted int // number of machines that count
}

// outcomeOf returns the outcome of a start, counting its repairs. def has the thresholds that apply.
func (j *job) outcomeOf(st *start, def *model.Job) (outcome startOutcome) {
	// A killed start has failed only if it would have with every excused machine ok.
	ownSuccesses := st.Succeeded + st.Excused
	succeeded := ownSuccesses
	failed, unreachable := 0, 0
	repairs, repairedUnreachable := 0, 0
	for i := range st.Machines {
		switch m := &st.Machines[i]; {
		case j.isRepaired(st, m.Machine):
			succeeded++
			repairs += boolToInt(!m.isBusy())
			repairedUnreachable += boolToInt(m.State == model.Unreachable)
		case m.isBusy():
			outcome.skippedBusy = true
		default:
			failed++
			unreachable += boolToInt(m.State == model.Unreachable)
		}
	}
	if succeeded+failed == 0 {
		return outcome
	}

	if succeeded > ownSuccesses {
		unrepaired := outcomeByThresholds(
			def, ownSuccesses, unreachable+repairedUnreachable, ownSuccesses+repairs+failed)
		outcome.repaired = unrepaired.state != model.RunOK
	}

	isOK := failed == 0
	ignored := 0
	if !isOK && hasThresholds(def) {
		byThresholds := outcomeByThresholds(def, succeeded, unreachable, succeeded+failed)
		isOK = byThresholds.state == model.RunOK
		ignored = byThresholds.ignored
	}
	if undone := min(j.countUndoneSuccesses(st), succeeded); undone > 0 {
		now := outcomeByThresholds(def, succeeded-undone, unreachable, succeeded+failed)
		outcome.undone = now.state != model.RunOK
	}
	outcome.failed = !isOK
	outcome.succeeded = isOK && st.Excused == 0
	outcome.toleratesOff = ignored > 0
	outcome.counted = succeeded + failed - ignored
	return outcome
}
