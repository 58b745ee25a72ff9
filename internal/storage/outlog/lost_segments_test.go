package outlog

import (
	"errors"
	"fmt"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// mustReadStream returns the output of k, or "" if k has none.
func mustReadStream(t *testing.T, s *Store, k Key) string {
	t.Helper()
	var out []byte
	err := s.Frames(k, 0, func(f Frame) bool { out = append(out, f.Data...); return true })
	if err != nil && !errors.Is(err, ErrNoOutput) {
		t.Fatal(err)
	}
	return string(out)
}

// After DiscardLostSegments, both existing and newly appended output can be read. A node that had the segments ends up
// with the same segment list, and a restart changes nothing.
func TestDiscardLostSegmentsEmptiesThem(t *testing.T) {
	a, b, disk, _ := newRestoredPair(t)
	lost := b.Missing()
	if len(lost) != 4 {
		t.Fatalf("%d segments are missing, want 4", len(lost))
	}
	k := Key{9, 9}
	for _, s := range []*Store{a, b} {
		must(t, s.Append(k, Frame{Seq: 1, Kind: Data, Data: []byte("before ")})) // on b, the head has a hole
		must(t, s.DiscardLostSegments(lost))
		must(t, s.DiscardLostSegments(lost))
		must(t, s.Append(k, Frame{Seq: 2, Kind: Data, Data: []byte("after")}))
		if !s.Complete() || len(s.Missing()) > 0 {
			t.Fatal("the store is still incomplete after discarding the lost segments")
		}
		if got := mustReadStream(t, s, Key{1, 1}); got != "" {
			t.Errorf("read %d bytes of lost output, want 0", len(got))
		}
		if got := mustReadStream(t, s, k); got != "after" {
			t.Errorf("output = %q, want \"after\"", got)
		}
	}
	if x, y := fmt.Sprint(a.Manifest().Segments), fmt.Sprint(b.Manifest().Segments); x != y {
		t.Errorf("segment lists differ:\n%s\n%s", x, y)
	}
	m := b.Manifest()
	must(t, b.Sync(m))
	must(t, b.DeleteObsoleteSegments(m))
	must(t, b.Close())
	disk.Crash()
	opts := testOpts
	opts.Origin = "b"
	reopened := mustOpen(t, disk, testDir, opts, &m)
	if got := mustReadStream(t, reopened, k); got != "after" || !reopened.Complete() {
		t.Errorf("output after reopening = %q, want \"after\" and a complete store", got)
	}
}

func TestDiscardLostSegmentsKeepsOthers(t *testing.T) {
	a, b, _, _ := newRestoredPair(t)
	for _, no := range []uint64{1, 3, 4} {
		r, err := a.Segment(no)
		must(t, err)
		must(t, b.ImportSegment(r.Info, &sequentialReader{r: r}))
		must(t, r.Close())
	}
	lost := b.Missing()
	if len(lost) != 1 || lost[0].FirstNo != 2 {
		t.Fatalf("lost segments = %+v, want only segment 2", lost)
	}
	for _, s := range []*Store{a, b} {
		must(t, s.DiscardLostSegments([]SegmentInfo{{FirstNo: 77, LastNo: 77}, {FirstNo: 3, LastNo: 3, Gen: 9}}))
		must(t, s.DiscardLostSegments(lost))
	}
	for _, k := range []Key{{1, 1}, {1, 2}} {
		x, y := mustReadStream(t, a, k), mustReadStream(t, b, k)
		if x == "" || x != y {
			t.Errorf("%v: the stores have %d and %d bytes, want the same nonempty output", k, len(x), len(y))
		}
	}
}

// sequentialReader reads a segment from the beginning.
type sequentialReader struct {
	r   *SegmentReader
	off int64
}

func (s *sequentialReader) Read(p []byte) (int, error) {
	n, err := s.r.ReadAt(p, s.off)
	s.off += int64(n)
	if n > 0 {
		err = nil
	}
	return n, err
}

func TestFeedContinuesAfterLostSegments(t *testing.T) {
	opts := testOpts
	a := mustOpenFeed(t, crashfs.New(1), opts, nil)
	rec := make([]byte, 100)
	for seq := uint64(1); seq <= 30; seq++ {
		must(t, a.Append(seq, rec, 1<<20))
	}
	opts.Origin = "b"
	b := mustOpenFeed(t, crashfs.New(2), opts, nil)
	must(t, b.Restore(a.Manifest()))
	lost := b.Missing()
	if len(lost) < 3 {
		t.Fatalf("%d segments are missing, want at least 3", len(lost))
	}
	for _, f := range []*Feed{a, b} {
		must(t, f.DiscardLostSegments(lost))
		must(t, f.Append(31, rec, 1<<20))
		must(t, f.DiscardLostSegments(lost))
		if got := f.Bounds(); got != (FeedBounds{First: 31, Next: 32, Dropped: 30}) {
			t.Errorf("bounds = %+v, want First 31, Next 32, Dropped 30", got)
		}
		var seqs []uint64
		must(t, f.Read(1, func(seq uint64, _ []byte) bool { seqs = append(seqs, seq); return true }))
		if fmt.Sprint(seqs) != "[31]" {
			t.Errorf("sequence numbers = %v, want [31]", seqs)
		}
	}
	if x, y := fmt.Sprint(a.Manifest().Segments), fmt.Sprint(b.Manifest().Segments); x != y {
		t.Errorf("segment lists differ:\n%s\n%s", x, y)
	}
}
