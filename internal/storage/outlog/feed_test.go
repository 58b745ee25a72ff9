package outlog

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

var feedOpts = Options{SegmentBytes: 400, Origin: "a"}

const feedLimit = 1500

func feedRecord(seq uint64) []byte {
	return fmt.Appendf(nil, "record %d %s", seq, bytes.Repeat([]byte{'.'}, int(seq*7%60)))
}

func mustOpenFeed(t fataler, fs FS, opts Options, m *Manifest) *Feed {
	t.Helper()
	f, err := OpenFeed(fs, "feed", opts, m)
	must(t, err)
	return f
}

// assertFeed reads f from several positions and checks its records and bounds. next is the expected FeedBounds.Next.
func assertFeed(t fataler, f *Feed, next uint64) {
	t.Helper()
	bounds := f.Bounds()
	if bounds.Next != next || bounds.Dropped != bounds.First-1 {
		t.Fatalf("bounds %+v, want next %d", bounds, next)
	}
	for _, from := range []uint64{0, bounds.First, (bounds.First + bounds.Next) / 2, bounds.Next} {
		want := max(from, bounds.First)
		must(t, f.Read(from, func(seq uint64, got []byte) bool {
			if seq != want || !bytes.Equal(got, feedRecord(seq)) {
				t.Fatalf("record %d %q, want %d", seq, got, want)
			}
			want++
			return true
		}))
		if want != next {
			t.Fatalf("read from %d ended before %d, want %d", from, want, next)
		}
	}
}

func TestFeedDropsOldestSegments(t *testing.T) {
	disk := crashfs.New(1)
	f := mustOpenFeed(t, disk, feedOpts, nil)
	assertFeed(t, f, 1)
	for seq := uint64(1); seq <= 200; seq++ {
		must(t, f.Append(seq, feedRecord(seq), feedLimit))
		must(t, f.Append(seq, []byte("again"), feedLimit))
		assertFeed(t, f, seq+1)
		if u := f.Usage(); u.Total > feedLimit || (seq > 100 && u.Total < feedLimit-2*feedOpts.SegmentBytes) {
			t.Fatalf("usage = %+v, want a total within two segments below feedLimit", u)
		}
	}
	if f.Bounds().Dropped == 0 {
		t.Fatal("no records were dropped")
	}
	assertErrorIs(t, f.Append(201, make([]byte, MaxData+1), feedLimit), ErrTooLarge)
	disk.FailWrites(io.ErrShortWrite, 0)
	for seq := uint64(201); seq < 5000 && f.Err() == nil; seq++ {
		_ = f.Append(seq, feedRecord(seq), feedLimit)
	}
	assertErrorIs(t, f.Append(5000, feedRecord(1), feedLimit), ErrFailed)
	assertErrorIs(t, f.Append(1, feedRecord(1), feedLimit), ErrFailed)
}

// TestFeedSurvivesCrashes appends, takes snapshots and crashes, and compares the result with a feed that never crashed.
func TestFeedSurvivesCrashes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		disk := crashfs.New(rapid.Uint64().Draw(t, "seed"))
		f, reference := mustOpenFeed(t, disk, feedOpts, nil), mustOpenFeed(t, crashfs.New(0), feedOpts, nil)
		next := uint64(1)
		var durable *Manifest
		snapshotSeq := uint64(1)
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				for range rapid.IntRange(1, 20).Draw(t, "n") {
					must(t, f.Append(next, feedRecord(next), feedLimit))
					must(t, reference.Append(next, feedRecord(next), feedLimit))
					next++
				}
			},
			"snapshot": func(t *rapid.T) {
				m := f.Manifest()
				must(t, f.Sync(m))
				must(t, f.DeleteObsoleteSegments(m))
				m = roundTripManifest(t, m)
				durable, snapshotSeq = &m, next
			},
			"crash": func(t *rapid.T) {
				disk.Crash()
				f = mustOpenFeed(t, disk, feedOpts, durable)
				for seq := snapshotSeq; seq < next; seq++ {
					must(t, f.Append(seq, feedRecord(seq), feedLimit))
				}
			},
			"": func(t *rapid.T) { assertFeed(t, f, next) },
		})
		if a, b := f.Manifest(), reference.Manifest(); a.Dropped != b.Dropped || !slices.Equal(a.Segments, b.Segments) {
			t.Fatalf("manifests differ: %+v, %+v", a, b)
		}
		if a, b := segmentDigests(t, f.Store), segmentDigests(t, reference.Store); !maps.Equal(a, b) {
			t.Fatalf("segment files differ from the reference")
		}
	})
}

// TestFeedRestoredFromSnapshot restores a new node from another node's manifest. The new node must keep the same bounds
// as it appends and drops records with segments missing. Reads must work once those segments are fetched or dropped.
func TestFeedRestoredFromSnapshot(t *testing.T) {
	for _, supply := range []bool{true, false} {
		a := mustOpenFeed(t, crashfs.New(0), feedOpts, nil)
		seq := uint64(1)
		for ; seq < 100; seq++ {
			must(t, a.Append(seq, feedRecord(seq), feedLimit))
		}
		opts := feedOpts
		opts.Origin = "b"
		b := mustOpenFeed(t, crashfs.New(1), opts, nil)
		must(t, b.Restore(roundTripManifest(t, a.Manifest())))
		missing := len(b.Missing())
		if missing < 3 {
			t.Fatalf("%d segments are missing, want at least 3", missing)
		}
		assertErrorIs(t, b.Read(0, nil), ErrSegmentsMissing)
		for n := 0; len(b.Missing()) > 0; n++ {
			must(t, a.Append(seq, feedRecord(seq), feedLimit))
			must(t, b.Append(seq, feedRecord(seq), feedLimit))
			if a.Bounds() != b.Bounds() {
				t.Fatalf("bounds differ: %+v, %+v", a.Bounds(), b.Bounds())
			}
			seq++
			if stillMissing := b.Missing(); supply && len(stillMissing) > 0 {
				must(t, fetchSegment(a.Store, b.Store, stillMissing[len(stillMissing)-1]))
			}
			if n > 1000 {
				t.Fatal("segments are still missing after 1000 rounds")
			}
		}
		assertFeed(t, b, seq)
		if x, y := segmentDigests(t, a.Store), segmentDigests(t, b.Store); !maps.Equal(x, y) {
			t.Fatalf("files differ: %v, %v", x, y)
		}
		_, err := a.Segment(1)
		assertErrorIs(t, err, ErrSegmentDropped)
		_, err = a.Segment(1000)
		assertErrorIs(t, err, ErrSegmentsMissing)
		must(t, b.Close())
	}
}
