package summary_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

func newSearchSummarizer(t *testing.T, n summary.Node) *summary.Summarizer {
	t.Helper()
	v, err := n.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	return summary.New(summary.Config{
		Node: n, Now: apitest.New().Now, Log: slog.New(slog.DiscardHandler),
	}).SummarizerFor(v)
}

// newNodeWithFailures returns a node with three runs, an hour apart, and the newest of those runs. In each run, 40
// machines fail with one of three messages.
func newNodeWithFailures() (*apitest.Node, *model.Run) {
	n := apitest.New()
	n.AddJob("sync", func(*model.JobStatus) {})
	var machines []string
	for i := range 40 {
		machines = append(machines, fmt.Sprintf("web-%d", i))
	}
	var r *model.Run
	for hour := range 3 {
		r = n.AddRun("sync", n.Now().Add(time.Duration(hour-3)*time.Hour), machines...)
		for i, name := range machines {
			text, code := fmt.Sprintf("rsync[%d]: %s lost 10.0.%d.1\n", 97*i+hour, name, i), 12
			if i < 3 {
				text, code = "disk full\n", 1
			} else if i < 8 {
				text, code = "", 2
			}
			n.AppendOutput(r.Num, i, []byte(text))
			n.FinishTarget(r.Num, i, model.Failed, code)
		}
	}
	return n, r
}

func TestRunGroupingIgnoresNumbers(t *testing.T) { synctest.Test(t, testRunGroupingIgnoresNumbers) }

func testRunGroupingIgnoresNumbers(t *testing.T) {
	n, r := newNodeWithFailures()
	detail, err := newSearchSummarizer(t, n).Run(t.Context(), r.ID, "")
	var sizes []int
	for _, g := range detail.Groups {
		sizes = append(sizes, g.Count)
	}
	if err != nil || !slices.Equal(sizes, []int{32, 5, 3}) {
		t.Errorf("group sizes = %v, %v, want [32 5 3]", sizes, err)
	}
}

func TestMessagesGroupsFailedMachines(t *testing.T) {
	n, _ := newNodeWithFailures()
	summarizer := newSearchSummarizer(t, n)
	all, err := summarizer.GroupOutputLines(t.Context(), summary.Search{})
	var got []string
	for _, m := range all.Items {
		got = append(got,
			fmt.Sprint(m.Pattern, "|", m.Runs, m.Machines, m.Lines, m.JobNames, m.Chart[0], m.Chart[1], m.Chart[12]))
	}
	want := []string{
		"rsync[#]: <machine> lost #|3 32 96 [sync] 1 0 1", "|3 5 15 [sync] 1 0 1", "disk full|3 3 9 [sync] 1 0 1",
	}
	if err != nil || !slices.Equal(got, want) || !all.Complete || all.Machines != 40 || all.ChartStepMillis != 300_000 {
		t.Errorf("messages = %q, end %+v, %v, want the complete groups of 40 machines", got, all.SearchEnd, err)
	}
	partial, err := summarizer.GroupOutputLines(t.Context(), summary.Search{
		Budget: 1, Machines: []string{"web-1"},
	})
	if err != nil || partial.Complete || partial.Before != 3 || partial.Runs != 1 || len(partial.Items) != 1 ||
		partial.Items[0].Pattern != "disk full" {
		t.Errorf("with budget 1: got %+v, %v, want a partial result from 1 run", partial, err)
	}
}

// singleFileNode is a node whose ScanOutput delivers all output oldest first, as a single file with many small runs
// does. Each run has the given number of lines.
type singleFileNode struct {
	*apitest.Node
	lines, scans int
}

func (n *singleFileNode) ScanOutput(_ context.Context, s *grep.ScanRequest) (int, error) {
	n.scans++
	for run := s.MinRun; run <= s.MaxRun; run++ {
		for i := 0; i < n.lines && s.WantsRun(run); i++ {
			s.OnMatch(grep.MatchedLine{
				Ref: model.TargetRef{Run: run}, SortKey: [2]uint64{0, uint64(i)}, Text: fmt.Append(nil, "line ", i),
			})
		}
	}
	s.OnProgress(0)
	return 0, nil
}

func TestStreamSearchDefersRunsOverMemoryLimit(t *testing.T) {
	const runs = 600
	n := &singleFileNode{Node: apitest.New(), lines: 60}
	for i := range runs {
		n.AddRun("j", n.Now().Add(time.Duration(i-runs)*time.Second), "m")
	}
	next := uint64(runs)
	search := summary.Search{Text: "line", LinesPerRun: 50}
	end, err := newSearchSummarizer(t, n).StreamSearch(t.Context(), search, func(r *api.FoundRun, _ uint64) bool {
		if r != nil {
			if r.Run.Num != next || r.Matches != 60 || len(r.Lines) != 50 || r.Lines[49].Line != "line 49" {
				t.Fatalf("want run %d with 60 matches and 50 lines, got %+v", next, r)
			}
			next--
		}
		return true
	})
	if err != nil || !end.Complete || next != 0 || n.scans < 2 {
		t.Errorf("%d runs left after %d scans, end %+v, %v, want 0 after at least 2", next, n.scans, end, err)
	}
	n.lines = 1
	found, err := newSearchSummarizer(t, n).Search(t.Context(), summary.Search{Text: "line", Limit: 2})
	if err != nil || len(found.Items) != 2 || found.Items[0].Run.Num != runs || found.Before != runs-1 {
		t.Errorf("with a limit: got %+v, %v, want the 2 newest runs", found, err)
	}
}

// Searches whose clients stop reading must not block other searches until the concurrency limit is reached. They must
// end when their requests are canceled.
func TestSearchLimitsConcurrency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := newNodeWithFailures()
		summarizer := newSearchSummarizer(t, n)
		s := summary.Search{Text: "disk"}
		ctx, cancel := context.WithCancel(t.Context())
		var stalled sync.WaitGroup
		for range 4 {
			if _, err := summarizer.Search(t.Context(), s); err != nil {
				t.Error(err)
			}
			stalled.Go(func() {
				blockUntilCanceled := func(*api.FoundRun, uint64) bool {
					<-ctx.Done()
					return true
				}
				if _, err := summarizer.StreamSearch(ctx, s, blockUntilCanceled); !errors.Is(err, context.Canceled) {
					t.Errorf("canceled search = %v, want context.Canceled", err)
				}
			})
			synctest.Wait()
		}
		if _, err := summarizer.Search(t.Context(), s); model.CodeOf(err) != model.CodeTooMany {
			t.Errorf("search over the limit = %v, want CodeTooMany", err)
		}
		cancel()
		stalled.Wait()
		if found, err := summarizer.Search(t.Context(), s); err != nil || len(found.Items) != 3 {
			t.Errorf("search after the others ended = %+v, %v, want 3 items", found, err)
		}
	})
}
