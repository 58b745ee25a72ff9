package summary_test

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// newNodeWithMissingOutput returns a node with six failed runs, one per hour. The output of runs 1 and 2 was not
// restored, and the output of runs 3 and 5 was deleted. Run 3 has a different job and machine.
func newNodeWithMissingOutput() *apitest.Node {
	n := apitest.New()
	for i := range 6 {
		job, machine := "sync", "web-1"
		if i == 2 {
			job, machine = "dump", "db-1"
		}
		r := n.AddRun(job, n.Now().Add(time.Duration(i-6)*time.Hour), machine)
		n.AppendOutput(r.Num, 0, []byte("giving up\n"))
		n.FinishTarget(r.Num, 0, model.Failed, 1)
	}
	for num, notRestored := range map[uint64]bool{1: true, 2: true, 3: false, 5: false} {
		n.DropOutput(num, notRestored)
	}
	return n
}

func TestSearchCountsMissingOutput(t *testing.T) {
	n := newNodeWithMissingOutput()
	summarizer := newSearchSummarizer(t, n)
	historyFrom := summarizer.View.HistoryStartMillis("")
	hoursAgo := func(hours time.Duration) int64 { return n.Now().Add(-hours * time.Hour).UnixMilli() }
	for name, tc := range map[string]struct {
		query                summary.RunQuery
		deleted, notRestored int
		from                 int64
	}{
		"all":                {summary.RunQuery{}, 2, 2, historyFrom},
		"job":                {summary.RunQuery{Job: "dump"}, 1, 0, summarizer.View.HistoryStartMillis("dump")},
		"job pattern":        {summary.RunQuery{Job: "s*"}, 1, 2, historyFrom},
		"machine":            {summary.RunQuery{Machines: []string{"db-1"}}, 1, 0, historyFrom},
		"machine pattern":    {summary.RunQuery{Machines: []string{"web*"}}, 1, 2, historyFrom},
		"cause":              {summary.RunQuery{Causes: []string{model.CauseManual}}, 0, 0, historyFrom},
		"within the history": {summary.RunQuery{SinceMillis: hoursAgo(3)}, 1, 0, 0},
		"before the history": {summary.RunQuery{SinceMillis: hoursAgo(9), UntilMillis: hoursAgo(8)}, 0, 0, historyFrom},
	} {
		want := api.SearchEnd{
			Complete: true, HistoryFrom: api.Time(tc.from),
			Missing: api.MissingOutput{Deleted: tc.deleted, NotRestored: tc.notRestored},
		}
		found, err := summarizer.Search(t.Context(), summary.Search{RunQuery: tc.query, Text: "mismatch"})
		if err != nil || found.SearchEnd != want {
			t.Errorf("%s: search ends with %+v, %v; want %+v", name, found.SearchEnd, err, want)
		}
		for _, text := range []string{"", "giving"} {
			got, err := summarizer.GroupOutputLines(t.Context(), summary.Search{RunQuery: tc.query, Text: text})
			if err != nil || got.SearchEnd != want || got.Ungrouped != got.UngroupedMissing || len(got.Items) > 1 {
				t.Errorf("%s: messages for %q are %+v, %v; want the end %+v", name, text, got, err, want)
			}
		}
	}
}

func TestSearchPagesCountEachMissingRunOnce(t *testing.T) {
	summarizer := newSearchSummarizer(t, newNodeWithMissingOutput())
	s := summary.Search{Text: "giving", Limit: 1}
	for page, want := range []api.MissingOutput{{}, {Deleted: 1}, {Deleted: 1, NotRestored: 2}} {
		found, err := summarizer.Search(t.Context(), s)
		if err != nil || found.Missing != want || (found.HistoryFrom != 0) != (page == 2) {
			t.Errorf("page %d ends with %+v, %v; want %+v", page, found.SearchEnd, err, want)
		}
		s.BeforeRun = found.Before
	}
}

func TestSearchCountsJobsWithShorterHistory(t *testing.T) {
	n := newNodeWithMissingOutput()
	n.AddJob("dump", func(s *model.JobStatus) { s.HistoryTrimmed = true })
	for since, want := range map[time.Duration]int{5 * time.Hour: 1, 3 * time.Hour: 0} {
		query := summary.RunQuery{SinceMillis: n.Now().Add(-since).UnixMilli()}
		found, err := newSearchSummarizer(t, n).Search(t.Context(), summary.Search{RunQuery: query, Text: "x"})
		if err != nil || found.ShorterHistoryJobs != want {
			t.Errorf("since %s: end = %+v, %v, with the wrong ShorterJobs", since, found.SearchEnd, err)
		}
	}
}

// A machine that printed nothing has no missing output. Output that an older version omitted during a restore is
// missing, but is not counted under any reason.
func TestMessagesDistinguishesMissingFromEmptyOutput(t *testing.T) {
	n := apitest.New()
	dropped := n.AddRun("sync", n.Now().Add(-2*time.Hour), "loud", "silent")
	n.AppendOutput(dropped.Num, 0, []byte("giving up\n"))
	n.FinishTarget(dropped.Num, 0, model.Failed, 1)
	n.FinishTarget(dropped.Num, 1, model.Failed, 2)
	n.DropOutput(dropped.Num, false)
	unmarked := n.AddRun("sync", n.Now().Add(-time.Hour), "loud")
	n.AddOutputGap(unmarked.Num, 0, 10)
	n.FinishTarget(unmarked.Num, 0, model.Failed, 1)
	got, err := newSearchSummarizer(t, n).GroupOutputLines(t.Context(), summary.Search{})
	if err != nil || len(got.Items) != 1 || got.Items[0].Examples[0].Machine != "silent" {
		t.Fatalf("messages = %+v, %v, want one, from the silent machine", got, err)
	}
	if got.Ungrouped != 2 || got.UngroupedMissing != 1 || got.Missing != (api.MissingOutput{Deleted: 1}) {
		t.Errorf("messages = %+v, want 2 ungrouped, 1 of them with deleted output", got)
	}
}

// longHistoryView is a View with many scheduled runs whose output was dropped. It counts the runs that a real view
// would have to read: those that match the filters on number, job, time and dropped output.
type longHistoryView struct {
	summary.View
	runs     uint64
	runsRead int
}

func (v *longHistoryView) FindRuns(f model.RunFilter, yield func(*model.Run, *model.Target) bool) {
	for num := min(f.BeforeNum-1, v.runs); num >= max(f.MinNum, 1); num-- {
		r := &model.Run{Num: num, Cause: "tick", ClaimedMillis: int64(num), OutputDropped: true}
		if f.HasUnsuccessful || f.State != nil && !f.State(r.State) {
			continue // like the real view, which knows this from its index without reading the run
		}
		v.runsRead++
		if f.Matches(r) && !yield(r, nil) {
			return
		}
	}
}

// manualNewestView is a longHistoryView whose newest run is a manual run.
type manualNewestView struct{ *longHistoryView }

func (v manualNewestView) FindRuns(f model.RunFilter, yield func(*model.Run, *model.Target) bool) {
	manual := &model.Run{Num: v.runs + 1, Cause: model.CauseManual, ClaimedMillis: int64(v.runs + 1)}
	if !f.Matches(manual) || yield(manual, nil) {
		v.longHistoryView.FindRuns(f, yield)
	}
}

func TestMessagesWithFilterReadsHistoryOnce(t *testing.T) {
	const runs = 50_000
	query := summary.RunQuery{Causes: []string{model.CauseManual}}
	for _, text := range []string{"", "hello"} {
		summarizer := newSearchSummarizer(t, &singleFileNode{Node: apitest.New()})
		history := &longHistoryView{View: summarizer.View, runs: runs}
		summarizer.View = manualNewestView{history}
		if _, err := summarizer.GroupOutputLines(t.Context(), summary.Search{RunQuery: query, Text: text}); err != nil {
			t.Fatal(err)
		}
		if history.runsRead > runs+100 {
			t.Errorf("messages for %q read %d runs, want about %d", text, history.runsRead, runs)
		}
	}
}

func TestSearchStopsCountingMissingOutputAtBudget(t *testing.T) {
	const runs = 50_000
	summarizer := newSearchSummarizer(t, &singleFileNode{Node: apitest.New()})
	summarizer.View = &longHistoryView{View: summarizer.View, runs: runs}
	found, err := summarizer.Search(t.Context(), summary.Search{Text: "hello", Budget: 1})
	if got := found.Missing; err != nil || !got.AtLeast || got.Deleted == 0 || got.Deleted >= runs {
		t.Errorf("missing = %+v, %v, want a partial count marked AtLeast", got, err)
	}
}
