package ui

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestPagesShowEachValueOfSimilarErrors(t *testing.T) {
	synctest.Test(t, testPagesShowEachValueOfSimilarErrors)
}

func testPagesShowEachValueOfSimilarErrors(t *testing.T) {
	f := newBackupFleet()
	const curl = "curl: (22) The requested URL returned error: "
	outputs := append([]string{curl + "401\n"}, slices.Repeat([]string{curl + "503\n"}, 5)...)
	run := f.addRunWithOutput("backup", time.Hour, "xxxxxx", outputs...)
	h := newHandler(t, f)
	page := assertPageContains(t, h, "/ui/runs/"+run.ID)
	assertInOrder(t, page, "5 machines that ended the same way", curl+"503", curl+"401")
	for _, path := range []string{"/ui/", "/ui/timeline"} {
		assertPageContains(t, h, path, "503", "401")
	}
}

func TestRunPageClaimsOnlyWhatItHasRead(t *testing.T) {
	synctest.Test(t, testRunPageClaimsOnlyWhatItHasRead)
}

func testRunPageClaimsOnlyWhatItHasRead(t *testing.T) {
	f := newBackupFleet()
	end := strings.Repeat("copied\n", 2000)
	run := f.addRunWithOutput("backup", time.Hour, "ooooo", end, "disk is full\n"+end, end, end, end)
	h := newHandler(t, f)
	assertOmits(t, assertPageContains(t, h, "/ui/runs/"+run.ID, "5 machines that ended the same way"),
		"the same output")
	assertPageContains(t, h, "/ui/runs/"+run.ID+"?q=absent", "in its name or its stored output")
}

func TestRunPageCallsOutputSimilarIfNumbersDiffer(t *testing.T) {
	synctest.Test(t, testRunPageCallsOutputSimilarIfNumbersDiffer)
}

func testRunPageCallsOutputSimilarIfNumbersDiffer(t *testing.T) {
	f := newBackupFleet()
	run := f.addFailedRun("backup", time.Hour, "xxxxx", "error: process 470# has died")
	page := assertPageContains(t, newHandler(t, f), "/ui/runs/"+run.ID, "5 machines with similar output",
		"process […] has died")
	if strings.Contains(page, "ended the same way") {
		t.Error("different outputs are called the same")
	}
}

func TestOverviewKeepsDifferentCausesApart(t *testing.T) {
	for name, test := range map[string]struct {
		first, second string
		secondCode    int
	}{
		"exit trap": {"ERROR: disk full", "ERROR: certificate expired", 0},
		"exit code": {"ERROR: no lock", "ERROR: no lock", 7},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newBackupFleet()
				f.addFailedRun("backup", time.Hour, "xo", test.first+"\ncleaning up")
				run := f.addFailedRun("sync", time.Hour, "ox", test.second+"\ncleaning up")
				f.UpdateTarget(run.Num, 1, func(t *model.Target) { t.Code = test.secondCode })
				page := assertPageContains(t, newHandler(t, f), "/ui/", "2 new problems", test.first, test.second)
				if strings.Contains(page, "cleaning up") {
					t.Error("the last line is shown as a cause")
				}
			})
		})
	}
}

func TestTimelineShowsMostFrequentMessage(t *testing.T) {
	synctest.Test(t, testTimelineShowsMostFrequentMessage)
}

func testTimelineShowsMostFrequentMessage(t *testing.T) {
	f := newBackupFleet()
	f.addRunWithOutput("backup", time.Hour, "xxx", "error: rare\n", "error: common\n", "error: common\n")
	assertPageContains(t, newHandler(t, f), "/ui/timeline", "2 machines: error: common", "and 1 other message")
}

func TestSearchFindsEveryShownMessage(t *testing.T) {
	synctest.Test(t, testSearchFindsEveryShownMessage)
}

func testSearchFindsEveryShownMessage(t *testing.T) {
	f := newBackupFleet()
	f.addRunWithOutput("backup", 3*time.Hour, "x", "\x1b[31merror:\x1b[0m disk full\n\x1b[0m\n")
	timedOut := f.addRun("backup", f.ago(2*time.Hour), "x")
	f.UpdateTarget(timedOut.Num, 0, func(t *model.Target) {
		t.State = model.TimedOut
		t.Text = "Job exceeded timeout of 1 seconds"
	})
	f.EndRun(f.AddRun("sync", f.ago(time.Hour)).Num, model.RunLaunchFailed, "no master answers")
	h := newHandler(t, f)
	for _, query := range []string{"error:+disk+full", "exceeded+timeout", "no+master"} {
		assertPageContains(t, h, "/ui/runs?q="+query, "data-still>1 run ")
	}
}

func TestTimelineReportsUnreadMessages(t *testing.T) {
	synctest.Test(t, testTimelineReportsUnreadMessages)
}

func testTimelineReportsUnreadMessages(t *testing.T) {
	f := newNightlyFleet()
	f.addFailedRun("dump", 2*time.Hour, "xo", "disk is full")
	f.addFailedRun("dump", time.Hour, "ox", "bad password")
	f.isOutputSlow = true
	assertInOrder(t, assertPageContains(t, newHandler(t, f), "/ui/timeline"),
		"Incomplete.", "2 failed runs were not read in time", `2 starts: <span class="dim">message not read yet`)
}
