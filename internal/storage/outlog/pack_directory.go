package outlog

import (
	"encoding/binary"
	"errors"
	"sort"
)

// A pack holds the merged output of all targets of a run (see pack.go for the layout). It stores each distinct text
// once, where a text is the data of all of one target's frames, joined together. The directory at the start of the pack
// tells which text belongs to each target, and how that text was divided into frames.
//
// A pack consists of a header, the directory and the texts, in that order. All numbers in the directory are varints.

// packDirectory is the parsed table of contents of a pack. A pack holds the combined output of one run. A packDirectory
// is immutable.
type packDirectory struct {
	data        []byte               // the first bytes of the pack, including the whole directory
	textOffsets []uint32             // by text ID: where the text starts in the pack; the last item is the pack's end
	outputs     []packDirectoryEntry // sorted by target
}

// packDirectoryEntry locates one target's text and frames in a pack.
type packDirectoryEntry struct {
	target, textID         uint32
	framesStart, framesEnd uint32 // byte range in packDirectory.data that describes the frames
}

// errIncompletePack means that a run's packed output can't be parsed. That happens if a file with part of the data has
// been lost.
var errIncompletePack = errors.New("pack incomplete")

// parsePackHeader parses the header of a pack, which is the merged output of a run's machines. It returns the offset of
// the output text within the pack, and whether the output has gaps. The prefix argument holds the first bytes of the
// pack, and packSize is the size of the whole pack.
func parsePackHeader(prefix []byte, packSize uint64) (textsStart int, hasSkips bool, err error) {
	// The header starts with the pack's size.
	if len(prefix) < packHeaderLen || uint64(binary.LittleEndian.Uint32(prefix)) != packSize {
		return 0, false, errIncompletePack
	}
	directoryLen := binary.LittleEndian.Uint32(prefix[packDirLenOffset:])
	end := packHeaderLen + uint64(directoryLen)
	if end > packSize {
		return 0, false, errIncompletePack
	}
	return int(end), prefix[packSkipFlagOffset] != 0, nil
}

// parsePackDirectory parses and validates the directory of a pack, which is the merged output of a run's machines. The
// prefix argument holds the first bytes of the pack, and packSize is the size of the whole pack. The returned directory
// keeps a reference to the prefix slice.
func parsePackDirectory(prefix []byte, packSize uint64) (*packDirectory, error) {
	textsStart, _, err := parsePackHeader(prefix, packSize)
	if err != nil || textsStart > len(prefix) {
		return nil, errIncompletePack
	}

	// Each read removes a number from the front of d.buf. A bad number sets d.failed, which stays set.
	d := varintDecoder{buf: prefix[packHeaderLen:textsStart]}
	offsetInPack := func() uint32 { return uint32(textsStart - len(d.buf)) } // of the next number to read
	p := &packDirectory{data: prefix, textOffsets: []uint32{uint32(textsStart)}}

	// The directory starts with the number of texts and the length of each. Turn the lengths into offsets.
	textOffset := uint64(textsStart)
	for textsLeft := d.uvarint(); textsLeft > 0 && !d.failed && textOffset <= packSize; textsLeft-- {
		textOffset += uint64(d.uint32()) + 1 // a line feed follows each text
		p.textOffsets = append(p.textOffsets, uint32(textOffset))
	}
	textCount := len(p.textOffsets) - 1

	// The rest of the directory has one entry for each target.
	var target uint32
	for len(d.buf) > 0 {
		target += d.uint32() // stored as the difference from the previous target
		output := packDirectoryEntry{target: target, textID: d.uint32()}
		frameCount := d.uvarint()
		output.framesStart = offsetInPack()
		dataLen := d.skipPackFrames(frameCount)
		output.framesEnd = offsetInPack()
		if int(output.textID) >= textCount || dataLen != uint64(p.textLen(output)) {
			return nil, errIncompletePack
		}
		p.outputs = append(p.outputs, output)
	}

	if d.failed || textOffset != packSize {
		return nil, errIncompletePack
	}
	return p, nil
}

// skipPackFrames advances the decoder past count frames in a pack's directory. It returns the total length of their
// data.
func (d *varintDecoder) skipPackFrames(count uint64) (dataLen uint64) {
	for ; count > 0 && !d.failed; count-- {
		_, n := d.decodePackFrame(0) // the sequence numbers don't matter here
		dataLen += uint64(n)
	}
	return dataLen
}

// decodePackFrame decodes the next frame's metadata from the directory of a run's packed output. It leaves f.Data
// empty, and returns only the length of the data. prevSeq is the sequence number of the previous frame.
func (d *varintDecoder) decodePackFrame(prevSeq uint64) (f Frame, dataLen int) {
	// The first number is twice the increase in Seq, plus 1 for a Skip frame.
	seqAndKind := d.uvarint()
	isSkip := seqAndKind%2 == 1
	f.Seq = prevSeq + seqAndKind/2
	f.AtMillis = d.uvarint()
	if isSkip {
		f.Kind = Skip
		f.Skipped = d.uvarint()
		return f, 0
	}
	f.Kind = Data
	return f, int(d.uint32())
}

// findTarget returns the entry of the given target, and reports whether there is one. p may be nil.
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

// textLen returns the length of a target's text in bytes, without the line feed that follows it in the pack.
func (p *packDirectory) textLen(output packDirectoryEntry) int {
	return int(p.textOffsets[output.textID+1]-p.textOffsets[output.textID]) - 1
}

// forEachFrame calls yield for each frame of one target's output, until yield returns false. The frames have no Data.
// Instead, textStart and textEnd say where each frame's bytes are in the target's text.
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

// hasOmittedOutput reports whether a target's output has any Skip frames, which stand for omitted bytes.
func (p *packDirectory) hasOmittedOutput(output packDirectoryEntry) (found bool) {
	p.forEachFrame(output, func(f Frame, _, _ int) bool {
		found = f.Kind == Skip
		return !found
	})
	return found
}
