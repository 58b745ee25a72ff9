package summary_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// addDailyJob adds a job that is due at the given "hours:minutes", or never if at is empty. It also adds one past run
// of the given duration on the space-separated machines.
func addDailyJob(
	n *apitest.Node, name, at string, duration time.Duration, machines string, configure func(*model.Job),
) {
	n.AddJob(name, func(s *model.JobStatus) {
		s.Job.Schedule.Hour, s.Job.Schedule.Min, _ = strings.Cut(at, ":")
		if at == "" {
			s.Job.Schedule.Hour = "0"
			s.Job.Schedule.Min = "0"
			s.Job.Schedule.Year = "2020"
		}
		if configure != nil {
			configure(s.Job)
		}
	})
	n.UpdateRun(addFinishedRun(n, name, day, strings.Fields(machines)), func(r *model.Run) {
		r.StartedMillis = r.ClaimedMillis
		r.EndedMillis = r.ClaimedMillis + duration.Milliseconds()
	})
}

func mustPlan(t *testing.T, n *apitest.Node, f summary.JobFilter) api.Plan {
	t.Helper()
	from := n.Now().Truncate(time.Hour)
	p, err := newSummarizer(t, n).ForecastRuns(t.Context(), from, from.Add(24*time.Hour), f)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestPlanFollowsDependenciesAndMaintenance(t *testing.T) {
	n := apitest.New()
	addDailyJob(n, "extract", "22:00", 30*time.Minute, "a", nil)
	addDailyJob(n, "fetch", "23:00", 10*time.Minute, "b", nil)
	addDailyJob(n, "load", "", time.Minute, "c", func(j *model.Job) {
		j.AfterAll, j.Group = []string{"extract", "fetch"}, "etl"
	})
	addDailyJob(n, "held", "1,5:00", time.Minute, "d", nil)
	addDailyJob(n, "next", "", time.Second, "d", func(j *model.Job) { j.After = "held" })
	addDailyJob(n, "slow", "3:0,30", 40*time.Minute, "e", nil)
	addDailyJob(n, "poll", "*:*", time.Second, "a", nil)
	addDailyJob(n, "echo", "", time.Second, "a", func(j *model.Job) { j.After = "poll" })
	addDailyJob(n, "paused", "*:*", time.Second, "a", nil)
	n.AddWindow(model.Window{
		Scope: model.ScopeJob, Name: "held", FromMillis: 1, UntilMillis: n.Now().Add(20 * time.Hour).UnixMilli(),
	})
	n.AddWindow(model.Window{Scope: model.ScopeJob, Name: "paused", Pause: true, FromMillis: 1})
	listStarts := func(p api.Plan) (all []string) {
		for _, h := range p.Hours {
			for _, s := range h.Listed {
				all = append(all,
					strings.TrimSpace(fmt.Sprint(s.At.Time().Format("15:04 "), s.Job, " ", s.After, s.Skipped)))
			}
		}
		return all
	}
	p := mustPlan(t, n, summary.JobFilter{})
	want := []string{
		"22:00 extract", "23:00 fetch", "23:10 load fetch", "01:00 held maintenance", "01:00 next heldmaintenance",
		"03:00 slow", "03:30 slow overlap", "05:00 held", "05:01 next held",
	}
	if got := listStarts(p); !slices.Equal(got, want) || p.Jobs != 8 || p.Blocked != 1 || p.FrequentCount != 2 ||
		len(p.Maintenance) != 1 {
		t.Errorf("unexpected starts or counts in the plan: %q\n%+v", got, p)
	}
	p = mustPlan(t, n, summary.JobFilter{Group: "etl"})
	if !slices.Equal(listStarts(p), want[2:3]) || p.CollisionCount != 0 {
		t.Errorf("plan for group etl = %+v, want only its start and no collisions", p)
	}
}

func TestPlanListsFollowersOfPausedJob(t *testing.T) {
	n := apitest.New()
	for name, at := range map[string]string{"export": "22:00", "poll": "*:*", "tick": "*:*", "fine": "21:00"} {
		addDailyJob(n, name, at, time.Second, "a", nil)
	}
	for name, predecessor := range map[string]string{
		"load": "export", "mail": "load", "off": "export", "echo": "poll", "tock": "tick", "chime": "tock",
	} {
		addDailyJob(n, name, "", time.Second, "a", func(j *model.Job) { j.After = predecessor })
	}
	for name, missing := range map[string][]string{"join": {"fine", "export"}, "ready": {"fine"}} {
		n.AddJob(name, func(s *model.JobStatus) {
			s.Job.Schedule.Year = "2020"
			s.Job.AfterAll = []string{"fine", "export"}
			s.PendingPredecessors = missing
		})
	}
	for _, name := range []string{"export", "poll", "off", "tock"} {
		n.AddWindow(model.Window{Scope: model.ScopeJob, Name: name, Pause: true, FromMillis: 1})
	}
	got := map[string]string{}
	for _, hour := range mustPlan(t, n, summary.JobFilter{}).Hours {
		for _, start := range hour.Listed {
			got[start.Job] += start.Skipped + "/" + start.BlockedBy
		}
	}
	want := map[string]string{
		"fine": "/", "export": "paused/", "off": "paused/", "load": "paused/export", "mail": "paused/export",
		"join": "paused/export", "echo": "paused/poll", "chime": "paused/tock",
	}
	if !maps.Equal(got, want) {
		t.Errorf("skip reason/blocking job = %v, want %v", got, want)
	}
}

func TestPlanFindsCollisions(t *testing.T) {
	n := apitest.New()
	n.Configure(func(s *model.Settings) {
		s.Resources = map[string]model.Resource{"oracle": {Slots: 3}, "disk": {Slots: 1, PerMachine: true}}
	})
	uses := func(name string) func(*model.Job) { return func(j *model.Job) { j.Uses = []string{name} } }
	addDailyJob(n, "a", "10:00", time.Hour, "m1 m2 m3", nil)
	addDailyJob(n, "b", "10:30", time.Hour, "m2 m3 m4", nil)
	addDailyJob(n, "c", "10:40", 5*time.Minute, "m3", nil)
	addDailyJob(n, "brief", "10:50", time.Second, "m1", nil)
	addDailyJob(n, "later", "11:30", time.Hour, "m4", nil)
	addDailyJob(n, "o1", "14:00", time.Hour, "x1 x2", uses("oracle"))
	addDailyJob(n, "o2", "14:10", time.Minute, "x3", uses("oracle"))
	addDailyJob(n, "o3", "14:20", time.Minute, "x4 x5", uses("oracle"))
	addDailyJob(n, "alone", "16:00", time.Minute, "x1 x2 x3 x4", uses("oracle"))
	addDailyJob(n, "d1", "18:00", 10*time.Second, "y1 y2", uses("disk"))
	addDailyJob(n, "d2", "18:00", 10*time.Second, "y2 y3", uses("disk"))
	addDailyJob(n, "wild", "*:*/5", 6*time.Minute, "m1", func(j *model.Job) { j.OverlapAction = model.QueueWait })
	var got []string
	for _, c := range mustPlan(t, n, summary.JobFilter{}).Collisions {
		got = append(got, fmt.Sprint(c.Kind, c.At.Time().Format(" 15:04 "), c.Jobs, c.Machines, c.Needed, " ",
			c.Resource, c.Overlap))
	}
	want := []string{
		"overrun 07:15 [wild] [] 0 wait", "resource 14:20 [o1 o3] [] 4 oracle", "resource 18:00 [d1 d2] [y2] 2 disk",
		"machine 10:30 [a b] [m2] 0 ", "machine 10:40 [a b c] [m3] 0 ",
	}
	if !slices.Equal(got, want) {
		t.Errorf("unexpected collisions: %q", got)
	}
}

func TestPlanWithManyJobsIsIncomplete(t *testing.T) {
	n := apitest.New()
	for i := range 8400 {
		n.AddJob(fmt.Sprint("j", i), func(s *model.JobStatus) { s.Job.Schedule.Hour = "*/2" })
	}
	p := mustPlan(t, n, summary.JobFilter{})
	listed := 0
	for _, h := range p.Hours {
		listed += len(h.Listed)
		if h.Starts > 0 && len(h.Listed) < 100 {
			t.Errorf("hour %s lists %d of %d starts, want at least 100", h.From.Time(), len(h.Listed), h.Starts)
		}
	}
	if listed != 1500 || !p.Incomplete {
		t.Errorf("%d starts listed, incomplete = %t, want 1500 and true", listed, p.Incomplete)
	}
}

func TestPlanGivesNoTimeOrResourceToMachinesInMaintenance(t *testing.T) {
	n := apitest.New()
	n.Configure(func(s *model.Settings) { s.Resources = map[string]model.Resource{"oracle": {Slots: 1}} })
	usesOracle := func(j *model.Job) { j.Uses = []string{"oracle"} }
	onList := func(machines ...string) func(*model.Job) {
		return func(j *model.Job) { j.TargetType, j.Targets = "list", machines }
	}
	addDailyJob(n, "dump", "10,11:00", 3*time.Hour, "db1", usesOracle)
	addDailyJob(n, "poll", "*:*", time.Hour, "db1", nil)
	addDailyJob(n, "report", "10:10", time.Minute, "web1", func(j *model.Job) {
		usesOracle(j)
		onList("web1")(j)
	})
	addDailyJob(n, "a", "12:00", 10*time.Minute, "db1 web1", onList("db1", "web1"))
	addDailyJob(n, "b", "12:00", 10*time.Minute, "db1 web2", onList("db1", "web2"))
	n.AddWindow(model.Window{Scope: model.ScopeMachine, Name: "db1", FromMillis: 1})
	p := mustPlan(t, n, summary.JobFilter{})
	if p.CollisionCount != 0 {
		t.Errorf("collisions = %+v, want none", p.Collisions)
	}
	for _, hour := range p.Hours {
		if hour.EarlierCount+hour.Skipped != 0 {
			t.Errorf("hour = %+v, want no earlier run and no skipped start", hour)
		}
	}
}

func TestPlanForgetsMachineCountAfterEditOfTargets(t *testing.T) {
	for targets, want := range map[string]int{"db*": 2, "web*": 0} {
		n := apitest.New()
		addDailyJob(n, "dump", "22:00", time.Minute, "db1 db2", func(j *model.Job) { j.Targets = []string{"db*"} })
		n.AddJob("dump", func(s *model.JobStatus) {
			if targets != "db*" {
				s.Digest = model.DigestOf([]byte("edited"))
			}
			s.Job.Schedule.Hour = "22"
			s.Job.Targets = []string{targets}
		})
		var got []int
		for _, hour := range mustPlan(t, n, summary.JobFilter{}).Hours {
			for _, start := range hour.Listed {
				got = append(got, start.Machines)
			}
		}
		if len(got) != 1 || got[0] != want {
			t.Errorf("targets %s: machine counts = %v, want only %d", targets, got, want)
		}
	}
}
