package outlog

import (
	"errors"
	"slices"
)

// bufferPackAndSearchIfComplete buffers one frame of a pack (a run's merged outputs). After the last frame, it searches
// the whole pack.
func (sr *searcher) bufferPackAndSearchIfComplete(r *record, off int64) error {
	if r.Seq == 1 || r.key != sr.packKey {
		sr.packKey = r.key
		sr.packBuf = sr.packBuf[:0]
	}
	if r.Seq != LastPart {
		sr.packBuf = append(sr.packBuf, r.Data...)
		return nil
	}
	size := sr.packSize(r.key, off)
	b := r.Data
	if len(b) < size {
		sr.packBuf = append(sr.packBuf, b...)
		b = sr.packBuf
	}
	sr.packBuf = sr.packBuf[:0]
	if size == 0 {
		return nil
	}
	// The pack starts in an earlier segment.
	if len(b) != size {
		sr.packBuf = slices.Grow(sr.packBuf, size)
		b = sr.packBuf[:size]
		if err := sr.store.readPackBytes(r.key.Run, nil, b, 0); err != nil {
			return ignoreErr(errPackChanged, err)
		}
	}
	return ignoreErr(errIncompletePack, sr.searchPack(r.key.Run, b, off))
}

// packSize returns the size of a pack (a run's merged outputs), or 0 if it was deleted. off is the offset of the pack's
// last frame in the current segment.
func (sr *searcher) packSize(k Key, off int64) int {
	if !sr.isFrameLive(k, sr.seg, off) {
		return 0
	}
	sr.store.mu.RLock()
	defer sr.store.mu.RUnlock()
	e, _ := sr.store.lookupIndexEntry(k, expectPacked)
	return int(e.storedBytes)
}

// searchPack searches b, the complete pack (merged outputs) of a run. Targets with identical output share one text in
// the pack, so one quick check of that text can rule them all out.
func (sr *searcher) searchPack(run uint64, b []byte, off int64) error {
	textsStart, hasSkips, err := parsePackHeader(b, uint64(len(b)))
	unpacked, targetsErr := sr.store.UnpackedTargets(run)
	if err := errors.Join(err, targetsErr); err != nil {
		return err
	}

	// Normally the texts contain every line of the run's output. One quick check can then rule out the whole pack.
	textsHaveAllLines := !hasSkips && len(unpacked) == 0
	if textsHaveAllLines && !sr.query.Lines.May(b[textsStart:]) {
		return nil
	}
	p, err := parsePackDirectory(b, uint64(len(b)))
	if err != nil {
		return err
	}
	mayMatch := make([]bool, len(p.textOffsets)-1)
	for i := range mayMatch {
		mayMatch[i] = sr.query.Lines.May(b[p.textOffsets[i]:p.textOffsets[i+1]])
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

// searchPackedOutput searches one target's output in a pack (a run's merged outputs). p.data must hold the whole pack.
func (sr *searcher) searchPackedOutput(
	k Key, p *packDirectory, output packDirectoryEntry, off int64, hasUnpacked bool,
) {
	// Discard a partial line left over from the key's dead frames.
	if i, known := sr.lineByKey[k]; known {
		sr.lastLines[i].Text = nil
	}
	line := sr.addPartialLine(k)
	text := p.data[p.textOffsets[output.textID]:]
	p.forEachFrame(output, func(frame Frame, from, to int) bool {
		frame.Data = text[from:to]
		sr.searchFrame(&record{Frame: frame, key: k}, off+int64(from))
		return true
	})
	if hasUnpacked {
		return
	}
	if len(line.Text) > 0 {
		sr.finishLine(line)
	}
	delete(sr.lineByKey, k)
	sr.lastLines = sr.lastLines[:len(sr.lastLines)-1]
}

// saveFirstFramePositions remembers where each target's output starts, just before a run's outputs are merged
// into a pack. The merge removes the original frames from the index. Without the saved positions, a running search
// would mistake those frames for deleted output. The caller must hold Store.mu.
func (sr *searcher) saveFirstFramePositions(run uint64) {
	idx := sr.store.index
	for _, target := range idx.unpackedTargets(run) {
		e, _ := idx.find(Key{run, target})
		sr.packedSince[e.key()] = idx.firstExtent(&e)
	}
}
