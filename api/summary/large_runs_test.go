package summary_test

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestFindTargetsInStateYieldsMatchesUntilStopped(t *testing.T) {
	n := apitest.New()
	failed := []string{"a", "c", "d", "f"}
	run := addFinishedRun(n, "job", time.Hour, []string{"a", "b", "c", "d", "e", "f"}, failed...)
	view := newSummarizer(t, n).View
	for limit := 1; limit <= len(failed)+1; limit++ {
		var got []string
		summary.FindTargetsInState(view, run, index.IsFailure, func(target model.Target) bool {
			got = append(got, target.Machine)
			return len(got) < limit
		})
		if want := failed[:min(limit, len(failed))]; !slices.Equal(got, want) {
			t.Errorf("with limit %d: got %v, want %v", limit, got, want)
		}
	}
}

// outcomeReadCounter counts the runs whose failed machines are read.
type outcomeReadCounter struct {
	summary.View
	reads int
}

func (c *outcomeReadCounter) FindMachinesByState(run uint64, wanted func(model.TargetState) bool, yield func(string)) {
	c.reads++
	c.View.FindMachinesByState(run, wanted, yield)
}

func thousandMachines() []string {
	machines := make([]string, 1000)
	for i := range machines {
		machines[i] = fmt.Sprintf("m%03d", i)
	}
	return machines
}

func TestRefreshIndexPrefetchesFailedMachinesOfLargeRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := apitest.New()
		service := summary.New(summary.Config{
			Node: n, ChangeTracker: index.NewChangeTracker(), Now: n.Now, Log: slog.New(slog.DiscardHandler),
		})
		go func() { _ = service.RefreshIndexLoop(t.Context()) }()
		for _, age := range []time.Duration{6 * 24 * time.Hour, time.Hour} {
			time.Sleep(time.Minute)
			addFinishedRun(n, "job", age, thousandMachines(), "m001")
		}
		time.Sleep(time.Minute)
		view := &outcomeReadCounter{View: newSummarizer(t, n).View}
		failed := summary.WeeklyFailuresOf(service.SummarizerFor(view), "m001")
		if failed != 2 || view.reads != 0 {
			t.Errorf("got %d failures after %d reads, want 2 after 0", failed, view.reads)
		}
	})
}

func TestMachineListReadsLargeRunAgainOnlyAfterLateResult(t *testing.T) {
	n := apitest.New()
	run := addFinishedRun(n, "job", time.Hour, thousandMachines(), "m001", "m002")
	service := summary.New(summary.Config{Node: n, Now: n.Now, Log: slog.New(slog.DiscardHandler)})
	assertFailed := func(wantReads int, want ...string) {
		t.Helper()
		view := &outcomeReadCounter{View: newSummarizer(t, n).View}
		list, err := service.SummarizerFor(view).Machines(t.Context(), "", "failed", "")
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, m := range list.Notable {
			got = append(got, m.Name)
			if len(m.Recent) != 1 {
				t.Errorf("%s has %d recent results, want 1", m.Name, len(m.Recent))
			}
		}
		if !slices.Equal(got, want) || view.reads != wantReads {
			t.Errorf("got %v after %d reads, want %v after %d", got, view.reads, want, wantReads)
		}
	}
	assertFailed(1, "m001", "m002")
	assertFailed(0, "m001", "m002")
	n.FinishTarget(run, 1, model.OK, 0)
	assertFailed(1, "m002")
}

// slowOutcomesView takes 100 ms to read the results of a run.
type slowOutcomesView struct{ summary.View }

func (v slowOutcomesView) TargetStates(run uint64, yield func(uint32, string, model.TargetState) bool) {
	time.Sleep(100 * time.Millisecond)
	v.View.TargetStates(run, yield)
}

func (v slowOutcomesView) FindMachinesByState(run uint64, wanted func(model.TargetState) bool, yield func(string)) {
	time.Sleep(100 * time.Millisecond)
	v.View.FindMachinesByState(run, wanted, yield)
}

func TestMachineListReadsLargeRunsUntilRankingTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := apitest.New()
		for age := 7 * time.Hour; age > 0; age -= time.Hour {
			addFinishedRun(n, "job", age, thousandMachines(), "m001")
		}
		service := summary.New(summary.Config{Node: n, Now: n.Now, Log: slog.New(slog.DiscardHandler)})
		for _, request := range []struct {
			timeout    time.Duration
			wantFailed int
		}{{150 * time.Millisecond, 2}, {150 * time.Millisecond, 4}, {0, 7}, {time.Nanosecond, 7}} {
			summarizer := service.SummarizerFor(slowOutcomesView{newSummarizer(t, n).View})
			summarizer.RankingTimeout = request.timeout
			failed := summary.WeeklyFailuresOf(summarizer, "m001")
			list, err := summarizer.Machines(t.Context(), "", "", "")
			if err != nil || failed != request.wantFailed || (list.CutAt != 0) != (failed < 7) {
				t.Errorf("timeout %v: %d failures, cut at %v, error %v; want %d failures",
					request.timeout, failed, list.CutAt, err, request.wantFailed)
			}
		}
	})
}

func TestTimelineReadsLargeRunsOverSeveralRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := apitest.New()
		n.AddJob("job", nil)
		for age := 5 * time.Hour; age > 0; age -= time.Hour {
			addFinishedRun(n, "job", age, thousandMachines(), "m001")
		}
		service := summary.New(summary.Config{Node: n, Now: n.Now, Log: slog.New(slog.DiscardHandler)})
		summarizer := service.SummarizerFor(slowOutcomesView{newSummarizer(t, n).View})
		for _, wantUnread := range []int{3, 1, 0} {
			timeline, err := summarizer.Timeline(t.Context(), n.Now().Add(-6*time.Hour), n.Now(), summary.JobFilter{})
			if err != nil {
				t.Fatal(err)
			}
			runs := map[bool]int{}
			for _, event := range timeline.Events {
				runs[event.Unread] += event.N
			}
			if runs[true] != wantUnread || runs[false] != 5-wantUnread {
				t.Errorf("%d runs were read and %d not, want %d unread of 5", runs[false], runs[true], wantUnread)
			}
		}
	})
}
