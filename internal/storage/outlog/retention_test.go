package outlog

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// TestCompactionKeepsStoreSmall simulates many runs, half of which have no output. Most are dropped soon, some much
// later and a few never. Disk usage must stay close to the live size, the segment list must stay short, and compaction
// work must be proportional to the bytes written.
func TestCompactionKeepsStoreSmall(t *testing.T) {
	s := mustOpen(t, crashfs.New(1), testDir, Options{SegmentBytes: 4 << 10}, nil)
	const runs = 20_000
	written, rewritten := int64(0), int64(0)
	for run := uint64(1); run <= runs; run++ {
		if run%2 == 0 {
			for target := range uint32(3) {
				must(t, s.Append(Key{run, target}, dataFrame(1, 60)))
				written += 60
			}
		}
		for _, age := range []uint64{100, 3000} {
			if old := run - age; run > age && old%1000 != 0 && (old%50 == 0) == (age == 3000) {
				must(t, s.DropRun(old))
			}
		}
		for n := 0; ; n++ {
			from, to, ok := s.NextCompaction()
			if !ok {
				from, to, ok = s.NextDeletionMarkerCleanup()
			}
			if !ok {
				break
			}
			if n > 50 {
				t.Fatalf("compaction does not converge: segments %d to %d, usage %+v", from, to, s.Usage())
			}
			before := s.Usage().Segments
			must(t, s.Compact(from, to))
			seg := s.segs.find(from)
			rewritten += seg.Bytes
			if s.Usage().Segments > before {
				t.Fatal("compaction increased the number of segments")
			}
		}
		must(t, s.DeleteObsoleteSegments(s.Manifest()))
		usage := s.Usage()
		if limit := 3*usage.Live + 8*s.opts.SegmentBytes; usage.Total > limit {
			t.Fatalf("run %d: %+v on disk, want at most %d", run, usage, limit)
		}
		if limit := int(8*usage.Live/s.opts.SegmentBytes) + 20; usage.Segments > limit {
			t.Fatalf("run %d: %+v, want at most %d segments", run, usage, limit)
		}
	}
	if rewritten > 3*written {
		t.Errorf("compaction rewrote %d bytes for %d written, want at most 3 times as many", rewritten, written)
	}
	t.Logf("%d bytes moved for %d written; %+v", rewritten, written, s.Usage())
}

// A single compaction removes all completely dead segments without reading them. No compaction reads more than two
// segments.
func TestCompactSkipsReadingDeadSegments(t *testing.T) {
	disk := crashfs.New(1)
	s := mustOpen(t, disk, testDir, testOpts, nil)
	appendUntilSegment(t, s, 50, 60, Key{1, 1}, Key{1, 2})
	appendUntilSegment(t, s, 60, 60, Key{2, 1}, Key{2, 2})
	must(t, s.DropRun(1))
	must(t, s.Drop(Key{2, 1}))
	for _, seg := range s.Manifest().Segments[:49] {
		disk.Corrupt(segmentPath(seg), seg.Bytes-1, 1)
	}
	from, to, ok := s.NextCompaction()
	if !ok || from != 1 || to < 49 || to > 52 {
		t.Fatalf("NextCompaction = %d, %d, %v, want a range from 1 to between 49 and 52", from, to, ok)
	}
	must(t, s.Compact(from, to))
	must(t, s.CompactionErr())
	for steps := 0; ; steps++ {
		from, to, ok := s.NextCompaction()
		if !ok {
			break
		}
		read := 0
		for _, seg := range s.segs {
			if from <= seg.FirstNo && seg.LastNo <= to && s.index.liveBytes[uint32(seg.FirstNo)] > 0 {
				read++
			}
		}
		if read > 2 || steps > 9 {
			t.Fatalf("compacting %d to %d reads %d segments after %d steps, want at most 2 and 9",
				from, to, read, steps)
		}
		must(t, s.Compact(from, to))
	}
	if usage := s.Usage(); usage.Total > 2*usage.Live+2*testOpts.SegmentBytes {
		t.Errorf("usage = %+v, want a total of at most twice the live bytes plus 2 segments", usage)
	}
}
