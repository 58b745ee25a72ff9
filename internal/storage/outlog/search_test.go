package outlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

type substringMatcher string

func (c substringMatcher) MayMatch(lines []byte) bool { return bytes.Contains(lines, []byte(c)) }
func (c substringMatcher) Match(line []byte) bool     { return bytes.Contains(line, []byte(c)) }

// mustSearch returns the lines that a search finds, formatted as "run/target text".
func mustSearch(t fataler, s *Store, q SearchQuery) (lines []string) {
	t.Helper()
	q.OnMatch = func(l MatchedLine) { lines = append(lines, fmt.Sprintf("%d/%d %s", l.Key.Run, l.Key.Target, l.Text)) }
	if q.ShouldContinue == nil {
		q.ShouldContinue = func() bool { return true }
	}
	stats, err := s.Search(context.Background(), &q)
	must(t, err)
	if stats.UnreadableSegments > 0 {
		t.Fatalf("%d segments were not read", stats.UnreadableSegments)
	}
	return lines
}

// TestSearchMatchesModel compares search results with the lines of a model. Outputs are split into chunks at arbitrary
// positions, interleaved and dropped, and segments are compacted.
func TestSearchMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, err := Open(crashfs.New(1), testDir, Options{
			SegmentBytes: int64(rapid.IntRange(60, 400).Draw(t, "segment")),
		}, nil)
		must(t, err)
		type output struct {
			seq  uint64
			text string
		}
		outputs := map[Key]*output{}
		for range rapid.IntRange(1, 150).Draw(t, "steps") {
			k := Key{
				Run:    uint64(rapid.IntRange(1, 3).Draw(t, "run")),
				Target: uint32(rapid.IntRange(0, 1).Draw(t, "target")),
			}
			step := rapid.IntRange(0, 60).Draw(t, "step")
			switch {
			case step == 0:
				must(t, s.DropRun(k.Run))
				maps.DeleteFunc(outputs, func(o Key, _ *output) bool { return o.Run == k.Run })
			case step == 1:
				must(t, s.Drop(k))
				delete(outputs, k)
			case step < 5:
				if from, to, ok := s.NextCompaction(); ok {
					must(t, s.Compact(from, to))
				}
			default:
				o := outputs[k]
				if o == nil {
					o = new(output)
					outputs[k] = o
				}
				o.seq++
				text := rapid.StringOfN(rapid.RuneFrom([]rune("ab\n")), 1, 12, -1).Draw(t, "text")
				f := Frame{Kind: Data, Seq: o.seq, Data: []byte(text)}
				if step == 5 {
					f = Frame{Kind: Skip, Seq: o.seq, Skipped: 7}
				}
				o.text += string(f.Data)
				if f.Kind == Skip {
					o.text += "\n"
				}
				must(t, s.Append(k, f))
			}
		}
		text := substringMatcher(rapid.StringMatching("[ab]{1,4}").Draw(t, "query"))
		var want []string
		for k, o := range outputs {
			for line := range strings.SplitSeq(o.text, "\n") {
				if strings.Contains(line, string(text)) {
					want = append(want, fmt.Sprintf("%d/%d %s", k.Run, k.Target, line))
				}
			}
		}
		got := mustSearch(t, s, SearchQuery{Lines: text})
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Fatalf("%q: found\n%q, want\n%q", text, got, want)
		}
	})
}

// A line of several megabytes that contains one match is reported exactly once.
func TestSearchFindsLongLineOnce(t *testing.T) {
	s := mustOpen(t, crashfs.New(1), testDir, Options{SegmentBytes: 1 << 20}, nil)
	k := Key{Run: 1}
	line := strings.Repeat("x", 3<<20)
	at := maxLineLen - 3 // the match spans two parts of the line
	line = line[:at] + "needle" + line[at:]
	for i := 0; i*1000 < len(line); i++ {
		must(t, s.Append(k, Frame{
			Kind: Data, Seq: uint64(i + 1), Data: []byte(line[i*1000 : min(i*1000+1000, len(line))]),
		}))
	}
	got := mustSearch(t, s, SearchQuery{Lines: substringMatcher("needle")})
	if len(got) != 1 || len(got[0]) > maxLineLen+lineOverlap {
		t.Errorf("found %d lines, want 1 of at most maxLineLen+lineOverlap bytes", len(got))
	}
}

// A search starts at the newest segment and stops when SearchQuery.ShouldContinue returns false.
func TestSearchStartsAtNewestSegment(t *testing.T) {
	s := mustOpen(t, crashfs.New(1), testDir, Options{SegmentBytes: 100}, nil)
	for run := range uint64(20) {
		must(t, s.Append(Key{Run: run + 1}, Frame{
			Kind: Data, Seq: 1, Data: fmt.Appendf(nil, "line of %d, %s\n", run+1, strings.Repeat("-", 60)),
		}))
	}
	segments := 0
	got := mustSearch(t, s, SearchQuery{
		Lines: substringMatcher("line"), ShouldContinue: func() bool { segments++; return segments < 3 },
	})
	if len(got) != 3 || !strings.HasPrefix(got[0], "20/0") || !strings.HasPrefix(got[2], "18/0") {
		t.Errorf("found %q, want 3 lines, from run 20 down to run 18", got)
	}
	got = mustSearch(t, s, SearchQuery{
		Lines:        substringMatcher("line"),
		WantsRun:     func(run uint64) bool { return run == 7 },
		WantsSegment: func(from, to uint64) bool { return from <= 7 && 7 <= to },
	})
	if len(got) != 1 {
		t.Errorf("found %q, want only the line of run 7", got)
	}
}

// A search loses no results when a compaction and a snapshot delete its files. A Restore ends the search.
func TestSearchDuringCompactionAndRestore(t *testing.T) {
	s := mustOpen(t, OS(), t.TempDir(), Options{SegmentBytes: 200}, nil)
	for run := range uint64(40) {
		must(t, s.Append(Key{Run: run + 1}, Frame{Kind: Data, Seq: 1, Data: fmt.Appendf(nil, "line of %d\n", run+1)}))
	}
	for run := range uint64(20) {
		must(t, s.DropRun(2*run+1))
	}
	first := s.Manifest()
	compacted := false
	got := mustSearch(t, s, SearchQuery{Lines: substringMatcher("line"), ShouldContinue: func() bool {
		if !compacted {
			compacted = true
			must(t, s.Compact(1, first.Segments[len(first.Segments)-1].FirstNo))
			m := s.Manifest()
			must(t, s.Sync(m))
			must(t, s.DeleteObsoleteSegments(m))
		}
		return true
	}})
	if len(got) != 20 {
		t.Errorf("found %d lines, want 20: %q", len(got), got)
	}
	m := s.Manifest()
	must(t, s.Sync(m))
	q := SearchQuery{
		Lines:          substringMatcher("line"),
		OnMatch:        func(MatchedLine) {},
		ShouldContinue: func() bool { must(t, s.Restore(m)); return true },
	}
	if _, err := s.Search(t.Context(), &q); !errors.Is(err, ErrStale) {
		t.Errorf("Search after Restore = %v, want ErrStale", err)
	}
	canceledCtx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Search(canceledCtx, &q); !errors.Is(err, context.Canceled) {
		t.Errorf("Search with a canceled context = %v, want context.Canceled", err)
	}
}

// BenchmarkSearch searches for a string that does not occur.
func BenchmarkSearch(b *testing.B) {
	line := []byte("2026-11-23T07:05:11Z INFO worker[4711]: copied 18231 files of /srv/data/projects to backup, " +
		"3 retries, took 5.21s\n")
	for _, size := range benchFrameSizes {
		for _, keys := range []uint64{1, 1000} {
			b.Run(fmt.Sprintf("%dB/%dkeys", size, keys), func(b *testing.B) {
				s := mustOpen(b, OS(), b.TempDir(), Options{}, nil)
				text := bytes.Repeat(line, size/len(line)+2)
				if size < len(line) {
					text = append(bytes.Clone(line[:size-1]), '\n')
				}
				for i, off := uint64(0), 0; i < 256<<20/uint64(size); i++ {
					must(b, s.Append(Key{Run: i % keys / 100, Target: uint32(i % keys % 100)},
						Frame{Kind: Data, Seq: i/keys + 1, AtMillis: i, Data: text[off : off+size]}))
					if size > len(line) {
						off = (off + size) % len(line)
					}
				}
				b.SetBytes(256 << 20)
				b.ReportAllocs()
				for b.Loop() {
					if got := mustSearch(b, s, SearchQuery{Lines: substringMatcher("disk full")}); len(got) > 0 {
						b.Fatal(got)
					}
				}
			})
		}
	}
}
