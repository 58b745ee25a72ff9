package outlog

import (
	"encoding/binary"
	"math"
	"slices"
)

// The targets of a run often print the same text. A pack merges the outputs of all targets, and stores each distinct
// text only once. It is appended to the store in parts, as frames of the run's PackKey. The last part deletes the
// targets' own frames. From then on, reads find their output in the pack.
//
// A pack has this layout:
//
//	header:
//		length of the pack (4 bytes, little endian)
//		length of the directory (4 bytes, little endian)
//		skip flag (1 byte): 1 if any frame is a Skip, and 0 otherwise
//	directory (all uvarints):
//		number of texts, and the length of each
//		for each target:
//			target minus the previous target, ID of its text, number of frames
//			for each frame:
//				twice the increase in Seq, plus 1 for a Skip frame
//				AtMillis, size
//	texts, each followed by a line feed
//
// The texts are not compressed, so a search can scan them directly.

const (
	// packTarget is a reserved value of Key.Target. It marks the key of a run's pack, which holds the output of all of
	// the run's machines. No real target has this number.
	packTarget = math.MaxUint32

	// packHeaderLen is the size of a pack's header, in bytes. The next two constants are offsets into that header.
	packHeaderLen      = 9
	packDirLenOffset   = 4
	packSkipFlagOffset = 8

	// LastPart is a reserved sequence number that marks the final part of a run's packed output. The other parts are
	// numbered from 1.
	LastPart = math.MaxUint16
	// PartBytes is the size of each part of a pack. The last part may be smaller.
	PartBytes = 64 << 10

	maxPackSize = 32 << 20
	// maxAlwaysPackedOutputSize is the threshold for small output, in packed bytes per target. Small output is packed
	// even if it has no duplicates, because packing also saves index entries.
	maxAlwaysPackedOutputSize = 4 << 10
	// packEarlyCheckSize lets BuildPack give up early on a large run. Once the pack exceeds this many bytes,
	// BuildPack checks after each target whether packing is still worthwhile.
	packEarlyCheckSize = 2 << 20
)

// PackKey returns the key under which a run's pack is stored. A pack holds the combined output of the run's machines.
func PackKey(run uint64) Key { return Key{Run: run, Target: packTarget} }

// isLastPackPart reports whether k and seq identify the last part of a pack.
func isLastPackPart(k Key, seq uint64) bool { return k.Target == packTarget && seq == LastPart }

// BuildPack merges the outputs of a run's machines into a pack, which stores identical outputs only once. It returns
// nil if the pack would be too large or would save too little space. It does not modify the store, and returns the same
// errors as [Store.Frames].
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
		if w.size() > maxPackSize { // addFrame has stopped Frames early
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

// UnpackedTargets returns the indexes of a run's machines that have unpacked output, in ascending order. Output is
// unpacked until the store merges it with the rest of the run's output. The only possible error is ErrSegmentsMissing.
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

// packWriter builds a pack. For each target, call addFrame for every frame and then finishTargetOutput. Finally, call
// encode.
type packWriter struct {
	texts       []string
	textIDs     map[string]int // position of each text in texts
	textBytes   int            // total size of texts, with a line feed after each
	entries     []byte         // encoded directory entries of the finished targets
	targetCount int
	prevTarget  uint32 // the most recently finished target
	inputBytes  int    // total size of all outputs before deduplication
	skipFlag    byte   // 1 if any frame is a Skip

	// These fields describe the current target.
	text       []byte // its output so far
	frames     []byte // its frames, encoded for the directory
	frameCount uint64
	lastSeq    uint64
}

// size returns the approximate size of the pack so far, including the current target.
func (w *packWriter) size() int { return w.textBytes + len(w.entries) + len(w.text) + len(w.frames) }

func (w *packWriter) isPackingWorthwhile() bool {
	savesHalf := w.size() <= w.inputBytes/2
	isSmallPerTarget := w.size() <= w.targetCount*maxAlwaysPackedOutputSize
	return savesHalf || isSmallPerTarget
}

// addFrame adds a frame to the current target. It returns false if the pack now exceeds maxPackSize.
func (w *packWriter) addFrame(f Frame) (fits bool) {
	seqAndKind := (f.Seq - w.lastSeq) * 2 // the lowest bit marks a Skip frame
	if f.Kind == Skip {
		seqAndKind++
		w.skipFlag = 1
	}
	size := f.Skipped + uint64(len(f.Data)) // a frame has only one of the two
	w.frames = appendUvarints(w.frames, seqAndKind, f.AtMillis, size)
	w.text = append(w.text, f.Data...)
	w.frameCount++
	w.lastSeq = f.Seq
	return w.size() <= maxPackSize
}

// finishTargetOutput completes the output of the current target, and adds an entry for it to the directory.
// Targets with identical output share one copy of the text.
func (w *packWriter) finishTargetOutput(target uint32) {
	textID, known := w.textIDs[string(w.text)]
	if !known {
		text := string(w.text)
		textID = len(w.texts)
		w.texts = append(w.texts, text)
		w.textIDs[text] = textID
		w.textBytes += len(text) + len("\n")
	}

	w.entries = appendUvarints(w.entries, uint64(target-w.prevTarget), uint64(textID), w.frameCount)
	w.entries = append(w.entries, w.frames...)
	w.targetCount++
	w.prevTarget = target
	w.inputBytes += len(w.text)

	// Prepare for the next target.
	w.text = w.text[:0]
	w.frames = w.frames[:0]
	w.frameCount = 0
	w.lastSeq = 0
}

// encode returns the bytes of the finished pack.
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
