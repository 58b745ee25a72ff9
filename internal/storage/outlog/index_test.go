package outlog

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// TestIndexMatchesMap compares the index with a Go map after random inserts and drops of keys that often collide.
func TestIndexMatchesMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		idx, m := newFrameIndex(), make(map[Key]uint64)
		for i := range rapid.IntRange(0, 400).Draw(t, "n") {
			k := Key{rapid.Uint64Range(0, 12).Draw(t, "run"), rapid.Uint32Range(0, 12).Draw(t, "target")}
			switch rapid.IntRange(0, 9).Draw(t, "op") {
			default:
				idx.addRecord(&record{key: k, Seq: m[k] + 1, Kind: Data, Data: []byte("x"), size: 10},
					uint32(i), 8)
				m[k]++
			case 0, 1, 2:
				idx.drop(k)
				delete(m, k)
			case 3:
				idx.dropRun(k.Run)
				maps.DeleteFunc(m, func(o Key, _ uint64) bool { return o.Run == k.Run })
			}
		}
		if idx.len() != len(m) {
			t.Fatalf("%d keys, want %d", idx.len(), len(m))
		}
		var live int64
		for k, n := range m {
			e, ok := idx.find(k)
			if !ok || e.lastSeq != n || e.storedBytes != n || len(idx.extents(&e, nil)) != int(n) {
				t.Fatalf("%v: %+v, want %d", k, e, n)
			}
			live += 10 * int64(n)
		}
		for _, n := range idx.liveBytes {
			live -= n
		}
		if live != 0 {
			t.Fatalf("live bytes are off by %d", live)
		}
	})
}

func TestIndexBoundsExtentCount(t *testing.T) {
	s := mustOpen(t, crashfs.New(1), testDir, Options{}, nil)
	fillStore(t, s, 8<<20, 100, 50)
	denseKey := Key{1 << 40, 0}
	for i := range uint64(64) {
		must(t, s.Append(denseKey, dataFrame(i+1, 64<<10)))
	}
	n := 0
	for _, o := range s.index.overflows {
		n += len(o.extents)
	}
	if limit := (12<<20)/maxSparseExtent + 64 + 100; n > limit {
		t.Errorf("%d extents, want at most %d", n, limit)
	}
}

func TestExtentSeqSaturates(t *testing.T) {
	e := newExtent(1<<63, 1<<63, 7, 1<<31, 1<<20)
	if e.firstSeq() != maxExtentSeq || e.diskBytes() != 1<<20 || e.pos != 1<<63 || e.off != 1<<31 {
		t.Errorf("extent = %+v, want a saturated sequence number and the other fields intact", e)
	}
	exts := []extent{
		newExtent(0, 1, 1, 8, 10), newExtent(0, maxExtentSeq+5, 2, 8, 10), newExtent(0, maxExtentSeq+9, 3, 8, 10),
	}
	for seq, want := range map[uint64]int{0: 0, 1: 0, 5: 0, maxExtentSeq + 7: 0} {
		if got := findExtentBySeq(exts, seq); got != want {
			t.Errorf("frame %d: extent %d, want %d", seq, got, want)
		}
	}
}

// TestReadInterleavedKeys reads keys whose frames are interleaved so finely that reads need a frameChain. It covers
// both sealed segments and the growing head.
func TestReadInterleavedKeys(t *testing.T) {
	s := mustOpen(t, crashfs.New(1), testDir, Options{SegmentBytes: 1 << 20}, nil)
	rng := rand.New(rand.NewPCG(1, 1))
	m := model{}
	for round := range 3 {
		for range 8000 {
			k := Key{rng.Uint64N(40), rng.Uint32N(10)}
			f := dataFrame(m.nextSeq(k), 90+rng.IntN(20))
			m[k] = append(m[k], f)
			must(t, s.Append(k, f))
		}
		must(t, s.Drop(Key{uint64(round), 1}))
		delete(m, Key{uint64(round), 1})
		for _, k := range slices.SortedFunc(maps.Keys(m), func(a, b Key) int { return int(a.Run) - int(b.Run) }) {
			assertKeyOutput(t, s, k, m[k])
		}
	}
	if len(s.chains.entries) == 0 {
		t.Error("the test created no extent chain")
	}
	must(t, s.Compact(1, 2))
	for k := range m {
		assertKeyOutput(t, s, k, m[k])
	}
}

func TestIndexOfMillionRunsFitsIn20MiB(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a second")
	}
	start := time.Now()
	mib := measureIndexMiB()
	t.Logf("%.1f MiB, %v", mib, time.Since(start))
	if mib > 20 {
		t.Errorf("the index uses %.1f MiB for a million keys, want at most 20", mib)
	}
}
