package outlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

func dataFrame(seq uint64, n int) Frame {
	return Frame{Seq: seq, Kind: Data, AtMillis: seq * 10, Data: bytes.Repeat([]byte{byte(seq)}, n)}
}

// appendUntilSegment appends frames of n bytes to the keys in turn, until segment number no has been started.
func appendUntilSegment(t testing.TB, s *Store, no uint64, n int, keys ...Key) model {
	t.Helper()
	m := model{}
	for i := 0; s.Manifest().Segments[len(s.Manifest().Segments)-1].FirstNo < no; i++ {
		k := keys[i%len(keys)]
		o := writeOp{name: "append", key: k, frame: dataFrame(m.nextSeq(k), n)}
		m.apply(o)
		must(t, o.apply(s))
	}
	return m
}

func TestStoreRejectsInvalidArguments(t *testing.T) {
	s := mustOpen(t, crashfs.New(1), testDir, testOpts, nil)
	k := Key{1, 1}
	for name, c := range map[string]struct {
		f    Frame
		want error
	}{
		"no kind":         {Frame{Seq: 1, Data: []byte("x")}, ErrBadKind},
		"drop kind":       {Frame{Seq: 1, Kind: kindDropKey}, ErrBadKind},
		"skip with data":  {Frame{Seq: 1, Kind: Skip, Data: []byte("x")}, ErrBadKind},
		"data with count": {Frame{Seq: 1, Kind: Data, Skipped: 1}, ErrBadKind},
		"too large":       {Frame{Seq: 1, Kind: Data, Data: make([]byte, MaxData+1)}, ErrTooLarge},
	} {
		if err := s.Append(k, c.f); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
	must(t, s.Append(k, dataFrame(1, MaxData)))
	p := make([]byte, MaxData)
	n, err := s.ReadAt(k, p, 0)
	must(t, err)
	if n != MaxData || p[n-1] != 1 {
		t.Errorf("read %d bytes of the largest frame, want MaxData with the last byte intact", n)
	}
	if _, err := s.ReadAt(k, p, MaxData); !errors.Is(err, io.EOF) {
		t.Errorf("read at the end = %v, want EOF", err)
	}
	if _, err := s.ReadAt(k, p, -1); err == nil {
		t.Error("a read at a negative offset succeeded")
	}
}

func TestFramesStopsWhenYieldReturnsFalse(t *testing.T) {
	s := mustOpen(t, crashfs.New(1), testDir, testOpts, nil)
	k := Key{1, 1}
	appendUntilSegment(t, s, 4, 50, k)
	var got []uint64
	must(t, s.Frames(k, 3, func(f Frame) bool {
		got = append(got, f.Seq)
		return len(got) < 2
	}))
	if !slices.Equal(got, []uint64{3, 4}) {
		t.Errorf("frames = %v, want [3 4]", got)
	}
}

// TestOpenTreatsDamagedSegmentsAsMissing damages the files that a node's own manifest lists.
func TestOpenTreatsDamagedSegmentsAsMissing(t *testing.T) {
	for name, damage := range map[string]func(*crashfs.FS, Manifest){
		"sealed segment gone": func(disk *crashfs.FS, m Manifest) { _ = disk.Remove(segmentPath(m.Segments[1])) },
		"sealed segment cut": func(disk *crashfs.FS, m Manifest) {
			f, _ := disk.Open(segmentPath(m.Segments[1]), false)
			_ = f.Truncate(m.Segments[1].Bytes - 1)
		},
		"head gone": func(disk *crashfs.FS, m Manifest) { _ = disk.Remove(segmentPath(m.Segments[len(m.Segments)-1])) },
		"head cut": func(disk *crashfs.FS, m Manifest) {
			head := m.Segments[len(m.Segments)-1]
			f, _ := disk.Open(segmentPath(head), false)
			_ = f.Truncate(head.Bytes - 1)
		},
		"bit flipped in the head": func(disk *crashfs.FS, m Manifest) {
			disk.Corrupt(segmentPath(m.Segments[len(m.Segments)-1]), 40, 1)
		},
		"bit flipped and no index": func(disk *crashfs.FS, m Manifest) {
			disk.Corrupt(segmentPath(m.Segments[0]), 40, 1)
			_ = disk.Remove(filepath.Join(testDir, m.Segments[0].indexFileName()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk, s, peer, want := newTwinStores(t)
			m := s.Manifest()
			damage(disk, m)
			assertRepair(t, mustOpen(t, disk, testDir, testOpts, &m), peer, want)
		})
	}
}

func TestOpenIgnoresDamagedIndexFile(t *testing.T) {
	disk := crashfs.New(1)
	s := mustOpen(t, disk, testDir, testOpts, nil)
	m := appendUntilSegment(t, s, 4, 50, Key{1, 1}, Key{1, 2})
	snap := s.Manifest()
	must(t, s.Sync(snap))
	for off := int64(0); ; off++ {
		if !disk.Corrupt(filepath.Join(testDir, snap.Segments[0].indexFileName()), off, 0x10) {
			break
		}
		s = mustOpen(t, disk, testDir, testOpts, &snap)
		m.assertMatches(t, s)
	}
}

// TestReadDetectsBitFlips flips a bit in each byte of a sealed segment. Reads must return the correct bytes or
// ErrCorrupt.
func TestReadDetectsBitFlips(t *testing.T) {
	disk := crashfs.New(1)
	s := mustOpen(t, disk, testDir, testOpts, nil)
	keys := []Key{{1, 1}, {1, 2}, {3, 1}}
	m := appendUntilSegment(t, s, 3, 60, keys...)
	want := make(map[Key][]byte)
	for _, k := range keys {
		for _, f := range m[k] {
			want[k] = append(want[k], f.Data...)
		}
	}
	seg := s.Manifest().Segments[0]
	caught := 0
	for off := range seg.Bytes {
		disk.Corrupt(segmentPath(seg), off, 1<<(off%8))
		for _, k := range keys {
			got, err := io.ReadAll(io.NewSectionReader(keyReader{s, k}, 0, 1<<40))
			var corrupt *CorruptError
			if errors.As(err, &corrupt) && errors.Is(err, ErrCorrupt) && corrupt.Segment == seg.FirstNo {
				caught++
			} else if err != nil {
				t.Fatalf("byte %d: %v", off, err)
			}
			if !bytes.Equal(got, want[k][:len(got)]) || (err == nil && len(got) != len(want[k])) {
				t.Fatalf("byte %d flipped: read wrong or incomplete data for %v", off, k)
			}
		}
		disk.Corrupt(segmentPath(seg), off, 1<<(off%8))
	}
	if caught < int(seg.Bytes-magicLen) {
		t.Errorf("detected %d bit flips in %d bytes, want all after the magic number", caught, seg.Bytes)
	}
}

// If no other node has a copy, compaction keeps a corrupt segment. It is not proposed for compaction again, and
// becomes suspect as after any failed read.
func TestCompactKeepsCorruptSegment(t *testing.T) {
	disk := crashfs.New(1)
	s := mustOpen(t, disk, testDir, testOpts, nil)
	m := appendUntilSegment(t, s, 2, 60, Key{1, 2}, Key{1, 1}, Key{1, 3})
	seg := s.Manifest().Segments[0]
	must(t, s.Drop(Key{1, 1}, Key{1, 3}))
	disk.Corrupt(segmentPath(seg), seg.Bytes-1, 1)
	if _, _, ok := s.NextCompaction(); !ok {
		t.Fatal("nothing to compact")
	}
	must(t, s.Compact(1, 1))
	if s.Manifest().Segments[0].Gen != 0 {
		t.Error("the corrupt segment was compacted")
	}
	assertErrorIs(t, s.CompactionErr(), ErrCorrupt)
	if from, to, ok := s.NextCompaction(); ok {
		t.Errorf("compaction of segments %d to %d was proposed again", from, to)
	}
	got := make([]byte, 60)
	_, err := s.ReadAt(Key{1, 2}, got, 0)
	must(t, err)
	if !bytes.Equal(got, m[Key{1, 2}][0].Data) {
		t.Error("the intact key's output changed")
	}
	assertErrorIs(t, s.VerifyAfterReadErrors(), ErrMismatch)
}

func TestSyncRejectsCorruptSegment(t *testing.T) {
	disk := crashfs.New(1)
	s := mustOpen(t, disk, testDir, testOpts, nil)
	appendUntilSegment(t, s, 3, 60, Key{1, 1})
	m := s.Manifest()
	disk.Corrupt(segmentPath(m.Segments[0]), 100, 1)
	assertErrorIs(t, s.Sync(m), ErrCorrupt)
	assertErrorIs(t, s.Append(Key{1, 1}, dataFrame(100, 10)), ErrFailed) // only a restart repairs the store
}

func TestWriteFailuresArePermanent(t *testing.T) {
	for _, cause := range []error{syscall.ENOSPC, syscall.EIO} {
		for name, c := range map[string]struct {
			injectFault func(*crashfs.FS, error)
			run         func(*Store) error
		}{
			"write": {
				func(disk *crashfs.FS, err error) { disk.FailWrites(err, 3) },
				func(s *Store) error {
					for i := uint64(1); i < 1000; i++ {
						if err := s.Append(Key{7, 0}, dataFrame(i, 50)); err != nil {
							return err
						}
					}
					return nil
				},
			},
			"write in sync": {
				func(disk *crashfs.FS, err error) { disk.FailWrites(err, 0) },
				func(s *Store) error { return s.Sync(s.Manifest()) },
			},
			"sync": {
				func(disk *crashfs.FS, err error) { disk.FailSyncs(err, 0) },
				func(s *Store) error { return s.Sync(s.Manifest()) },
			},
			"sync of the directory": {
				func(disk *crashfs.FS, err error) { disk.FailSyncs(err, 5) }, // three segments, two index files
				func(s *Store) error { return s.Sync(s.Manifest()) },
			},
			"compact": {
				func(disk *crashfs.FS, err error) { disk.FailWrites(err, 0) },
				func(s *Store) error { return s.Compact(1, 2) },
			},
		} {
			t.Run(fmt.Sprintf("%s %v", name, cause), func(t *testing.T) {
				disk := crashfs.New(3)
				s := mustOpen(t, disk, testDir, testOpts, nil)
				m := appendUntilSegment(t, s, 3, 50, Key{1, 1}, Key{1, 2})
				must(t, s.Append(Key{2, 1}, dataFrame(1, 100)))
				c.injectFault(disk, cause)
				err := c.run(s)
				assertErrorIs(t, err, ErrFailed)
				assertErrorIs(t, err, cause)
				disk.FailWrites(nil, 0)
				disk.FailSyncs(nil, 0)
				assertErrorIs(t, s.Append(Key{9, 1}, dataFrame(1, 1)), ErrFailed)
				assertErrorIs(t, s.Drop(Key{1, 1}), ErrFailed)
				assertErrorIs(t, s.DropRun(1), ErrFailed)
				assertErrorIs(t, s.Compact(1, 9), ErrFailed)
				assertErrorIs(t, s.Sync(s.Manifest()), ErrFailed)
				assertErrorIs(t, s.Restore(s.Manifest()), ErrFailed)
				assertErrorIs(t, s.Err(), cause)
				assertKeyOutput(t, s, Key{1, 2}, m[Key{1, 2}])
			})
		}
	}
}

// The segment files of a snapshot are deleted only after a newer snapshot is durable.
func TestRetiredFilesRemainUntilRelease(t *testing.T) {
	root := t.TempDir()
	s := mustOpen(t, OS(), root, testOpts, nil)
	m := appendUntilSegment(t, s, 4, 60, Key{1, 1}, Key{1, 2})
	old := s.Manifest()
	must(t, s.Sync(old))
	must(t, s.Drop(Key{1, 1}))
	must(t, s.Compact(1, 3))
	must(t, s.DeleteObsoleteSegments(old))
	mustOpen(t, OS(), copyDir(t, root), testOpts, &old)

	fresh := s.Manifest()
	must(t, s.Sync(fresh))
	must(t, s.DeleteObsoleteSegments(fresh))
	if u := s.Usage(); u.ObsoleteBytes != 0 {
		t.Errorf("usage = %+v, want Retired = 0", u)
	}
	var names []string
	entries, err := os.ReadDir(root)
	must(t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	want := []string{"0000000001.0001.idx", "0000000001.0001.seg", "0000000004.0000.seg"}
	if !slices.Equal(names, want) {
		t.Errorf("files %v, want %v", names, want)
	}
	delete(m, Key{1, 1})
	m.assertMatches(t, mustOpen(t, OS(), copyDir(t, root), testOpts, &fresh))
}

func copyDir(t testing.TB, from string) string {
	t.Helper()
	to := t.TempDir()
	must(t, os.CopyFS(to, os.DirFS(from)))
	return to
}

func TestOpenKeepsUnrelatedFiles(t *testing.T) {
	root := t.TempDir()
	must(t, os.WriteFile(filepath.Join(root, "notes"), []byte("x"), 0o600))
	must(t, os.WriteFile(filepath.Join(root, "0000000099.0000.seg"), []byte("x"), 0o600))
	mustOpen(t, OS(), root, testOpts, nil)
	if _, err := os.Stat(filepath.Join(root, "notes")); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(root, "0000000099.0000.seg")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat of a stray segment = %v, want it deleted", err)
	}
}

// TestSegmentFilesAreDeterministic makes the same calls on two stores, takes snapshots on only one of them, and
// compares their files.
func TestSegmentFilesAreDeterministic(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	runAndDigest := func(dir string, snapshots bool) map[string]string {
		s := mustOpen(t, OS(), dir, testOpts, nil)
		rng := rand.New(rand.NewPCG(1, 2))
		seqs := make(map[Key]uint64)
		for i := range 2000 {
			k := Key{rng.Uint64N(20), rng.Uint32N(5)}
			roll := rng.IntN(100)
			switch {
			case roll < 90:
				seqs[k]++
				must(t, s.Append(k, dataFrame(seqs[k], rng.IntN(200))))
			case roll < 95:
				must(t, s.DropRun(k.Run))
			default:
				if from, to, ok := s.NextCompaction(); ok {
					must(t, s.Compact(from, to))
				}
			}
			if snapshots && i%200 == 0 {
				m := s.Manifest()
				must(t, s.Sync(m))
				must(t, s.DeleteObsoleteSegments(m))
			}
		}
		return segmentDigests(t, s)
	}
	x, y := runAndDigest(a, false), runAndDigest(b, true)
	if len(x) < 10 || !maps.Equal(x, y) {
		t.Errorf("want at least 10 identical files, got %v and %v", x, y)
	}
}

func TestStoreLimitsOpenFiles(t *testing.T) {
	s := mustOpen(t, OS(), t.TempDir(), Options{SegmentBytes: 600, MaxOpenFiles: 5}, nil)
	m := appendUntilSegment(t, s, 200, 60, Key{1, 1}, Key{1, 2})
	m.assertMatches(t, s)
	s.files.mu.Lock()
	defer s.files.mu.Unlock()
	if n := len(s.files.open); n > 5 {
		t.Errorf("%d files are open, want at most 5", n)
	}
}

// TestConcurrentReadersAndWriter reads continuously during appends, drops, compactions and snapshots.
func TestConcurrentReadersAndWriter(t *testing.T) {
	s := mustOpen(t, OS(), t.TempDir(), Options{SegmentBytes: 20 << 10, Origin: "a"}, nil)
	const keys, frames = 8, 1500
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for n := range 3 {
		readers.Go(func() {
			p := make([]byte, 3000)
			for i := uint64(n); ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				assertStampedReads(t, s, Key{1, uint32(i % keys)}, p)
				assertStampedReads(t, s, Key{2, uint32(i % keys)}, p)
			}
		})
	}
	readers.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
			}
			m := s.Manifest()
			if err := errors.Join(s.Sync(m), s.DeleteObsoleteSegments(m)); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for i := uint64(1); i <= frames; i++ {
		for k := range uint32(keys) {
			must(t, s.Append(Key{1, k}, stampedFrame(i)))
			must(t, s.Append(Key{2, k}, stampedFrame((i-1)%300+1)))
		}
		if i%300 == 0 {
			must(t, s.DropRun(2))
		}
		if i%50 == 0 {
			if from, to, ok := s.NextCompaction(); ok {
				must(t, s.Compact(from, to))
			}
		}
	}
	close(stop)
	readers.Wait()
	for k := range uint32(keys) {
		if st, _ := s.Stat(Key{1, k}); st.LastSeq != frames || st.Stored != frames*stampLen {
			t.Errorf("key %d: stat = %+v, want all frames stored", k, st)
		}
	}
}

const stampLen = 40

// stampedFrame returns a frame whose data identifies its position in the stream.
func stampedFrame(seq uint64) Frame {
	return Frame{Seq: seq, Kind: Data, Data: fmt.Appendf(nil, "%*d\n", stampLen-1, seq)}
}

func assertStampedReads(t *testing.T, s *Store, k Key, p []byte) {
	st, ok := s.Stat(k)
	if !ok {
		return
	}
	off := rand.Int64N(int64(st.Stored)/stampLen+1) * stampLen
	n, err := s.ReadAt(k, p, off)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, ErrNoOutput) {
		t.Errorf("read %v at %d: %v", k, off, err)
		return
	}
	for i := 0; i+stampLen <= n; i += stampLen {
		want := stampedFrame(uint64(off+int64(i))/stampLen + 1).Data
		if !bytes.Equal(p[i:i+stampLen], want) {
			t.Errorf("%v at %d: read the wrong stamp %q", k, off+int64(i), p[i:i+stampLen])
			return
		}
	}
	last := uint64(0)
	err = s.Frames(k, 5, func(f Frame) bool {
		if f.Seq < 5 || (last > 0 && f.Seq != last+1) {
			t.Errorf("%v: frame %d after %d, want consecutive frames from 5 on", k, f.Seq, last)
		}
		last = f.Seq
		return f.Seq < 50
	})
	if err != nil && !errors.Is(err, ErrNoOutput) {
		t.Errorf("read frames of %v: %v", k, err)
	}
}

// Reading unflushed frames that are interleaved with other keys needs a frameChain. Building the chain reads the start
// of the segment, which is already in the file.
func TestFramesReadsUnflushedInterleavedFrames(t *testing.T) {
	s := mustOpen(t, crashfs.New(1), testDir, Options{}, nil)
	mixed, other := Key{1, 1}, Key{2, 1}
	seq := uint64(0)
	fill := func(bytes int) {
		for range bytes / 1000 {
			seq++
			must(t, s.Append(other, dataFrame(seq, 1000)))
		}
	}
	fill(flushThreshold + 2000) // the following frames start beyond the end of the file
	must(t, s.Append(mixed, dataFrame(1, 100)))
	fill(maxScanGap + 10_000)
	must(t, s.Append(mixed, dataFrame(2, 100)))
	var got []uint64
	must(t, s.Frames(mixed, 0, func(f Frame) bool { got = append(got, f.Seq); return true }))
	if !slices.Equal(got, []uint64{1, 2}) {
		t.Errorf("frames %v, want 1 and 2", got)
	}
}
