package outlog

import (
	"encoding/binary"
	"math"
	"slices"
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
	// packTarget is the Key.Target under which a run's merged output is stored. No real target has this number.
	packTarget = math.MaxUint32

	packHeaderLen = 9
	// packDirLenOffset is the offset of the directory's length in the header of a pack.
	packDirLenOffset = 4
	// packSkipFlagOffset is the offset of the skip flag in the header of a pack.
	packSkipFlagOffset = 8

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
		const fromSeq = 0
		if err := s.Frames(Key{run, target}, fromSeq, w.addFrame); err != nil {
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
	savesHalf := w.size() <= w.inputBytes/2
	isSmallPerTarget := w.size() <= w.targetCount*maxAlwaysPackedOutputSize
	return savesHalf || isSmallPerTarget
}

func (w *packWriter) addFrame(f Frame) (fits bool) {
	seqDelta := (f.Seq - w.lastSeq) * 2
	if f.Kind == Skip {
		seqDelta++
		w.skipFlag = 1
	}
	size := f.Skipped + uint64(len(f.Data)) // a frame has only one of the two
	w.frames = appendUvarints(w.frames, seqDelta, f.AtMillis, size)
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

// encode returns the finished pack.
func (w *packWriter) encode() []byte {
	// Leave room for the header. The capacity allows 4 bytes for the number of texts, and 4 for each text's length.
	capacity := packHeaderLen + w.size() + 4*(1+len(w.texts))
	b := make([]byte, packHeaderLen, capacity)

	b = appendUvarints(b, uint64(len(w.texts)))
	for _, text := range w.texts {
		b = appendUvarints(b, uint64(len(text)))
	}
	b = append(b, w.entries...)
	directoryLen := len(b) - packHeaderLen

	for _, text := range w.texts {
		b = append(b, text...)
		b = append(b, '\n')
	}

	// Fill in the header.
	binary.LittleEndian.PutUint32(b, uint32(len(b)))
	binary.LittleEndian.PutUint32(b[packDirLenOffset:], uint32(directoryLen))
	b[packSkipFlagOffset] = w.skipFlag
	return b
}
