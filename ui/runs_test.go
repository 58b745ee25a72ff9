package ui

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// assertOmits checks that page contains none of the texts.
func assertOmits(t *testing.T, page string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(page, text) {
			t.Errorf("the page contains %q, want it omitted", text)
		}
	}
}

// addRunWithOutput is like addRun, and also stores one output for each machine.
func (f *fakeFleet) addRunWithOutput(job string, ago time.Duration, outcomes string, outputs ...string) *model.Run {
	r := f.addRun(job, f.ago(ago), outcomes)
	for i, text := range outputs {
		f.AppendOutput(r.Num, i, []byte(text))
	}
	return r
}

func newBackupFleet() *fakeFleet {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("backup", func(j *model.JobStatus) { j.Job.Command = "pg_dump all" })
	f.AddJob("sync", func(j *model.JobStatus) { j.Job.Group = "web" })
	return f
}

// fetchAllPages returns the page at path and the pages after it, by following the links to older results.
func fetchAllPages(t *testing.T, h http.Handler, path string) (pages []string) {
	t.Helper()
	for len(pages) < 10 {
		pages = append(pages, assertPageContains(t, h, path))
		next := regexp.MustCompile(`href="([^"]*)" rel="next"`).FindStringSubmatch(pages[len(pages)-1])
		if next == nil {
			break
		}
		path = html.UnescapeString(next[1])
	}
	return pages
}

func TestRunListSearchesAndGroupsOutput(t *testing.T) {
	synctest.Test(t, testRunListSearchesAndGroupsOutput)
}

func testRunListSearchesAndGroupsOutput(t *testing.T) {
	f := newBackupFleet()
	f.addRunWithOutput("backup", 72*time.Hour, "xo", "Timeout waiting for lock 17\n", "fine\n")
	f.addRunWithOutput("backup", 2*time.Hour, "ox", "fine\n", "Timeout waiting for lock 4711\n")
	f.UpdateRun(f.addRunWithOutput("sync", time.Hour, "x", "<img> i/o timeout\n").Num,
		func(r *model.Run) { r.Group = "web" })
	f.addRun("sync", f.ago(time.Minute), "s", func(r *model.Run) {
		r.Cause, r.Actor = model.CauseManual, "mira"
	})
	h := newHandler(t, f)
	page := assertPageContains(t, h, "/ui/runs?q=timeout&long=1", "data-still>3 runs printed “timeout”",
		"<strong>2 runs</strong> on 2 machines", "<mark>Timeout</mark> waiting for lock 4711",
		"&lt;img&gt; i/o <mark>timeout</mark>", "Runs per ")
	if strings.Index(page, "waiting for lock") > strings.Index(page, "i/o") {
		t.Error("the most frequent message is not first")
	}
	for query, want := range map[string]string{
		"":                                  ">4 runs<",
		"q=timeout&since=24h":               ">2 runs printed",
		"q=timeout&since=23h60m":            ">2 runs printed",
		"q=timeout&since=2w":                ">3 runs printed",
		"q=timeout&since=9999d":             ">3 runs printed",
		"q=timeout&group=web":               ">1 run printed",
		"q=timeout&machine=web-002":         ">1 run printed",
		"q=lock.[0-9]{2}$&regexp=1":         ">1 run printed",
		"q=timeout&view=list&job=back*":     ">2 runs printed",
		"q=nowhere":                         ">No stored output has",
		"view=messages":                     ">3 runs ended with 2 different messages",
		"machine=web-002&outcome=failed":    "web-002: failed",
		"cause=manual,rerun&person=mira":    `value="manual,rerun" selected`,
		"person=ben":                        ">No action by ben is recorded",
		"job=sync":                          `#kill">Kill …`,
		"until=2026-11-22T00:00:00Z&q=lock": ">1 run printed",
	} {
		assertPageContains(t, h, "/ui/runs?long=1&"+query, want)
	}
	assertPageContains(t, h, "/ui/jobs/sync", `#kill">Kill …`)
	for _, query := range []string{"state=fine", "since=soon", "cursor=x", "view=table", "q=(&regexp=1"} {
		if w := get(t, h, "/ui/runs?"+query); w.Code != http.StatusBadRequest {
			t.Errorf("%s: status = %d, want 400", query, w.Code)
		}
	}
	assertOmits(t, get(t, h, "/ui/runs", "Authorization", f.createToken(t, model.RoleViewer)).Body.String(), "Kill")
}

func TestRunListNormalizesSearchURL(t *testing.T) {
	w := get(t, newHandler(t, newBackupFleet()), "/ui/runs?q=a&job=&since=&since=7d&until=2026-11-20T06:00",
		"Cookie", "ui_zone=Europe%2FBerlin")
	if location := w.Header().Get("Location"); location != "/ui/runs?q=a&since=7d&until=2026-11-20T05%3A00%3A00Z" {
		t.Errorf("the form redirects to %q, want the normalized search URL", location)
	}
}

func TestPaginationListsEachRunOnce(t *testing.T) { synctest.Test(t, testPaginationListsEachRunOnce) }

func testPaginationListsEachRunOnce(t *testing.T) {
	f := newBackupFleet()
	const n = 230
	for i := range n {
		r := f.addRun("backup", f.ago(time.Duration(n-i)*time.Minute), "k", func(r *model.Run) {
			r.Cause = model.CauseManual
			r.Actor = "mira"
			r.KilledBy = "ben"
			r.KilledMillis = r.ClaimedMillis + int64(i%3)*60_000
		})
		f.AppendOutput(r.Num, 0, []byte("begun\n"))
	}
	h := newHandler(t, f)
	for path, wantCount := range map[string]int{
		"/ui/runs": 1, "/ui/runs?q=begun&view=list&long=1": 1, "/ui/activity": 2, "/ui/activity?person=ben": 1,
	} {
		pages, seen := fetchAllPages(t, h, path), map[string]int{}
		for _, id := range regexp.MustCompile(`/ui/runs/backup_\d+`).FindAllString(strings.Join(pages, ""), -1) {
			seen[id]++
		}
		for id, count := range seen {
			if count != wantCount {
				t.Errorf("%s lists run %s the wrong number of times: %d", path, id, count)
			}
		}
		if len(seen) != n || len(pages) < 3 {
			t.Errorf("%s lists %d runs on %d pages, want all runs on at least 3 pages", path, len(seen), len(pages))
		}
	}
}

func TestActivityPageListsUserActions(t *testing.T) {
	f := newBackupFleet()
	millisAgo := func(ago time.Duration) int64 { return f.ago(ago).UnixMilli() }
	f.addRun("sync", f.ago(9*time.Hour), "k", func(r *model.Run) {
		r.KilledBy, r.KilledMillis = "ben", millisAgo(time.Minute)
	})
	f.addRun("sync", f.ago(8*time.Hour), "k", func(r *model.Run) {
		r.KilledBy, r.KilledMillis = model.KilledByNextStart+"x", millisAgo(time.Hour)
		r.EndReason = model.ReasonReplaced
	})
	f.addRun("backup", f.ago(7*time.Hour), "o", func(r *model.Run) {
		r.Cause = model.CauseManual
		r.Actor = "mira"
		r.Note = "<ticket>"
	})
	f.AddWindow(model.Window{
		Scope:       model.ScopeJob,
		Name:        "backup",
		Pause:       true,
		FromMillis:  millisAgo(2 * time.Hour),
		UntilMillis: millisAgo(-time.Hour),
		Actor:       "ada",
	})
	f.AddEvents(
		model.Event{
			Millis: millisAgo(99 * time.Hour),
			Type:   model.EventWindowSet,
			Actor:  "ada",
			Text:   `maintenance of machine "db \"1\"" by ada (new (larger) disk)`,
		},
		model.Event{
			Millis: millisAgo(99 * time.Hour),
			Type:   model.EventWindowSet,
			Actor:  "ada",
			Text:   `maintenance of machine "db2" by ada (new (larger) disk)`,
		},
		model.Event{
			Millis: millisAgo(98 * time.Hour),
			Type:   model.EventWindowLifted,
			Actor:  "eve",
			Text:   `maintenance of all by eve`,
		},
		model.Event{
			Millis: millisAgo(2 * time.Hour),
			Type:   model.EventWindowSet,
			Actor:  "ada",
			Text:   `pause of job "backup" by ada`,
		},
	)
	viewer, admin := f.createToken(t, model.RoleViewer), f.createToken(t, model.RoleAdmin)
	h := newHandler(t, f)
	tableText := func(query, token string) string {
		_, table, _ := strings.Cut(get(t, h, "/ui/activity?"+query, "Authorization", token).Body.String(), "<tbody>")
		return html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(table, ""))
	}
	rest := tableText("", viewer)
	assertOmits(t, rest, "token", "next start")
	for _, want := range []string{
		"ben killed sync", "ada paused backup until", "mira started backup · <ticket>",
		"eve ended maintenance of all jobs", `ada set maintenance for machine db "1" and 1 more · new (larger) disk`,
	} {
		var found bool
		_, rest, found = strings.Cut(rest, want)
		pausedTwice := strings.Contains(rest, "paused") && strings.Contains(want, "paused")
		if !found || pausedTwice {
			t.Fatalf("%q is missing, out of order or duplicated in: %s", want, tableText("", viewer))
		}
	}
	assertOmits(t, tableText("person=ada", viewer), "ben", "mira", "eve")
	assertOmits(t, tableText("kind=kill", viewer), "ada", "mira")
	assertOmits(t, tableText("group=web", viewer), "backup")
	if !strings.Contains(tableText("kind=token", admin), "created token viewer") {
		t.Error("the admin's activity page does not show token events")
	}
	assertOmits(t, get(t, h, "/api/v1/activity", "Authorization", viewer).Body.String(), "token")
	if w := get(t, h, "/api/v1/activity?kind=token", "Authorization", viewer); w.Code != http.StatusForbidden {
		t.Errorf("token activity for a viewer: status = %d, want 403", w.Code)
	}
	assertOmits(t, tableText("", viewer), "may be missing")
	f.DropEvents(3)
	h = newHandler(t, f)
	if !strings.Contains(tableText("", viewer), "may be missing") {
		t.Error("the page does not say that events were dropped")
	}
}

func TestGoToPageRanksBestMatchFirst(t *testing.T) {
	f := newBackupFleet()
	f.AddJob("a-backup", nil)
	r := f.addRun("backup", f.ago(time.Hour), "s")
	h := newHandler(t, f)
	for query, wantURL := range map[string]string{
		"BACK":      "/ui/jobs/backup",
		"pg_dump":   "/ui/jobs/backup",
		"001 web":   "/ui/machines?machine=web-001",
		r.ID:        "/ui/runs/" + r.ID,
		"who did":   "/ui/activity",
		"stop back": "/ui/runs/" + r.ID + "#kill",
		"start sy":  "/ui/jobs/sync#start",
		"<no such>": "/ui/runs?q=%3Cno&#43;such%3E",
		"":          "/ui/",
	} {
		assertPageContains(t, h, "/ui/goto?q="+url.QueryEscape(query), `id="hits"><a href="`+wantURL+`"`)
	}
	assertOmits(t, get(t, h, "/ui/goto?q=back", "Authorization", f.createToken(t, model.RoleViewer)).Body.String(),
		"#kill", "#start", "#pause")
}

func TestRunPageShowsNewLinesOfFailure(t *testing.T) {
	f := newBackupFleet()
	first := f.addRunWithOutput("backup", 4*time.Hour, "x", "no success yet\n")
	f.addRunWithOutput("backup", 3*time.Hour, "oo", "02:00:01 dumped 17 tables on web-001\n",
		"02:00:01 dumped 4 tables on web-002\nreplica is behind\n")
	f.addRunWithOutput("backup", 2*time.Hour, "ox", "dumped 1 table\n", "broken\n")
	r := f.addRunWithOutput("backup", time.Hour, "oxx", "",
		"03:10:00 dumped 5 tables on web-002\nreplica is behind\ndisk 1 is <full>\ndisk 2 is <full>\n",
		"dumped 7 table\nno route\n")
	h := newHandler(t, f)
	assertPageContains(t, h, "/ui/runs/"+r.ID+"?machine=web-002", "1 new line <small>",
		"\"New lines\">disk 1 is &lt;full&gt;\n</pre>", "</a></small></h3>")
	assertPageContains(t, h, "/ui/runs/"+r.ID+"?machine=web-003", "\"New lines\">no route\n</pre>",
		"</a> on web-001</small>")
	assertOmits(t, assertPageContains(t, h, "/ui/runs/"+r.ID+"?machine=web-001")+
		assertPageContains(t, h, "/ui/runs/"+first.ID), "new line")
}

func TestRerunOnMachinesWithSameMessage(t *testing.T) {
	synctest.Test(t, testRerunOnMachinesWithSameMessage)
}

func testRerunOnMachinesWithSameMessage(t *testing.T) {
	f := newBackupFleet()
	outputs := []string{"no route\n"}
	for i := range 250 { // more machines than a group lists by name
		outputs = append(outputs, fmt.Sprintf("lock is held by process %d\n", 1000+i))
	}
	for i := range 8 {
		outputs = append(outputs, fmt.Sprintf("copied %d rows\n", i))
	}
	r := f.addRunWithOutput("backup", time.Hour, strings.Repeat("x", 251)+"oooooooo", outputs...)
	h := newHandler(t, f)
	for range outputs { // each request reads outputs only for a short time
		if strings.Contains(assertPageContains(t, h, "/api/v1/runs/"+r.ID+"/groups"), `"unread":0`) {
			break
		}
	}
	page := assertPageContains(t, h, "/ui/runs/"+r.ID, "Start again on these 250 …", "Start again on web-001 …",
		`name="like" value="web-002"`, `machine=web-002#panel"`)
	n := strings.Count(page, `class="machine-group"`)
	if n != 3 || strings.Index(page, "these 250") > strings.Index(page, "on web-001 …") {
		t.Errorf("%d groups, want three with the largest first", n)
	}
	form := url.Values{"on": {"alike"}, "parent": {r.ID}, "like": {"web-252"}, "key": {"k"}}
	if w := post(h, "/ui/jobs/backup/start", form); w.Code != http.StatusConflict {
		t.Errorf("rerun on machines that succeeded: status = %d, want 409", w.Code)
	}
	form.Set("like", "web-002")
	id := strings.TrimPrefix(post(h, "/ui/jobs/backup/start", form).Header().Get("Location"), "/ui/runs/")
	rerun, ok := must(f.Read(t.Context(), true)).RunByID(id)
	if !ok || len(rerun.Machines) != 250 || rerun.Machines[0] != "web-002" || rerun.Parent != r.ID {
		t.Errorf("rerun = %+v, want 250 machines from web-002, with the run as parent", rerun)
	}
}

func TestRunPageReportsDroppedOutput(t *testing.T) {
	f := newBackupFleet()
	r := f.addRun("backup", f.ago(time.Hour), "xxxxxk", func(r *model.Run) { r.OutputDropped = true })
	assertOmits(t, assertPageContains(t, newHandler(t, f), "/ui/runs/"+r.ID, "output was deleted to make room"),
		"No output", "ended the same way", "Raw")
}

func TestPagesReportMissingOutput(t *testing.T) { synctest.Test(t, testPagesReportMissingOutput) }

func testPagesReportMissingOutput(t *testing.T) {
	f := newBackupFleet()
	deleted := f.addRunWithOutput("backup", 3*time.Hour, "x", "checksum mismatch\n")
	restored := f.addRunWithOutput("backup", 2*time.Hour, "xx", "checksum mismatch\n", "early\n")
	f.DropOutput(deleted.Num, false)
	f.DropOutput(restored.Num, true)
	f.AppendOutput(restored.Num, 1, []byte("sent after the restore\n"))
	h := newHandler(t, f)
	for _, query := range []string{"q=mismatch", "q=mismatch&view=list", "view=messages&machine=web-001"} {
		page := assertPageContains(t, h, "/ui/runs?long=1&"+query, "Nothing found in the output that is still stored",
			"The output of 1 run could not be", "deleted to make room", "not in the restored backup")
		assertOmits(t, page, "No run ", "No output", "not shown")
	}
	page := assertPageContains(t, h, "/ui/runs/"+restored.ID+"?machine=web-001",
		"run’s output was not in the restored backup. Its")
	assertOmits(t, page, "make room", "exceeded the limit", "No output")
	page = assertPageContains(t, h, "/ui/runs/"+restored.ID+"?machine=web-002",
		"sent after the restore", "[6 bytes were not in the restored backup]")
	assertOmits(t, page, "make room", "exceeded the limit")
}

func TestCapitalizeLeavesNamesUnchanged(t *testing.T) {
	for text, want := range map[string]string{
		"no leader":            "No leader",
		"can't, now":           "Can't, now",
		"backup_17 is running": "backup_17 is running",
		"db-a: gone":           "db-a: gone",
		"über":                 "über",
		"spctl logs":           "spctl logs",
		"":                     "",
	} {
		if got := capitalize(text); got != want {
			t.Errorf("capitalize(%q) = %q, want the text in the table", text, got)
		}
	}
}

func TestFailedRunsShowSuccessfulRetry(t *testing.T) {
	for outcome, succeeded := range map[string]bool{"o": true, "x": false, "s": false} {
		f := newNightlyFleet()
		first := f.addFailedRun("dump", time.Hour, "x", "timed out")
		retry := f.addRun("dump", f.ago(time.Minute), outcome, func(r *model.Run) {
			r.Cause = model.CauseRetry
			r.Parent = first.ID
			r.Attempt = &model.Attempt{Number: 1, First: first.ID}
		})
		f.UpdateRun(first.Num, func(r *model.Run) { r.Attempt = &model.Attempt{Next: retry.ID} })
		for path, want := range map[string]string{
			"/ui/runs?state=failed":               retry.ID + `">retry succeeded`,
			"/ui/runs?state=failed&view=messages": `"state ok">retry succeeded`,
		} {
			if got := strings.Contains(assertPageContains(t, newHandler(t, f), path), want); got != succeeded {
				t.Errorf("retry %q: %s contains %q = %t, want %t", outcome, path, want, got, succeeded)
			}
		}
	}
}

func TestDurationsExcludeWait(t *testing.T) {
	f := newNightlyFleet()
	f.AddJob("copy", func(j *model.JobStatus) { j.Job.Uses = []string{"storage"} })
	var run *model.Run
	for hours := 4; hours > 1; hours-- {
		due := f.ago(time.Duration(hours) * time.Hour)
		run = f.addRun("copy", due, "o")
		f.UpdateRun(run.Num, func(r *model.Run) {
			r.ClaimedMillis = due.UnixMilli()
			r.StartedMillis = due.Add(20 * time.Minute).UnixMilli()
			r.EndedMillis = due.Add(25 * time.Minute).UnixMilli()
		})
	}
	h := newHandler(t, f)
	page := assertPageContains(t, h, "/ui/runs/"+run.ID, "took 5 min after waiting 20 min for storage.")
	assertOmits(t, page, "Longer than usual")
	assertPageContains(t, h, "/ui/jobs/copy", "Takes 5 min", "took 5 min after waiting up to 20 min")
	assertPageContains(t, h, "/ui/runs?job=copy", "5 min<br><small>after waiting 20 min")
}
