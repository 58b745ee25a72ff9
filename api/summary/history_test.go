package summary_test

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

const day = 24 * time.Hour

func newSummarizer(t *testing.T, n *apitest.Node) *summary.Summarizer {
	t.Helper()
	v, err := n.Read(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	return summary.New(summary.Config{Node: n, Now: n.Now, Log: slog.New(slog.DiscardHandler)}).SummarizerFor(v)
}

// addFinishedRun adds a finished run of job on machines and returns its number. The run fails on the machines in
// failed.
func addFinishedRun(n *apitest.Node, job string, ago time.Duration, machines []string, failed ...string) uint64 {
	r := n.AddRun(job, n.Now().Add(-ago), machines...)
	for i, m := range machines {
		state := model.OK
		if slices.Contains(failed, m) {
			state = model.Failed
		}
		n.FinishTarget(r.Num, i, state, state.Code())
	}
	return r.Num
}

func TestRunQuerySelectsRuns(t *testing.T) {
	n := apitest.New()
	addFinishedRun(n, "db1", 5*time.Hour, []string{"a", "b"}, "b")
	addFinishedRun(n, "db[1]", 4*time.Hour, []string{"a", "c"}, "a")
	n.UpdateRun(addFinishedRun(n, "web", 3*time.Hour, []string{"b"}), func(r *model.Run) {
		r.Cause = model.CauseManual
		r.Actor = "ben"
	})
	n.UpdateRun(addFinishedRun(n, "web", 2*time.Hour, []string{"c"}), func(r *model.Run) {
		r.KilledBy = "ben"
		r.Group = "front"
	})
	v := newSummarizer(t, n).View
	failed := func(s model.TargetState) bool { return s == model.Failed }
	for i, tc := range []struct {
		q    summary.RunQuery
		want []uint64
	}{
		{summary.RunQuery{}, []uint64{4, 3, 2, 1}},
		{summary.RunQuery{Job: "db*"}, []uint64{2, 1}},
		{summary.RunQuery{Job: "db[1]"}, []uint64{2}}, // a job has exactly this name, so it is not a pattern
		{summary.RunQuery{Job: "db1, web"}, []uint64{4, 3, 1}},
		{summary.RunQuery{Job: ","}, nil},
		{summary.RunQuery{Group: "front"}, []uint64{4}},
		{summary.RunQuery{Person: "ben"}, []uint64{4, 3}},
		{summary.RunQuery{Causes: []string{model.CauseManual}}, []uint64{3}},
		{summary.RunQuery{Machines: []string{"a"}}, []uint64{2, 1}},
		{summary.RunQuery{Machines: []string{"a"}, TargetState: failed}, []uint64{2}},
		{summary.RunQuery{Machines: []string{"[bc]"}, TargetState: failed}, []uint64{1}},
		{summary.RunQuery{Machines: []string{"b", "nobody"}}, []uint64{3, 1}},
		{summary.RunQuery{TargetState: func(s model.TargetState) bool { return s == model.OK }},
			[]uint64{4, 3, 2, 1}},
		{summary.RunQuery{
			SinceMillis: n.Now().Add(-4 * time.Hour).UnixMilli(), UntilMillis: n.Now().Add(-2 * time.Hour).UnixMilli(),
		}, []uint64{3, 2}},
	} {
		var walked, passed []uint64
		collect := func(r *model.Run, _ *model.Target) bool { walked = append(walked, r.Num); return true }
		for next := tc.q.Walk(v, 0, 1, collect); next != 0; { // a budget of 1 walks one run per call
			next = tc.q.Walk(v, next, 1, collect)
		}
		v.Runs(0, func(r *model.Run) bool {
			if tc.q.MatchesRun(v, r) {
				passed = append(passed, r.Num)
			}
			return true
		})
		if !slices.Equal(walked, tc.want) || !slices.Equal(passed, tc.want) {
			t.Errorf("query %d: walked %v, passed %v, want %v", i, walked, passed, tc.want)
		}
	}
}

func TestRankMachinesPutsIsolatedFailuresFirst(t *testing.T) {
	n := apitest.New()
	all := []string{"disk", "often", "crowd", "other"}
	for i := range 30 {
		addFinishedRun(n, "broken", 9*day-time.Duration(i)*time.Hour, all[2:], all[2:]...)
	}
	for i := range 5 {
		addFinishedRun(n, "frequent", 2*day-time.Duration(i)*time.Hour, all, "often")
	}
	for i := range 3 {
		addFinishedRun(n, fmt.Sprint("nightly", i), time.Hour, all, "disk")
	}
	v := newSummarizer(t, n).View
	assertRanking := func(got api.MachineRanking, want string) {
		t.Helper()
		text := ""
		for _, m := range got.Machines {
			text += fmt.Sprintf("%d. %s %d/%d in %d; ", m.Rank, m.Machine, m.FailedAlone, m.Failed,
				m.FailedAloneJobCount)
		}
		text += fmt.Sprint(got.Total)
		if text != want {
			t.Errorf("ranking = %s, want %s", text, want)
		}
	}
	full := summary.RankMachines(v, summary.RunQuery{}, 3)
	assertRanking(full, "1. disk 3/3 in 3; 2. often 5/5 in 1; 3. crowd 0/30 in 0; 4")
	if job := full.Machines[1].Jobs[0]; full.CutAt != 0 || job.Job != "frequent" ||
		job.LastRun != fmt.Sprint("frequent_", n.Now().Add(-44*time.Hour).Unix()) {
		t.Errorf("cut at %v, job %+v, want no cut and the last run of job frequent", full.CutAt, job)
	}
	assertRanking(summary.RankMachines(v, summary.RunQuery{SinceMillis: n.Now().Add(-day).UnixMilli()}, 9),
		"1. disk 3/3 in 3; 1")
	assertRanking(summary.RankMachines(v, summary.RunQuery{Machines: []string{"o*"}}, 9),
		"1. often 5/5 in 1; 2. other 0/30 in 0; 2")
	assertRanking(summary.RankMachines(v, summary.RunQuery{Machines: []string{"crowd"}}, 9), "1. crowd 0/30 in 0; 1")
	truncated := summary.RankMachinesWithBudget(v, summary.RunQuery{}, 9, 9000)
	assertRanking(truncated, "1. disk 3/3 in 3; 1")
	if truncated.CutAt.Time().Unix() != n.Now().Add(-44*time.Hour).Unix() {
		t.Errorf("cut at %v, want 44 hours ago", truncated.CutAt.Time())
	}
}

func TestJobTrendDetectsSlowdown(t *testing.T) {
	// stepChange returns a function that maps a run's age to its duration. Runs older than changed take before, and
	// newer runs take after.
	stepChange := func(before, after, changed time.Duration) func(time.Duration) time.Duration {
		return func(ago time.Duration) time.Duration {
			if ago > changed {
				return before
			}
			return after
		}
	}
	for name, tc := range map[string]struct {
		first, last, every time.Duration
		duration           func(ago time.Duration) time.Duration
		want               string
	}{
		"slower": {34 * day, day, day, stepChange(3*time.Minute, 11*time.Minute, 20*day),
			"660000 660000 180000 month, a month ago 180000"},
		"lately": {12 * day, day, day, stepChange(time.Minute, 2*time.Minute, 4*day),
			"120000 60000 0 week, a week ago 60000"},
		"gradually, with a short history": {
			24 * day, day, day, func(ago time.Duration) time.Duration { return (40*day - ago) / day * time.Second },
			"37000 30000 0 month, 3 weeks ago 17000",
		},
		"one outlier": {34 * day, day, day, stepChange(time.Minute, time.Hour, day), "60000 60000 60000 "},
		"a bad hour": {8 * day, time.Minute, 10 * time.Minute, stepChange(time.Minute, 5*time.Minute, time.Hour),
			"60000 60000 0 "},
		"milliseconds": {34 * day, day, day, stepChange(20*time.Millisecond, 900*time.Millisecond, 5*day),
			"900 20 20 "},
		"one old sample":   {29 * day, day, 7 * day, stepChange(time.Second, time.Minute, 25*day), "60000 60000 1000 "},
		"only a year ago":  {365 * day, 365 * day, day, stepChange(time.Minute, 0, 0), "60000 0 0 "},
		"faster than once": {34 * day, day, day, stepChange(time.Hour, time.Minute, 5*day), "60000 3600000 3600000 "},
	} {
		n := apitest.New()
		n.AddJob("j", nil)
		last := ""
		for ago := tc.first; ago >= tc.last; ago -= tc.every {
			n.UpdateRun(n.AddRun("j", n.Now().Add(-ago)).Num, func(r *model.Run) {
				r.State = model.RunOK
				r.EndedMillis = r.ClaimedMillis + tc.duration(ago).Milliseconds()
				last = r.ID
			})
		}
		addFinishedRun(n, "j", 0, []string{"a"}, "a")
		job, err := newSummarizer(t, n).Job(t.Context(), "j")
		if err != nil {
			t.Fatal(err)
		}
		trend := job.Trend
		got := fmt.Sprint(trend.NowMillis, trend.WeekAgoMillis, trend.MonthAgoMillis) + " " + trend.SlowerThan
		if trend.SlowerThan != "" {
			got += fmt.Sprint(", ", trend.FasterWhen(), " ", trend.FasterMillis)
		}
		if got != tc.want || trend.LastOK.ID != last {
			t.Errorf("%s: %q, want %q; the last success is %s, want %s", name, got, tc.want, trend.LastOK.ID, last)
		}
	}
}

func TestTimelineExcludesStartsAfterPeriod(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", func(s *model.JobStatus) { s.Skipped = 12 })
	tickAgo := func(ago time.Duration) int64 { return n.Now().Add(-ago).Unix() }
	n.AddSkips("j",
		model.Skip{
			Reason: model.SkipPaused,
			First:  tickAgo(20*day + 2*time.Hour),
			Last:   tickAgo(20*day - 8*time.Hour),
			Count:  11,
		},
		model.Skip{Reason: model.SkipMissed, First: tickAgo(day), Last: tickAgo(day), Count: 1})
	for _, ago := range []time.Duration{22 * day, 20*day + 5*time.Hour, 2 * day} {
		num := addFinishedRun(n, "j", ago, []string{"a"}, "a")
		n.UpdateRun(num, func(r *model.Run) { r.EndedMillis = r.ClaimedMillis + 1000 })
	}
	got, err := newSummarizer(t, n).Timeline(t.Context(), n.Now().Add(-21*day), n.Now().Add(-20*day),
		summary.JobFilter{})
	if err != nil || got.Failed != 1 || got.Skipped != 3 || len(got.Events) != 2 {
		t.Errorf("timeline = %+v, %v, want 1 failed, 3 skipped and 2 events", got, err)
	}
}

func TestTargetsReportsMaintenanceByPattern(t *testing.T) {
	n := apitest.New()
	n.AddWindow(model.Window{Scope: model.ScopeMachine, Name: "web-*", IsPattern: true, FromMillis: 1})
	got := newSummarizer(t, n).Targets(&model.Job{Name: "j"}, api.Matched{
		Machines: []api.MatchedMachine{{Machine: "web-1"}, {Machine: "db-1"}},
	})
	if got.Maintenance != "" || got.Machines[0].Maintenance == "" || got.Machines[1].Maintenance != "" {
		t.Errorf("targets = %+v, want only web-1 under maintenance", got)
	}
}

// repeatingView is a View that repeats its newest run forever, so that a walk reaches older runs only if it filters by
// state.
type repeatingView struct{ summary.View }

func (v repeatingView) FindRuns(f model.RunFilter, yield func(*model.Run, *model.Target) bool) {
	v.View.FindRuns(f, func(r *model.Run, _ *model.Target) bool {
		for yield(r, nil) {
			if f.State != nil {
				return true
			}
		}
		return false
	})
}

func TestTimelineOverRunLimitOmitsOnlyOldSuccesses(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	addFinishedRun(n, "j", 5*time.Hour, []string{"a"}, "a")
	addFinishedRun(n, "j", time.Hour, []string{"a"})
	summarizer := newSummarizer(t, n)
	summarizer.View = repeatingView{summarizer.View}
	got, err := summarizer.Timeline(t.Context(), n.Now().Add(-day), n.Now(), summary.JobFilter{})
	if err != nil || got.OK != 100_000 || got.Failed != 1 || got.CutAt == 0 {
		t.Errorf("timeline = %+v, %v, want it cut with 100000 OK and 1 failed", got, err)
	}
}

func TestJobsWithLimitZeroOnlyCounts(t *testing.T) {
	n := apitest.New()
	n.AddJob("backup", nil)
	list, err := newSummarizer(t, n).Jobs(t.Context(), summary.JobFilter{}, "", 0)
	if err != nil || len(list.Jobs) != 0 || list.Counts["all"] != 1 {
		t.Errorf("Jobs = %+v, %v, want no jobs listed and a count of 1", list, err)
	}
}
