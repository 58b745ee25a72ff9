package summary

import (
	"cmp"
	"context"
	"math/big"
	"math/bits"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/grep"
)

// MaxFoundLines is the most lines that a search gives of one run.
const MaxFoundLines = 1000

// Search is a question about the output of the runs that a query chooses. Only machines that the query asks about are searched.
type Search struct {
	RunQuery
	Text               string
	Regexp, IgnoreCase bool
	Before             uint64 // only runs with lower numbers; 0 = all. To continue a search, take Before from its end
	Limit              int    // of runs or messages; 0 = all
	Lines              int    // to give of each run, at most MaxFoundLines
	// Budget is the time after which the search stops at the next place from which it can be continued; 0 = no limit.
	Budget time.Duration
}

func (s *Search) pattern() (*grep.Pattern, error) {
	p, err := grep.Compile(s.Text, s.Regexp, s.IgnoreCase)
	if err != nil {
		return nil, saltpeter.Errorf(saltpeter.CodeInvalid, "%w", err)
	}
	return p, nil
}

// Search gives one page of the runs whose output matches, newest first. Set Limit and Budget.
func (sc *Summarizer) Search(ctx context.Context, s Search) (api.Found, error) {
	out := api.Found{Items: []api.FoundRun{}}
	lines := 0
	var err error
	out.SearchEnd, err = sc.StreamSearch(ctx, s, func(r *api.FoundRun, _ uint64) bool {
		if r != nil {
			out.Items, lines = append(out.Items, *r), lines+len(r.Lines)
		}
		return lines < maxHeld
	})
	return out, err
}

// StreamSearch gives the runs whose output matches as they are found, newest first, until yield returns false. Each comes with the value of
// Before that continues after it. While the search works, yield is also called often with no run.
func (sc *Summarizer) StreamSearch(ctx context.Context, s Search, yield func(r *api.FoundRun, before uint64) bool) (api.SearchEnd, error) {
	p, err := s.pattern()
	if err != nil {
		return api.SearchEnd{}, err
	}
	w := sweep[matches]{
		limit: s.Limit,
		add: func(m *matches, r *saltpeter.Run, t *saltpeter.Target, l *grep.Line) bool {
			return m.add(l, min(s.Lines, MaxFoundLines), func() api.FoundLine { return matchingLine(r, t, l, p) })
		},
		done:  func(r *saltpeter.Run, m *matches) bool { return yield(m.of(r), r.Num) },
		alive: func(before uint64) bool { return yield(nil, before) },
	}
	return sc.runSearch(ctx, &s, func(scope searchScope) (api.SearchEnd, error) {
		return w.run(ctx, sc, &s, scope, p)
	})
}

func matchingLine(r *saltpeter.Run, t *saltpeter.Target, l *grep.Line, p *grep.Pattern) api.FoundLine {
	at := cmp.Or(t.StartedMillis, t.GrantedMillis, t.LaunchedMillis, r.ClaimedMillis) + l.AtMillis
	return foundLine(r, t, at, p.Excerpt(l.Text, maxLine))
}

func foundLine(r *saltpeter.Run, t *saltpeter.Target, at int64, line string) api.FoundLine {
	return api.FoundLine{Run: r.ID, Job: r.Job, Machine: t.Machine, State: t.State.String(), Code: t.Code, Time: api.Time(at), Line: line}
}

// matches are the matching lines of one run.
type matches struct {
	count    int
	machines numberSet
	first    []keptLine // sorted
}

type keptLine struct {
	order [3]uint64
	*api.FoundLine
}

// add counts a line, and keeps it if it is among the first. It reports whether more lines are kept than before.
func (m *matches) add(l *grep.Line, most int, show func() api.FoundLine) bool {
	m.count++
	m.machines.add(int(l.Ref.Target))
	order := [3]uint64{uint64(l.Ref.Target), l.Order[0], l.Order[1]}
	at, _ := slices.BinarySearchFunc(m.first, order, func(k keptLine, order [3]uint64) int {
		return cmp.Or(slices.Compare(k.order[:], order[:]), -1)
	})
	if at >= most {
		return false
	}
	had := len(m.first)
	m.first = slices.Insert(m.first[:min(had, most-1)], at, keptLine{order, new(show())})
	return had < most
}

func (m *matches) of(r *saltpeter.Run) *api.FoundRun {
	out := &api.FoundRun{Run: RunOf(r), Matches: m.count, Machines: m.machines.size(), Lines: make([]api.FoundLine, len(m.first))}
	for i, k := range m.first {
		out.Lines[i] = *k.FoundLine
	}
	return out
}

// numberSet is a set of small numbers, one bit each.
type numberSet struct{ bits big.Int }

func (s *numberSet) add(n int)            { s.bits.SetBit(&s.bits, n, 1) }
func (s *numberSet) has(n int) bool       { return s.bits.Bit(n) == 1 }
func (s *numberSet) addAll(of *numberSet) { s.bits.Or(&s.bits, &of.bits) }

func (s *numberSet) size() (n int) {
	for _, word := range s.bits.Bits() {
		n += bits.OnesCount(uint(word))
	}
	return n
}
