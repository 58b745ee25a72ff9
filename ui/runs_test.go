package ui

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/apitest"
)

// omits fails the test for each text that a page has.
func omits(t *testing.T, page string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(page, text) {
			t.Errorf("the page has %q", text)
		}
	}
}

// printed is run with what each machine printed.
func (f *fleet) printed(job string, ago time.Duration, outcomes string, outputs ...string) *saltpeter.Run {
	r := f.run(job, f.ago(ago), outcomes)
	for i, text := range outputs {
		f.Print(r.Num, i, []byte(text))
	}
	return r
}

func backupFleet() *fleet {
	f := &fleet{Node: apitest.New()}
	f.AddJob("backup", func(j *saltpeter.JobStatus) { j.Job.Command = "pg_dump all" })
	f.AddJob("sync", func(j *saltpeter.JobStatus) { j.Job.Group = "web" })
	return f
}

// olderPages follows the links to older pages, and gives all pages.
func olderPages(t *testing.T, h http.Handler, path string) (all []string) {
	t.Helper()
	for len(all) < 10 {
		all = append(all, has(t, h, path))
		next := regexp.MustCompile(`href="([^"]*)" rel="next"`).FindStringSubmatch(all[len(all)-1])
		if next == nil {
			break
		}
		path = html.UnescapeString(next[1])
	}
	return all
}

func TestRunsAreSearchedAndGrouped(t *testing.T) {
	f := backupFleet()
	f.printed("backup", 72*time.Hour, "xo", "Timeout waiting for lock 17\n", "fine\n")
	f.printed("backup", 2*time.Hour, "ox", "fine\n", "Timeout waiting for lock 4711\n")
	f.Edit(f.printed("sync", time.Hour, "x", "<img> i/o timeout\n").Num, func(r *saltpeter.Run) { r.Group = "web" })
	f.run("sync", f.ago(time.Minute), "s", func(r *saltpeter.Run) { r.Cause, r.Actor = saltpeter.CauseManual, "mira" })
	h := serve(t, f)
	page := has(t, h, "/ui/runs?q=timeout&long=1", "data-still>3 runs printed “timeout”", "<strong>2 runs</strong> on 2 machines", "<mark>Timeout</mark> waiting for lock 4711", "&lt;img&gt; i/o <mark>timeout</mark>", "Runs per ")
	if strings.Index(page, "waiting for lock") > strings.Index(page, "i/o") {
		t.Error("the most frequent message is not first")
	}
	for query, want := range map[string]string{
		"":                                  ">4 runs<",
		"q=timeout&since=24h":               ">2 runs printed",
		"q=timeout&group=web":               ">1 run printed",
		"q=timeout&machine=web-002":         ">1 run printed",
		"q=lock.[0-9]{2}$&regexp=1":         ">1 run printed",
		"q=timeout&view=list&job=back*":     ">2 runs printed",
		"q=nowhere":                         ">No run printed",
		"view=messages":                     ">3 runs ended with 2 different messages",
		"machine=web-002&outcome=failed":    "web-002: failed",
		"cause=manual,rerun&person=mira":    `value="manual,rerun" selected`,
		"person=ben":                        ">No run matches",
		"job=sync":                          `#kill">Kill …`,
		"until=2026-11-22T00:00:00Z&q=lock": ">1 run printed",
	} {
		has(t, h, "/ui/runs?long=1&"+query, want) // a busy machine must not cut the search
	}
	has(t, h, "/ui/jobs/sync", `#kill">Kill …`)
	for _, query := range []string{"state=fine", "since=soon", "cursor=x", "view=table", "q=(&regexp=1"} {
		if w := get(t, h, "/ui/runs?"+query); w.Code != http.StatusBadRequest {
			t.Errorf("%s: status %d", query, w.Code)
		}
	}
	omits(t, get(t, h, "/ui/runs", "Authorization", f.token(t, saltpeter.RoleViewer)).Body.String(), "Kill")
}

func TestTheAddressOfASearchMeansTheSameForEverybody(t *testing.T) {
	w := get(t, serve(t, backupFleet()), "/ui/runs?q=a&job=&since=&since=7d&until=2026-11-20T06:00", "Cookie", "ui_zone=Europe%2FBerlin")
	if to := w.Header().Get("Location"); to != "/ui/runs?q=a&since=7d&until=2026-11-20T05%3A00%3A00Z" {
		t.Errorf("the form leads to %q", to)
	}
}

func TestOlderPagesHaveEverythingOnce(t *testing.T) {
	f := backupFleet()
	const n = 230
	for i := range n {
		r := f.run("backup", f.ago(time.Duration(n-i)*time.Minute), "k", func(r *saltpeter.Run) {
			r.Cause, r.Actor, r.KilledBy, r.KilledMillis = saltpeter.CauseManual, "mira", "ben", r.ClaimedMillis+int64(i%3)*60_000
		})
		f.Print(r.Num, 0, []byte("begun\n"))
	}
	h := serve(t, f)
	for path, each := range map[string]int{"/ui/runs": 1, "/ui/runs?q=begun&view=list&long=1": 1, "/ui/activity": 2, "/ui/activity?person=ben": 1} {
		all, seen := olderPages(t, h, path), map[string]int{}
		for _, id := range regexp.MustCompile(`/ui/runs/backup_\d+`).FindAllString(strings.Join(all, ""), -1) {
			seen[id]++
		}
		for id, times := range seen {
			if times != each {
				t.Errorf("%s has %s %d times", path, id, times)
			}
		}
		if len(seen) != n || len(all) < 3 {
			t.Errorf("%s has %d runs on %d pages", path, len(seen), len(all))
		}
	}
}

func TestWhoDidWhat(t *testing.T) {
	f := backupFleet()
	at := func(ago time.Duration) int64 { return f.ago(ago).UnixMilli() }
	f.run("sync", f.ago(9*time.Hour), "k", func(r *saltpeter.Run) { r.KilledBy, r.KilledMillis = "ben", at(time.Minute) })
	f.run("sync", f.ago(8*time.Hour), "k", func(r *saltpeter.Run) { r.KilledBy, r.KilledMillis = saltpeter.KilledByNextStart+"x", at(time.Hour) })
	f.run("backup", f.ago(7*time.Hour), "o", func(r *saltpeter.Run) { r.Cause, r.Actor, r.Note = saltpeter.CauseManual, "mira", "<ticket>" })
	f.AddWindow(saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "backup", Pause: true, FromMillis: at(2 * time.Hour), UntilMillis: at(-time.Hour), Actor: "ada"})
	f.Emit(
		saltpeter.Event{Millis: at(99 * time.Hour), Type: saltpeter.EventWindowSet, Actor: "ada", Text: `maintenance of machine "db \"1\"" by ada (new (larger) disk)`},
		saltpeter.Event{Millis: at(99 * time.Hour), Type: saltpeter.EventWindowSet, Actor: "ada", Text: `maintenance of machine "db2" by ada (new (larger) disk)`},
		saltpeter.Event{Millis: at(98 * time.Hour), Type: saltpeter.EventWindowLifted, Actor: "eve", Text: `maintenance of all by eve`},
		saltpeter.Event{Millis: at(2 * time.Hour), Type: saltpeter.EventWindowSet, Actor: "ada", Text: `pause of job "backup" by ada`},
	)
	viewer, admin := f.token(t, saltpeter.RoleViewer), f.token(t, saltpeter.RoleAdmin)
	h := serve(t, f)
	text := func(query, token string) string {
		_, table, _ := strings.Cut(get(t, h, "/ui/activity?"+query, "Authorization", token).Body.String(), "<tbody>")
		return html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(table, ""))
	}
	rest := text("", viewer)
	omits(t, rest, "token", "next start")
	for _, want := range []string{"ben killed sync", "ada paused backup until", "mira started backup · <ticket>", "eve ended maintenance of all jobs", `ada set maintenance for machine db "1" and 1 more · new (larger) disk`} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found || strings.Contains(rest, "paused") && strings.Contains(want, "paused") {
			t.Fatalf("%q is not next, or is there twice: %s", want, text("", viewer))
		}
	}
	omits(t, text("person=ada", viewer), "ben", "mira", "eve")
	omits(t, text("kind=kill", viewer), "ada", "mira")
	omits(t, text("group=web", viewer), "backup")
	if !strings.Contains(text("kind=token", admin), "created token viewer") {
		t.Error("an admin does not see tokens")
	}
	omits(t, get(t, h, "/api/v1/activity", "Authorization", viewer).Body.String(), "token")
	if w := get(t, h, "/api/v1/activity?kind=token", "Authorization", viewer); w.Code != http.StatusForbidden {
		t.Errorf("a viewer asks for tokens: status %d", w.Code)
	}
	omits(t, text("", viewer), "may be missing")
	f.DropEvents(3)
	if h = serve(t, f); !strings.Contains(text("", viewer), "may be missing") {
		t.Error("the page does not say that events were dropped")
	}
}

func TestGoTo(t *testing.T) {
	f := backupFleet()
	f.AddJob("a-backup", nil)
	r := f.run("backup", f.ago(time.Hour), "s")
	h := serve(t, f)
	for typed, first := range map[string]string{
		"BACK": "/ui/jobs/backup", "pg_dump": "/ui/jobs/backup", "001 web": "/ui/machines?machine=web-001", r.ID: "/ui/runs/" + r.ID, "who did": "/ui/activity",
		"stop back": "/ui/runs/" + r.ID + "#kill", "start sy": "/ui/jobs/sync#start", "<no such>": "/ui/runs?q=%3Cno&#43;such%3E", "": "/ui/",
	} {
		has(t, h, "/ui/goto?q="+url.QueryEscape(typed), `id="hits"><a href="`+first+`"`)
	}
	omits(t, get(t, h, "/ui/goto?q=back", "Authorization", f.token(t, saltpeter.RoleViewer)).Body.String(), "#kill", "#start", "#pause")
}

func TestAFailedRunShowsWhatIsNew(t *testing.T) {
	f := backupFleet()
	first := f.printed("backup", 4*time.Hour, "x", "no success yet\n")
	f.printed("backup", 3*time.Hour, "oo", "02:00:01 dumped 17 tables on web-001\n", "02:00:01 dumped 4 tables on web-002\nreplica is behind\n")
	f.printed("backup", 2*time.Hour, "ox", "dumped 1 table\n", "broken\n")
	r := f.printed("backup", time.Hour, "oxx", "", "03:10:00 dumped 5 tables on web-002\nreplica is behind\ndisk 1 is <full>\ndisk 2 is <full>\n", "dumped 7 table\nno route\n")
	h := serve(t, f)
	has(t, h, "/ui/runs/"+r.ID+"?machine=web-002", "1 new line <small>", "\"New lines\">disk 1 is &lt;full&gt;\n</pre>", "</a></small></h3>")
	has(t, h, "/ui/runs/"+r.ID+"?machine=web-003", "\"New lines\">no route\n</pre>", "</a> on web-001</small>")
	omits(t, has(t, h, "/ui/runs/"+r.ID+"?machine=web-001")+has(t, h, "/ui/runs/"+first.ID), "new line")
}

func TestStartAgainWhereOneMessageWasPrinted(t *testing.T) {
	f := backupFleet()
	outputs := []string{"no route\n"}
	for i := range 250 { // more than a group names
		outputs = append(outputs, fmt.Sprintf("lock is held by process %d\n", 1000+i))
	}
	for i := range 8 {
		outputs = append(outputs, fmt.Sprintf("copied %d rows\n", i))
	}
	r := f.printed("backup", time.Hour, strings.Repeat("x", 251)+"oooooooo", outputs...)
	h := serve(t, f)
	for range outputs { // each answer reads outputs for a short time only
		if strings.Contains(has(t, h, "/api/v1/runs/"+r.ID+"/groups"), `"unread":0`) {
			break
		}
	}
	page := has(t, h, "/ui/runs/"+r.ID, "Start again on these 250 …", "Start again on this machine …", `name="like" value="web-002"`, `machine=web-002#panel"`)
	if n := strings.Count(page, `class="say"`); n != 3 || strings.Index(page, "these 250") > strings.Index(page, "this machine") {
		t.Errorf("%d groups, want three with the largest first", n)
	}
	form := url.Values{"on": {"alike"}, "parent": {r.ID}, "like": {"web-252"}, "key": {"k"}}
	if w := post(h, "/ui/jobs/backup/start", form); w.Code != http.StatusConflict {
		t.Errorf("where it succeeded: status %d", w.Code)
	}
	form.Set("like", "web-002")
	id := strings.TrimPrefix(post(h, "/ui/jobs/backup/start", form).Header().Get("Location"), "/ui/runs/")
	again, ok := must(f.Read(t.Context(), true)).RunByID(id)
	if !ok || len(again.Machines) != 250 || again.Machines[0] != "web-002" || again.Parent != r.ID {
		t.Errorf("it started %+v", again)
	}
}

func TestARunWithoutItsOutputSaysSo(t *testing.T) {
	f := backupFleet()
	r := f.run("backup", f.ago(time.Hour), "xxxxxk", func(r *saltpeter.Run) { r.OutputDropped = true })
	omits(t, has(t, serve(t, f), "/ui/runs/"+r.ID, "output was deleted to make room"), "No output", "the same output", "Raw")
}

func TestPagesReportMissingOutput(t *testing.T) {
	f := backupFleet()
	deleted := f.printed("backup", 3*time.Hour, "x", "checksum mismatch\n")
	restored := f.printed("backup", 2*time.Hour, "xx", "checksum mismatch\n", "early\n")
	f.DropOutput(deleted.Num, false)
	f.DropOutput(restored.Num, true)
	f.Print(restored.Num, 1, []byte("sent after the restore\n"))
	h := serve(t, f)
	for _, query := range []string{"q=mismatch", "q=mismatch&view=list", "view=messages&machine=web-001"} {
		page := has(t, h, "/ui/runs?long=1&"+query, "Nothing found in the output that is still stored",
			"The output of 1 run could not be", "deleted to make room", "not in the restored backup")
		omits(t, page, "No run ", "No output", "not shown")
	}
	page := has(t, h, "/ui/runs/"+restored.ID+"?machine=web-001", "run’s output was not in the restored backup. Its")
	omits(t, page, "make room", "exceeded the limit", "No output")
	page = has(t, h, "/ui/runs/"+restored.ID+"?machine=web-002",
		"sent after the restore", "[6 bytes were not in the restored backup]")
	omits(t, page, "make room", "exceeded the limit")
}

func TestNamesKeepTheirSpelling(t *testing.T) {
	for text, want := range map[string]string{"no leader": "No leader", "can't, now": "Can't, now", "backup_17 is running": "backup_17 is running", "db-a: gone": "db-a: gone", "über": "über", "spctl logs": "spctl logs", "": ""} {
		if got := capital(text); got != want {
			t.Errorf("%q is %q", text, got)
		}
	}
}
