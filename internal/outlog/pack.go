package outlog

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sort"
)

// A pack holds the outputs of all targets of a run under one key, and stores identical texts only once. It is appended
// in parts, which are frames of PackKey. The last part deletes the existing frames of the run's other keys. From then
// on, reads of those keys find the frames in the pack.
//
// A pack consists of a header, a directory and the texts:
//   - The header has the length of the pack and the length of the directory (4 bytes each, little endian), and then one
//     byte that is 1 if any frame is a Skip and 0 otherwise.
//   - The directory is a list of uvarints. It starts with the number of texts and their lengths. Each target then has
//     its difference from the previous target, the ID of its text, and its number of frames. Each of those frames has
//     its difference from the previous Seq (doubled, plus 1 for a Skip), its time and its size.
//   - Each text is followed by a line feed. Texts are not compressed, so a search can scan them directly.
const (
	packTarget    = math.MaxUint32
	packHeaderLen = 9

	// LastPart is the sequence number that marks the final frame of a pack (a run's merged outputs). The pack's earlier
	// frames are numbered from 1.
	LastPart = math.MaxUint16
	// PartBytes is the size of each part of a pack except the last.
	PartBytes = 64 << 10

	maxPackSize = 32 << 20
	// maxAlwaysPackedOutputSize is the size limit for a small output, in bytes. If a run's outputs are small on
	// average, they are always merged into a pack, to save index entries. For larger outputs that saving is negligible,
	// so they are merged only to remove duplicates.
	maxAlwaysPackedOutputSize = 4 << 10
	// packEarlyCheckSize limits wasted work in BuildPack. Once a pack grows beyond this many bytes, BuildPack checks
	// the savings after each target, and gives up if they are too small.
	packEarlyCheckSize = 2 << 20
)

// PackKey returns the key of a run's pack, which holds the merged outputs of all its targets.
func PackKey(run uint64) Key { return Key{Run: run, Target: packTarget} }

// isLastPackPart reports whether k and seq identify the final frame of a pack, which holds a run's merged outputs.
func isLastPackPart(k Key, seq uint64) bool { return k.Target == packTarget && seq == LastPart }

// BuildPack merges the outputs of all of a run's targets into an encoded pack, which stores identical texts only once.
// It returns nil if that would save too little. It does not modify the store, and returns the same errors as Frames.
func (s *Store) BuildPack(run uint64) ([]byte, error) {
	targets, err := s.UnpackedTargets(run)
	if err != nil || len(targets) < 2 {
		return nil, err
	}
	w := packWriter{textIDs: make(map[string]int)}
	for _, target := range targets {
		if err := s.Frames(Key{run, target}, 0, w.addFrame); err != nil {
			return nil, err
		}
		if w.size() > maxPackSize {
			return nil, nil
		}
		w.finishTargetOutput(target)
		if w.size() > packEarlyCheckSize && !w.isPackingWorthwhile() {
			return nil, nil
		}
	}
	if !w.isPackingWorthwhile() {
		return nil, nil
	}
	return w.encode(), nil
}

// packWriter merges the outputs of a run's targets, one at a time, into a pack that stores identical texts only once.
type packWriter struct {
	texts       []string
	textIDs     map[string]int // position of each text in texts
	textBytes   int
	entries     []byte
	targetCount int
	prevTarget  uint32 // the most recently finished target
	inputBytes  int    // total size of all outputs before deduplication
	skipFlag    byte

	// These fields describe the current target.
	text, frames        []byte
	frameCount, lastSeq uint64
}

func (w *packWriter) size() int { return w.textBytes + len(w.entries) + len(w.text) + len(w.frames) }

func (w *packWriter) isPackingWorthwhile() bool {
	return w.size() <= max(w.inputBytes/2, w.targetCount*maxAlwaysPackedOutputSize)
}

func (w *packWriter) addFrame(f Frame) bool {
	seqDelta := (f.Seq - w.lastSeq) * 2
	if f.Kind == Skip {
		seqDelta++
		w.skipFlag = 1
	}
	w.frames = appendUvarints(w.frames, seqDelta, f.AtMillis, f.Skipped+uint64(len(f.Data)))
	w.text = append(w.text, f.Data...)
	w.frameCount++
	w.lastSeq = f.Seq
	return w.size() <= maxPackSize
}

func (w *packWriter) finishTargetOutput(target uint32) {
	textID, known := w.textIDs[string(w.text)]
	if !known {
		text := string(w.text)
		textID = len(w.texts)
		w.texts = append(w.texts, text)
		w.textIDs[text] = textID
		w.textBytes += len(text) + 1
	}
	w.entries = appendUvarints(w.entries, uint64(target-w.prevTarget), uint64(textID), w.frameCount)
	w.entries = append(w.entries, w.frames...)
	w.targetCount++
	w.prevTarget = target
	w.inputBytes += len(w.text)
	w.text = w.text[:0]
	w.frames = w.frames[:0]
	w.frameCount = 0
	w.lastSeq = 0
}

func (w *packWriter) encode() []byte {
	b := appendUvarints(make([]byte, packHeaderLen, packHeaderLen+w.size()+4*len(w.texts)+4), uint64(len(w.texts)))
	for _, text := range w.texts {
		b = appendUvarints(b, uint64(len(text)))
	}
	b = append(b, w.entries...)
	binary.LittleEndian.PutUint32(b[4:], uint32(len(b)-packHeaderLen))
	for _, text := range w.texts {
		b = append(append(b, text...), '\n')
	}
	binary.LittleEndian.PutUint32(b, uint32(len(b)))
	b[8] = w.skipFlag
	return b
}

func appendUvarints(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// errIncompletePack means that the bytes are not a whole pack, because some of its parts were in lost segments.
var errIncompletePack = errors.New("pack incomplete")

// parsePackHeader parses the header of a pack (a run's merged outputs), given its first bytes and its total size. It
// returns the offset at which the output texts start, and whether any output was omitted.
func parsePackHeader(prefix []byte, packSize uint64) (textsStart int, hasSkips bool, err error) {
	if len(prefix) < packHeaderLen || uint64(binary.LittleEndian.Uint32(prefix)) != packSize {
		return 0, false, errIncompletePack
	}
	end := packHeaderLen + uint64(binary.LittleEndian.Uint32(prefix[4:]))
	if end > packSize {
		return 0, false, errIncompletePack
	}
	return int(end), prefix[8] != 0, nil
}

// packDirectory locates each target's text and frames in a pack, which holds a run's merged outputs. It is immutable.
type packDirectory struct {
	data        []byte               // the first bytes of the pack, including the whole directory
	textOffsets []uint32             // start of each text, followed by the end of the last text
	outputs     []packDirectoryEntry // sorted by target
}

// packDirectoryEntry locates one target's output within the merged outputs of a run.
type packDirectoryEntry struct {
	target, textID         uint32
	framesStart, framesEnd uint32 // byte range in packDirectory.data that describes the frames
}

// parsePackDirectory parses and validates the directory of a pack (a run's merged outputs), given its first bytes and
// its total size. The result retains the prefix slice.
func parsePackDirectory(prefix []byte, packSize uint64) (*packDirectory, error) {
	end, _, err := parsePackHeader(prefix, packSize)
	if err != nil || end > len(prefix) {
		return nil, errIncompletePack
	}
	d := varintDecoder{buf: prefix[packHeaderLen:end]}
	p := &packDirectory{data: prefix, textOffsets: []uint32{uint32(end)}}
	textOffset := uint64(end)
	for n := d.uvarint(); n > 0 && !d.failed && textOffset <= packSize; n-- {
		textOffset += uint64(d.uint32()) + 1
		p.textOffsets = append(p.textOffsets, uint32(textOffset))
	}
	for target := uint32(0); len(d.buf) > 0; {
		target += d.uint32()
		output := packDirectoryEntry{target: target, textID: d.uint32()}
		count, stored := d.uvarint(), uint64(0)
		output.framesStart = uint32(end - len(d.buf))
		for ; count > 0 && !d.failed; count-- {
			_, n := d.decodePackFrame(0)
			stored += uint64(n)
		}
		if int(output.textID) >= len(p.textOffsets)-1 || stored != uint64(p.textLen(output)) {
			return nil, errIncompletePack
		}
		output.framesEnd = uint32(end - len(d.buf))
		p.outputs = append(p.outputs, output)
	}
	if d.failed || textOffset != packSize {
		return nil, errIncompletePack
	}
	return p, nil
}

// decodePackFrame decodes the next frame from the directory of a pack (a run's merged outputs). It returns the frame
// without its data, and the length of that data. prevSeq is the previous frame's sequence number.
func (d *varintDecoder) decodePackFrame(prevSeq uint64) (Frame, int) {
	seqDelta := d.uvarint()
	f := Frame{Seq: prevSeq + seqDelta/2, Kind: Data, AtMillis: d.uvarint()}
	if seqDelta%2 == 0 {
		return f, int(d.uint32())
	}
	f.Kind, f.Skipped = Skip, d.uvarint()
	return f, 0
}

// findTarget returns the directory entry of the given target. A nil directory has no entries.
func (p *packDirectory) findTarget(target uint32) (packDirectoryEntry, bool) {
	if p == nil {
		return packDirectoryEntry{}, false
	}
	i := sort.Search(len(p.outputs), func(i int) bool { return p.outputs[i].target >= target })
	if i == len(p.outputs) || p.outputs[i].target != target {
		return packDirectoryEntry{}, false
	}
	return p.outputs[i], true
}

// textLen returns the length of the output's text in bytes.
func (p *packDirectory) textLen(output packDirectoryEntry) int {
	return int(p.textOffsets[output.textID+1]-p.textOffsets[output.textID]) - 1
}

// forEachFrame calls yield for each frame of one target's output, until yield returns false. f.Data is left empty.
// Instead, textStart and textEnd locate the frame's data in the target's text, as a half-open range.
func (p *packDirectory) forEachFrame(output packDirectoryEntry, yield func(f Frame, textStart, textEnd int) bool) {
	d := varintDecoder{buf: p.data[output.framesStart:output.framesEnd]}
	var prevSeq uint64
	pos := 0
	for len(d.buf) > 0 {
		f, n := d.decodePackFrame(prevSeq)
		if !yield(f, pos, pos+n) {
			return
		}
		prevSeq = f.Seq
		pos += n
	}
}

// UnpackedTargets returns the targets that have output outside the run's pack (merged output), in ascending order. The
// only possible error is ErrSegmentsMissing.
func (s *Store) UnpackedTargets(run uint64) ([]uint32, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete {
		return nil, ErrSegmentsMissing
	}
	targets := s.index.unpackedTargets(run)
	slices.Sort(targets)
	return targets, nil
}
