package outlog

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"testing"
)

func mustOpen(t testing.TB, fs FS, dir string, opts Options, m *Manifest) *Store {
	t.Helper()
	s, err := Open(fs, dir, opts, m)
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

// fillStore appends frames of size bytes to the given number of keys in turn, until it has written total bytes of data.
func fillStore(t testing.TB, s *Store, total int64, size int, keys uint64) {
	t.Helper()
	data := make([]byte, size)
	for i := range uint64(total) / uint64(size) {
		must(t, s.Append(Key{Run: i % keys / 100, Target: uint32(i % keys % 100)},
			Frame{Kind: Data, Seq: i/keys + 1, AtMillis: i, Data: data}))
	}
}

var benchFrameSizes = []int{100, 4 << 10, 64 << 10}

func BenchmarkAppend(b *testing.B) {
	for _, size := range benchFrameSizes {
		b.Run(fmt.Sprintf("%dB", size), func(b *testing.B) {
			s := mustOpen(b, OS(), b.TempDir(), Options{}, nil)
			data := make([]byte, size)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for i := uint64(0); b.Loop(); i++ {
				frame := Frame{Kind: Data, Seq: i/1000 + 1, AtMillis: i, Data: data}
				if err := s.Append(Key{Run: i % 1000}, frame); err != nil {
					b.Fatal(err)
				}
				// Limit the disk usage.
				if i%(1<<30/uint64(size)) == 0 && i > 0 {
					for run := range uint64(1000) {
						must(b, s.DropRun(run))
					}
					m := s.Manifest()
					must(b, s.Compact(1, m.Segments[len(m.Segments)-1].FirstNo))
					must(b, s.DeleteObsoleteSegments(s.Manifest()))
				}
			}
		})
	}
}

// BenchmarkReadAt reads the same range of every key and then the next range, like a reader that follows running jobs.
// With 1,000 keys, the frames are interleaved as finely as possible.
func BenchmarkReadAt(b *testing.B) {
	for _, size := range benchFrameSizes {
		for _, keys := range []uint64{1, 1000} {
			b.Run(fmt.Sprintf("%dB/%dkeys", size, keys), func(b *testing.B) {
				s := mustOpen(b, OS(), b.TempDir(), Options{}, nil)
				fillStore(b, s, 256<<20, size, keys)
				st, _ := s.Stat(Key{})
				p := make([]byte, min(st.Stored, 32<<10))
				b.SetBytes(int64(len(p)))
				off, i := int64(0), uint64(0)
				for b.Loop() {
					n, err := s.ReadAt(Key{i / 100, uint32(i % 100)}, p, off)
					if err != nil && !errors.Is(err, io.EOF) {
						b.Fatal(err)
					}
					i++
					if i < keys {
						continue
					}
					i = 0
					off += int64(n)
					if off+int64(len(p)) > int64(st.Stored) {
						off = 0
					}
				}
			})
		}
	}
}

// BenchmarkOpen measures a restart with 1 GiB of output, both after a snapshot and without index files. Without them,
// every byte is read.
func BenchmarkOpen(b *testing.B) {
	for _, size := range []int{100, 64 << 10} {
		for _, keys := range []uint64{10_000, 1_000_000} {
			dir := b.TempDir()
			s := mustOpen(b, OS(), dir, Options{Origin: "a"}, nil)
			fillStore(b, s, 1<<30, size, keys)
			m := s.Manifest()
			for _, synced := range []bool{false, true} {
				if synced {
					must(b, s.Sync(m))
				}
				b.Run(fmt.Sprintf("%dB/%dkeys/index=%v", size, keys, synced), func(b *testing.B) {
					b.SetBytes(1 << 30)
					for b.Loop() {
						if !synced {
							b.StopTimer()
							must(b, s.flush())
							for _, info := range m.Segments {
								must(b, s.files.remove(info.indexFileName()))
							}
							b.StartTimer()
						}
						mustOpen(b, OS(), dir, Options{Origin: "a"}, &m)
					}
				})
			}
		}
	}
}

// measureIndexMiB returns the memory in MiB of an index of a million keys with one small frame each.
func measureIndexMiB() float64 {
	heapBytes := func() uint64 {
		runtime.GC()
		runtime.GC() // the second collection empties each sync.Pool
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heapBytes()
	idx := newFrameIndex()
	payload := make([]byte, 100)
	for i := range 1_000_000 {
		r := record{key: Key{Run: uint64(i)}, Seq: 1, Kind: Data, Data: payload, size: 120}
		idx.addRecord(&r, uint32(i/100_000), int64(i%100_000)*120)
	}
	mib := float64(heapBytes()-before) / (1 << 20)
	runtime.KeepAlive(idx)
	return mib
}

func BenchmarkIndexMemory(b *testing.B) {
	for b.Loop() {
		b.ReportMetric(measureIndexMiB(), "MiB/1Mkeys")
	}
}

// BenchmarkCompact measures how long the writer is blocked while it compacts a full segment that is half dead.
func BenchmarkCompact(b *testing.B) {
	for _, size := range benchFrameSizes {
		b.Run(fmt.Sprintf("%dB", size), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				s := mustOpen(b, OS(), b.TempDir(), Options{}, nil)
				fillStore(b, s, 17<<20, size, 200)
				must(b, s.DropRun(1))
				b.StartTimer()
				must(b, s.Compact(1, 1))
			}
		})
	}
}

func BenchmarkManifest(b *testing.B) {
	s := mustOpen(b, OS(), b.TempDir(), Options{SegmentBytes: 1 << 20}, nil)
	fillStore(b, s, 128<<20, 64<<10, 10)
	for b.Loop() {
		s.Manifest()
	}
}

// BenchmarkSearchSmallRuns searches runs that each have one machine and one line of output.
func BenchmarkSearchSmallRuns(b *testing.B) {
	const runs, line = 200_000, "2026-12-01 02:00:00 backup of /srv/data finished\n"
	s := mustOpen(b, OS(), b.TempDir(), Options{}, nil)
	for run := range uint64(runs) {
		must(b, s.Append(Key{Run: run}, Frame{Kind: Data, Seq: 1, Data: []byte(line)}))
	}
	for b.Loop() {
		mustSearchSorted(b, s, substringMatcher("timeout"), func() {})
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N)/runs, "ns/run")
}
