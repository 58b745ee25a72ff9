package outlog

import (
	"errors"
	"slices"
)

// A pack holds the merged output of all targets of a run, and stores identical texts only once (see pack.go). It is
// written as a series of frames, which a search collects and then searches together. A target can also have unpacked
// output, which arrived after the pack was written and continues the target's text.

// bufferPackAndSearchIfComplete buffers one piece of a pack, and searches the whole pack once it has the last piece. A
// pack is the merged output of all machines in a run.
func (sr *searcher) bufferPackAndSearchIfComplete(r *record, off int64) error {
	if r.Seq == 1 || r.key != sr.packKey {
		sr.packKey = r.key
		sr.packBuf = sr.packBuf[:0]
	}
	if r.Seq != LastPart {
		sr.packBuf = append(sr.packBuf, r.Data...)
		return nil
	}

	// This is the last frame. A small pack has no others, and is searched without copying it.
	size := sr.packSize(r.key, off)
	pack := r.Data
	if len(pack) < size {
		sr.packBuf = append(sr.packBuf, pack...)
		pack = sr.packBuf
	}
	sr.packBuf = sr.packBuf[:0]
	if size == 0 {
		return nil // the pack was deleted
	}

	// If some frames are in an older segment, read the whole pack from the store.
	if len(pack) != size {
		sr.packBuf = slices.Grow(sr.packBuf, size)
		pack = sr.packBuf[:size]
		if err := sr.store.readPackBytes(r.key.Run, nil, pack, 0); err != nil {
			return ignoreErr(errPackChanged, err)
		}
	}
	return ignoreErr(errIncompletePack, sr.searchPack(r.key.Run, pack, off))
}

// packSize returns the size in bytes of a run's merged output, or 0 if that output was deleted. The off argument says
// where the last chunk of that output is in the current segment file.
func (sr *searcher) packSize(k Key, off int64) int {
	if !sr.isFrameLive(k, sr.seg, off) {
		return 0
	}
	sr.store.mu.RLock()
	defer sr.store.mu.RUnlock()
	e, _ := sr.store.lookupIndexEntry(k, expectPacked)
	return int(e.storedBytes)
}

// searchPack searches a pack, which is the merged output of a run's machines. The pack argument holds the complete
// data. On disk, that data is split into chunks. off is the last chunk's offset within the segment that is being
// searched.
func (sr *searcher) searchPack(run uint64, pack []byte, off int64) error {
	textsStart, hasSkips, err := parsePackHeader(pack, uint64(len(pack)))
	unpacked, targetsErr := sr.store.UnpackedTargets(run)
	if err := errors.Join(err, targetsErr); err != nil {
		return err
	}

	// Normally the texts contain every line of the run's output. One quick check can then rule out the whole pack.
	textsHaveAllLines := !hasSkips && len(unpacked) == 0
	if textsHaveAllLines && !sr.query.Lines.May(pack[textsStart:]) {
		return nil
	}

	// Check each distinct text once, for all targets that share it.
	p, err := parsePackDirectory(pack, uint64(len(pack)))
	if err != nil {
		return err
	}
	mayMatch := make([]bool, len(p.textOffsets)-1)
	for i := range mayMatch {
		mayMatch[i] = sr.query.Lines.May(pack[p.textOffsets[i]:p.textOffsets[i+1]])
	}

	sr.inPack = true
	defer func() { sr.inPack = false }()
	for _, output := range p.outputs {
		_, hasUnpacked := slices.BinarySearch(unpacked, output.target)
		// The quick check of the text is not enough if the target has frames outside the pack, or omitted output. Both
		// change where its lines start and end.
		if mayMatch[output.textID] || hasUnpacked || (hasSkips && p.hasOmittedOutput(output)) {
			sr.searchPackedOutput(Key{run, output.target}, p, output, off, hasUnpacked)
		}
	}
	return nil
}

// searchPackedOutput searches one machine's part of a pack. A pack is the merged output of all machines in a run. The
// whole pack must already be loaded in p.data.
//
// hasUnpacked is true if the machine has more output outside the pack.
func (sr *searcher) searchPackedOutput(
	k Key, p *packDirectory, output packDirectoryEntry, off int64, hasUnpacked bool,
) {
	// Discard a partial line left over from the key's original frames, which the pack has replaced.
	if i, known := sr.lineByKey[k]; known {
		sr.lastLines[i].Text = nil
	}

	line := sr.addPartialLine(k)
	text := p.data[p.textOffsets[output.textID]:]
	p.forEachFrame(output, func(frame Frame, textStart, textEnd int) bool {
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

// saveFirstFramePositions saves the position at which each machine's output begins, for the given run. The caller must
// hold Store.mu.
//
// The store calls this method just before it merges the run's outputs. Merging removes their index entries, so an
// ongoing search would otherwise think that the outputs were deleted.
func (sr *searcher) saveFirstFramePositions(run uint64) {
	idx := sr.store.index
	for _, target := range idx.unpackedTargets(run) {
		e, _ := idx.find(Key{run, target})
		sr.packedSince[e.key()] = idx.firstExtent(&e)
	}
}
