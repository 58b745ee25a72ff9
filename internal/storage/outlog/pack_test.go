package outlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// appendPack appends the pack b in parts of the given size. It omits the last part unless complete is set.
func appendPack(t fataler, s *Store, run uint64, b []byte, size int, complete bool) {
	t.Helper()
	for seq := uint64(1); len(b) > size; seq, b = seq+1, b[size:] {
		must(t, s.Append(PackKey(run), Frame{Kind: Data, Seq: seq, Data: b[:size]}))
	}
	if complete {
		must(t, s.Append(PackKey(run), Frame{Kind: Data, Seq: LastPart, Data: b}))
	}
}

func packRun(t fataler, s *Store, run uint64) int {
	t.Helper()
	b, err := s.BuildPack(run)
	must(t, err)
	if b != nil {
		appendPack(t, s, run, b, PartBytes, true)
	}
	return len(b)
}

// describeReads returns the results of Stat, Frames and ReadAt for k as text, so that two stores can be compared.
func describeReads(s *Store, k Key, seq uint64, off int64, size int) string {
	st, ok := s.Stat(k)
	text := fmt.Sprintln(st, ok)
	for _, remaining := range []int{2, 1000} {
		err := s.Frames(k, seq, func(f Frame) bool {
			text += fmt.Sprintf("%d %d %d %d %q\n", f.Seq, f.Kind, f.AtMillis, f.Skipped, f.Data)
			remaining--
			return remaining > 0
		})
		text += fmt.Sprintln(err)
	}
	b := make([]byte, size)
	n, err := s.ReadAt(k, b, off)
	return text + fmt.Sprintf("%q %v", b[:n], err)
}

// suffixMatcher matches lines that end with a string. Unlike substringMatcher, it detects wrong line boundaries.
type suffixMatcher string

func (e suffixMatcher) MayMatch(lines []byte) bool {
	return bytes.Contains(lines, []byte(e+"\n")) || e.Match(lines)
}
func (e suffixMatcher) Match(line []byte) bool { return bytes.HasSuffix(line, []byte(e)) }

// mustSearchSorted returns the sorted results of a search. It calls afterSegment after each segment.
func mustSearchSorted(t fataler, s *Store, lines LineMatcher, afterSegment func()) (found []string) {
	t.Helper()
	stats, err := s.Search(context.Background(), &SearchQuery{
		Lines:          lines,
		ShouldContinue: func() bool { afterSegment(); return true },
		OnMatch: func(l MatchedLine) {
			found = append(found, fmt.Sprintf("%v %d %s", l.Key, l.AtMillis, l.Text))
		},
	})
	must(t, err)
	if stats.UnreadableSegments > 0 {
		t.Fatalf("%d segments were not read", stats.UnreadableSegments)
	}
	slices.Sort(found)
	return found
}

// TestPackedReadsMatchUnpacked applies the same frames and drops to two stores and compares their reads. One of the
// stores is also packed, compacted and reopened.
func TestPackedReadsMatchUnpacked(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		intn := func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "n") }
		disk, opts := crashfs.New(1), Options{SegmentBytes: int64(100 + intn(900)), Origin: "a"}
		s, err := Open(disk, testDir, opts, nil)
		must(t, err)
		unpacked, err := Open(crashfs.New(1), testDir, Options{}, nil)
		must(t, err)
		seqs, isPacked := map[Key]uint64{}, map[uint64]bool{}
		pack := func(run uint64, complete bool) {
			b, err := s.BuildPack(run)
			must(t, err)
			if b != nil && !isPacked[run] {
				appendPack(t, s, run, b, 10+intn(200), complete)
				isPacked[run] = complete
				if !complete {
					defer func() { must(t, s.Drop(PackKey(run))) }()
					k := Key{run, 0}
					if got, want := describeReads(s, k, 0, 0, 9), describeReads(unpacked, k, 0, 0, 9); got != want {
						t.Fatalf("reads with an incomplete pack:\n%s\nwant\n%s", got, want)
					}
				}
			}
		}
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1)) // for uniformly distributed choices
		for at := range uint64(20 + intn(150)) {
			k := Key{Run: 1 + rng.Uint64N(4), Target: rng.Uint32N(4)}
			step := rng.IntN(50)
			switch {
			case step == 0:
				must(t, errors.Join(s.DropRun(k.Run), unpacked.DropRun(k.Run)))
				for target := range uint32(4) {
					delete(seqs, Key{k.Run, target})
				}
				isPacked[k.Run] = false
			case step < 4:
				pack(k.Run, step > 1)
			case step < 7:
				if from, to, ok := s.NextCompaction(); ok {
					must(t, s.Compact(from, to))
				}
			case step == 7:
				m := s.Manifest()
				must(t, errors.Join(s.Sync(m), s.Close()))
				s, err = Open(disk, testDir, opts, &m)
				must(t, err)
			default:
				text := []string{"a\n", "ab", "b\nba\n", "\nb"}[rng.IntN(4)]
				f := Frame{Kind: Data, Seq: seqs[k] + 1, AtMillis: at, Data: []byte(text)}
				if step < 10 {
					f = Frame{Kind: Skip, Seq: f.Seq + rng.Uint64N(3), AtMillis: at, Skipped: 7}
				}
				seqs[k] = f.Seq
				must(t, errors.Join(s.Append(k, f), unpacked.Append(k, f)))
			}
		}
		for i := range 20 {
			k := Key{uint64(1 + i/5), uint32(i % 5)}
			seq := rng.Uint64N(4)
			off := rng.Int64N(12)
			size := rng.IntN(30)
			got := describeReads(s, k, seq, off, size)
			want := describeReads(unpacked, k, seq, off, size)
			if got != want {
				t.Fatalf("%v from frame %d, %d bytes at %d:\n%s\nwant\n%s", k, seq, size, off, got, want)
			}
		}
		pattern := rapid.StringMatching("[ab]{1,3}").Draw(t, "word")
		for i, lines := range []LineMatcher{
			suffixMatcher(pattern), substringMatcher(pattern), substringMatcher(pattern),
		} {
			afterSegment := func() {
				if i == 1 {
					pack(1+rng.Uint64N(4), true)
				}
			}
			got := mustSearchSorted(t, s, lines, afterSegment)
			want := mustSearchSorted(t, unpacked, lines, func() {})
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("search %d for %q found\n%q, want\n%q", i, pattern, got, want)
			}
		}
	})
}

// appendRunOutput appends one frame for each of the given number of targets.
func appendRunOutput(t fataler, s *Store, run uint64, targets int, text func(target int) []byte) {
	t.Helper()
	for i := range targets {
		must(t, s.Append(Key{run, uint32(i)}, Frame{Kind: Data, Seq: 1, AtMillis: 300, Data: text(i)}))
	}
}

func TestPackOnlyWhenWorthwhile(t *testing.T) {
	padded := func(size int) func(int) []byte {
		return func(i int) []byte { return fmt.Appendf(nil, "%*d\n", size-1, i) }
	}
	for name, c := range map[string]struct {
		targets int
		text    func(int) []byte
		maxSize int // maximum size of the pack in bytes, or 0 if no pack is expected
	}{
		"one machine":          {1, padded(60), 0},
		"equal lines":          {20_000, func(int) []byte { return []byte("done\n") }, 20_000*7 + 20},
		"lines that differ":    {4000, padded(60), 4000 * 70},
		"equal, and large":     {20, func(int) []byte { return make([]byte, 200_000) }, 200_200},
		"different, and large": {20, padded(200_000), 0},
	} {
		s := mustOpen(t, crashfs.New(1), testDir, Options{}, nil)
		appendRunOutput(t, s, 1, c.targets, c.text)
		if size := packRun(t, s, 1); size > c.maxSize || (c.maxSize > 0 && s.Usage().Keys != 1) {
			t.Errorf("%s: pack has %d bytes, store has %d keys; want at most maxSize, and 1 key if packed",
				name, size, s.Usage().Keys)
		}
		for _, i := range []int{0, c.targets - 1} {
			got := make([]byte, len(c.text(i))+1)
			n, err := s.ReadAt(Key{1, uint32(i)}, got, 0)
			if !errors.Is(err, io.EOF) || !bytes.Equal(got[:n], c.text(i)) {
				t.Errorf("%s: target %d: read %d bytes, %v; want its original output and EOF", name, i, n, err)
			}
		}
	}
}

func TestSearchDoesNotJoinLineToDroppedOutput(t *testing.T) {
	s := mustOpen(t, crashfs.New(1), testDir, Options{SegmentBytes: 1 << 10}, nil)
	late := Key{1, 5}
	must(t, s.Append(late, Frame{Kind: Data, Seq: 1, Data: []byte("dropped, no line feed")}))
	must(t, s.DropRun(1))
	appendRunOutput(t, s, 1, 3, func(int) []byte { return []byte("packed\n") })
	packRun(t, s, 1)
	appendRunOutput(t, s, 2, 1, func(int) []byte { return make([]byte, 1<<10) }) // fills the segment
	must(t, s.Append(late, Frame{Kind: Data, Seq: 1, Data: []byte("first\n")}))
	must(t, s.Append(late, Frame{Kind: Data, Seq: 2, Data: []byte("second\n")}))

	got, want := mustSearchSorted(t, s, substringMatcher("second"), func() {}), []string{"{1 5} 0 second"}
	if !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

func TestReadAtDuringPacking(t *testing.T) {
	const runs = 200
	s := mustOpen(t, crashfs.New(1), testDir, Options{SegmentBytes: 1 << 10}, nil)
	for run := range uint64(runs) {
		appendRunOutput(t, s, run, 3, func(int) []byte { return []byte("early ") })
	}
	var readers sync.WaitGroup
	for run := range uint64(runs) {
		readers.Go(func() {
			for range 20 {
				b := make([]byte, 20)
				if n, err := s.ReadAt(Key{run, 1}, b, 0); string(b[:n]) != "early " && string(b[:n]) != "early late" {
					t.Errorf("run %d: read %q, %v, want \"early \" or \"early late\"", run, b[:n], err)
				}
			}
		})
		packRun(t, s, run)
		must(t, s.Append(Key{run, 1}, Frame{Kind: Data, Seq: 2, Data: []byte("late")}))
		if from, to, ok := s.NextCompaction(); ok {
			must(t, s.Compact(from, to))
		}
	}
	readers.Wait()
}

// A pack with a lost part is treated as empty, and a pack with wrong bytes does not prevent reading the rest of the
// store.
func TestCorruptPackIsIsolated(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, err := Open(crashfs.New(1), testDir, Options{}, nil)
		must(t, err)
		appendRunOutput(t, s, 1, 3, func(i int) []byte { return fmt.Appendln(nil, "a", i%2) })
		appendRunOutput(t, s, 2, 1, func(int) []byte { return []byte("whole\n") })
		b, err := s.BuildPack(1)
		must(t, err)
		at, cut := rapid.IntRange(0, len(b)-1).Draw(t, "at"), rapid.Bool().Draw(t, "cut")
		b[at] = rapid.Byte().Draw(t, "byte")
		if cut {
			b = slices.Delete(b, at, at+1)
		}
		appendPack(t, s, 1, b, 20, true)
		if _, err := s.ReadAt(Key{1, 1}, make([]byte, 9), 0); cut && !errors.Is(err, ErrNoOutput) {
			t.Fatalf("read from a pack with a byte removed = %v, want ErrNoOutput", err)
		}
		describeReads(s, Key{1, 2}, 0, 0, 9)
		if got := mustSearchSorted(t, s, substringMatcher(""), func() {}); !slices.Contains(got, "{2 0} 300 whole") {
			t.Fatalf("search found %q, want it to include the line of the intact run", got)
		}
	})
}

// BenchmarkPacks measures packing, reading and searching runs on 4,000 machines that each print a different line.
func BenchmarkPacks(b *testing.B) {
	const runs, targets = 200, 4000
	s := mustOpen(b, OS(), b.TempDir(), Options{}, nil)
	line := func(i int) []byte {
		return fmt.Appendf(nil, "2026-12-01 02:00:00.%06d backup of /srv/data finished\n", i)
	}
	for run := range uint64(runs + 1) {
		appendRunOutput(b, s, run, targets, line)
		if run < runs {
			packRun(b, s, run)
		}
	}
	appendRunOutput(b, s, runs+1, 20, func(int) []byte { return make([]byte, MaxData) }) // seals the head
	must(b, s.DropRun(runs+1))
	must(b, s.Compact(1, 1<<20))
	b.Run("pack", func(b *testing.B) {
		for b.Loop() {
			s.BuildPack(runs)
		}
	})
	for name, runCount := range map[string]uint64{"read in one run": 1, "read across runs": runs} {
		b.Run(name, func(b *testing.B) {
			p := make([]byte, 100)
			for i := uint64(0); b.Loop(); i++ {
				s.ReadAt(Key{i % runCount, uint32(i % targets)}, p, 0)
			}
		})
	}
	b.Run("search", func(b *testing.B) {
		b.SetBytes(int64((runs + 1) * targets * len(line(0))))
		for b.Loop() {
			mustSearchSorted(b, s, substringMatcher("timeout"), func() {})
		}
	})
}
