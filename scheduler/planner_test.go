package scheduler

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// timeAfterTick returns the time that is millis milliseconds after tick.
func timeAfterTick(tick int64, millis int64) time.Time { return time.Unix(tick, millis*1e6) }

// newSyncedPlanner returns a planner that has loaded the model's jobs.
func newSyncedPlanner(t testing.TB, m *stateModel) *tickPlanner {
	p := newTickPlanner()
	p.syncJobsFromView(modelView{m}, failOnBadSchedule(t))
	return p
}

func failOnBadSchedule(t testing.TB) func(string, error) {
	return func(job string, err error) { t.Errorf("invalid schedule of %s: %v", job, err) }
}

// A tick is on time if it is up to 2 s late. After that it is caught up until misfire_grace, and then it is missed.
func TestPlanAges(t *testing.T) {
	const tick = 1_767_225_600 // the start of a minute
	tests := []struct {
		grace time.Duration
		now   time.Time
		want  string
	}{
		{time.Minute, timeAfterTick(tick-1, 999), "none"},
		{time.Minute, timeAfterTick(tick, 0), "tick"},
		{time.Minute, timeAfterTick(tick+2, 0), "tick"},
		{time.Minute, timeAfterTick(tick+2, 1), "misfire"},
		{time.Minute, timeAfterTick(tick+59, 999), "misfire"},
		{time.Minute, timeAfterTick(tick+60, 0), "missed"},
		{0, timeAfterTick(tick, 0), "tick"},
		{0, timeAfterTick(tick+2, 0), "tick"},
		{0, timeAfterTick(tick+2, 1), "missed"},
		{time.Second, timeAfterTick(tick+2, 0), "tick"},
		{3500 * time.Millisecond, timeAfterTick(tick+3, 499), "misfire"},
		{3500 * time.Millisecond, timeAfterTick(tick+3, 500), "missed"},
	}

	for _, test := range tests {
		t.Run(fmt.Sprintf("grace=%s,late=%s", test.grace, test.now.Sub(timeAfterTick(tick, 0))), func(t *testing.T) {
			m := newModel(time.Now)
			j := newTestJob("j")
			j.Schedule.Year, j.MisfireGrace = "2026", test.grace
			m.putJob(j, tick-1)
			claims := newSyncedPlanner(t, m).planDueClaims(test.now, true)
			got := "none"
			for _, claim := range claims {
				if claim.Tick != tick {
					// With the longest delays, the next minute's tick is due as well.
					continue
				}
				got = claim.Cause
				if claim.Skip != 0 {
					got = claim.Skip.String()
				}
			}
			if got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}

func TestPlanStartsOnlyNewestOverdueTickOfReplacingJob(t *testing.T) {
	const tick = 1_767_225_600 // the start of a minute
	tests := []struct {
		name        string
		grace, late time.Duration
		want        []string // each claim's first tick in minutes, and what it asks for
	}{
		{"one overdue start", time.Hour, 50 * time.Second, []string{"0 misfire"}},
		{"several", time.Hour, 210 * time.Second, []string{"0 missed 3", "3 misfire"}},
		{"the newest is on time", time.Hour, time.Minute, []string{"0 missed 1", "1 tick"}},
		{"some are beyond the grace", 2 * time.Minute, 330 * time.Second, []string{"0 missed 5", "5 misfire"}},
		{"all are beyond the grace", 10 * time.Second, 90 * time.Second, []string{"0 missed 2"}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			j := newTestJob("j")
			j.Schedule.Year, j.MisfireGrace, j.OverlapAction = "2026", test.grace, model.QueueReplace
			planAfter := func(mark int64) []model.Claim {
				m := newModel(time.Now)
				m.putJob(j, mark)
				return newSyncedPlanner(t, m).planDueClaims(time.Unix(tick, 0).Add(test.late), true)
			}

			var got []string
			claims := planAfter(tick - 1)
			if skip := claims[0]; skip.Skip != 0 { // the planner continues once the skip is recorded
				got = append(got, fmt.Sprint((skip.Tick-tick)/60, " ", skip.Skip, " ", skip.Count))
				claims = planAfter(skip.LastTick)
			}
			for _, claim := range claims {
				got = append(got, fmt.Sprint((claim.Tick-tick)/60, " ", claim.Cause))
			}

			if !slices.Equal(got, test.want) {
				t.Errorf("claims = %q, want %q", got, test.want)
			}
		})
	}
}

// Claims are in tick order across all jobs, and a job's consecutive missed ticks form a single claim.
func TestPlanOrder(t *testing.T) {
	m := newModel(time.Now)
	for i, sec := range []string{"*/20", "*/30", "*"} {
		j := newTestJob(fmt.Sprint("j", i))
		j.Schedule.Sec, j.MisfireGrace = sec, []time.Duration{time.Minute, time.Minute, 0}[i]
		m.putJob(j, 1200)
	}
	var got []string
	p := newSyncedPlanner(t, m)
	now := timeAfterTick(1300, 0)
	for claims := p.planDueClaims(now, true); len(claims) > 0; claims = p.planDueClaims(now, true) {
		for _, c := range claims {
			got = append(got,
				fmt.Sprintf("%s %d-%d %d %s%s", c.Job, c.Tick, c.LastTick, c.Count, c.Cause, skipName(c.Skip)))
		}
		acceptClaims(t, p, m, claims)
	}
	want := []string{
		"j2 1201-1297 97 missed", "j0 1220-1240 2 missed", "j1 1230-1230 1 missed",
		"j0 1260-0 0 misfire", "j1 1260-0 0 misfire", "j0 1280-0 0 misfire", "j1 1290-0 0 misfire",
		"j2 1298-0 0 tick", "j2 1299-0 0 tick", "j0 1300-0 0 tick", "j2 1300-0 0 tick",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%q\nwant\n%q", got, want)
	}
}

// acceptClaims simulates the state machine accepting all claims, and passes the results to the planner.
func acceptClaims(t *testing.T, p *tickPlanner, m *stateModel, claims []model.Claim) {
	t.Helper()
	results := make([]model.ClaimResult, len(claims))
	for i, c := range claims {
		results[i] = model.ClaimResult{Outcome: model.ClaimRun}
		if c.Skip != 0 {
			results[i] = model.ClaimResult{Outcome: model.ClaimSkipped, Skip: c.Skip}
		}
		m.jobs[c.Job].mark = max(c.Tick, c.LastTick)
	}
	if p.applyClaimResults(modelView{m}, claims, results, failOnBadSchedule(t)) {
		t.Fatal("accepted claims triggered a new plan")
	}
}

func skipName(r model.SkipReason) string {
	if r == 0 {
		return ""
	}
	return r.String()
}

// A backlog that is too large for one plan is split into several plans, without losing or reordering ticks.
func TestPlanSplitsLargeBacklog(t *testing.T) {
	m := newModel(time.Now)
	j := newTestJob("missed")
	j.Schedule.Sec, j.MisfireGrace = "*", 0
	m.putJob(j, 0)
	for i := range 3 {
		j := newTestJob(fmt.Sprint("caught up ", i))
		j.Schedule.Sec, j.MisfireGrace = "*", 10_000*time.Second
		m.putJob(j, 2_499_999-9_000)
	}
	p := newSyncedPlanner(t, m)
	now := timeAfterTick(2_500_000, 0)
	marks := map[string]int64{"missed": 0, "caught up 0": 2_490_999, "caught up 1": 2_490_999, "caught up 2": 2_490_999}
	plans := 0
	for claims := p.planDueClaims(now, true); len(claims) > 0; claims = p.planDueClaims(now, true) {
		plans++
		if len(claims) > maxClaimsPerPlan {
			t.Fatalf("%d claims in one plan, want at most maxClaimsPerPlan", len(claims))
		}
		for _, c := range claims {
			if c.Tick != marks[c.Job]+1 {
				t.Fatalf("%s: tick %d follows %d, want consecutive ticks", c.Job, c.Tick, marks[c.Job])
			}
			marks[c.Job] = max(c.Tick, c.LastTick)
			if c.Count > maxSkippedTicksPerPlan || (c.Skip != 0 && int64(c.Count) != c.LastTick-c.Tick+1) {
				t.Fatalf("claim = %+v, want Count to match its range and be within maxSkippedTicksPerPlan", c)
			}
		}

		acceptClaims(t, p, m, claims)
	}
	for job, mark := range marks {
		if mark != 2_500_000 {
			t.Errorf("%s is planned up to %d, want 2500000", job, mark)
		}
	}
	if plans < 4 {
		t.Errorf("got %d plans, want the backlog split into at least 4", plans)
	}
}

// Unchanged jobs are neither recompiled nor moved in the heap.
func TestSyncTouchesOnlyChanges(t *testing.T) {
	m := newModel(time.Now)
	for i := range 100 {
		j := newTestJob(fmt.Sprintf("j%d", i))
		j.Schedule.Sec = fmt.Sprint(i % 10)
		m.putJob(j, 1000)
	}
	p := newTickPlanner()

	compiled := func() int {
		distinct := map[*cronexpr.Schedule]bool{}
		for _, j := range p.jobs {
			distinct[j.schedule] = true
		}
		return len(distinct)
	}

	p.syncJobsFromView(modelView{m}, failOnBadSchedule(t))
	if n := compiled(); n != 10 {
		t.Fatalf("compiled %d schedules, want 10", n)
	}

	changed := newTestJob("j5")
	changed.Schedule.Sec = "33"
	m.putJob(changed, 1005)
	delete(m.jobs, "j6")
	m.jobs["j7"].mark = 5000
	if latest := p.syncJobsFromView(modelView{m}, failOnBadSchedule(t)); latest != 5000 || compiled() != 11 ||
		len(p.jobs) != 99 {
		t.Errorf("latest mark %d, %d compiled, %d jobs, want 5000, 11 and 99", latest, compiled(), len(p.jobs))
	}

	got := []int64{p.jobs["j4"].nextTick, p.jobs["j5"].nextTick, p.jobs["j7"].nextTick}
	if !slices.Equal(got, []int64{1024, 1053, 5047}) {
		t.Errorf("next ticks = %v, want [1024 1053 5047]", got)
	}
	for _, j := range p.jobs {
		if p.heap.items[j.heapIndex] != j {
			t.Fatalf("%s has a wrong heap index", j.name)
		}
	}
}

// A job that is never due, or whose schedule can't be compiled, produces no claims and does not affect other jobs.
func TestPlanIgnoresJobsWithoutTicks(t *testing.T) {
	m := newModel(time.Now)
	neverDue, invalid := newTestJob("never"), newTestJob("bad")
	neverDue.Schedule.Year, invalid.Schedule.Sec = "1971", "x"
	m.putJob(neverDue, 1_767_225_600)
	m.putJob(invalid, 1_767_225_600)
	m.putJob(newTestJob("good"), 1_767_225_600)
	var reported []string
	p := newTickPlanner()
	p.syncJobsFromView(modelView{m}, func(job string, err error) { reported = append(reported, job) })
	if claims := p.planDueClaims(timeAfterTick(1_767_225_660, 0), true); len(claims) != 1 || claims[0].Job != "good" {
		t.Errorf("claims = %+v, want one for job good", claims)
	}
	if !slices.Equal(reported, []string{"bad"}) {
		t.Errorf("reported jobs = %q, want only bad", reported)
	}

	m.jobs["good"].mark = 1_767_225_660
	repaired := newTestJob("bad")
	m.putJob(repaired, 1_767_225_600)
	p.syncJobsFromView(modelView{m}, failOnBadSchedule(t))
	if claims := p.planDueClaims(timeAfterTick(1_767_225_660, 0), true); len(claims) != 1 || claims[0].Job != "bad" {
		t.Errorf("claims after the fix = %+v, want one for job bad", claims)
	}
}

// After each kind of rejection, the planner continues from the job's status in the replicated state.
func TestApplyResultsReloadsRejectedJobs(t *testing.T) {
	for _, outcome := range []model.ClaimOutcome{
		model.ClaimAlreadyDecided, model.ClaimStale, model.ClaimEarly,
	} {
		m := newModel(time.Now)
		j := newTestJob("j")
		j.MisfireGrace = 2 * time.Minute
		m.putJob(j, 1199)
		p := newSyncedPlanner(t, m)
		claims := p.planDueClaims(timeAfterTick(1260, 0), true)
		if len(claims) != 2 {
			t.Fatalf("claims = %+v, want 2", claims)
		}

		var want int64
		switch outcome {
		case model.ClaimAlreadyDecided: // a maintenance window was canceled in the meantime
			m.jobs["j"].mark, want = 1270, 1320
		case model.ClaimStale: // the job's definition changed
			j := newTestJob("j")
			j.Schedule.Sec = "7"
			m.putJob(j, 1259)
			want = 1267
		case model.ClaimEarly: // the tick remains undecided
			want = 1200
		}
		results := []model.ClaimResult{{Outcome: outcome}, {Outcome: outcome}}
		if !p.applyClaimResults(modelView{m}, claims, results, failOnBadSchedule(t)) {
			t.Errorf("outcome %d did not trigger a new plan", outcome)
		}
		if next, _, ok := p.nextDueTick(); !ok || next != want {
			t.Errorf("outcome %d: next tick = %d, want %d", outcome, next, want)
		}
	}

	m := newModel(time.Now)
	m.putJob(newTestJob("j"), 1199)
	p := newSyncedPlanner(t, m)
	claims := p.planDueClaims(timeAfterTick(1200, 0), true)
	delete(m.jobs, "j")
	p.applyClaimResults(modelView{m}, claims, []model.ClaimResult{{Outcome: model.ClaimStale}},
		failOnBadSchedule(t))
	if _, _, ok := p.nextDueTick(); ok || len(p.jobs) > 0 {
		t.Error("a deleted job is still planned")
	}
}

// If the first tick of a skipped series was already decided, the planner must skip the rest of the series before it
// plans any later tick.
func TestApplyResultsContinuesPartlyDecidedSkip(t *testing.T) {
	m := newModel(time.Now)
	m.putJob(newTestJob("j"), 1199)
	p := newSyncedPlanner(t, m)
	claims := p.planDueClaims(timeAfterTick(1400, 0), true)
	if len(claims) != 1 || claims[0].LastTick <= claims[0].Tick {
		t.Fatalf("claims = %+v, want one that covers several ticks", claims)
	}
	m.jobs["j"].mark = claims[0].Tick
	p.applyClaimResults(modelView{m}, claims, []model.ClaimResult{{Outcome: model.ClaimRun, Run: 7}},
		failOnBadSchedule(t))
	rest := p.planDueClaims(timeAfterTick(1400, 0), true)
	if len(rest) != 1 || rest[0].Tick <= claims[0].Tick || rest[0].LastTick != claims[0].LastTick ||
		rest[0].Count != claims[0].Count-1 {
		t.Fatalf("remainder = %+v, want all but the first tick of %+v", rest, claims)
	}
	acceptClaims(t, p, m, rest)
	if next := p.planDueClaims(timeAfterTick(1400, 0), true); len(next) == 0 || next[0].Tick <= rest[0].LastTick {
		t.Errorf("next claims = %+v, want them to start after the remainder", next)
	}
}
