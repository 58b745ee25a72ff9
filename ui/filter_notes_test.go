package ui

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

func assertErrorPageContains(t *testing.T, h http.Handler, path string, status int, texts ...string) {
	t.Helper()
	w := get(t, h, path)
	if w.Code != status {
		t.Errorf("%s: status = %d, want %d", path, w.Code, status)
	}
	for _, text := range texts {
		if !strings.Contains(w.Body.String(), text) {
			t.Errorf("%s does not contain %q", path, text)
		}
	}
}

func TestPagesSuggestSimilarNames(t *testing.T) {
	f := newBackupFleet()
	f.addRun("backup", f.ago(time.Hour), "x", func(r *model.Run) { r.Actor, r.Cause = "mira", "manual" })
	h := newHandler(t, f)
	assertPageContains(t, h, "/ui/runs?job=back&state=failed", "data-still>No job is named back<",
		`Did you mean <a href="/ui/runs?job=backup&amp;state=failed">backup</a>?`)
	assertPageContains(t, h, "/ui/runs?machine=web-001,web-0x1", "data-still>1 run<",
		"No machine in the history is named web-0x1.", `href="/ui/runs?machine=web-001%2Cweb-001"`)
	assertPageContains(t, h, "/ui/runs?job=%3Cb%3E", "No job is named &lt;b&gt;")
	assertPageContains(t, h, "/ui/activity?person=Mira", "No action by Mira", `href="/ui/activity?person=mira"`)
	for _, path := range []string{"/ui/runs", "/ui/timeline", "/ui/machines"} {
		assertPageContains(t, h, path+"?group=wbe", "No job is in a group named wbe.", `href="`+path+`?group=web"`)
	}
	assertErrorPageContains(t, h, "/ui/jobs/bakup", http.StatusNotFound, `<a href="/ui/jobs/backup">backup</a>?`)
	assertErrorPageContains(t, h, "/ui/machines?machine=web", http.StatusNotFound, `?machine=web-001">web-001</a>?`)
	assertPageContains(t, h, "/ui/runs", `<option value="backup">`, `<option value="web-001">`)
}

func TestPagesShowRemovedJob(t *testing.T) { synctest.Test(t, testPagesShowRemovedJob) }

func testPagesShowRemovedJob(t *testing.T) {
	f := newBackupFleet()
	r := f.addRunWithOutput("backup", time.Hour, "x", "access denied\n")
	f.RemoveJob("backup")
	h := newHandler(t, f)
	assertPageContains(t, h, "/ui/jobs/backup", "backup was removed", "access denied", "/ui/runs/"+r.ID)
	assertPageContains(t, h, "/ui/runs?job=backup&state=ok", "No run matches", "</a> was removed")
	assertPageContains(t, h, "/ui/runs/"+r.ID, `<a href="/ui/jobs/backup">backup</a>`)
	assertPageContains(t, h, "/ui/timeline", "1 start failed")
	assertPageContains(t, h, "/ui/goto?q=back", `id="hits"><a href="/ui/jobs/backup"`)
}

func TestPagesReportPeriodBeforeHistory(t *testing.T) {
	f := newBackupFleet()
	f.addRun("backup", f.ago(time.Hour), "x")
	h := newHandler(t, f)
	for _, path := range []string{
		"/ui/runs?until=2020-01-01T00:00:00Z", "/ui/runs?until=2020-01-01T00:00:00Z&q=x",
		"/ui/timeline?date=2020-01-01",
	} {
		assertPageContains(t, h, path, beforeHistoryHeadline, "The history begins <time")
	}
}

func TestRunListShowsInvalidSearchInForm(t *testing.T) {
	h := newHandler(t, newBackupFleet())
	for _, view := range []string{"list", "messages"} {
		assertErrorPageContains(t, h, "/ui/runs?q=a(&regexp=1&view="+view, http.StatusBadRequest,
			`value="a("`, `aria-invalid="true"`, `role="alert">The regular expression is not valid`)
	}
	assertErrorPageContains(t, h, "/ui/runs?state=sad", http.StatusBadRequest, `role="search"`, `id="problem"`)
}

func TestGoToPagePrefersNamesAndToleratesTypos(t *testing.T) {
	f := newBackupFleet()
	f.AddJob("ping", func(j *model.JobStatus) { j.Job.Command = "ping db-07" })
	f.AddJob("db-07-dump", nil)
	f.AddRun("sync", f.ago(time.Hour), "db-07.example.net", "db-08.example.net")
	h := newHandler(t, f)
	for query, wantURL := range map[string]string{
		"db-07":               "/ui/machines?machine=db-07.example.net",
		"db08":                "/ui/machines?machine=db-08.example.net",
		"bakcup":              "/ui/jobs/backup",
		"start bakcup":        "/ui/jobs/backup#start",
		"timelnie":            "/ui/timeline",
		"exec":                "/ui/jobs/exec",
		"db-*":                "/ui/runs?machine=db-%2A",
		"maintenance db-*":    "/ui/maintenance?name=db-%2A&amp;scope=machine#begin",
		"maintenance web":     "/ui/maintenance?name=web&amp;scope=group#begin",
		"maintenance backup":  "/ui/maintenance?name=backup&amp;scope=job#begin",
		"maintenance nomatch": "/ui/maintenance?name=nomatch&amp;scope=machine#begin",
	} {
		assertPageContains(t, h, "/ui/goto?q="+url.QueryEscape(query), `id="hits"><a href="`+wantURL+`"`)
	}
	viewer := f.createToken(t, model.RoleViewer)
	assertOmits(t, get(t, h, "/ui/goto?q=maintenance+db-*", "Authorization", viewer).Body.String(), "scope=")
}
