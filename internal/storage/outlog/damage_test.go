package outlog

import (
	"hash/crc32"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// newTwinStores returns two synced stores with the same content, and the disk of the first.
func newTwinStores(t *testing.T) (disk *crashfs.FS, s, peer *Store, want model) {
	t.Helper()
	disk = crashfs.New(1)
	s, peer = mustOpen(t, disk, testDir, testOpts, nil), mustOpen(t, crashfs.New(1), testDir, testOpts, nil)
	for _, store := range []*Store{s, peer} {
		want = appendUntilSegment(t, store, 4, 50, Key{1, 1})
		last := dataFrame(want.nextSeq(Key{1, 1}), 100)
		must(t, store.Append(Key{1, 1}, last))
		want[Key{1, 1}] = append(want[Key{1, 1}], last)
		must(t, store.flush())
		must(t, store.Sync(store.Manifest()))
	}
	return disk, s, peer, want
}

// assertRepair checks that s reports one damaged segment until peer has supplied it.
func assertRepair(t *testing.T, s, peer *Store, want model) {
	t.Helper()
	if len(s.Missing()) != 1 || len(s.Damaged()) != 1 {
		t.Fatalf("missing %v and damaged %v, want one of each", s.Missing(), s.Damaged())
	}
	must(t, fetchSegment(peer, s, s.Missing()[0]))
	want.assertMatches(t, s)
	if got := s.Damaged(); got != nil {
		t.Errorf("damaged after the repair: %v", got)
	}
}

func TestFailedReadLeadsToRepair(t *testing.T) {
	for name, index := range map[string]int{"sealed": 0, "newest": 3} {
		t.Run(name, func(t *testing.T) {
			disk, s, peer, want := newTwinStores(t)
			path := segmentPath(s.Manifest().Segments[index])
			disk.Corrupt(path, 40, 1)
			damaged, _ := readCrashFile(t, disk, path)

			assertErrorIs(t, s.Frames(Key{1, 1}, 0, func(Frame) bool { return true }), ErrCorrupt)
			assertErrorIs(t, s.VerifyAfterReadErrors(), ErrMismatch)

			assertRepair(t, s, peer, want)
			if kept, _ := readCrashFile(t, disk, path+damagedSuffix); kept != damaged {
				t.Errorf("kept %d bytes, want the %d of the damaged file", len(kept), len(damaged))
			}
		})
	}
}

func TestIntactSuspectIsKept(t *testing.T) {
	_, s, _, want := newTwinStores(t)
	assertErrorIs(t, s.noteReadError(1, ErrCorrupt), ErrCorrupt)
	must(t, s.VerifyAfterReadErrors())
	want.assertMatches(t, s)
}

func TestUnknownFormatIsNoDamage(t *testing.T) {
	disk, s, _, _ := newTwinStores(t)
	m := s.Manifest()
	newest := &m.Segments[len(m.Segments)-1]
	disk.Corrupt(segmentPath(*newest), magicLen-1, 1)
	before, _ := readCrashFile(t, disk, segmentPath(*newest))
	newest.CRC = crc32.Checksum([]byte(before), castagnoli)

	_, err := Open(disk, testDir, testOpts, &m)

	assertErrorIs(t, err, errFormat)
	if after, _ := readCrashFile(t, disk, segmentPath(*newest)); after != before {
		t.Error("the file was changed")
	}
}

// deniedFS refuses to open segments.
type deniedFS struct{ FS }

func (f deniedFS) Open(name string, create bool) (File, error) {
	if strings.HasSuffix(name, ".seg") {
		return nil, syscall.EACCES
	}
	return f.FS.Open(name, create)
}

func TestDeniedReadIsNoDamage(t *testing.T) {
	disk, s, _, want := newTwinStores(t)
	m := s.Manifest()
	before, err := disk.Names(testDir)
	must(t, err)

	_, err = Open(deniedFS{disk}, testDir, testOpts, &m)

	assertErrorIs(t, err, syscall.EACCES)
	if after, _ := disk.Names(testDir); !slices.Equal(after, before) {
		t.Errorf("files = %v, want %v", after, before)
	}
	want.assertMatches(t, mustOpen(t, disk, testDir, testOpts, &m))
}

func TestVerifyNoticesThatOpenFileWasDeleted(t *testing.T) {
	for _, index := range []int{0, 3} {
		disk, s, peer, want := newTwinStores(t)
		must(t, disk.Remove(segmentPath(s.Manifest().Segments[index])))

		assertErrorIs(t, s.Verify(s.SegmentNumbers()[index]), ErrMismatch)

		assertRepair(t, s, peer, want)
	}
}
