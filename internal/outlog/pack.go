package outlog

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sort"
)

// A pack holds the outputs of all targets of a run under one key, equal texts once. It is appended in parts, as frames of PackKey.
// The last part ends the frames that the run's other keys have so far, and reads of those keys find them in the pack from then on.
//
// Its bytes: a head (length of the pack and of the directory, 4 bytes each, little endian, then 1 if a frame is a Skip, else 0), the
// directory, and the texts, each followed by a line feed. The directory has uvarints: the number of texts and their lengths, then for
// each target its distance from the one before, its text and its number of frames, and for each frame the distance of its number
// from the one before (doubled, plus 1 for a Skip), its time and its size. Texts are not compressed, so a search reads them as they are.
const (
	packTarget = math.MaxUint32
	packHead   = 9

	// LastPart is the number of the frame that completes a pack. The parts before it count from 1.
	LastPart = math.MaxUint16
	// PartBytes is the size of each part but the last.
	PartBytes = 64 << 10

	maxPack = 32 << 20
	// Outputs that differ are packed up to smallOutput bytes each. Beside larger ones, their entries in the index don't matter.
	smallOutput = 4 << 10
	// trialBytes is how large a pack may grow before it has to show a gain.
	trialBytes = 2 << 20
)

// PackKey names the pack of a run.
func PackKey(run uint64) Key { return Key{Run: run, Target: packTarget} }

// completesPack reports whether a frame is the last part of a pack.
func completesPack(k Key, seq uint64) bool { return k.Target == packTarget && seq == LastPart }

// Pack gives the outputs of a run as a pack, or nil if that gains too little. It changes nothing. Errors are those of Frames.
func (s *Store) Pack(run uint64) ([]byte, error) {
	targets, err := s.LooseTargets(run)
	if err != nil || len(targets) < 2 {
		return nil, err
	}
	w := packWriter{numbers: make(map[string]int)}
	for _, target := range targets {
		if err := s.Frames(Key{run, target}, 0, w.frame); err != nil {
			return nil, err
		}
		if w.size() > maxPack {
			return nil, nil
		}
		if w.endTarget(target); w.size() > trialBytes && !w.gains() {
			return nil, nil
		}
	}
	if !w.gains() {
		return nil, nil
	}
	return w.bytes(), nil
}

// packWriter gathers a pack.
type packWriter struct {
	texts     []string
	numbers   map[string]int // of texts
	textBytes int
	entries   []byte
	targets   int
	target    uint32 // the last one
	read      int    // bytes of all outputs
	skips     byte

	// Of the present target.
	text, frames []byte
	count, seq   uint64
}

func (w *packWriter) size() int { return w.textBytes + len(w.entries) + len(w.text) + len(w.frames) }

func (w *packWriter) gains() bool { return w.size() <= max(w.read/2, w.targets*smallOutput) }

func (w *packWriter) frame(f Frame) bool {
	step := (f.Seq - w.seq) * 2
	if f.Kind == Skip {
		step, w.skips = step+1, 1
	}
	w.frames = appendUvarints(w.frames, step, f.AtMillis, f.Skipped+uint64(len(f.Data)))
	w.text, w.count, w.seq = append(w.text, f.Data...), w.count+1, f.Seq
	return w.size() <= maxPack
}

func (w *packWriter) endTarget(target uint32) {
	n, known := w.numbers[string(w.text)]
	if !known {
		text := string(w.text)
		n = len(w.texts)
		w.texts, w.numbers[text], w.textBytes = append(w.texts, text), n, w.textBytes+len(text)+1
	}
	w.entries = append(appendUvarints(w.entries, uint64(target-w.target), uint64(n), w.count), w.frames...)
	w.targets, w.target, w.read = w.targets+1, target, w.read+len(w.text)
	w.text, w.frames, w.count, w.seq = w.text[:0], w.frames[:0], 0, 0
}

func (w *packWriter) bytes() []byte {
	b := appendUvarints(make([]byte, packHead, packHead+w.size()+4*len(w.texts)+4), uint64(len(w.texts)))
	for _, text := range w.texts {
		b = appendUvarints(b, uint64(len(text)))
	}
	b = append(b, w.entries...)
	binary.LittleEndian.PutUint32(b[4:], uint32(len(b)-packHead))
	for _, text := range w.texts {
		b = append(append(b, text...), '\n')
	}
	binary.LittleEndian.PutUint32(b, uint32(len(b)))
	b[8] = w.skips
	return b
}

func appendUvarints(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// errNoPack says that bytes are not a whole pack: some of its parts were in segments that are lost.
var errNoPack = errors.New("pack incomplete")

// packTexts gives where the texts begin in a pack of a size, by its first bytes, and whether it has Skip frames.
func packTexts(b []byte, size uint64) (at int, skips bool, err error) {
	if len(b) < packHead || uint64(binary.LittleEndian.Uint32(b)) != size {
		return 0, false, errNoPack
	}
	end := packHead + uint64(binary.LittleEndian.Uint32(b[4:]))
	if end > size {
		return 0, false, errNoPack
	}
	return int(end), b[8] != 0, nil
}

// pack is the directory of a pack. It is immutable.
type pack struct {
	data    []byte   // its first bytes: the directory at least
	texts   []uint32 // where each begins, and where the last ends
	outputs []packed // by target
}

// packed is the output of a target in a pack.
type packed struct {
	target, text uint32
	from, to     uint32 // its frames in the directory
}

// parsePack reads and checks the directory of a pack of a size. It keeps b.
func parsePack(b []byte, size uint64) (*pack, error) {
	end, _, err := packTexts(b, size)
	if err != nil || end > len(b) {
		return nil, errNoPack
	}
	d := decoder{b: b[packHead:end]}
	p := &pack{data: b, texts: []uint32{uint32(end)}}
	at := uint64(end)
	for n := d.uvarint(); n > 0 && !d.bad && at <= size; n-- {
		at += uint64(d.uint32()) + 1
		p.texts = append(p.texts, uint32(at))
	}
	for target := uint32(0); len(d.b) > 0; {
		target += d.uint32()
		o := packed{target: target, text: d.uint32()}
		count, stored := d.uvarint(), uint64(0)
		o.from = uint32(end - len(d.b))
		for ; count > 0 && !d.bad; count-- {
			_, n := d.frame(0)
			stored += uint64(n)
		}
		if int(o.text) >= len(p.texts)-1 || stored != uint64(p.size(o)) {
			return nil, errNoPack
		}
		o.to = uint32(end - len(d.b))
		p.outputs = append(p.outputs, o)
	}
	if d.bad || at != size {
		return nil, errNoPack
	}
	return p, nil
}

// frame reads the frame of a directory that follows number seq, without its data, and gives the size of that.
func (d *decoder) frame(seq uint64) (Frame, int) {
	step := d.uvarint()
	f := Frame{Seq: seq + step/2, Kind: Data, AtMillis: d.uvarint()}
	if step%2 == 0 {
		return f, int(d.uint32())
	}
	f.Kind, f.Skipped = Skip, d.uvarint()
	return f, 0
}

// find gives a target's output. A nil pack has none.
func (p *pack) find(target uint32) (packed, bool) {
	if p == nil {
		return packed{}, false
	}
	i := sort.Search(len(p.outputs), func(i int) bool { return p.outputs[i].target >= target })
	if i == len(p.outputs) || p.outputs[i].target != target {
		return packed{}, false
	}
	return p.outputs[i], true
}

// size gives the bytes of an output's text.
func (p *pack) size(o packed) int { return int(p.texts[o.text+1]-p.texts[o.text]) - 1 }

// frames gives an output's frames without their data, each with the place of that in the output's text.
func (p *pack) frames(o packed, yield func(f Frame, from, to int) bool) {
	var f Frame
	var n int
	for d, at := (decoder{b: p.data[o.from:o.to]}), 0; len(d.b) > 0; at += n {
		if f, n = d.frame(f.Seq); !yield(f, at, at+n) {
			return
		}
	}
}

// LooseTargets gives, in order, the targets of a run that have frames outside of a pack. The error is ErrNotHere.
func (s *Store) LooseTargets(run uint64) ([]uint32, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete {
		return nil, ErrNotHere
	}
	targets := s.index.looseTargets(run)
	slices.Sort(targets)
	return targets, nil
}
