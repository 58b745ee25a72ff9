package outlog

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// newRestoredPair returns a store a with four segments, and a store b on another node that was restored from a's
// manifest. It also returns b's disk and a model of the output.
func newRestoredPair(t *testing.T) (a, b *Store, disk *crashfs.FS, m model) {
	a = mustOpen(t, crashfs.New(1), testDir, testOpts, nil)
	m = appendUntilSegment(t, a, 4, 60, Key{1, 1}, Key{1, 2})
	opts := testOpts
	opts.Origin = "b"
	disk = crashfs.New(2)
	b = mustOpen(t, disk, testDir, opts, nil)
	must(t, b.Restore(roundTripManifest(t, a.Manifest())))
	return a, b, disk, m
}

func mustReadSegment(t *testing.T, s *Store, no uint64) (SegmentInfo, []byte) {
	t.Helper()
	r, err := s.Segment(no)
	must(t, err)
	b, err := io.ReadAll(io.NewSectionReader(r, 0, 1<<40))
	must(t, err)
	must(t, r.Close())
	return r.Info, b
}

func TestSupplyRejectsBadSegments(t *testing.T) {
	a, b, _, _ := newRestoredPair(t)
	info, whole := mustReadSegment(t, a, 2)
	flipped := bytes.Clone(whole)
	flipped[50] ^= 1
	for name, c := range map[string]struct {
		info SegmentInfo
		r    io.Reader
		want error
	}{
		"flipped": {info, bytes.NewReader(flipped), ErrMismatch},
		"short":   {info, bytes.NewReader(whole[:len(whole)-1]), ErrMismatch},
		"another generation": {SegmentInfo{FirstNo: 2, LastNo: 2, Gen: 1, Bytes: info.Bytes, CRC: info.CRC},
			bytes.NewReader(whole), ErrStale},
		"unknown number": {SegmentInfo{FirstNo: 77, LastNo: 77}, strings.NewReader(""), ErrStale},
		"broken stream":  {info, io.MultiReader(bytes.NewReader(whole[:9]), errReader{}), errBroken},
	} {
		if err := b.ImportSegment(c.info, c.r); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
		if n := len(b.Missing()); n != 4 {
			t.Fatalf("%s: %d segments are missing, want 4", name, n)
		}
	}
	must(t, b.ImportSegment(info, bytes.NewReader(whole)))
	assertErrorIs(t, b.ImportSegment(info, bytes.NewReader(whole)), ErrStale)
	must(t, b.Err())
}

var errBroken = errors.New("stream broken")

type errReader struct{}

func (errReader) Read([]byte) (int, error) { return 0, errBroken }

// A node with missing segments cannot serve them to peers, compact or read output.
func TestMissingSegmentsAreNotServed(t *testing.T) {
	_, b, _, _ := newRestoredPair(t)
	_, err := b.Segment(1)
	assertErrorIs(t, err, ErrSegmentsMissing)
	if _, _, ok := b.NextCompaction(); ok {
		t.Error("a compaction was proposed while segments are missing")
	}
	if _, ok := b.Stat(Key{1, 1}); ok {
		t.Error("Stat found a key while segments are missing")
	}
	assertErrorIs(t, b.Frames(Key{1, 1}, 0, nil), ErrSegmentsMissing)
}

// Segments that were missing when this node took its own snapshot are still missing after a restart, which is not an
// error.
func TestMissingSegmentsSurviveCrash(t *testing.T) {
	a, b, disk, m := newRestoredPair(t)
	for _, s := range []*Store{a, b} {
		must(t, s.Compact(1, 2)) // b cannot compute the result
		must(t, s.Append(Key{5, 1}, dataFrame(1, 100)))
	}
	m[Key{5, 1}] = []Frame{dataFrame(1, 100)}
	ownManifest := b.Manifest()
	must(t, b.Sync(ownManifest))
	ownManifest = roundTripManifest(t, ownManifest)
	disk.Crash()
	opts := testOpts
	opts.Origin = "b"
	b = mustOpen(t, disk, testDir, opts, &ownManifest)
	if n := len(b.Missing()); n != 3 {
		t.Fatalf("%d segments are missing, want 3", n)
	}
	for len(b.Missing()) > 0 {
		if b.Complete() {
			t.Fatal("Complete = true while segments are missing")
		}
		must(t, fetchSegment(a, b, b.Missing()[0]))
	}
	if !b.Complete() {
		t.Fatal("Complete = false although no segments are missing")
	}
	m.assertMatches(t, b)
}

// A local segment that turns out to be corrupt while the index is built becomes missing and can be fetched again.
func TestReindexMarksCorruptSegmentMissing(t *testing.T) {
	a, b, disk, m := newRestoredPair(t)
	toFetch := b.Missing()
	for _, info := range toFetch[:len(toFetch)-1] {
		must(t, fetchSegment(a, b, info))
	}
	disk.Corrupt(segmentPath(toFetch[0]), 30, 4)
	assertErrorIs(t, fetchSegment(a, b, toFetch[len(toFetch)-1]), ErrCorrupt)
	if missing := b.Missing(); len(missing) != 1 || missing[0].FirstNo != toFetch[0].FirstNo {
		t.Fatalf("missing = %+v, want only the corrupt segment", missing)
	}
	must(t, fetchSegment(a, b, b.Missing()[0]))
	m.assertMatches(t, b)
}

// failingFS is an FS on which the next read fails after armed is set.
type failingFS struct {
	FS
	armed *atomic.Bool
}

func (f failingFS) Open(name string, create bool) (File, error) {
	file, err := f.FS.Open(name, create)
	return failingFile{file, f.armed}, err
}

type failingFile struct {
	File
	armed *atomic.Bool
}

func (f failingFile) ReadAt(p []byte, off int64) (int, error) {
	if f.armed.CompareAndSwap(true, false) {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(p, off)
}

// If a read error prevents building the index after the last segment arrives, Reindex builds it.
func TestReindexRecoversFromReadError(t *testing.T) {
	a, _, _, m := newRestoredPair(t)
	opts, armed := testOpts, new(atomic.Bool)
	opts.Origin = "b"
	b := mustOpen(t, failingFS{crashfs.New(2), armed}, testDir, opts, nil)
	must(t, b.Restore(roundTripManifest(t, a.Manifest())))
	toFetch := b.Missing()
	for i, info := range toFetch {
		armed.Store(i == len(toFetch)-1)
		if err := fetchSegment(a, b, info); i < len(toFetch)-1 {
			must(t, err)
		} else {
			assertErrorIs(t, err, syscall.EIO)
		}
	}
	if len(b.Missing()) > 0 || b.Complete() {
		t.Fatalf("missing = %+v, complete = %t; want none missing and not complete", b.Missing(), b.Complete())
	}
	must(t, b.Reindex())
	m.assertMatches(t, b)
}

// A segment that is compacted away during a read loses its file, but must not be marked as missing.
func TestMarkMissingIgnoresCompactedSegment(t *testing.T) {
	s := mustOpen(t, crashfs.New(1), testDir, testOpts, nil)
	m := appendUntilSegment(t, s, 3, 60, Key{1, 1})
	old := s.segs.find(1)
	must(t, s.Compact(1, 2))
	assertErrorIs(t, s.markMissingIfDamaged(old, fs.ErrNotExist), ErrStale)
	m.assertMatches(t, s)
}

// A node that has all output keeps it when it is restored from a manifest in which some segments are Unknown.
func TestRestoreKeepsSegmentsUnknownToPeer(t *testing.T) {
	a, b, _, m := newRestoredPair(t)
	for _, s := range []*Store{a, b} {
		must(t, s.Compact(1, 2))
	}
	must(t, a.Sync(a.Manifest()))
	must(t, a.Restore(roundTripManifest(t, b.Manifest())))
	if missing := a.Missing(); len(missing) > 0 {
		t.Fatalf("missing = %+v, want none", missing)
	}
	m.assertMatches(t, a)
}

// With Options.PeersHaveCopies, a node that cannot compact a damaged segment fetches the result instead. Other nodes
// can still be restored from its manifest.
func TestCompactFetchesResultOfDamagedSource(t *testing.T) {
	opts := testOpts
	opts.PeersHaveCopies = true
	disk := crashfs.New(1)
	good, bad := mustOpen(t, crashfs.New(3), testDir, opts, nil), mustOpen(t, disk, testDir, opts, nil)
	m := appendUntilSegment(t, good, 4, 60, Key{1, 1}, Key{1, 2})
	appendUntilSegment(t, bad, 4, 60, Key{1, 1}, Key{1, 2})
	disk.Corrupt(segmentPath(bad.Manifest().Segments[0]), 30, 4)
	for _, s := range []*Store{good, bad} {
		must(t, s.Compact(1, 2))
	}
	opts.Origin = "fed"
	restored := mustOpen(t, crashfs.New(2), testDir, opts, nil)
	must(t, restored.Restore(roundTripManifest(t, bad.Manifest())))
	for _, s := range []*Store{bad, restored} {
		for _, info := range s.Missing() {
			must(t, fetchSegment(good, s, info))
		}
		m.assertMatches(t, s)
	}
}

func TestVerifyMarksDamagedSegmentMissing(t *testing.T) {
	a, b, _, m := newRestoredPair(t)
	must(t, fetchSegment(a, b, b.Missing()[0]))
	damaged := a.Manifest().Segments[0]
	a.fs.(*crashfs.FS).Corrupt(segmentPath(damaged), 30, 4)
	assertErrorIs(t, a.Verify(damaged.FirstNo), ErrCorrupt)
	must(t, a.Verify(damaged.FirstNo+1))
	if missing := a.Missing(); len(missing) != 1 || !missing[0].isSameGeneration(damaged) {
		t.Fatalf("missing = %+v, want only the damaged segment", missing)
	}
	must(t, fetchSegment(b, a, a.Missing()[0]))
	m.assertMatches(t, a)
}

// A node that has only fallen behind fetches just the segments that it does not have.
func TestRestoreKeepsMatchingSegments(t *testing.T) {
	a := mustOpen(t, crashfs.New(1), testDir, testOpts, nil)
	opts := testOpts
	opts.Origin = "b"
	b := mustOpen(t, crashfs.New(2), testDir, opts, nil)
	appendUntilSegment(t, b, 3, 60, Key{1, 1}, Key{1, 2})
	m := appendUntilSegment(t, a, 5, 60, Key{1, 1}, Key{1, 2})
	must(t, b.Restore(roundTripManifest(t, a.Manifest())))
	missing := b.Missing()
	if len(missing) != 3 || missing[0].FirstNo != 3 {
		t.Fatalf("missing = %+v, want 3 segments starting at number 3", missing)
	}
	for _, info := range missing {
		must(t, fetchSegment(a, b, info))
	}
	m.assertMatches(t, b)
	must(t, b.Sync(b.Manifest()))
}

func TestRestoreRejectsInvalidManifest(t *testing.T) {
	s := mustOpen(t, crashfs.New(1), testDir, testOpts, nil)
	must(t, s.Append(Key{1, 1}, dataFrame(1, 1)))
	assertErrorIs(t, s.Restore(Manifest{}), ErrBadManifest)
	must(t, s.Append(Key{1, 1}, dataFrame(2, 1)))
}
