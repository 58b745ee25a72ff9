package summary

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// MaxFoundLines is the maximum number of lines that a search returns for one run.
const MaxFoundLines = 1000

// Search is a request to search the output of the runs that a [RunQuery] selects. Only the machines that match the
// query are searched.
type Search struct {
	RunQuery
	Text               string
	Regexp, IgnoreCase bool
	// BeforeRun selects only runs with lower numbers, and 0 selects all. To continue a search, set it to
	// [api.SearchEnd.Before].
	BeforeRun   uint64
	Limit       int // maximum number of runs or messages, or 0 for no limit
	LinesPerRun int // lines to return for each run, at most MaxFoundLines
	// Budget limits how long the search takes. Once it is used up, the search stops as soon as it can be resumed later.
	// Zero means no limit.
	Budget time.Duration
}

func (s *Search) compilePattern() (*grep.Pattern, error) {
	pattern, err := grep.Compile(s.Text, s.Regexp, s.IgnoreCase)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	return pattern, nil
}

// Search returns one page of the runs whose output matches, newest first. Callers should set search.Limit and
// search.Budget.
func (s *Summarizer) Search(ctx context.Context, search Search) (api.Found, error) {
	out := api.Found{Items: []api.FoundRun{}}
	lines := 0
	var err error
	out.SearchEnd, err = s.StreamSearch(ctx, search, func(r *api.FoundRun, _ uint64) bool {
		if r != nil {
			out.Items = append(out.Items, *r)
			lines += len(r.Lines)
		}
		return lines < maxBufferedItems
	})
	return out, err
}

// StreamSearch is like [Summarizer.Search], but passes each matching run to yield as soon as it is found, newest first.
// It stops when yield returns false. To resume after a run, set [Search.BeforeRun] to yield's second argument.
//
// yield is also called frequently with a nil run, so that the caller can keep its connection alive.
func (s *Summarizer) StreamSearch(
	ctx context.Context, search Search, yield func(r *api.FoundRun, before uint64) bool,
) (api.SearchEnd, error) {
	pattern, err := search.compilePattern()
	if err != nil {
		return api.SearchEnd{}, err
	}

	maxLines := min(search.LinesPerRun, MaxFoundLines)
	scanner := runOutputScanner[runSearchMatches]{
		limit:           search.Limit,
		includesReasons: true,
		onLine: func(m *runSearchMatches, r *model.Run, t *model.Target, line *grep.MatchedLine) bool {
			format := func() api.FoundLine { return newMatchingLine(r, t, line, pattern) }
			return m.add(line, maxLines, format)
		},
		onRun:     func(r *model.Run, m *runSearchMatches) bool { return yield(m.toAPI(r), r.Num) },
		keepAlive: func(before uint64) bool { return yield(nil, before) },
	}
	return s.runSearchWithLimiter(ctx, &search, func(scope searchRunRange) (api.SearchEnd, error) {
		return scanner.scan(ctx, s, &search, scope, pattern)
	})
}

func newMatchingLine(
	r *model.Run, t *model.Target, line *grep.MatchedLine, pattern *grep.Pattern,
) api.FoundLine {
	printedMillis := outputStartMillis(r, t) + line.ElapsedMillis
	return newFoundLine(r, t, printedMillis, pattern.Excerpt(line.Text, maxLineBytes))
}

// outputStartMillis returns the base time for the timestamps in t's output, in Unix milliseconds. This is normally the
// time at which the command started.
func outputStartMillis(r *model.Run, t *model.Target) int64 {
	// If the start time is unknown, fall back to the latest known step before it.
	return cmp.Or(t.StartedMillis, t.GrantedMillis, t.LaunchedMillis, r.ClaimedMillis)
}

func newFoundLine(r *model.Run, t *model.Target, millis int64, text string) api.FoundLine {
	return api.FoundLine{
		Run:     r.ID,
		Job:     r.Job,
		Machine: t.Machine,
		State:   t.State.String(),
		Code:    t.Code,
		Time:    api.Time(millis),
		Line:    text,
	}
}

// runSearchMatches collects the matching lines of one run.
type runSearchMatches struct {
	count      int                      // the number of matching lines, including those that are not stored
	machines   bitSet                   // the machines with a match, by their position in the run
	firstLines []matchedLineWithSortKey // the first matching lines, in order
}

// matchedLineWithSortKey is a matching line with its place in a run's output. Lines are ordered by machine, and then by
// their position in that machine's output.
type matchedLineWithSortKey struct {
	order [3]uint64 // the machine's position in the run, followed by grep.MatchedLine.SortKey
	*api.FoundLine
}

// add records a line that matched the search. Every line is counted, but only the run's first maxLines matches are
// formatted and stored. It reports whether the number of stored lines grew.
func (m *runSearchMatches) add(line *grep.MatchedLine, maxLines int, format func() api.FoundLine) (grew bool) {
	m.count++
	m.machines.add(int(line.Ref.Target))

	// Lines arrive in any order, so find this line's place among the stored ones.
	order := [3]uint64{uint64(line.Ref.Target), line.SortKey[0], line.SortKey[1]}
	pos := sort.Search(len(m.firstLines), func(i int) bool {
		return slices.Compare(m.firstLines[i].order[:], order[:]) > 0
	})
	if pos >= maxLines {
		return false
	}

	isFull := len(m.firstLines) >= maxLines
	if isFull {
		m.firstLines = m.firstLines[:maxLines-1] // drop the last line to make room
	}
	m.firstLines = slices.Insert(m.firstLines, pos, matchedLineWithSortKey{order, new(format())})
	return !isFull
}

func (m *runSearchMatches) toAPI(r *model.Run) *api.FoundRun {
	out := &api.FoundRun{
		Run:      RunOf(r),
		Matches:  m.count,
		Machines: min(m.machines.size(), r.Counts.Total()),
		Lines:    make([]api.FoundLine, len(m.firstLines)),
	}
	for i, k := range m.firstLines {
		out.Lines[i] = *k.FoundLine
	}
	return out
}
