package outlog

import (
	"errors"
	"slices"
)

// A pack holds the merged output of all targets (machines) of a run (see pack.go). It consists of a header, a directory
// and the distinct texts. For each target, the directory names a text and lists the frames that it originally came in.
// A target can also have unpacked output, which arrived after the pack was written and continues the target's text.
//
// On disk, a pack is split into parts. Their sequence numbers count from 1, except that the last one is LastPart. In
// this file, off is the offset of that last part in the current segment.

// bufferPackAndSearchIfComplete searches a pack once all of its parts have been read. A pack holds the combined output
// of one run, and r is one part of it. Earlier parts are collected in sr.packBuf.
func (sr *searcher) bufferPackAndSearchIfComplete(r *record, off int64) error {
	isNewPack := r.Seq == 1 || r.key != sr.packKey
	if isNewPack {
		sr.packKey = r.key
		sr.packBuf = sr.packBuf[:0]
	}
	if r.Seq != LastPart {
		sr.packBuf = append(sr.packBuf, r.Data...)
		return nil
	}

	// This is the last part. A small pack has no others, and is searched without copying it.
	size := sr.packSize(r.key, off)
	pack := r.Data
	if len(pack) < size {
		sr.packBuf = append(sr.packBuf, pack...)
		pack = sr.packBuf
	}
	sr.packBuf = sr.packBuf[:0] // ready for the next pack; the bytes stay valid until then
	if size == 0 {
		return nil // the pack was deleted
	}

	// If some parts are in an older segment, read the whole pack from the store, starting at its first byte.
	if len(pack) != size {
		sr.packBuf = slices.Grow(sr.packBuf, size)
		pack = sr.packBuf[:size]
		if err := sr.store.readPackBytes(r.key.Run, nil, pack, 0); err != nil {
			return ignoreErr(errPackChanged, err) // skip a pack that was deleted in the meantime
		}
	}

	// Skip a pack that is incomplete because a segment was lost.
	return ignoreErr(errIncompletePack, sr.searchPack(r.key.Run, pack, off))
}

// packSize returns the size in bytes of the pack with key k, or 0 if the pack was deleted.
func (sr *searcher) packSize(k Key, off int64) int {
	if !sr.isFrameLive(k, sr.seg, off) {
		return 0
	}
	sr.store.mu.RLock()
	defer sr.store.mu.RUnlock()
	e, _ := sr.store.lookupIndexEntry(k, expectPacked) // on an error, e is empty and the size is 0
	return int(e.storedBytes)
}

// searchPack searches a run's packed output. The pack argument must hold all of the packed data.
func (sr *searcher) searchPack(run uint64, pack []byte, off int64) error {
	textsStart, anyOutputOmitted, err := parsePackHeader(pack, uint64(len(pack)))
	unpackedTargets, targetsErr := sr.store.UnpackedTargets(run) // sorted
	if err := errors.Join(err, targetsErr); err != nil {
		return err
	}

	// Normally the texts contain every line of the run's output. One quick check (May) can then rule out the pack.
	textsHaveAllLines := !anyOutputOmitted && len(unpackedTargets) == 0
	if textsHaveAllLines && !sr.query.Lines.MayMatch(pack[textsStart:]) {
		return nil
	}

	// Check each distinct text once, for all targets that share it.
	dir, err := parsePackDirectory(pack, uint64(len(pack)))
	if err != nil {
		return err
	}
	textCount := len(dir.textOffsets) - 1 // the last offset is the end of the last text
	mayMatch := make([]bool, textCount)
	for i := range mayMatch {
		mayMatch[i] = sr.query.Lines.MayMatch(pack[dir.textOffsets[i]:dir.textOffsets[i+1]])
	}

	sr.inPack = true // makes isFrameLive accept the frames from the pack
	defer func() { sr.inPack = false }()
	for _, output := range dir.outputs {
		_, hasUnpacked := slices.BinarySearch(unpackedTargets, output.target)
		// The quick check of the text is not enough if the target has frames outside the pack, or omitted output. Both
		// change where its lines start and end.
		if mayMatch[output.textID] || hasUnpacked || (anyOutputOmitted && dir.hasOmittedOutput(output)) {
			sr.searchPackedOutput(Key{run, output.target}, dir, output, off, hasUnpacked)
		}
	}
	return nil
}

// searchPackedOutput searches one target's output in a pack. A pack stores the output of all of a run's machines
// together. dir.data must hold the whole pack. hasUnpacked is true if the target has more output outside the pack.
func (sr *searcher) searchPackedOutput(
	k Key, dir *packDirectory, output packDirectoryEntry, off int64, hasUnpacked bool,
) {
	// Discard a partial line left over from the key's original frames, which the pack has replaced.
	if i, known := sr.lineByKey[k]; known {
		sr.lastLines[i].Text = nil
	}

	line := sr.addPartialLine(k) // searchFrame keeps the text after the last newline here
	text := dir.data[dir.textOffsets[output.textID]:]
	dir.forEachFrame(output, func(frame Frame, textStart, textEnd int) bool {
		frame.Data = text[textStart:textEnd]
		sr.searchFrame(&record{Frame: frame, key: k}, off+int64(textStart))
		return true
	})

	// If more output follows the pack, it may continue the last line. Otherwise that line is complete, and the element
	// that addPartialLine added can be removed.
	if hasUnpacked {
		return
	}
	if len(line.Text) > 0 {
		sr.searchCompletedLine(line)
	}
	delete(sr.lineByKey, k)
	sr.lastLines = sr.lastLines[:len(sr.lastLines)-1]
}

// saveFirstFramePositions saves the position at which each target's output begins, for the given run. The caller must
// hold Store.mu.
//
// The store calls this method just before it packs the run's outputs. Packing removes their index entries, so an
// ongoing search would otherwise think that the outputs were deleted.
func (sr *searcher) saveFirstFramePositions(run uint64) {
	idx := sr.store.index
	for _, target := range idx.unpackedTargets(run) {
		e, _ := idx.find(Key{run, target})
		sr.packedSince[e.key()] = idx.firstExtent(&e)
	}
}
