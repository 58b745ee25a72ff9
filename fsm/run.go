package fsm

import (
	"cmp"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
)

// pageSize is the number of targets in one copy-on-write page. Copying 10,000 targets for one change takes 0.6 ms,
// while copying a page of 256 takes 10 µs (see BenchmarkApplyReport).
const pageSize = 256

// run is a saltpeter.Run with its targets and internal bookkeeping. Its CBOR field numbers must not collide with those
// of saltpeter.Run.
type run struct {
	gen uint64
	saltpeter.Run
	BatchSize int `cbor:"25,keyasint,omitempty"`
	// Selected is the number of targets that were selected for launch when the machine list was complete.
	Selected int `cbor:"26,keyasint,omitempty"`
	// AllSelected is true if no matching machine was skipped or omitted.
	AllSelected bool `cbor:"27,keyasint,omitempty"`
	// OutputKey is the key of the run's output in the output store, or 0 if that key is Num.
	OutputKey uint64 `cbor:"32,keyasint,omitempty"`
	// OutputOverhead is the bytes that the output store uses for the framing of the run's chunks, counted since Rules2.
	// For a run with packed output, it includes the whole pack.
	OutputOverhead uint64 `cbor:"37,keyasint,omitempty"`
	// DownAtStart counts the machines that were known to be unreachable before the first launch.
	DownAtStart int `cbor:"39,keyasint,omitempty"`
	// OnFailureStarted is true once this run has started the jobs that depend on its failure.
	OnFailureStarted bool `cbor:"42,keyasint,omitempty"`
	// PackedBytes is how many of storedBytes are in the run's output pack, or 0 if it has no pack.
	PackedBytes uint64 `cbor:"47,keyasint,omitempty"`
	// ReplaceAttempt identifies a machine list (by its SetTargets.Attempt) that was used only to kill the commands of
	// earlier runs.
	ReplaceAttempt string `cbor:"50,keyasint,omitempty"`

	pages  []*targetPage
	packed *encodedTargets // replaces pages once the run is packed
	// byMachine maps each machine to its target index. It is nil for small runs and finished runs. It is written only
	// once, when the targets are set, so all generations share it.
	byMachine    map[unique.Handle[string]]uint32
	launchCursor uint32 // no target before this index is waiting
	draft        *partialMachineList
	assumedCount int    // number of targets with an assumed result
	storedBytes  uint64 // bytes of output stored for all targets
	queueRank    int    // slots held plus 1 while the run is in resource queues, otherwise 0

	queueTurn saltpeter.LaunchID // orders runs with the same queueRank; see state.resourceQueueTieBreaker
}

// outputSize returns how many bytes the run's output occupies in the output store.
func (r *run) outputSize() uint64 { return r.storedBytes - r.PackedBytes + r.OutputOverhead }

// targetPage holds up to pageSize targets of a run. It is the unit of copy-on-write.
type targetPage struct {
	gen     uint64
	targets []target
}

// target is the state of one machine in one run. It takes 104 bytes of memory, until its run is packed into the compact
// encoding.
type target struct {
	machine unique.Handle[string]
	host    unique.Handle[hostInfo]
	nonce   *saltpeter.Nonce // the grant holder's nonce; cleared by its final result
	targetStatus
}

// targetStatus holds the state, times and output counters of a target. Snapshots store it as an array, so fields must
// not be added, removed or reordered.
type targetStatus struct {
	State          saltpeter.TargetState
	Flags          targetFlags
	Code           int32
	Signal         uint8
	Batch          int32 // index in Run.Batches, -1 while waiting
	GrantedMillis  int64
	StartedMillis  int64
	EndedMillis    int64
	NextSeq        uint64
	StoredBytes    uint64
	TruncatedBytes uint64
	Text           string
}

// noBatch is the value of targetStatus.Batch for a target that has not been launched.
const noBatch = -1

// hostInfo is what a wrapper reported about the host that runs its command. Equal values are interned to save memory.
type hostInfo struct{ bootID, host, version string }

// noHostInfo stands for a host that no wrapper has reported.
var noHostInfo = unique.Make(hostInfo{})

// targetFlags holds a target's flags in its low byte, and its end reason in its high byte (see endReasonShift).
type targetFlags uint16

const (
	// flagAssumed means that the leader inferred the result, because the machine reported none.
	flagAssumed targetFlags = 1 << iota
	// flagReplaced means that a confirmed result replaced an assumed one.
	flagReplaced
	// flagReconnected means that the machine was assumed lost, but its wrapper is back and still running the command.
	flagReconnected
	// flagTwoHosts means that wrappers with two different boot IDs used this machine's ID.
	flagTwoHosts
	// flagKilling means that a kill was requested, and the command may still be running.
	flagKilling
	// flagDone means that the target's wrapper has reported its final result.
	flagDone
	// flagSoftTimeout means that the soft timeout event has been emitted.
	flagSoftTimeout
	// flagRebooted means that the machine rebooted while the command was running.
	flagRebooted
)

func (t *target) hasFlag(f targetFlags) bool { return t.Flags&f != 0 }

// targetAt returns target i, for reading only.
func (r *run) targetAt(i uint32) *target {
	if r.packed != nil {
		decoded := r.decodeTargetAt(r.packed.columns(), int(i))
		return &decoded
	}
	return &r.pages[i/pageSize].targets[i%pageSize]
}

// mutableTarget returns target i for modification. r must come from mutableRun.
func (r *run) mutableTarget(i uint32) *target {
	r.decodeTargetsInPlace()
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
	r.indexMachines()
}

func (r *run) addTargetPage(targets []target) {
	r.pages = append(r.pages, &targetPage{gen: r.gen, targets: targets})
	for i := range targets {
		r.Counts[targets[i].State]++
	}
}

// minIndexedTargets is the number of targets at which a run gets a byMachine map. Below it, a scan takes less than a
// microsecond, and a map for each of thousands of small runs would waste memory.
const minIndexedTargets = pageSize

func (r *run) indexMachines() {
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
	return r.findMachineHandle(unique.Make(machine))
}

func (r *run) findMachineHandle(machine unique.Handle[string]) (uint32, bool) {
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
