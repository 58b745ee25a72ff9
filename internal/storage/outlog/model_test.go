package outlog

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

const testDir = "out"

// writeOp is one call by the writer. It can be applied to any store and to the model.
type writeOp struct {
	name     string
	key      Key
	frame    Frame
	from, to uint64
}

func (o writeOp) apply(s *Store) error {
	switch o.name {
	case "append":
		return s.Append(o.key, o.frame)
	case "drop":
		return s.Drop(o.key)
	case "dropRun":
		return s.DropRun(o.key.Run)
	case "compact":
		return s.Compact(o.from, o.to)
	}
	return fmt.Errorf("no op %q", o.name)
}

// model is a minimal reference implementation of Store.
type model map[Key][]Frame

func (m model) apply(o writeOp) {
	switch o.name {
	case "append":
		if frames := m[o.key]; len(frames) == 0 || frames[len(frames)-1].Seq < o.frame.Seq {
			m[o.key] = append(frames, o.frame)
		}
	case "drop":
		delete(m, o.key)
	case "dropRun":
		maps.DeleteFunc(m, func(k Key, _ []Frame) bool { return k.Run == o.key.Run })
	}
}

func (m model) nextSeq(k Key) uint64 {
	frames := m[k]
	if len(frames) == 0 {
		return 1
	}
	return frames[len(frames)-1].Seq + 1
}

type fataler interface {
	Helper()
	Fatalf(string, ...any)
}

func must(t fataler, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("unexpected error: %v", err)
	}
}

func assertErrorIs(t fataler, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("error = %v, want %v", err, want)
	}
}

// assertMatches checks that s holds exactly the same output as the model.
func (m model) assertMatches(t fataler, s *Store) {
	t.Helper()
	var liveBytes int64
	for k, want := range m {
		liveBytes += assertKeyOutput(t, s, k, want)
	}
	u := s.Usage()
	if u.Live != liveBytes || u.Keys != len(m) {
		t.Fatalf("usage %+v, want live %d keys %d", u, liveBytes, len(m))
	}
	for run := range uint64(6) {
		for target := range uint32(4) {
			k := Key{run, target}
			if _, ok := m[k]; ok {
				continue
			}
			if _, ok := s.Stat(k); ok {
				t.Fatalf("%v is in the store but not in the model", k)
			}
			_, err := s.ReadAt(k, make([]byte, 1), 0)
			assertErrorIs(t, err, ErrNoOutput)
		}
	}
}

func assertKeyOutput(t fataler, s *Store, k Key, want []Frame) int64 {
	t.Helper()
	var stream []byte
	var skipped uint64
	var size int64
	for _, f := range want {
		stream = append(stream, f.Data...)
		skipped += f.Skipped
		size += int64(len(appendRecord(nil, k, f)))
	}
	st, ok := s.Stat(k)
	wantStat := OutputSize{want[len(want)-1].Seq, uint64(len(stream)), skipped, uint64(len(stream)) + skipped}
	if !ok || st != wantStat {
		t.Fatalf("%v: stat %+v %v, want %+v", k, st, ok, wantStat)
	}
	from := want[len(want)/2].Seq
	i := len(want) / 2
	must(t, s.Frames(k, from, func(f Frame) bool {
		if i == len(want) || !equalFrame(f, want[i]) {
			t.Fatalf("%v: frame %d = %+v, which differs from the model", k, i, f)
		}
		i++
		return true
	}))
	if i != len(want) {
		t.Fatalf("%v: %d frames, want %d", k, i, len(want))
	}
	got, err := io.ReadAll(io.NewSectionReader(keyReader{s, k}, 0, 1<<40))
	must(t, err)
	if !bytes.Equal(got, stream) {
		t.Fatalf("%v: stream %q, want %q", k, got, stream)
	}
	part := make([]byte, 7)
	off := int64(len(stream) / 3)
	n, err := s.ReadAt(k, part, off)
	if err != nil && !errors.Is(err, io.EOF) {
		t.Fatalf("read at %d: %v", off, err)
	}
	if end := min(int(off)+7, len(stream)); !bytes.Equal(part[:n], stream[off:end]) || (n < 7) != (err != nil) {
		t.Fatalf("%v: %q %v at %d, want %q", k, part[:n], err, off, stream[off:end])
	}
	return size
}

func equalFrame(a, b Frame) bool {
	return a.Seq == b.Seq && a.Kind == b.Kind && a.AtMillis == b.AtMillis && a.Skipped == b.Skipped &&
		bytes.Equal(a.Data, b.Data)
}

type keyReader struct {
	s *Store
	k Key
}

func (r keyReader) ReadAt(p []byte, off int64) (int, error) { return r.s.ReadAt(r.k, p, off) }

var keyGen = rapid.Custom(func(t *rapid.T) Key {
	return Key{rapid.Uint64Range(0, 5).Draw(t, "run"), rapid.Uint32Range(0, 3).Draw(t, "target")}
})

func drawOp(t *rapid.T, m model, s *Store, allowDuplicate bool) writeOp {
	o := writeOp{key: keyGen.Draw(t, "key")}
	switch rapid.IntRange(0, 19).Draw(t, "op") {
	default:
		o.name = "append"
		o.frame = drawFrame(t, m.nextSeq(o.key), allowDuplicate)
	case 1:
		o.name = "drop"
	case 2:
		o.name = "dropRun"
	case 3:
		o.name = "compact"
		segs := s.Manifest().Segments
		head := segs[len(segs)-1].FirstNo
		o.from = rapid.Uint64Range(1, head).Draw(t, "from")
		o.to = rapid.Uint64Range(o.from, head+1).Draw(t, "to")
	case 4, 5, 6:
		from, to, ok := s.NextCompaction()
		if !ok {
			return drawOp(t, m, s, allowDuplicate)
		}
		o.name = "compact"
		o.from = from
		o.to = to
	}
	return o
}

func drawFrame(t *rapid.T, next uint64, allowDuplicate bool) Frame {
	f := Frame{Kind: Data, Seq: next, AtMillis: rapid.Uint64Range(0, 1e6).Draw(t, "at")}
	switch rapid.IntRange(0, 9).Draw(t, "kind") {
	case 0:
		f.Kind, f.Skipped = Skip, rapid.Uint64Range(0, 1e9).Draw(t, "skipped")
		f.Seq += rapid.Uint64Range(0, 5).Draw(t, "range")
		return f
	case 1:
		if allowDuplicate {
			f.Seq = max(next, 2) - 1 // a duplicate of the previous frame
		}
	}
	n := rapid.SampledFrom([]int{0, 1, 10, 40, 100, 300}).Draw(t, "size")
	f.Data = bytes.Repeat([]byte{byte(f.Seq), byte(n)}, n/2+1)[:n]
	return f
}

var testOpts = Options{SegmentBytes: 600, Origin: "a", MaxOpenFiles: 2}

// segmentDigests returns the SHA-256 of each segment in the store's manifest, by file name. The head includes its
// unflushed tail.
func segmentDigests(t fataler, s *Store) map[string]string {
	sums := make(map[string]string)
	for _, info := range s.Manifest().Segments {
		r, err := s.Segment(info.FirstNo)
		must(t, err)
		b, err := io.ReadAll(io.NewSectionReader(r, 0, 1<<30))
		must(t, err)
		must(t, r.Close())
		if int64(len(b)) != info.Bytes {
			t.Fatalf("segment %d has %d bytes, want %d", info.FirstNo, len(b), info.Bytes)
		}
		sums[info.fileName()] = fmt.Sprintf("%x", sha256.Sum256(b))
	}
	return sums
}

func roundTripManifest(t fataler, m Manifest) Manifest {
	got, err := decodeManifest(encodeManifest(t, m))
	must(t, err)
	return got
}

// crashHarness puts a store through writes, snapshots, crashes and restarts. A reference store receives only the
// writes.
type crashHarness struct {
	disk        *crashfs.FS
	store       *Store
	reference   *Store
	model       model
	log         []writeOp
	pending     *Manifest // manifest of a snapshot that is not durable yet
	pendingOps  int       // number of operations that pending covers
	durable     *Manifest
	durableOps  int
	crashes     int
	compactions int
}

func (h *crashHarness) applyRandomOps(t *rapid.T) {
	for range rapid.IntRange(1, 15).Draw(t, "n") {
		h.applyRandomOp(t)
	}
}

func (h *crashHarness) applyRandomOp(t *rapid.T) {
	o := drawOp(t, h.model, h.store, true)
	h.log = append(h.log, o)
	h.model.apply(o)
	must(t, o.apply(h.store))
	must(t, o.apply(h.reference))
	if o.name == "compact" {
		h.compactions++
	}
}

func (h *crashHarness) snapshot(*rapid.T) {
	m := h.store.Manifest()
	h.pending, h.pendingOps = &m, len(h.log)
}

func (h *crashHarness) sync(t *rapid.T) {
	if h.pending == nil {
		return
	}
	must(t, h.store.Sync(*h.pending))
	m := roundTripManifest(t, *h.pending)
	h.durable = &m
	h.durableOps = h.pendingOps
	h.pending = nil
}

func (h *crashHarness) release(t *rapid.T) {
	if h.durable != nil {
		must(t, h.store.DeleteObsoleteSegments(*h.durable))
	}
}

func (h *crashHarness) crash(t *rapid.T) {
	h.disk.Crash()
	s, err := Open(h.disk, testDir, testOpts, h.durable)
	must(t, err)
	h.store, h.pending = s, nil
	h.crashes++
	for _, o := range h.log[h.durableOps:] {
		must(t, o.apply(s))
	}
}

func (h *crashHarness) restart(t *rapid.T) {
	must(t, h.store.Close())
	s, err := Open(h.disk, testDir, testOpts, h.durable)
	must(t, err)
	h.store, h.pending = s, nil
	for _, o := range h.log[h.durableOps:] {
		must(t, o.apply(s))
	}
}

func TestStoreMatchesModelAcrossCrashes(t *testing.T) {
	crashes, compactions := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		h := &crashHarness{disk: crashfs.New(rapid.Uint64().Draw(t, "seed")), model: model{}}
		var err error
		h.store, err = Open(h.disk, testDir, testOpts, nil)
		must(t, err)
		h.reference, err = Open(crashfs.New(0), testDir, testOpts, nil)
		must(t, err)
		t.Repeat(map[string]func(*rapid.T){
			"do":       h.applyRandomOps,
			"do more":  h.applyRandomOps,
			"snapshot": h.snapshot,
			"sync":     h.sync,
			"release":  h.release,
			"crash":    h.crash,
			"stop":     h.restart,
		})
		h.model.assertMatches(t, h.store)
		if a, b := segmentDigests(t, h.store), segmentDigests(t, h.reference); !maps.Equal(a, b) {
			t.Fatalf("files differ: %v, %v", a, b)
		}
		if a, b := h.store.Manifest(), h.reference.Manifest(); !slices.Equal(a.Segments, b.Segments) {
			t.Fatalf("manifests differ: %+v, %+v", a, b)
		}
		crashes, compactions = crashes+h.crashes, compactions+h.compactions
	})
	if crashes == 0 || compactions == 0 {
		t.Errorf("%d crashes, %d compactions; want at least one of each", crashes, compactions)
	}
}

// TestStoreRestoredFromSnapshotCatchesUp restores a node from another node's manifest, so that some or all segments are
// missing. The node must end up with the same files and output, whichever operations are applied while it fetches them.
func TestStoreRestoredFromSnapshotCatchesUp(t *testing.T) {
	supplied, unknown := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		m := model{}
		a, err := Open(crashfs.New(0), testDir, testOpts, nil)
		must(t, err)
		opts := testOpts
		opts.Origin = "b"
		disk := crashfs.New(1)
		b, err := Open(disk, testDir, opts, nil)
		must(t, err)
		applyOps := func(n int, stores ...*Store) []writeOp {
			var ops []writeOp
			for range n {
				o := drawOp(t, m, a, false)
				m.apply(o)
				ops = append(ops, o)
				for _, s := range stores {
					must(t, o.apply(s))
				}
			}
			return ops
		}
		applyOps(rapid.IntRange(0, 40).Draw(t, "both"), a, b)
		applyOps(rapid.IntRange(0, 60).Draw(t, "alone"), a)
		snap := roundTripManifest(t, a.Manifest())
		must(t, b.Restore(snap))
		after := applyOps(rapid.IntRange(0, 40).Draw(t, "after"), a, b)
		if rapid.Bool().Draw(t, "crash") {
			disk.Crash()
			b, err = Open(disk, testDir, opts, &snap)
			must(t, err)
			for _, o := range after {
				must(t, o.apply(b))
			}
		}
		for len(b.Missing()) > 0 {
			want := b.Missing()[0]
			_, err := b.ReadAt(Key{}, nil, 0)
			assertErrorIs(t, err, ErrSegmentsMissing)
			if want.ContentUnknown {
				unknown++
			}
			must(t, fetchSegment(a, b, want))
			supplied++
			applyOps(rapid.IntRange(0, 5).Draw(t, "meanwhile"), a, b)
			if rapid.IntRange(0, 4).Draw(t, "restart") == 0 {
				ownManifest := b.Manifest()
				must(t, b.Sync(ownManifest))
				ownManifest = roundTripManifest(t, ownManifest)
				disk.Crash()
				b, err = Open(disk, testDir, opts, &ownManifest)
				must(t, err)
			}
		}
		m.assertMatches(t, a)
		m.assertMatches(t, b)
		if x, y := segmentDigests(t, a), segmentDigests(t, b); !maps.Equal(x, y) {
			t.Fatalf("files differ: %v, %v", x, y)
		}
		applyOps(20, a, b)
		m.assertMatches(t, a)
		m.assertMatches(t, b)
		if x, y := a.Manifest(), b.Manifest(); !slices.Equal(x.Segments, y.Segments) {
			t.Fatalf("manifests differ: %+v, %+v", x, y)
		}
	})
	if supplied == 0 || unknown == 0 {
		t.Errorf("%d segments supplied, %d of them unknown; want at least one of each", supplied, unknown)
	}
}

// fetchSegment copies a missing segment from one store to another.
func fetchSegment(from, to *Store, want SegmentInfo) error {
	r, err := from.Segment(want.FirstNo)
	if err != nil {
		return err
	}
	defer r.Close()
	return to.ImportSegment(r.Info, io.NewSectionReader(r, 0, 1<<40))
}

func segmentPath(info SegmentInfo) string { return filepath.Join(testDir, info.fileName()) }
