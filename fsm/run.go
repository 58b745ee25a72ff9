package fsm

import (
	"cmp"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter/internal/model"
)

// A run has one target for each of its machines, and can have thousands. Readers share the targets with the state, so a
// target must be copied before it is modified. To keep that cheap, the targets are stored in pages, and only the
// affected page is copied. Some time after a run has finished, a compact encoding replaces its pages (see history.go).
//
// The commands' output is kept separately, in the output store. There, the outputs of a finished run can be merged into
// a pack, which stores equal outputs only once. A pack is unrelated to the field run.packed, which holds targets.

// pageSize is the number of targets in one targetPage. Changing a target copies its whole page. That takes 10 µs,
// whereas copying 10,000 targets would take 0.6 ms (see BenchmarkApplyReport).
const pageSize = 256

// run is a model.Run with its targets and internal bookkeeping. Its CBOR field numbers must not collide with those
// of model.Run.
type run struct {
	// gen is the copy-on-write generation in which this copy of the run was made. Each copy of the state for readers
	// starts a new generation, so a run or page from an older one may be shared.
	gen uint64
	model.Run
	// BatchSize is the maximum number of targets that are launched together.
	BatchSize int `cbor:"25,keyasint,omitempty"`
	// Selected is the number of machines that were picked to run the command.
	Selected int `cbor:"26,keyasint,omitempty"`
	// AllSelected is true if no matching machine was skipped or omitted.
	AllSelected bool `cbor:"27,keyasint,omitempty"`
	// OutputKey is the key of the run's output in the output store, or 0 if that key is Num.
	OutputKey uint64 `cbor:"32,keyasint,omitempty"`
	// OutputOverhead is how many bytes the run occupies in the output store besides its plain output. That is the
	// headers of its chunks, and its pack. The headers count only once the cluster has activated version 2 of the state
	// machine's rules (Rules2).
	OutputOverhead uint64 `cbor:"37,keyasint,omitempty"`
	// DownAtStart counts the machines that were known to be unreachable before the first launch, or to be rebooting.
	DownAtStart int `cbor:"39,keyasint,omitempty"`
	// OnFailureStarted is true once this run has started the jobs that depend on its failure.
	OnFailureStarted bool `cbor:"42,keyasint,omitempty"`
	// PackedBytes is how much of storedBytes has been moved into the run's pack. It is 0 if there is no pack.
	PackedBytes uint64 `cbor:"47,keyasint,omitempty"`
	// ReplaceAttempt serves "overlap: replace", with which a run first kills the commands of earlier runs. It is the ID
	// (SetTargets.ListID) of the machine list that was used for those kills. A repeat of that list is ignored.
	ReplaceAttempt string `cbor:"50,keyasint,omitempty"`
	// SaltStateLines collects the Salt states that have failed, until the run finishes (see salt_states.go).
	SaltStateLines []saltStateLines `cbor:"54,keyasint,omitempty"`
	// UnreachableAfterFailure counts the unreachable machines of a finished retry on which the command had failed
	// before. Being off doesn't excuse that failure, so the job's "unreachable" threshold doesn't cover them.
	UnreachableAfterFailure int `cbor:"55,keyasint,omitempty"`
	// Partial is true if a user named the machines of the run's start, and not to repeat a full run. The results then
	// count for those machines alone, whatever number_of_targets says. It is always false before Rules10.
	Partial bool `cbor:"57,keyasint,omitempty"`
	// LostHolders lists the lost targets that hold resource slots, sorted. It is never modified in place.
	LostHolders []uint32 `cbor:"58,keyasint,omitempty"`

	// pages holds the targets, unless packed does.
	pages []*targetPage
	// packed holds the targets in compact form, once the run has been finished for a while.
	packed *encodedTargets
	// byMachine maps each machine to its target index. It is nil for small runs and finished runs. It is written only
	// once, when the targets are set, so all generations share it.
	byMachine map[unique.Handle[string]]uint32
	// launchCursor is where the search for waiting targets begins. No target before this index is waiting.
	launchCursor uint32
	// draft collects the machines that the job has matched, until the run gets its targets.
	draft *partialMachineList
	// assumedCount is the number of targets with flagAssumed.
	assumedCount int
	// storedBytes is the size of the stored output of all targets.
	storedBytes uint64
	// queueRank orders the runs that wait for a slot of a fleet-wide resource, lowest first. It is notQueued (0) if the
	// run is not waiting. Otherwise, it is 1 plus the number of its targets that already hold slots.
	queueRank int
	// queueTurn orders runs with the same queueRank (see state.resourceQueueTieBreaker).
	queueTurn model.LaunchID
}

// outputSize returns how many bytes the run's output occupies in the output store.
func (r *run) outputSize() uint64 { return r.storedBytes - r.PackedBytes + r.OutputOverhead }

// targetPage holds up to pageSize targets of a run. If a reader shares the page, it is copied before a target changes.
type targetPage struct {
	gen     uint64 // the page may be shared unless this equals the run's gen
	targets []target
}

// target is the state of one machine in one run. The struct takes 104 bytes.
type target struct {
	machine unique.Handle[string]
	host    unique.Handle[hostInfo]
	// nonce identifies the wrapper (the program that runs the command on the machine) that has permission to start. It
	// is nil before the permission is given, and after that wrapper has reported its result.
	nonce *model.Nonce
	targetStatus
}

// targetStatus holds the state, times and output counters of a target. Snapshots store it as an array, so fields must
// not be added, removed or reordered.
type targetStatus struct {
	State          model.TargetState
	Flags          targetFlags
	Code           int32 // exit code
	Signal         uint8
	Batch          int32 // index in Run.Batches, or noBatch
	GrantedMillis  int64 // when the permission to start was given
	StartedMillis  int64
	EndedMillis    int64
	NextSeq        uint64 // sequence number of the next output or result update
	StoredBytes    uint64 // output that is stored
	TruncatedBytes uint64 // output that was cut off or deleted
	Text           string // explains State, for example with an error message
}

// noBatch is the value of targetStatus.Batch for a target that has not been launched.
const noBatch = -1

// hostInfo describes the host that runs a target's command, as reported by the wrapper there. Targets with equal values
// share one copy.
type hostInfo struct{ bootID, host, version string }

// noHostInfo is the placeholder for a machine that has not reported its host information yet.
var noHostInfo = unique.Make(hostInfo{})

// targetFlags holds a target's flags in its low byte. The high byte holds the reason why the target ended (see
// endReasonShift).
type targetFlags uint16

const (
	// flagAssumed means that the leader inferred the target's result, because the machine reported none.
	flagAssumed targetFlags = 1 << iota
	// flagReplaced means that the machine reported its real result after the leader had already assumed one.
	flagReplaced
	// flagReconnected means that the machine was assumed lost, but its wrapper is back and still running the command.
	flagReconnected
	// flagTwoHosts means that two hosts seem to use this machine's name, because requests came with different boot IDs.
	flagTwoHosts
	// flagKilling means that a kill was requested, and the command may still be running.
	flagKilling
	// flagDone means that the target's wrapper has reported its final result.
	flagDone
	// flagSoftTimeout means that the command has run longer than its soft timeout, and an event has reported that.
	flagSoftTimeout
	// flagRebooted means that the machine rebooted while the command was running.
	flagRebooted
)

func (t *target) hasFlag(f targetFlags) bool { return t.Flags&f != 0 }

func (t *target) machineName() string { return t.machine.Value() }

func (r *run) targetRef(i uint32) model.TargetRef {
	return model.TargetRef{Run: r.Num, Target: i}
}

// targetAt returns target i, for reading only.
func (r *run) targetAt(i uint32) *target {
	if r.packed != nil {
		decoded := r.decodeTargetAt(r.packed.columns(), int(i))
		return &decoded
	}
	return &r.pages[i/pageSize].targets[i%pageSize]
}

// mutableTarget returns target i for modification. The caller must have obtained r from state.mutableRun.
func (r *run) mutableTarget(i uint32) *target {
	r.decodeTargetsInPlace() // turns r.packed, if set, back into pages
	p := r.pages[i/pageSize]
	if p.gen != r.gen {
		p = &targetPage{gen: r.gen, targets: slices.Clone(p.targets)}
		r.pages[i/pageSize] = p
	}
	return &p.targets[i%pageSize]
}

func (r *run) endTimeKey() timeKey[uint64] { return timeKey[uint64]{r.EndedMillis, r.Num} }

// outputStoreKey returns the key under which the output store holds the run's output.
func (r *run) outputStoreKey() uint64 { return cmp.Or(r.OutputKey, r.Num) }

func (r *run) numTargets() uint32 {
	if r.packed != nil {
		return uint32(r.packed.count)
	}
	if len(r.pages) == 0 {
		return 0
	}
	last := len(r.pages) - 1 // all earlier pages are full
	return uint32(last*pageSize + len(r.pages[last].targets))
}

// setTargets sets the run's targets. It copies them into pages that have no spare capacity.
func (r *run) setTargets(targets []target) {
	for part := range slices.Chunk(targets, pageSize) {
		r.addTargetPage(slices.Clone(part))
	}
	r.indexTargetsByMachine()
}

// addTargetPage appends the given targets to the run as a new page, and adds their states to r.Counts.
func (r *run) addTargetPage(targets []target) {
	r.pages = append(r.pages, &targetPage{gen: r.gen, targets: targets})
	for i := range targets {
		r.Counts[targets[i].State]++
	}
}

// minIndexedTargets is the minimum number of targets for which the run.byMachine map is built. For fewer targets the
// map would waste memory, because a search without it takes less than a microsecond.
const minIndexedTargets = pageSize

func (r *run) indexTargetsByMachine() {
	if r.numTargets() < minIndexedTargets {
		return
	}
	r.byMachine = make(map[unique.Handle[string]]uint32, r.numTargets())
	for i := range r.numTargets() {
		r.byMachine[r.targetAt(i).machine] = i
	}
}

// findMachine returns the index of the target for machine.
func (r *run) findMachine(machine string) (uint32, bool) {
	return r.findMachineByHandle(unique.Make(machine))
}

func (r *run) findMachineByHandle(machine unique.Handle[string]) (uint32, bool) {
	if r.packed != nil {
		return r.packed.findMachine(machine)
	}
	if r.byMachine != nil {
		i, ok := r.byMachine[machine]
		return i, ok
	}
	for i := range r.numTargets() {
		if r.targetAt(i).machine == machine {
			return i, true
		}
	}
	return 0, false
}

// isFailure reports whether the target has ended with a failure.
func (t *target) isFailure() bool {
	// If a user requested a machine that the job does not match, that is no failure of the job.
	return t.State.IsUnsuccessful() && t.endReason() != model.ReasonNotMatched
}
