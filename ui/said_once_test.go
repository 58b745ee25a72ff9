package ui

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

var tagPattern = regexp.MustCompile(`(?s)<svg.*?</svg>|<head>.*?</head>|<[^>]*>`)

// assertSaysOnce checks that each of the texts appears exactly once in the words of a page.
func assertSaysOnce(t *testing.T, page string, texts ...string) {
	t.Helper()
	words := strings.Join(strings.Fields(tagPattern.ReplaceAllString(page, "")), " ")
	for _, text := range texts {
		if count := strings.Count(words, text); count != 1 {
			t.Errorf("the page says %q %d times, want once:\n%s", text, count, words)
		}
	}
}

func TestJobPageStatesFailureOnce(t *testing.T) { synctest.Test(t, testJobPageStatesFailureOnce) }

func testJobPageStatesFailureOnce(t *testing.T) {
	f := newNightlyFleet()
	for minutes := 4; minutes > 0; minutes-- {
		f.addFailedRun("dump", time.Duration(minutes)*time.Minute, "xo", "disk is full")
	}
	f.addRun("dump", f.ago(time.Second), "ss")

	page := assertPageContains(t, newHandler(t, f), "/ui/jobs/dump")

	assertSaysOnce(t, page, "disk is full")
	aboveHistory, _, _ := strings.Cut(page, "<h2>Runs")
	assertSaysOnce(t, aboveHistory, "failed", "4 times", "web-001", "disk is full")
}

func TestJobPageStatesSuccessAndTriggersOnce(t *testing.T) {
	f := newNightlyFleet()
	f.AddJob("load", func(j *model.JobStatus) { j.Job.After, j.Job.AfterFailure = "dump", "index" })
	f.addRun("load", f.ago(time.Hour), "o")

	page := assertPageContains(t, newHandler(t, f), "/ui/jobs/load")

	assertSaysOnce(t, page, "after dump", "after a failure of index")
	assertOmits(t, page, "Last success", "<dt>Schedule</dt><dd><div>after")
}

func TestRunPageShowsCommandAndUserOfThatRun(t *testing.T) {
	f := newNightlyFleet()
	f.AddJob("load", func(j *model.JobStatus) { j.Job.Command = "load --new" })
	var earlier model.Digest
	f.AddJob("earlier", func(j *model.JobStatus) { // the fake keeps only the definitions of current jobs
		j.Job.Command, j.Job.User = "load --old", "postgres"
		earlier = j.Digest
	})
	run := f.addRun("load", f.ago(time.Hour), "o", func(r *model.Run) { r.Digest = earlier })

	page := assertPageContains(t, newHandler(t, f), runURL(run.ID))

	assertSaysOnce(t, page, "load --old", "postgres")
	assertOmits(t, page, "load --new")
}

func TestRunPageShowsEntirelyNewOutputOnce(t *testing.T) {
	f := newBackupFleet()
	f.addRunWithOutput("backup", 2*time.Minute, "o", "done\n")
	run := f.addRunWithOutput("backup", time.Minute, "x", "mounting\nerror: no disk\n")

	page := assertPageContains(t, newHandler(t, f), runURL(run.ID), "2 new lines")

	assertSaysOnce(t, page, "mounting")
}

func TestJobListKeepsLastRunApartFromSchedule(t *testing.T) {
	page := assertPageContains(t, newHandler(t, newSampleFleet()), "/ui/jobs")

	assertInOrder(t, page, ">State<", ">Last run (", ">Took<", ">Schedule</th><th>Next (")
}

func TestShortScheduleTextOmitsOnlyUsersZone(t *testing.T) {
	p := &page{zone: time.FixedZone("Asia/Tokyo", 9*3600)}
	for zone, want := range map[string]string{"Asia/Tokyo": "02:00 daily", "Asia/Dubai": "02:00 daily (Asia/Dubai)"} {
		got := p.ShortScheduleText(&api.JobSummary{ScheduleWords: "02:00 daily (" + zone + ")", Timezone: zone})

		if got != want {
			t.Errorf("ShortScheduleText() = %q, want %q", got, want)
		}
	}
}

func TestOverviewNamesDownNodeOnce(t *testing.T) {
	f := newSampleFleet()
	f.setNodes("n1", [3]string{"alive", "alive", "gone"})
	f.SetStatus(func(s *summary.NodeStatus) {
		s.FailedChecks = []api.Check{{Check: "member", Node: "n3", Text: "does not answer"}}
	})

	page := assertPageContains(t, newHandler(t, f), "/ui/")

	assertSaysOnce(t, page, "n3", "n3 is down")
}

func TestHeadlinesAgreeWithWarnings(t *testing.T) {
	overload := func(f *fakeFleet) { f.SetStatus(func(s *summary.NodeStatus) { s.Overload = "x" }) }
	breakFiles := func(f *fakeFleet) {
		f.SetStatus(func(s *summary.NodeStatus) { s.Diagnostics = []model.Diagnostic{{Level: "error"}} })
	}
	loseNode := func(f *fakeFleet) { f.setNodes("n1", [3]string{"alive", "alive", "gone"}) }
	failMachine := func(f *fakeFleet) { f.addRun("dump", f.ago(time.Second), "xs") }

	for _, test := range []struct {
		name, path, want string
		change           func(*fakeFleet)
	}{
		{"no warning", "/ui/", "jobs are fine</h1>", func(*fakeFleet) {}},
		{"overload", "/ui/", "<h1>Jobs are starting late", overload},
		{"broken files", "/ui/", "<h1>No job is failing", breakFiles},
		{"node down", "/ui/", "<h1>No job is failing", loseNode},
		{"failure in a running job", "/ui/", "<h1>A run in progress has failures", failMachine},
		{"cluster with overload", "/ui/cluster", "<h1>Overloaded: ", overload},
		{"cluster with broken files", "/ui/cluster", "<h1>The cluster can lose", breakFiles},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := newNightlyFleet()

			test.change(f)

			assertPageContains(t, newHandler(t, f), test.path, test.want)
		})
	}
}
