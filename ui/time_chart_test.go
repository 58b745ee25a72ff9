package ui

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// assertBar checks where the first bar with a link to path begins and ends, in percent of the chart.
func assertBar(t *testing.T, page, path string, from, to float64) {
	t.Helper()
	const bar = `" class[^>]*><title>[^<]+</title><rect x="(.*?)%".*?width="(.*?)%`
	match := regexp.MustCompile(regexp.QuoteMeta(path) + bar).FindStringSubmatch(page)
	if match == nil {
		t.Fatalf("no bar leads to %s", path)
	}
	x, width := must(strconv.ParseFloat(match[1], 64)), must(strconv.ParseFloat(match[2], 64))
	if math.Abs(x-from) > 0.1 || math.Abs(x+width-to) > 0.1 {
		t.Errorf("the bar of %s goes from %v to %v, want %v to %v", path, x, x+width, from, to)
	}
}

func TestTimelineDrawsEachRunToScale(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	midnight := time.Date(2026, 11, 22, 0, 0, 0, 0, time.UTC)
	var runs []*model.Run
	for i, outcome := range "ooooooooooox" {
		job, start := fmt.Sprint("job", i), midnight.Add(time.Duration(i)*time.Hour)
		f.AddJob(job, nil)
		runs = append(runs, f.addRun(job, start, string(outcome)))
		f.UpdateRun(runs[i].Num, func(r *model.Run) { r.EndedMillis = start.Add(6 * time.Hour).UnixMilli() })
	}
	page := assertPageContains(t, newHandler(t, f), "/ui/timeline?date=2026-11-22")
	_, chart, _ := strings.Cut(page, `id="lanes"`)
	assertInOrder(t, chart, ">job11</a>", ">job0</a>", ">job10</a>")
	for i, run := range runs {
		assertBar(t, chart, runURL(run.ID), float64(i)*100/24, float64(i+6)*100/24)
	}
}

// addRollout adds a run whose batches take a minute each. Only the machine with the index slow takes three.
func addRollout(f *fakeFleet, machines, batch, slow int) *model.Run {
	f.AddJob("roll", func(s *model.JobStatus) { s.Job.Batch.Size = batch })
	start := f.ago(20 * time.Hour)
	run := f.addRun("roll", start, strings.Repeat("o", machines))
	for i := range machines {
		minute, length := i/batch, 1
		if i == slow {
			length = 3
		} else if i/batch > slow/batch {
			minute += 2
		}
		f.UpdateTarget(run.Num, i, func(t *model.Target) {
			t.LaunchedMillis = start.Add(time.Duration(minute) * time.Minute).UnixMilli()
			t.StartedMillis = t.LaunchedMillis
			t.EndedMillis = t.LaunchedMillis + int64(length)*time.Minute.Milliseconds()
		})
	}
	return run
}

func TestRolloutChartShowsWhoHeldItUp(t *testing.T) {
	f := newNightlyFleet()
	path := runURL(addRollout(f, 6, 2, 3).ID)
	page := assertPageContains(t, newHandler(t, f), path, "web-004</a>, with 3 min")
	assertBar(t, page, path+"?machine=web-001", 0, 20)
	assertBar(t, page, path+"?machine=web-004", 20, 80)
	assertBar(t, page, path+"?machine=web-006", 80, 100)
}

func TestLargeRolloutHasRowForEachBatch(t *testing.T) {
	f := newNightlyFleet()
	path := runURL(addRollout(f, 300, 100, 150).ID)
	page := assertPageContains(t, newHandler(t, f), path, "web-151</a>, with 3 min", ">Batch 3</a>")
	assertBar(t, page, path+"?machine=web-151", 20, 80)
}

func TestHeadlineOfRolloutThatMaintenanceStopped(t *testing.T) {
	for outcomes, want := range map[string]string{
		"occ": "dump was stopped by maintenance; 1 of 3 machines are done",
		"xcc": "dump failed on web-001 and was stopped",
	} {
		f := newNightlyFleet()
		run := f.addRun("dump", f.ago(time.Minute), outcomes)
		f.UpdateRun(run.Num, func(r *model.Run) { r.EndReason = model.ReasonRolloutStopped })
		assertPageContains(t, newHandler(t, f), runURL(run.ID), want)
	}
}

func TestSkippedJobsLeaveRoomForFailingOnes(t *testing.T) {
	synctest.Test(t, testSkippedJobsLeaveRoomForFailingOnes)
}

func testSkippedJobsLeaveRoomForFailingOnes(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("backup", nil)
	f.addRun("backup", f.ago(5*time.Hour), "x")
	for i := range 130 {
		f.AddJob(fmt.Sprint("job", i), nil)
		f.addEndedRun(fmt.Sprint("job", i), f.ago(time.Hour), "m", model.RunNoTargets, "")
	}
	assertInOrder(t, assertPageContains(t, newHandler(t, f), "/ui/timeline"), `id="lanes"`, ">backup</a>", ">job0</a>")
}

func TestPagesWithChartsStayUnder500KB(t *testing.T) {
	synctest.Test(t, testPagesWithChartsStayUnder500KB)
}

func testPagesWithChartsStayUnder500KB(t *testing.T) {
	for _, count := range []int{120, 2000} {
		f := &fakeFleet{Node: apitest.New()}
		for i := range count {
			job := fmt.Sprintf("rebuild-the-search-index-%04d", i)
			f.AddJob(job, func(s *model.JobStatus) { s.Job.Schedule.Hour = "*/3" })
			for n := range 2000 / count {
				f.addRun(job, f.ago(time.Duration(n+1)*time.Hour), "ox"[(n+i)%2:][:1])
			}
		}
		h := newHandler(t, f)
		for _, path := range []string{
			"/ui/tonight", "/ui/tonight?q=rebuild", "/ui/timeline", "/ui/timeline?show=week", machineURL("web-001"),
			"/ui/tonight?from=2026-11-23T21:00:00Z&to=2026-11-23T22:00:00Z",
		} {
			if size := len(assertPageContains(t, h, path)); size > 500_000 {
				t.Errorf("%d jobs: %s has %d bytes", count, path, size)
			}
		}
	}
}
