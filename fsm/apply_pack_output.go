package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// While a run is active, each machine's output is stored separately. After the run has finished, the leader compacts
// the output of all machines into one smaller piece, called a pack (see outlog.Store.BuildPack).
//
// The leader finds such runs with RunsToPack, builds each pack with BuildOutputPackParts, and sends it to all nodes in
// PackOutput commands. The nodes can't build the pack themselves, because some may lack part of the output. A run is
// packed only once, so late output from a lost machine is stored separately.

// PackOutput is the command that sends parts of packs to all nodes. A pack combines the output of all machines in one
// run. Once all of its parts have arrived, the pack replaces the per-machine output.
type PackOutput struct {
	Parts []OutputPackPart `cbor:"1,keyasint"`
}

// OutputPackPart carries one part of a pack, which is the combined output of a run. The parts must arrive in order.
// When a new pack begins, any incomplete pack is discarded.
type OutputPackPart struct {
	Run uint64 `cbor:"1,keyasint"`
	// Key is the run's OutputKey when the pack was built: its key in the output store, or 0 if that is the run's
	// number. The part is ignored if the key has changed since.
	Key uint64 `cbor:"2,keyasint,omitempty"`
	// UnpackedBytes is the size of the run's output when the pack was built. The part is ignored if the size has
	// changed since.
	UnpackedBytes uint64 `cbor:"3,keyasint"`
	Part          int    `cbor:"4,keyasint,omitempty"` // index of this part, from 0
	Last          bool   `cbor:"5,keyasint,omitempty"`
	Data          []byte `cbor:"6,keyasint"`
}

// partialOutputPack tracks a run's packed output while it is being uploaded in parts. There is at most one such upload
// at a time, in state.PackDraft.
type partialOutputPack struct {
	Key        uint64 `cbor:"1,keyasint"` // the run's outputStoreKey
	OutputSize uint64 `cbor:"2,keyasint"` // size of the run's output before packing
	NextPart   int    `cbor:"3,keyasint"`
	Bytes      uint64 `cbor:"4,keyasint"` // space that the stored parts occupy
}

// Code implements [Command].
func (*PackOutput) Code() Code { return CodePackOutput }

func (c *PackOutput) apply(a *applier) any {
	for i := range c.Parts {
		a.storeOutputPackPart(&c.Parts[i])
	}
	return Done{}
}

// storeOutputPackPart writes one part of a run's packed output to the output store. It ignores a part that is outdated,
// invalid or out of order.
func (a *applier) storeOutputPackPart(part *OutputPackPart) {
	s := a.s
	r, ok := s.runs.Get(part.Run)
	if !ok || !r.isFullyFinished() || !r.hasOutputToPack() {
		return
	}
	outputSize := part.UnpackedBytes
	if r.OutputKey != part.Key || r.outputSize() != outputSize {
		return // the output has changed since the pack was built
	}
	// Part i is stored as frame number i+1, except that the last part gets the reserved number outlog.LastPart.
	tooManyParts := part.Part >= outlog.LastPart-1
	if len(part.Data) > outlog.PartBytes || tooManyParts {
		return
	}

	// Only one pack is uploaded at a time. The first part starts a new upload, and each later part must continue it.
	upload := &s.PackDraft
	if part.Part == 0 {
		a.discardPartialOutputPack()
		*upload = partialOutputPack{Key: r.outputStoreKey(), OutputSize: outputSize}
	}
	continuesUpload := upload.Key == r.outputStoreKey() && upload.OutputSize == outputSize &&
		upload.NextPart == part.Part
	if !continuesUpload {
		return
	}

	packKey := outlog.PackKey(upload.Key)
	frame := outlog.Frame{Seq: uint64(part.Part) + 1, Kind: outlog.Data, Data: part.Data}
	if part.Last {
		frame.Seq = outlog.LastPart
	}
	a.effects.appendOutput(packKey, frame)
	upload.NextPart++
	upload.Bytes += uint64(outlog.FrameOverhead(packKey, &frame) + len(frame.Data))

	if part.Last {
		s.setPackedOutputSize(s.mutableRun(part.Run), r.storedBytes, upload.Bytes)
		*upload = partialOutputPack{}
	}
}

// discardPartialOutputPack abandons the unfinished upload, if any, and deletes the parts stored so far.
func (a *applier) discardPartialOutputPack() {
	if upload := a.s.PackDraft; upload.NextPart > 0 {
		a.effects.dropKey(outlog.PackKey(upload.Key))
	}
	a.s.PackDraft = partialOutputPack{}
}

// setPackedOutputSize updates the run's output size and the overall totals after the output has been packed.
// replacedBytes is the size of the data before packing, and packSize is its size afterward.
func (s *state) setPackedOutputSize(r *run, replacedBytes, packSize uint64) {
	oldSize := r.outputSize()
	// outputSize is storedBytes - PackedBytes + OutputOverhead, so the pack itself counts as overhead.
	r.PackedBytes = replacedBytes
	r.OutputOverhead = packSize
	s.updateOutputTotals(r, oldSize)
}

// hasOutputToPack reports whether the run has stored output that still needs packing. A run on a single machine is
// never packed.
func (r *run) hasOutputToPack() bool {
	return r.numTargets() > 1 && r.storedBytes > 0 && r.PackedBytes == 0 && !r.OutputDropped
}

// RunsToPack returns the numbers of the runs whose output has not been packed yet. It includes unfinished runs, which
// may need packing later.
//
// Each call returns one page, sorted oldest first. It examines at most "limit" runs, going backward from beforeNum, and
// ignores runs below minNum.
//
// Pass 0 as beforeNum to start with the newest run. To continue, pass the returned "next" value, which is 0 after the
// last page.
func (v *View) RunsToPack(minNum, beforeNum uint64, limit int) (nums []uint64, next uint64) {
	maxNum := beforeNum - 1 // if beforeNum is 0, this wraps around to the highest number
	remaining := limit
	v.s.runs.scanBackward(maxNum, anyBlock, anyRow, func(r *run) bool {
		if r.Num < minNum {
			return false
		}
		if r.hasOutputToPack() || !r.isFullyFinished() {
			nums = append(nums, r.Num)
		}
		remaining--
		if remaining == 0 {
			next = r.Num
		}
		return remaining > 0
	})
	slices.Reverse(nums)
	return nums, next
}

// NextRunNumber returns the lowest number that a future run can get.
func (v *View) NextRunNumber() uint64 { return v.s.LastRun + 1 }

// BuildOutputPackParts merges all output of the given run into a compact form, called a pack. It returns the pack in
// parts, one for each PackOutput command. It returns no parts if packing would save no space.
//
// If the run is still active, wait is true, and the caller should try again later. For the possible errors, see
// outlog.Store.Frames.
func (st *Store) BuildOutputPackParts(num uint64) (parts []OutputPackPart, wait bool, err error) {
	// Read the run before its output, so that any output that arrives in between invalidates the parts.
	r, ok := st.View().s.runs.Get(num)
	switch {
	case !ok:
		return nil, false, nil
	case !r.isFullyFinished():
		return nil, true, nil // wait for the run
	case !r.hasOutputToPack():
		return nil, false, nil
	}

	pack, err := st.Output().BuildPack(r.outputStoreKey()) // after an error, pack is nil and yields no parts
	for data := range slices.Chunk(pack, outlog.PartBytes) {
		part := OutputPackPart{Run: num, Key: r.OutputKey, UnpackedBytes: r.outputSize(), Part: len(parts), Data: data}
		parts = append(parts, part)
	}
	if len(parts) > 0 {
		parts[len(parts)-1].Last = true
	}
	return parts, false, err
}
